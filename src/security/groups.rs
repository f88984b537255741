//! The groups that a token gives its user (decision 0064).
//!
//! A5: losing a group would also lose its Deny. So a list is taken whole, or its token is refused.
//! Where a user may have a group that its token does not list, that group's Denies apply, and its
//! Allows do not. Such *doubts* are entries of the list, so they travel wherever the groups do.

mod membership;
mod rules;
mod unknown;

use std::ops::Deref;
use std::sync::Arc;

use serde_json::Value;

use super::token::{find_claim, is_elsewhere, items};
use super::users::Refusal;
pub use membership::Membership;
pub use rules::{GroupRules, Holders};
pub(crate) use unknown::UnknownGroups;

/// A doubt is this and a group's name, or this alone for all groups. It sorts before every name.
const DOUBT: &str = "\0";
/// A forwarded request names each entry in a text of Kafka's protocol. An entry can be two bytes
/// longer than its name.
const NAME_BYTES_MAX: usize = i16::MAX as usize - 2;
/// The parents of a deep path take much more room than the path.
const PARENT_BYTES_MAX: usize = 1 << 20;

/// Why somebody whose groups are unknown may be denied.
pub const WHY_UNKNOWN: &str = "the token lacks the claim of acl.groups.claim, or its issuer is not in acl.groups.issuers, so every \
    Deny for a group applies, and no Allow";

/// Doubts, and then names without `Group:`, sorted and distinct. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Groups(Option<Arc<Vec<String>>>);

impl From<Vec<String>> for Groups {
    fn from(mut entries: Vec<String>) -> Self {
        entries.sort_unstable();
        entries.dedup();
        Self((!entries.is_empty()).then(|| Arc::new(entries)))
    }
}

impl Deref for Groups {
    type Target = [String];

    fn deref(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |entries| entries)
    }
}

/// The names among the entries of [`Groups`].
pub fn names(entries: &[String]) -> &[String] {
    split(entries).1
}

/// Whether the user may have any group.
pub fn are_unknown(entries: &[String]) -> bool {
    split(entries).0.first().is_some_and(|it| it == DOUBT)
}

/// [`WHY_UNKNOWN`], if it applies.
pub fn why_unknown(entries: &[String]) -> Option<&'static str> {
    are_unknown(entries).then_some(WHY_UNKNOWN)
}

pub(crate) fn has_doubts(entries: &[String]) -> bool {
    !split(entries).0.is_empty()
}

/// Whether the user may have this group without being known to.
pub(crate) fn is_in_doubt(entries: &[String], name: &str) -> bool {
    let doubts = split(entries).0;
    let found = doubts.binary_search_by(|it| it.strip_prefix(DOUBT).cmp(&Some(name)));
    found.is_ok() || are_unknown(entries)
}

/// The name in an entry, which may be a doubt.
pub(crate) fn without_doubt(entry: &str) -> &str {
    entry.strip_prefix(DOUBT).unwrap_or(entry)
}

fn split(entries: &[String]) -> (&[String], &[String]) {
    // An empty name would sort before the doubts, so `Groups::read` leaves it out.
    entries.split_at(entries.partition_point(|it| it.starts_with(DOUBT)))
}

/// The groups `/a/*` and `/a/b/*` that a member of `/a/b/c` has too.
pub(crate) fn parents(name: &str) -> impl Iterator<Item = String> {
    let slashes = name.match_indices('/').filter(|_| name.starts_with('/'));
    slashes
        .skip(1)
        .filter_map(|(at, _)| Some(format!("{}/*", name.get(..at)?)))
}

impl Groups {
    pub const NONE: Self = Self(None);

    /// Those of a user who may have any group.
    pub(crate) fn unknown() -> Self {
        vec![DOUBT.to_owned()].into()
    }

    /// Those of a member of the groups `known`, who may also be a member of `doubted`.
    pub fn of(known: &[&str], doubted: &[&str], has_subgroups: bool) -> Self {
        let entries = |names: &[&str], mark: &str| {
            let parents = names.iter().filter(|_| has_subgroups);
            let parents = parents.flat_map(|it| self::parents(it));
            let own = names.iter().map(|it| (*it).to_owned());
            let all = own.chain(parents).filter(|it| !it.is_empty());
            all.map(|it| format!("{mark}{it}")).collect::<Vec<_>>()
        };
        [entries(known, ""), entries(doubted, DOUBT)]
            .concat()
            .into()
    }

    /// Reads the claim of a verified token.
    pub(super) fn read(claims: &Value, claim: &str, has_subgroups: bool) -> Result<Self, Refusal> {
        if is_elsewhere(claims, claim) {
            return Err(Refusal(format!(
                "the issuer has left the claim {claim:?} out of the token, as Entra ID does above 200 groups: use application roles"
            )));
        }
        let Some(found) = find_claim(claims, claim).filter(|it| !it.is_null()) else {
            return Ok(Self::unknown());
        };
        let is_name = |text: &&str| text.len() <= NAME_BYTES_MAX && !text.starts_with(DOUBT);
        let known = items(found).iter().map(|it| it.as_str().filter(is_name));
        let known = known.collect::<Option<Vec<_>>>().filter(|names| {
            let slashes = names.iter().flat_map(|it| it.match_indices('/'));
            slashes.map(|(at, _)| at).sum::<usize>() <= PARENT_BYTES_MAX
        });
        let known = known.ok_or_else(|| {
            Refusal(format!(
                "the token's claim {claim:?} is neither a name nor a list of names: check acl.groups.claim"
            ))
        })?;
        let doubted = found.as_str().map_or_default(parts);
        Ok(Self::of(&known, &doubted, has_subgroups))
    }
}

/// The groups that a single string may list. A name can have spaces itself.
fn parts(text: &str) -> Vec<&str> {
    let by_commas = text.split(',').map(str::trim);
    let by_both = text.split(|c: char| c == ',' || c.is_whitespace());
    by_commas.chain(by_both).filter(|it| *it != text).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The entries, with a question mark for a doubt.
    fn read(claims: &Value, claim: &str, has_subgroups: bool) -> Option<String> {
        let groups = Groups::read(claims, claim, has_subgroups).ok()?;
        Some(groups.join("|").replace(DOUBT, "?"))
    }

    /// A5.
    #[test]
    fn a_list_of_groups_is_read_whole_or_refused() {
        let url = "https://corp.example/groups";
        let elsewhere = |claim: &str| json!({"_claim_names": {claim: "s"}, "roles": ["a"]});
        for (claim, claims, expected) in [
            (
                "groups",
                json!({"groups": ["b", "a, c", "b"]}),
                Some("a, c|b"),
            ),
            ("groups", json!({"groups": "a"}), Some("a")),
            (
                "groups",
                json!({"groups": "a b, c"}),
                Some("?a|?a b|?b|?c|a b, c"),
            ),
            (url, json!({url: ["a"]}), Some("a")),
            (
                "/realm/roles",
                json!({"realm": {"roles": ["a"]}}),
                Some("a"),
            ),
            ("groups", json!({"groups": []}), Some("")),
            ("groups", json!({"groups": ""}), Some("")),
            ("groups", json!({}), Some("?")),
            ("groups", json!({"groups": null}), Some("?")),
            ("roles", elsewhere("groups"), Some("a")),
            ("groups", elsewhere("groups"), None),
            ("/groups", elsewhere("groups"), None),
            ("/realm/roles", elsewhere("realm"), None),
            ("groups", json!({"groups": ["a", 7]}), None),
            ("groups", json!({"groups": ["\0a"]}), None),
            ("groups", json!({"groups": {"a": true}}), None),
            (
                "groups",
                json!({"groups": ["a", "b".repeat(1 << 15)]}),
                None,
            ),
            ("groups", json!({"groups": ["/a".repeat(2_000)]}), None),
        ] {
            assert_eq!(read(&claims, claim, true).as_deref(), expected, "{claims}");
        }
    }

    #[test]
    fn a_member_of_a_subgroup_has_a_group_for_each_parent() {
        let claims = json!({"groups": ["/a/b/c", "/d", "e/f"]});
        assert_eq!(read(&claims, "groups", false).unwrap(), "/a/b/c|/d|e/f");
        assert_eq!(
            read(&claims, "groups", true).unwrap(),
            "/a/*|/a/b/*|/a/b/c|/d|e/f"
        );
        let joined = Groups::read(&json!({"g": "/d,/a/b"}), "g", true).unwrap();
        assert!(is_in_doubt(&joined, "/a/*") && !is_in_doubt(&joined, "/a"));
    }
}
