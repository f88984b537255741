//! ACLs and the filters that select them. Names and codes are the same as in Kafka. Pure: it uses
//! no I/O and no clock.
//!
//! Do not reorder the enum variants: the metadata log stores them by position, since format
//! version 4.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;

use rkyv::{Archive, Deserialize, Serialize};

/// The resource name that every ACL of the type [`ResourceType::Cluster`] uses.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Matches every resource of a type when used as a literal name, and every host when used as a
/// host.
pub const WILDCARD: &str = "*";
/// The wire code with which an ACL filter matches any resource type, pattern type, operation or
/// permission.
pub const ANY: i8 = 1;
/// The code of [`PatternFilter::Match`].
pub const MATCH: i8 = 2;

/// Declares an enum whose variants have Kafka's codes and names.
macro_rules! kafka_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Archive, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The code used in requests and responses.
            pub const fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.code() == code)
            }

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

kafka_enum! {
    /// The operation that a request performs on a resource.
    Operation {
        /// In an ACL: every operation.
        All 2,
        Read 3,
        Write 4,
        Create 5,
        Delete 6,
        Alter 7,
        Describe 8,
        /// An inter-broker operation, such as fetching as a follower.
        ClusterAction 9,
        DescribeConfigs 10,
        AlterConfigs 11,
        /// Get a producer id without a transactional id.
        IdempotentWrite 12,
        CreateTokens 13,
        DescribeTokens 14,
        TwoPhaseCommit 15,
    }
}

kafka_enum! {
    /// The kind of thing that an ACL protects.
    ResourceType {
        Topic 2,
        Group 3,
        Cluster 4,
        TransactionalId 5,
        DelegationToken 6,
        User 7,
    }
}

kafka_enum! {
    /// How the name in an ACL is matched against a resource's name.
    PatternType {
        /// The resource's name equals the ACL's name, or the ACL's name is [`WILDCARD`].
        Literal 3,
        /// The resource's name begins with the ACL's name.
        Prefixed 4,
    }
}

kafka_enum! {
    /// Whether an ACL allows or denies the requests that it matches.
    Permission {
        Deny 2,
        Allow 3,
    }
}

/// One access rule. Keep the field order: the derived `Ord` must sort ACLs by resource pattern
/// first, and then by principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: String,
    /// `User:alice`, or `User:*` for everybody.
    pub principal: String,
    /// The client's IP address, a CIDR range, or [`WILDCARD`].
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl {
    /// Whether this ACL's pattern matches the resource `name`.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefixed = match self.pattern_type {
            PatternType::Literal => "",
            PatternType::Prefixed => " (prefixed)",
        };
        write!(
            f,
            "{} {} from {} to {} {}:{}{prefixed}",
            self.permission,
            self.principal,
            self.host,
            self.operation,
            self.resource_type,
            self.name
        )
    }
}

/// Which patterns a filter selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// Literal and prefixed patterns whose name equals the filter's name.
    Any,
    /// Takes the filter's name as the name of a resource, and selects every pattern that matches
    /// it: literal, wildcard or prefixed.
    Match,
    /// Patterns of this type whose name equals the filter's name.
    Exactly(PatternType),
}

/// Selects ACLs. A field that is `None` matches every value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    pub fn matches(&self, acl: &Acl) -> bool {
        fn field_matches<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        let name = self.name.as_ref();
        let is_pattern = match self.pattern {
            PatternFilter::Any => field_matches(name, &acl.name),
            PatternFilter::Match => name.is_none_or(|name| acl.covers(name)),
            PatternFilter::Exactly(kind) => {
                kind == acl.pattern_type && field_matches(name, &acl.name)
            }
        };
        is_pattern
            && field_matches(self.resource_type.as_ref(), &acl.resource_type)
            && field_matches(self.principal.as_ref(), &acl.principal)
            && field_matches(self.host.as_ref(), &acl.host)
            && field_matches(self.operation.as_ref(), &acl.operation)
            && field_matches(self.permission.as_ref(), &acl.permission)
    }
}

/// The ACLs that each filter matches.
pub fn matches_of_each<'a>(
    filters: &[AclFilter],
    acls: impl Iterator<Item = &'a Acl>,
) -> Vec<Vec<Acl>> {
    let mut matches = vec![Vec::new(); filters.len()];
    let _ = visit_matches(filters, acls, |position, acl| {
        if let Some(found) = matches.get_mut(position) {
            found.push(acl.clone());
        }
        ControlFlow::Continue(())
    });
    matches
}

/// Calls `visit` with the position of each filter and each ACL that it matches, until `visit` breaks.
/// Tools send one filter for each ACL, so this looks the filters up instead of trying all of them on
/// every ACL.
pub fn visit_matches<'a>(
    filters: &[AclFilter],
    acls: impl Iterator<Item = &'a Acl>,
    mut visit: impl FnMut(usize, &'a Acl) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let mut by_exact_name = BTreeMap::<_, Vec<usize>>::new();
    let mut by_covered_name = BTreeMap::<_, Vec<usize>>::new();
    for (position, filter) in filters.iter().enumerate() {
        let whose = (filter.principal.as_deref(), filter.host.as_deref());
        let positions = match (filter.pattern, filter.name.as_deref()) {
            (PatternFilter::Match, Some(name)) => by_covered_name.entry((whose, name)).or_default(),
            (_, name) => by_exact_name.entry((whose, name)).or_default(),
        };
        positions.push(position);
    }
    for acl in acls {
        let name = acl.name.as_str();
        let principal = Some(acl.principal.as_str());
        let host = Some(acl.host.as_str());
        for whose in [
            (None, None),
            (principal, None),
            (None, host),
            (principal, host),
        ] {
            let exact = [None, Some(name)].map(|name| by_exact_name.get(&(whose, name)));
            let first_covered = if acl.covers("") { "" } else { name };
            let covered = by_covered_name
                .range((whose, first_covered)..)
                .take_while(|((other, name), _)| *other == whose && acl.covers(name))
                .map(|(_, positions)| positions);
            for &position in exact.into_iter().flatten().chain(covered).flatten() {
                if filters.get(position).is_some_and(|it| it.matches(acl)) {
                    visit(position, acl)?;
                }
            }
        }
    }
    ControlFlow::Continue(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 5] = ["*", "a", "ab", "abc", "b"];

    fn combinations() -> impl Iterator<Item = [Option<&'static str>; 3]> {
        let or_any = |all: &'static [&'static str]| all.iter().copied().map(Some).chain([None]);
        or_any(&NAMES).flat_map(move |name| {
            or_any(&["User:x", "User:y"]).flat_map(move |principal| {
                or_any(&["*", "10.0.0.1"]).map(move |host| [name, principal, host])
            })
        })
    }

    #[test]
    fn the_lookup_finds_what_trying_each_filter_finds() {
        let mut acls = Vec::new();
        let mut filters = Vec::new();
        for [name, principal, host] in combinations() {
            let types = [PatternType::Literal, PatternType::Prefixed];
            let exact = types.map(PatternFilter::Exactly).into_iter();
            for pattern in exact.chain([PatternFilter::Any, PatternFilter::Match]) {
                filters.extend([None, Some(Operation::Write)].map(|operation| AclFilter {
                    resource_type: None,
                    pattern,
                    name: name.map(str::to_owned),
                    principal: principal.map(str::to_owned),
                    host: host.map(str::to_owned),
                    operation,
                    permission: None,
                }));
            }
            if let [Some(name), Some(principal), Some(host)] = [name, principal, host] {
                acls.extend(types.map(|pattern_type| Acl {
                    resource_type: ResourceType::Topic,
                    pattern_type,
                    name: name.to_owned(),
                    principal: principal.to_owned(),
                    host: host.to_owned(),
                    operation: Operation::Read,
                    permission: Permission::Allow,
                }));
            }
        }
        for (filter, found) in filters.iter().zip(matches_of_each(&filters, acls.iter())) {
            let expected: Vec<_> = acls
                .iter()
                .filter(|it| filter.matches(it))
                .cloned()
                .collect();
            assert_eq!(found, expected, "{filter:?}");
        }
    }
}
