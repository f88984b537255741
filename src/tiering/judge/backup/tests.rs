//! Tests the verdicts for a cluster with one partition, which broker 1 leads.

use ottla_metadata::TopicId;
use ottla_metadata::record::{PartitionState, Record, Resource};
use ottla_metadata::remote::{BACKUP_EXCLUDE, TIERING};
use uuid::Uuid;

use super::*;

const KEY: ReplicaKey = ReplicaKey {
    topic: TopicId::new(Uuid::from_bytes([7; 16])),
    partition: PartitionIndex::ZERO,
};
const CHANGED: Result<i64, &str> = Err("t-0 (it changed while the backup was being made)");

/// An image with one topic, in which each of the settings `switches` is true.
fn image(name: &str, leader: i32, leader_epoch: i32, switches: &[&str]) -> MetadataImage {
    let id = KEY.topic.to_bytes();
    let state = PartitionState {
        replicas: vec![1],
        isr: vec![1],
        leader,
        leader_epoch,
        ..PartitionState::default()
    };
    let mut records = vec![
        Record::Topic {
            id,
            name: name.to_owned(),
        },
        Record::Partition {
            topic: id,
            partition: 0,
            state,
        },
    ];
    records.extend(switches.iter().map(|key| Record::Config {
        resource: Resource::Topic(id),
        key: (*key).to_owned(),
        value: Some("true".to_owned()),
    }));
    let mut image = MetadataImage::default();
    image.apply_records(&records).unwrap();
    image
}

fn broker() -> BrokerId {
    BrokerId::from_wire(1).unwrap()
}

fn nothing() -> Reports {
    Reports {
        brokers: vec![broker()],
        ..Reports::default()
    }
}

/// Reports in which the leader of `epoch` has cut the log at offset 20.
fn cut_in(epoch: u16, remote_log: Option<RemoteLog>) -> Reports {
    let log = LogBackup {
        topic: KEY.topic.to_bytes(),
        partition: 0,
        leader_epoch: epoch.into(),
        tier: remote_log,
        copy: RemoteLog::empty_at(20),
    };
    Reports {
        logs: BTreeMap::from([((KEY, epoch.into()), log)]),
        ..nothing()
    }
}

fn excluded_at(end: u32) -> Reports {
    Reports {
        ends: BTreeMap::from([(KEY, end.into())]),
        ..nothing()
    }
}

fn failed_broker(reports: Reports) -> Reports {
    Reports {
        failed_brokers: BTreeMap::from([(broker(), "silent".to_owned())]),
        ..reports
    }
}

fn failed_partition() -> Reports {
    Reports {
        failed_partitions: BTreeMap::from([(KEY, "closed".to_owned())]),
        ..nothing()
    }
}

/// `expected` is the partition's end offset in the backup, or the sentence that explains why the
/// backup lacks the partition.
#[track_caller]
fn assert_verdict(verdict: &Verdict, expected: Result<i64, &str>) {
    let ends = verdict.logs.iter().map(|it| Ok(it.copy.end));
    let lacks = verdict.lacks.iter().map(|it| Err(it.as_str()));
    assert_eq!(ends.chain(lacks).collect::<Vec<_>>(), [expected]);
}

#[test]
fn b1_only_the_cut_of_the_current_leader_counts() {
    let led = image("t", 1, 3, &[]);
    for (reports, expected) in [
        (cut_in(3, None), Ok(20)),
        (cut_in(2, None), CHANGED),
        (nothing(), CHANGED),
        (excluded_at(20), CHANGED),
        (failed_broker(cut_in(3, None)), Err("t-0 (silent)")),
        (failed_partition(), Err("t-0 (closed)")),
    ] {
        assert_verdict(&reports.judge(&led, &led), expected);
    }
    let offline = cut_in(3, None).judge(&led, &image("t", -1, 3, &[]));
    assert_verdict(&offline, Err("t-0 (it has no leader)"));
}

#[test]
fn b1_only_a_new_partition_under_its_first_leader_is_taken_for_empty() {
    let without = MetadataImage::default();
    let new = image("t", 1, 0, &[]);
    let elected = image("t", 1, 1, &[]);
    for (first, after, reports, expected) in [
        (&without, &new, nothing(), Ok(0)),
        (&without, &new, cut_in(0, None), Ok(20)),
        (&new, &new, nothing(), CHANGED),
        (&without, &elected, nothing(), CHANGED),
        (&without, &new, Reports::default(), CHANGED),
        (&without, &new, excluded_at(20), CHANGED),
    ] {
        assert_verdict(&reports.judge(first, after), expected);
    }
}

#[test]
fn b2_a_backup_shares_only_a_tier_that_the_cluster_keeps_in_its_own_prefix() {
    let cases: [(&[&str], _, _); 3] = [
        (&[TIERING], 0, Ok(20)),
        (&[TIERING], 1, CHANGED),
        (&[], 0, CHANGED),
    ];
    for (switches, inherited_bytes, expected) in cases {
        let image = image("t", 1, 3, switches);
        let remote_log = RemoteLog {
            inherited_bytes,
            ..RemoteLog::default()
        };
        assert_verdict(&cut_in(3, Some(remote_log)).judge(&image, &image), expected);
    }
}

/// A backup is not complete unless a leader has reported the end of each excluded partition. After
/// a restore, that partition would start at offset 0, behind its groups' offsets.
#[test]
fn b1_an_excluded_partition_that_has_a_leader_needs_its_end() {
    let led = image("t", 1, 3, &[BACKUP_EXCLUDE]);
    let offline = image("t", -1, 3, &[BACKUP_EXCLUDE]);
    for (image, reports, expected) in [
        (&led, excluded_at(20), Ok(20)),
        (&led, nothing(), CHANGED),
        (&led, cut_in(3, None), CHANGED),
        (&led, failed_broker(nothing()), Err("t-0 (silent)")),
        (&led, failed_partition(), Err("t-0 (closed)")),
        (&offline, excluded_at(20), Ok(20)),
        (&offline, nothing(), Ok(0)),
    ] {
        assert_verdict(&reports.judge(image, image), expected);
    }
    let new = image("t", 1, 0, &[BACKUP_EXCLUDE]);
    assert_verdict(&nothing().judge(&MetadataImage::default(), &new), Ok(0));
}

#[test]
fn b1_the_current_coordinator_holds_its_markers_throughout_the_cut() {
    let image = image(TRANSACTION_TOPIC, 1, 3, &[]);
    let coordinators = |epoch: Option<u16>| {
        BTreeSet::from_iter(epoch.map(|it| (KEY.partition, LeaderEpoch::from(it))))
    };
    for (held, lapsed, is_complete) in [
        (Some(3), None, true),
        (Some(3), Some(3), false),
        (Some(2), None, false),
        (None, None, false),
    ] {
        let reports = Reports {
            held: coordinators(held),
            lapsed: coordinators(lapsed),
            ..nothing()
        };
        let verdict = reports.judge(&image, &image);
        assert_eq!(verdict.lacks.is_empty(), is_complete, "{reports:?}");
        assert!(verdict.logs.is_empty());
    }
}

#[test]
fn the_metadata_show_an_offline_or_inherited_partition_before_any_upload() {
    assert!(known_lacks(&image("t", 1, 3, &[])).is_empty());
    assert!(known_lacks(&image("t", -1, 3, &[BACKUP_EXCLUDE])).is_empty());
    let offline = image("t", -1, 3, &[]);
    assert_eq!(known_lacks(&offline), ["t-0 (it has no leader)"]);
    let mut restored = image("t", 1, 3, &[TIERING]);
    let remote_log = RemoteLog {
        inherited_bytes: 1,
        ..RemoteLog::default()
    };
    let record = Record::of_remote_log((KEY.topic, KEY.partition), remote_log);
    restored.apply_records(&[record]).unwrap();
    assert!(known_lacks(&restored)[0].contains("still copying"));
}

#[test]
fn n2_a_backup_is_dated_before_the_newest_only_by_a_confirmed_clock() {
    for (newest, is_trusted, broker_count, is_full, expected) in [
        (None, false, 1, false, Some(1000)),
        (Some(999), false, 1, false, Some(1000)),
        (Some(1000), false, 1, false, Some(1001)),
        (Some(31_000), false, 1, false, Some(31_001)),
        (Some(31_001), true, 1, false, None),
        (Some(31_001), true, 2, false, Some(1000)),
        (Some(31_001), true, 1, true, Some(1000)),
        (Some(31_001), false, 2, true, None),
    ] {
        let dating = Dating {
            now: WallMillis::from_millis(1000),
            is_trusted,
            broker_count,
            is_full,
        };
        let moment = dating.moment(newest.map(WallMillis::from_millis));
        assert_eq!(moment.map(WallMillis::as_millis), expected, "{dating:?}");
    }
}
