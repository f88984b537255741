//! The resources of a cluster, as the files declare them or as the cluster has them. Pure.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ottla_config::security::AuthorizerConfig;
use ottla_metadata::acl::Acl;
use ottla_metadata::credential::ScramHash;
use ottla_metadata::quota::QuotaEntity;
use ottla_schema::Format;
use ottla_security::groups::Groups;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::owned::{self, Owned, Section};
use crate::quota::Words;

use crate::acl::dormant::GroupSupport;
use crate::acl::letters::Letters;

/// Values in their canonical text, by key.
pub(super) type Settings = BTreeMap<String, String>;

/// The name under which the settings of the whole registry are kept among the subjects.
pub(super) const REGISTRY: &str = "";
pub(super) const IMPORT: &str = "IMPORT";
pub(super) const READWRITE: &str = "READWRITE";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    /// The settings that apply to all brokers.
    pub(super) settings: Settings,
    pub(super) topics: BTreeMap<String, Topic>,
    /// Queues and consumer groups that have settings.
    pub(super) groups: BTreeMap<String, Settings>,
    /// The topics of the queues that start at the oldest job. Workers may add others, so a plan
    /// never removes one.
    pub(super) queue_topics: BTreeMap<String, BTreeSet<String>>,
    pub(super) users: BTreeMap<String, BTreeSet<ScramHash>>,
    pub(super) acls: BTreeSet<Acl>,
    pub(super) quotas: BTreeMap<QuotaEntity, Settings>,
    pub(super) subjects: BTreeMap<String, Subject>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Topic {
    /// `None` if a file leaves the number to the cluster.
    pub(super) partitions: Option<i32>,
    /// `None` if a file leaves the number to the cluster, or if the partitions have different
    /// factors.
    pub(super) replication_factor: Option<i16>,
    pub(super) settings: Settings,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Subject {
    pub(super) compatibility: Option<String>,
    pub(super) normalize: Option<bool>,
    pub(super) mode: Option<String>,
    pub(super) versions: BTreeMap<i32, Version>,
}

impl State {
    /// Whether the two have different settings for groups in ACLs.
    pub(super) fn gives_other_groups_than(&self, other: &Self) -> bool {
        let differs = |key: &&str| self.settings.get(*key) != other.settings.get(*key);
        ottla_config::security::acl_groups::KEYS.iter().any(differs)
    }
}

impl Subject {
    /// A registry reports its default level as if it had been set, so both count as no level.
    pub(super) fn drop_default(&mut self, name: &str) {
        if name == REGISTRY && self.normalize.is_none() {
            self.compatibility.take_if(|level| *level == "BACKWARD");
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Version {
    /// `None` if a file leaves the id to the registry.
    pub(super) id: Option<i32>,
    pub(super) format: Format,
    pub(super) text: String,
    pub(super) references: Vec<Reference>,
    pub(super) metadata: Option<Value>,
    pub(super) rules: Option<Value>,
    /// A soft-deleted version can still be used to decode the records that carry its id.
    pub(super) is_deleted: bool,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: i32,
}

/// Identifies one resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Id {
    Settings,
    Topic(String),
    Group(String),
    User(String),
    Acl(Acl),
    Quota(QuotaEntity),
    Subject(String),
    Version(String, i32),
}

impl Id {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
            Self::User(_) => "user",
            Self::Acl(_) => "acl",
            Self::Quota(_) => "quota",
            Self::Subject(name) if name == REGISTRY => "registry",
            Self::Subject(_) => "subject",
            Self::Version(..) => "schema",
        }
    }

    pub(super) fn name(&self) -> String {
        match self {
            Self::Settings => String::new(),
            Self::Topic(name) | Self::Group(name) | Self::User(name) | Self::Subject(name) => {
                name.clone()
            }
            Self::Acl(acl) => acl.to_string(),
            Self::Quota(entity) => Words(entity).to_string(),
            Self::Version(subject, number) => format!("{subject} version {number}"),
        }
    }
}

impl std::fmt::Display for Id {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(format!("{} {}", self.kind(), self.name()).trim_end())
    }
}

/// Where a password is kept.
#[derive(Clone, Debug)]
pub(super) enum Password {
    Variable(String),
    File(PathBuf),
}

/// The contents of the files.
#[derive(Debug, Default)]
pub(super) struct Declared {
    /// The ids of the clusters to which the files are restricted, keyed by the place of each
    /// restriction.
    pub(super) cluster_ids: BTreeMap<String, Vec<String>>,
    pub(super) owned: Owned,
    pub(super) state: State,
    pub(super) passwords: BTreeMap<String, Password>,
    /// The topics that queues name as their `dead-letter-topic`. One that no file declares is
    /// created, or made to accept letters.
    pub(super) dead_letter_topics: BTreeSet<String>,
    /// The file and the line of each resource. One that `state` lacks is declared as absent.
    pub(super) places: BTreeMap<Id, String>,
    pub(super) warnings: Vec<String>,
}

impl Declared {
    /// Whether a plan may touch the resource.
    pub(super) fn manages(&self, id: &Id) -> bool {
        let is_implied = matches!(id, Id::Topic(name) if self.dead_letter_topics.contains(name));
        is_implied || self.places.contains_key(id) || self.owned.contains(id)
    }

    /// Whether a file names the resource, or declares its whole subject as absent.
    pub(super) fn names(&self, id: &Id) -> bool {
        let is_of_absent_subject = matches!(id, Id::Version(subject, _)
            if self.places.contains_key(&Id::Subject(subject.clone())) && !self.state.subjects.contains_key(subject));
        is_of_absent_subject || self.places.contains_key(id)
    }

    pub(super) fn manages_setting(&self, key: &str) -> bool {
        self.owned.covers(Section::Settings, key) || self.state.settings.contains_key(key)
    }

    pub(super) fn declares(&self, section: Section) -> bool {
        let section_of =
            |id: &Id| owned::claim(id).map_or(Section::Settings, |(section, _)| section);
        let is_implied = section == Section::Topics && !self.dead_letter_topics.is_empty();
        is_implied || self.places.keys().any(|id| section_of(id) == section)
    }

    /// Names a resource at the start of a message, with its file and line if it has them.
    pub(super) fn locate(&self, id: &Id) -> String {
        match self.places.get(id) {
            Some(place) => format!("{place}: {id}"),
            None => id.to_string(),
        }
    }
}

#[derive(Debug, Default, Serialize)]
pub(super) struct ClusterName {
    pub(super) id: String,
    /// The advertised address of its first broker.
    pub(super) address: String,
}

impl std::fmt::Display for ClusterName {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "the cluster {} at {}", self.id, self.address)
    }
}

/// The managed resources of a cluster, and the context that a plan has to consider.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) name: ClusterName,
    pub(super) state: State,
    /// The values that guarded settings have when they are not set, as far as the cluster reports
    /// them.
    pub(super) inherited: BTreeMap<Id, Settings>,
    pub(super) restorable_topics: BTreeSet<String>,
    /// The `max.message.bytes` that each topic of a queue has or will inherit. Read only if a
    /// dead-letter topic is missing.
    pub(super) job_size_limits: BTreeMap<String, String>,
    /// The prefix that the brokers require in a dead-letter topic's name, if known.
    pub(super) dead_letter_prefix: Option<String>,
    /// The declared topics of each queue that only its workers can start, because a coordinator
    /// sets no position while a queue has workers.
    pub(super) left_to_workers: BTreeMap<String, BTreeSet<String>>,
    pub(super) foreign_acls: Vec<Acl>,
    pub(super) foreign_subjects: BTreeMap<String, Subject>,
    /// The mode of the whole registry, unless it is READWRITE.
    pub(super) registry_mode: Option<String>,
    pub(super) caller: Caller,
    /// Read only if the files change ACLs, groups or the settings for groups in ACLs.
    pub(super) letters: Option<Letters>,
}

/// The identity of the user who runs the command, as far as it is known, and the rules that apply
/// besides the ACLs.
#[derive(Debug, Default)]
pub(super) struct Caller {
    pub(super) principal: Option<String>,
    pub(super) address: Option<IpAddr>,
    pub(super) groups: Groups,
    /// Whether the cluster gives any user groups.
    pub(super) group_support: GroupSupport,
    pub(super) has_subgroups: bool,
    pub(super) rules: AuthorizerConfig,
    /// Whether `allows_without_acl` is only a guess, so that the opposite has to be considered too.
    pub(super) is_guessed: bool,
}
