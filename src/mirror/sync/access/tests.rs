//! Tests the mirroring of ACLs and quotas without running nodes. Each cluster is a metadata image,
//! and the tests apply the decisions to it as the controller would.

mod copying;
mod drills;
mod groups;
mod quotas;
mod random;

use std::collections::BTreeSet;

use ottla_metadata::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use ottla_metadata::mirror::{MirrorState, SourceSecret};
use ottla_metadata::record::Record;

use super::*;
use crate::history;
use crate::selection::tests::options;

const NAME: &str = "m";

/// Parses an ACL such as `Allow bob Read orders`, optionally followed by a host. A name that ends
/// in `*` is a prefix. `group:NAME`, `txn:NAME` and `cluster` name resources other than topics.
/// `@ops` is the principal `Group:ops`.
fn acl(text: &str) -> Acl {
    let words: Vec<_> = text.split_whitespace().collect();
    let (resource_type, name) = match words[3].split_once(':') {
        Some(("group", name)) => (ResourceType::Group, name),
        Some(("txn", name)) => (ResourceType::TransactionalId, name),
        None if words[3] == "cluster" => (ResourceType::Cluster, CLUSTER_NAME),
        _ => (ResourceType::Topic, words[3]),
    };
    let (pattern_type, name) = match name.strip_suffix('*') {
        None | Some("") => (PatternType::Literal, name),
        Some(prefix) => (PatternType::Prefixed, prefix),
    };
    let permission = Permission::ALL.iter().find(|it| it.name() == words[0]);
    let operation = Operation::ALL.iter().find(|it| it.name() == words[2]);
    Acl {
        resource_type,
        pattern_type,
        name: name.to_owned(),
        principal: match words[1].strip_prefix('@') {
            Some(group) => format!("Group:{group}"),
            None => format!("User:{}", words[1]),
        },
        host: words.get(4).copied().unwrap_or("*").to_owned(),
        operation: *operation.unwrap(),
        permission: *permission.unwrap(),
    }
}

/// Parses a comma-separated list of ACLs.
fn acls(text: &str) -> impl Iterator<Item = Acl> {
    text.split_terminator(',').map(acl)
}

#[derive(Default)]
struct Cluster {
    image: MetadataImage,
    followed: BTreeSet<String>,
    /// The result of the last sync.
    status: SyncStatus,
}

impl Cluster {
    fn with(topics: &str, rights: &str) -> Self {
        let mut cluster = Self::default();
        for topic in topics.split_whitespace() {
            cluster.create_topic(topic);
        }
        cluster.add(rights);
        cluster
    }

    fn apply(&mut self, records: &[Record]) {
        self.image.apply_records(records).unwrap();
    }

    fn topics(&self) -> Vec<String> {
        let all = self.image.topics().iter();
        all.map(|it| it.name().to_string()).collect()
    }

    fn create_topic(&mut self, name: &str) {
        let number = u8::try_from(self.topics().len()).unwrap();
        self.apply(&[Record::Topic {
            id: [number + 1; 16],
            name: name.to_owned(),
        }]);
    }

    fn add(&mut self, rights: &str) {
        for acl in acls(rights) {
            self.set(acl, true);
        }
    }

    fn remove(&mut self, rights: &str) {
        for acl in acls(rights) {
            assert!(self.image.acls().contains(&acl), "{acl}");
            self.set(acl, false);
        }
    }

    /// Adds or removes an ACL as an operator would. The mirror then no longer owns that ACL.
    fn set(&mut self, acl: Acl, is_present: bool) {
        if self.image.mirrors().find(NAME).is_some() {
            let mut mirror = self.mirror();
            mirror.acls.retain(|it| *it != acl);
            self.apply(&[Record::of_mirror(NAME, &mirror)]);
        }
        if self.image.acls().contains(&acl) != is_present {
            self.apply(&[Record::Acl { acl, is_present }]);
        }
    }

    fn mirror(&self) -> Mirror {
        Mirror::clone(self.image.mirrors().find(NAME).unwrap())
    }

    fn access(&self) -> Access {
        let quotas = self.image.quotas().iter();
        Access {
            acls: Some(self.image.acls().iter().cloned().collect()),
            quotas: Some(
                quotas
                    .map(|(entity, key, value)| (entity.clone(), key, value))
                    .collect(),
            ),
            unknown_quotas: Vec::new(),
            group_settings: group_settings_of(&self.image),
            has_subgroups: false,
        }
    }

    fn store(&mut self, mirror: &Mirror, history: &MirrorHistory) {
        let mut records = mirror.access_records(NAME, &self.image);
        records.push(Record::of_mirror(NAME, mirror));
        records.push(Record::of_mirror_history(NAME, history));
        self.apply(&records);
    }

    /// Stores a mirror that owns nothing, in place of an earlier one.
    fn begin(&mut self, flags: &str, is_reversal: bool) {
        let mirror = Mirror {
            options: options(flags),
            secret: SourceSecret::default(),
            source_cluster: String::new(),
            state: MirrorState::Running,
            promoted: Vec::new(),
            acls: Vec::new(),
            quotas: Vec::new(),
        };
        let history = MirrorHistory {
            is_reversal,
            ..MirrorHistory::default()
        };
        self.followed.clear();
        self.store(&mirror, &history);
    }

    /// Creates the selected topics, lets `decide` edit the mirror and its history, and stores both.
    fn decide(
        &mut self,
        source: &Self,
        is_creation: bool,
        decide: impl FnOnce(&mut Mirror, &mut MirrorHistory, &Here<'_>),
    ) {
        let mut mirror = self.mirror();
        let mut history = history::of(&self.image, NAME);
        let selection = Selection::of(&mirror.options).unwrap();
        for topic in source
            .topics()
            .into_iter()
            .filter(|it| selection.has_topic(it))
        {
            let is_new = !self.topics().contains(&topic);
            if is_new {
                self.create_topic(&topic);
            }
            if is_new || (is_creation && history.is_reversal) {
                self.followed.insert(topic);
            }
        }
        let promoted = mirror.promoted.clone();
        let here = Here {
            image: &self.image,
            selection: &selection,
            followed: self.followed.iter().map(String::as_str).collect(),
            promoted: promoted.iter().map(String::as_str).collect(),
            is_creation,
            has_authorizer: true,
        };
        decide(&mut mirror, &mut history, &here);
        self.store(&mirror, &history);
    }

    fn copy(&mut self, source: &Self, is_creation: bool) {
        let mut status = SyncStatus::default();
        self.decide(source, is_creation, |mirror, history, here| {
            source
                .access()
                .copy_into(mirror, history, here, &mut status);
        });
        self.status = status;
    }

    fn follow(&mut self, source: &Self, flags: &str) {
        self.begin(flags, false);
        self.copy(source, true);
        self.sync(source);
    }

    /// Runs two syncs, and checks that the second one finds nothing to do.
    fn sync(&mut self, source: &Self) {
        self.copy(source, false);
        let first = self.access();
        self.copy(source, false);
        assert_eq!(self.access().acls, first.acls);
        assert_eq!(self.access().quotas, first.quotas);
    }

    fn promote_topic(&mut self, name: &str) {
        assert!(self.followed.remove(name));
        let mut mirror = self.mirror();
        mirror.promoted.push(name.to_owned());
        mirror.promoted.sort();
        self.apply(&[Record::of_mirror(NAME, &mirror)]);
    }

    fn promote(&mut self) {
        for name in self.followed.clone() {
            self.promote_topic(&name);
        }
        let mirror = Mirror {
            state: MirrorState::Promoted,
            ..self.mirror()
        };
        self.apply(&[Record::of_mirror(NAME, &mirror)]);
    }

    /// Follows a promoted `source`. Returns the notes of the adoption.
    fn reverse(&mut self, source: &Self, flags: &str) -> String {
        let since = history::since_promotion(&source.image, NAME, &source.mirror());
        let mut notes = Vec::new();
        self.begin(flags, true);
        self.decide(source, true, |mirror, history, here| {
            source
                .access()
                .adopt(mirror, history, here, &since, &mut notes);
        });
        self.copy(source, true);
        self.sync(source);
        notes.join("\n")
    }

    /// Performs a planned switch, after which this cluster is the active one.
    fn take_over(&mut self, active: &mut Self, flags: &str) {
        self.sync(active);
        self.promote();
        active.reverse(self, flags);
    }

    #[track_caller]
    fn assert_acls(&self, expected: &str) {
        let found: BTreeSet<_> = self.image.acls().iter().map(Acl::to_string).collect();
        let wanted: BTreeSet<_> = acls(expected).map(|it| it.to_string()).collect();
        assert_eq!(found, wanted);
    }

    /// An empty `part` means that there is no note.
    #[track_caller]
    fn assert_note(&self, part: &str) {
        let notes = self.status.notes.join("\n");
        assert!(
            notes.contains(part) && notes.is_empty() == part.is_empty(),
            "expected \"{part}\" in: {notes}"
        );
    }
}
