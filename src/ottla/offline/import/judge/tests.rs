//! What the import of Kafka's node 1 accepts.

use ottla_client::offline::import::ImportReport;
use uuid::Uuid;

use super::super::image::leaderless;
use super::super::records::{Broker, TOPIC_RESOURCE};
use super::super::settings;
use super::*;
use crate::metadata::Overrides;
use crate::metadata::record::PartitionState;
use crate::offline::fixtures::{TOPIC, broker, topic};

fn directory_id(id: u128) -> DirectoryId {
    DirectoryId::new(Uuid::from_u128(id))
}

fn dir(cluster: &str, node: i32, id: Option<u128>) -> KafkaDir {
    KafkaDir {
        path: PathBuf::new(),
        id: id.map(directory_id),
        node: broker(node),
        subdirectories: Vec::new(),
        cluster: cluster.to_owned(),
        modified: SystemTime::UNIX_EPOCH,
    }
}

#[test]
fn the_directories_are_different_ones_of_one_node() {
    for (second, given, refusal) in [
        (dir("a", 1, Some(2)), dir("a", 2, None), None),
        (dir("a", 1, None), dir("a", 1, Some(1)), None),
        (dir("b", 1, Some(2)), dir("a", 2, None), Some("one cluster")),
        (dir("a", 1, Some(2)), dir("b", 2, None), Some("one cluster")),
        (
            dir("a", 2, Some(2)),
            dir("a", 2, None),
            Some("one node at a time"),
        ),
        (
            dir("a", 1, Some(1)),
            dir("a", 2, None),
            Some("each directory once"),
        ),
    ] {
        let own = [dir("a", 1, Some(1)), second];
        let error = first_of_one_node(&own, &[given]).err();
        match refusal {
            Some(text) => assert!(error.unwrap().to_string().contains(text), "{text}"),
            None => assert!(error.is_none(), "{error:?}"),
        }
    }
}

#[test]
fn every_registered_log_directory_is_needed() {
    let with_log = KafkaDir {
        subdirectories: vec!["t-0".to_owned()],
        ..dir("a", 1, Some(2))
    };
    let own = [dir("a", 1, Some(1)), with_log];
    for (registered, count) in [(vec![], Some(1)), (vec![1], Some(2)), (vec![1, 3], None)] {
        let mut metadata = KafkaMetadata::default();
        let registration = Broker {
            rack: None,
            directories: registered.iter().copied().map(directory_id).collect(),
        };
        metadata.brokers.insert(1, registration);
        let found = log_dirs(&own, broker(1), &metadata).ok();
        assert_eq!(found.map(|it| it.len()), count, "{registered:?}");
    }
}

#[test]
fn the_metadata_log_continues_without_a_gap_in_no_earlier_epoch() {
    let end = |epoch: u16, offset: u32| LogEnd {
        epoch: epoch.into(),
        offset: offset.into(),
    };
    assert!(end(4, 1) > end(3, 10) && end(3, 11) > end(3, 10));
    for (epoch, offsets, verdict) in [
        (Some(3_u16), 10_u32..11, Next::Continues(end(3, 11))),
        (Some(4), 9..12, Next::Continues(end(4, 12))),
        (Some(3), 9..10, Next::Replaced),
        (Some(2), 10..11, Next::Replaced),
        (Some(2), 11..12, Next::Replaced),
        (None, 10..11, Next::Replaced),
        (Some(3), 11..12, Next::AfterGap),
    ] {
        let batch = offsets.start.into()..offsets.end.into();
        let found = end(3, 10).judge(epoch.map(LeaderEpoch::from), batch);
        assert_eq!(found, verdict, "{epoch:?} {offsets:?}");
    }
}

#[test]
fn a_log_is_imported_only_as_a_replica_of_its_own_topic() {
    let mut image = MetadataImage::default();
    image.apply_records(&topic(&[&[2, 1], &[2]])).unwrap();
    let own = Some(TOPIC.log_id());
    let predecessor = Some(LogId::new(Uuid::max()));
    for (directory, id, is_imported) in [
        ("t-0", own, true),
        ("t-0", None, true),
        ("t-0", predecessor, false),
        ("t-1", own, false),
        ("t-2", own, false),
        ("u-0", own, false),
    ] {
        let found = topic_of_replica(&image, broker(1), &log_name(directory).unwrap(), id);
        assert_eq!(found.is_some(), is_imported, "{directory} {id:?}");
    }
}

#[test]
fn only_the_replicas_that_kafka_trusted_can_be_elected_first() {
    for (isr, elr, members) in [
        (vec![2], vec![], vec![2]),
        (vec![3], vec![1], vec![1, 3]),
        (vec![], vec![], vec![1, 2, 3]),
    ] {
        let state = PartitionState {
            replicas: vec![1, 2, 3],
            isr,
            elr,
            ..PartitionState::default()
        };
        let state = leaderless(state, |epoch| epoch);
        assert_eq!(state.last_known_elr, members);
        assert!(state.leader == -1 && state.isr.is_empty() && state.elr.is_empty());
    }
}

#[test]
fn a_setting_is_left_out_unless_records_could_be_lost_without_it() {
    // The numbers of settings that are taken, left out and refused.
    for (key, value, counts) in [
        ("retention.ms", "1000", [1, 0, 0]),
        ("no.such.setting", "1", [0, 1, 0]),
        ("retention.ms", "never", [0, 0, 1]),
        ("remote.storage.enable", " TRUE", [0, 0, 1]),
    ] {
        let mut kafka = KafkaMetadata::default();
        let values = Overrides::from([(key.to_owned(), value.to_owned())]);
        kafka
            .settings
            .insert((TOPIC_RESOURCE, "t".to_owned()), values);
        let mut report = ImportReport::default();
        let taken = settings::of_topic(&kafka, TOPIC.to_bytes(), "t", &mut report);
        let found = [taken.len(), report.left_out.len(), report.refused.len()];
        assert_eq!(found, counts, "{key}={value}");
    }
}
