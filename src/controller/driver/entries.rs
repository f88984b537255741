//! Splits records into entries of the quorum's log (pure).
//!
//! An operation on many topics or brokers need not be atomic, because Kafka's protocol allows
//! partial success. Such an operation can therefore span several entries, provided that each entry
//! leaves a consistent image. For example, these records stay in one entry:
//!
//! - a new topic with its configs and partitions;
//! - the changed configs of one resource, with the records that mark its throttles for removal
//!   after the replica moves;
//! - the new phase of a mirrored topic and its new leader epochs;
//! - a mirror with its ACLs and quotas.

use ottla_metadata::BrokerId;
use ottla_metadata::image::HAD_FIRST_ADMINISTRATOR;
use ottla_metadata::record::{PartitionChange, PartitionState, Record, Resource};

use crate::driver::GROUP_SIZE_MAX;

/// The metadata records for one entry of the quorum's log, and their estimated size.
#[derive(Debug, Default)]
pub(super) struct EntryRecords {
    pub(super) records: Vec<Record>,
    pub(super) size: usize,
}

/// Splits records into Raft log entries, preserving their order. Records that must be applied
/// atomically go into the same entry, even if that entry then exceeds the size limit.
pub(super) fn split_into_entries(records: Vec<Record>) -> Vec<EntryRecords> {
    let mut parts = Vec::new();
    let mut open = EntryRecords::default();
    let mut whole = EntryRecords::default();
    for record in records {
        let first = whole.records.first();
        if first.is_some_and(|first| !must_share_raft_entry(first, &record)) {
            add_records_without_splitting(&mut parts, &mut open, std::mem::take(&mut whole));
        }
        whole.size += estimated_size(&record);
        whole.records.push(record);
    }
    add_records_without_splitting(&mut parts, &mut open, whole);
    if !open.records.is_empty() {
        parts.push(open);
    }
    parts
}

/// Adds the records in `whole`, which must stay together, to `open`, the Raft entry that is being
/// filled. If they do not fit, the entry's existing records are first moved to `parts`, the list of
/// finished entries.
fn add_records_without_splitting(
    parts: &mut Vec<EntryRecords>,
    open: &mut EntryRecords,
    whole: EntryRecords,
) {
    if !open.records.is_empty() && open.size + whole.size > GROUP_SIZE_MAX {
        parts.push(std::mem::take(open));
    }
    open.size += whole.size;
    open.records.extend(whole.records);
}

/// Whether `record` must go into the same Raft entry as the earlier record `first`, so that both
/// are committed atomically.
fn must_share_raft_entry(first: &Record, record: &Record) -> bool {
    match (first, record) {
        (
            Record::Topic { id, .. },
            Record::Partition { topic, .. } | Record::MirroredTopic { topic, .. },
        )
        | (
            Record::MirroredTopic { topic: id, .. },
            Record::PartitionChange(PartitionChange { topic, .. })
            | Record::UncleanElection { topic, .. }
            | Record::OutsiderElection { topic, .. },
        ) => id == topic,
        (
            Record::Topic { id, .. } | Record::TopicDeletion { id, .. },
            Record::Config { resource, .. },
        ) => *resource == Resource::Topic(*id),
        // The record that restores a topic must share an entry with the records that clear its
        // partitions' former leaders. The elections of new leaders may go into a later entry: if
        // that entry is lost, the brokers' next heartbeats trigger the elections again.
        (Record::TopicRestoration { id, .. }, Record::PartitionChange(change)) => {
            *id == change.topic && change.leader == Some(BrokerId::to_wire(None))
        }
        // `HAD_FIRST_ADMINISTRATOR` says that the first administrator was created, so it is atomic
        // with the records that create that user. If the key were committed without them, the
        // cluster would never create the user.
        (Record::Config { key, .. }, Record::Administrator { .. } | Record::Credential { .. }) => {
            key == HAD_FIRST_ADMINISTRATOR
        }
        (Record::Config { resource, .. }, Record::Config { resource: next, .. }) => {
            resource == next
        }
        // A partition change must be committed together with these records:
        // - `UncleanElection`, because without it a follower would refuse to follow the new leader.
        // - `OutsiderElection`, because without it a follower would delete what it must keep.
        // - `Handover`, which asks the leader to step down, because it is valid for only one
        //   partition epoch.
        (
            Record::PartitionChange(_),
            Record::UncleanElection { .. }
            | Record::OutsiderElection { .. }
            | Record::Handover { .. },
        )
        | (
            Record::Mirror { .. },
            Record::Acl { .. }
            | Record::Quota { .. }
            | Record::MirrorHistory { .. }
            | Record::MirrorStanding { .. }
            | Record::Site(_),
        )
        | (
            Record::RemoteLog { .. } | Record::StoreHistory(_),
            Record::PartitionChange(_) | Record::StoreHistory(_),
        )
        | (Record::Config { .. }, Record::Condition(_))
        | (Record::Administrator { .. }, Record::Credential { .. }) => true,
        _ => false,
    }
}

/// Estimates the encoded size of a record in bytes.
pub(super) fn estimated_size(record: &Record) -> usize {
    // Every record occupies the size of the largest variant, plus its strings and lists.
    const FIXED_RECORD_SIZE: usize = 112;
    let variable = match record {
        Record::FeatureLevel { name, .. }
        | Record::Topic { name, .. }
        | Record::TopicDeletion { name, .. }
        | Record::TopicRestoration { name, .. } => name.len(),
        Record::DeferredMarker { marker, .. } => marker
            .as_ref()
            .map_or(0, |marker| marker.partitions.len() * 4),
        Record::BrokerRegistration(registration) => {
            let endpoints = registration.endpoints.iter();
            let endpoints = endpoints.map(|each| 24 + each.listener.len() + each.host.len());
            endpoints.sum::<usize>()
                + registration.directories.len() * 16
                + registration.rack.as_ref().map_or(0, String::len)
        }
        Record::BrokerChange(change) => change
            .directories
            .as_ref()
            .map_or(0, |dirs| dirs.len() * 16),
        Record::DirectoryStates { full, cordoned, .. } => (full.len() + cordoned.len()) * 16,
        Record::Mirror { .. }
        | Record::MirroredTopic { .. }
        | Record::MirrorHistory { .. }
        | Record::MirrorStanding { .. }
        | Record::Site(_)
        | Record::RemoteStore(_)
        | Record::RemoteLog { .. }
        | Record::Backup { .. }
        | Record::StoreHistory(_)
        | Record::Condition(_) => record.archived().len(),
        Record::Partition { state, .. } => partition_state_heap_bytes(state),
        Record::PartitionChange(change) => partition_change_heap_bytes(change),
        Record::Config {
            resource,
            key,
            value,
        } => {
            let name = match resource {
                Resource::Group(name) | Resource::ClientMetrics(name) => name.len(),
                Resource::Topic(_) | Resource::Broker(_) | Resource::Cluster => 0,
            };
            name + key.len() + value.as_ref().map_or(0, String::len)
        }
        Record::Credential {
            user, credential, ..
        } => {
            let keys = credential
                .as_ref()
                .map(|one| one.salt.len() + one.stored_key.len() + one.server_key.len());
            user.len() + keys.unwrap_or(0)
        }
        Record::Node { value, .. } => value
            .as_ref()
            .and_then(|it| it.rack.as_ref())
            .map_or(0, String::len),
        Record::Administrator { user } => user.as_ref().map_or(0, String::len),
        Record::Acl { acl, .. } => acl.name.len() + acl.principal.len() + acl.host.len(),
        Record::Quota { entity, .. } => entity
            .parts()
            .filter_map(|(_, name)| name.to_wire())
            .map(str::len)
            .sum(),
        Record::BrokerRemoval { .. }
        | Record::TopicRemoval { .. }
        | Record::TopicPurge { .. }
        | Record::ProducerIds { .. }
        | Record::UncleanElection { .. }
        | Record::OutsiderElection { .. }
        | Record::Handover { .. } => 0,
    };
    FIXED_RECORD_SIZE + variable
}

fn partition_state_heap_bytes(state: &PartitionState) -> usize {
    let lists = [
        &state.replicas,
        &state.isr,
        &state.elr,
        &state.last_known_elr,
        &state.adding,
        &state.removing,
    ];
    lists.iter().map(|list| list.len() * 4).sum::<usize>() + state.directories.len() * 16
}

fn partition_change_heap_bytes(change: &PartitionChange) -> usize {
    let lists = [
        &change.replicas,
        &change.isr,
        &change.elr,
        &change.last_known_elr,
        &change.adding,
        &change.removing,
    ];
    lists
        .iter()
        .map(|list| list.as_ref().map_or(0, |list| list.len() * 4))
        .sum::<usize>()
        + change
            .directories
            .as_ref()
            .map_or(0, |dirs| dirs.len() * 16)
}

#[cfg(test)]
mod tests {
    use ottla_metadata::record::{Entry, FEATURE_MAX};
    use ottla_metadata::testing::{every_record, security_records};

    use super::*;
    use crate::decide::RECORDS_PER_STEP_MAX;

    /// How many bytes a Raft entry may have beyond `GROUP_SIZE_MAX`. That limit applies to the
    /// estimated size of the records, so this allows for the entry's header and for an estimate
    /// that is too low.
    const ENTRY_OVERHEAD_BYTES_MAX: usize = 64 << 10;

    fn encoded_size_of_copies(record: &Record, count: usize) -> usize {
        let records = vec![record.clone(); count];
        Entry {
            decided_on: 0,
            records,
        }
        .encode(FEATURE_MAX)
        .unwrap()
        .len()
    }

    #[test]
    fn the_estimate_is_never_below_the_encoded_size() {
        for record in [every_record(), security_records()].concat() {
            let estimated = estimated_size(&record) * 100;
            let truth = encoded_size_of_copies(&record, 100);
            assert!(
                estimated + 100 >= truth,
                "{record:?}: {estimated} for {truth}"
            );
        }
    }

    /// A large change is committed in steps of `RECORDS_PER_STEP_MAX` records. Each step must fit
    /// into one Raft entry, even under the entry size limit of older releases.
    #[test]
    fn the_largest_batch_of_partition_changes_fits_in_one_raft_entry() {
        let change = PartitionChange {
            topic: [1; 16],
            partition: 1,
            replicas: None,
            directories: None,
            isr: Some(vec![1, 2, 3]),
            elr: Some(vec![4, 5]),
            last_known_elr: Some(vec![1]),
            adding: None,
            removing: None,
            leader: Some(1),
            leader_epoch: 1,
            partition_epoch: 1,
            recovering: Some(true),
        };
        let size =
            encoded_size_of_copies(&Record::PartitionChange(change), RECORDS_PER_STEP_MAX + 1);
        assert!(size <= GROUP_SIZE_MAX + ENTRY_OVERHEAD_BYTES_MAX, "{size}");
    }

    fn partition_record(topic: u8, partition: i32) -> Record {
        let state = PartitionState {
            replicas: vec![1],
            directories: vec![[1; 16]],
            isr: vec![1],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            recovering: false,
        };
        Record::Partition {
            topic: [topic; 16],
            partition,
            state,
        }
    }

    fn topic_records(id: u8, partitions: i32) -> Vec<Record> {
        let name = "t".to_owned();
        let topic = Record::Topic { id: [id; 16], name };
        let partitions = (0..partitions).map(|index| partition_record(id, index));
        [topic].into_iter().chain(partitions).collect()
    }

    #[test]
    fn a_new_topic_stays_in_one_entry_but_added_partitions_may_span_several() {
        let count = |records| -> Vec<usize> {
            let parts = split_into_entries(records).into_iter();
            parts.map(|part| part.records.len()).collect()
        };
        assert!(split_into_entries(Vec::new()).is_empty());
        assert_eq!(
            count([topic_records(1, 9), topic_records(2, 9)].concat()),
            [20]
        );
        let large = [
            topic_records(1, 5000),
            topic_records(2, 5000),
            topic_records(3, 9),
        ]
        .concat();
        assert_eq!(count(large.clone()), [5001, 5011]);
        assert_eq!(count(topic_records(1, 20_000)), [20_001]);
        let added: Vec<Record> = large
            .into_iter()
            .filter(|record| matches!(record, Record::Partition { .. }))
            .collect();
        let parts = split_into_entries(added.clone());
        assert!(parts.len() == 2 && parts.iter().all(|part| part.size <= GROUP_SIZE_MAX));
        let together: Vec<Record> = parts.into_iter().flat_map(|part| part.records).collect();
        assert_eq!(together, added);
    }
}
