//! Which resources the files own. An owned resource that they do not declare is to be deleted.
//! Pure.

use std::collections::BTreeMap;

use ottla_metadata::acl::{Acl, CLUSTER_NAME, PatternType, ResourceType};
use ottla_metadata::schemas::{self, ACL_PREFIX};

use super::state::Id;

/// The keys of `[owns]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Section {
    Settings,
    Topics,
    #[value(alias = "queues")]
    Groups,
    Users,
    Acls,
    Quotas,
    #[value(alias = "schemas")]
    Subjects,
}

impl Section {
    pub(super) const ALL: [Self; 7] = [
        Self::Settings,
        Self::Topics,
        Self::Groups,
        Self::Users,
        Self::Acls,
        Self::Quotas,
        Self::Subjects,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Topics => "topics",
            Self::Groups => "groups",
            Self::Users => "users",
            Self::Acls => "acls",
            Self::Quotas => "quotas",
            Self::Subjects => "subjects",
        }
    }
}

/// Patterns by section. A pattern is a whole name, or a prefix followed by `*`.
#[derive(Debug, Default)]
pub(super) struct Owned(BTreeMap<Section, Vec<String>>);

impl Owned {
    pub(super) fn add(&mut self, section: Section, pattern: String) {
        self.0.entry(section).or_default().push(pattern);
    }

    fn patterns(&self, section: Section) -> &[String] {
        self.0.get(&section).map_or_default(Vec::as_slice)
    }

    pub(super) fn has(&self, section: Section) -> bool {
        self.0.contains_key(&section)
    }

    pub(super) fn covers(&self, section: Section, name: &str) -> bool {
        self.patterns(section)
            .iter()
            .any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix),
                None => name == pattern,
            })
    }

    pub(super) fn contains(&self, id: &Id) -> bool {
        // A prefix such as `kafka-*` is meant for topics, and matches the cluster's name by chance.
        if matches!(id, Id::Acl(acl) if acl.resource_type == ResourceType::Cluster) {
            return self
                .patterns(Section::Acls)
                .iter()
                .any(|it| ["", CLUSTER_NAME].contains(&it.trim_end_matches('*')));
        }
        claim(id).is_some_and(|(section, name)| self.covers(section, &name))
    }
}

/// The name that a pattern has to cover to own a resource. The brokers' settings have none, because
/// they are owned key by key.
pub(super) fn claim(id: &Id) -> Option<(Section, String)> {
    Some(match id {
        Id::Settings => return None,
        Id::Topic(name) => (Section::Topics, name.clone()),
        Id::Group(name) => (Section::Groups, name.clone()),
        Id::User(name) => (Section::Users, name.clone()),
        Id::Acl(acl) => (Section::Acls, resource_pattern(acl)),
        Id::Quota(entity) => {
            let name = entity.parts().find_map(|(_, name)| name.to_wire());
            (Section::Quotas, name.unwrap_or("*").to_owned())
        }
        Id::Subject(name) | Id::Version(name, _) => (Section::Subjects, name.clone()),
    })
}

/// The resources of an ACL, as a file names them.
pub(super) fn resource_pattern(acl: &Acl) -> String {
    let name = subject_of(acl).unwrap_or(&acl.name);
    match acl.pattern_type {
        PatternType::Literal => name.to_owned(),
        PatternType::Prefixed => format!("{name}*"),
    }
}

/// The subject or the prefix of subjects, if the ACL is about subjects.
pub(super) fn subject_of(acl: &Acl) -> Option<&str> {
    acl.name
        .strip_prefix(ACL_PREFIX)
        .filter(|_| schemas::is_about_subjects(acl))
}

/// Whether a topic belongs to the cluster itself, so that no file can own it. The last one exists
/// only in Apache Kafka.
pub(super) fn is_internal(topic: &str) -> bool {
    crate::topic::is_internal(topic) || [schemas::TOPIC, "__remote_log_metadata"].contains(&topic)
}
