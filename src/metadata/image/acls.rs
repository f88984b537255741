//! The cluster's ACLs, indexed by the resources that they cover.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::acl::{Acl, PatternType, ResourceType, WILDCARD};
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;

/// The sorted ACLs for each resource name. Empty lists are removed.
type AclsByResourceName = CowMap<Arc<str>, Arc<Vec<Acl>>>;

/// A set of ACLs, grouped by resource type and pattern type. Empty groups are removed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclsImage {
    by_pattern: BTreeMap<(ResourceType, PatternType), AclsByResourceName>,
    digest: u64,
}

impl AclsImage {
    /// All ACLs, in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let lists = self.by_pattern.values().flat_map(CowMap::iter);
        lists.flat_map(|(_, acls)| acls.iter())
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.by_pattern.get(&(acl.resource_type, acl.pattern_type));
        let acls = names.and_then(|names| names.find(acl.name.as_str()));
        acls.is_some_and(|acls| acls.binary_search(acl).is_ok())
    }

    /// Returns one list of ACLs for each pattern that matches the resource. Each list is sorted by
    /// principal.
    pub fn covering(&self, kind: ResourceType, name: &str) -> impl Iterator<Item = &[Acl]> {
        let of = |pattern| self.by_pattern.get(&(kind, pattern)).into_iter();
        let literal = of(PatternType::Literal)
            .flat_map(move |names| [names.find(name), names.find(WILDCARD)]);
        let prefixed = of(PatternType::Prefixed).flat_map(move |names| {
            let prefixes = (1..=name.len()).filter_map(move |length| name.get(..length));
            prefixes.map(|prefix| names.find(prefix))
        });
        literal
            .chain(prefixed)
            .flatten()
            .map(|acls| acls.as_slice())
    }

    /// Adds an ACL, unless it already exists.
    pub fn insert(&mut self, acl: &Acl) {
        let names = self.by_pattern.entry((acl.resource_type, acl.pattern_type));
        let names = names.or_default();
        if let Some(acls) = names.find_mut(acl.name.as_str()) {
            let Err(at) = acls.binary_search(acl) else {
                return;
            };
            Arc::make_mut(acls).insert(at, acl.clone());
        } else {
            names.insert(acl.name.as_str().into(), Arc::new(vec![acl.clone()]));
        }
        self.digest = self.digest.wrapping_add(acl_digest(acl));
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        let pattern = (acl.resource_type, acl.pattern_type);
        let Some(names) = self.by_pattern.get_mut(&pattern) else {
            return;
        };
        let Some(acls) = names.find_mut(acl.name.as_str()) else {
            return;
        };
        let Ok(at) = acls.binary_search(acl) else {
            return;
        };
        Arc::make_mut(acls).remove(at);
        if acls.is_empty() {
            names.remove(acl.name.as_str());
        }
        if names.len() == 0 {
            self.by_pattern.remove(&pattern);
        }
        self.digest = self.digest.wrapping_sub(acl_digest(acl));
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }
}

fn acl_digest(acl: &Acl) -> u64 {
    let mut digest = Digest::new(5);
    for code in [
        acl.resource_type.code(),
        acl.pattern_type.code(),
        acl.operation.code(),
        acl.permission.code(),
    ] {
        digest.write_i32(code.into());
    }
    for text in [&acl.name, &acl.principal, &acl.host] {
        digest.write_str(text);
    }
    digest.finish()
}
