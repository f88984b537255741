//! Tests the background work on many groups or offsets, and the requests that arrive while it runs.

use ottla_metadata::record::Record as Metadata;

use super::conversion::{join_heartbeat, send_heartbeat};
use super::kept::{
    NEW_TOPIC_ID, OLD_TOPIC_ID, topic_creation_record, topic_deletion_record,
    topic_restoration_record,
};
use super::transactions::{end_transaction_request, transactional_commit_request};
use super::*;
use crate::group::record::Fact;
use crate::group::request::ConsumerHeartbeat;

/// The number of offsets in the fixture's large group. The background scan needs several steps for
/// that many offsets.
const LARGE_GROUP_OFFSET_COUNT: i32 = 700;

fn bulk_commit_request(group: &str, count: i32) -> Request {
    let Request::CommitOffsets(mut request) = commit_request(group, 7) else {
        unreachable!()
    };
    let one = request.offsets.remove(0);
    request
        .offsets
        .extend((0..count).map(|partition| NewOffset {
            of: TopicPartition {
                partition,
                ..test_partition()
            },
            ..one.clone()
        }));
    Request::CommitOffsets(request)
}

fn fetch_request_for(group: &str, of: Option<Vec<TopicPartition>>) -> Request {
    Request::FetchOffsets(FetchOffsets {
        group: group.into(),
        by: None,
        of,
        require_stable: false,
    })
}

impl World {
    /// Creates a fixture in which groups "a" (many partitions) and "g" (one partition) have
    /// committed offset 7 in topic "t". If `has_ids` is false, the offsets are stored without a
    /// topic id, as imported offsets may be.
    fn with_many_offsets(has_ids: bool) -> Self {
        let mut world = Self::new();
        if has_ids {
            world
                .image
                .apply_records(&[topic_creation_record(OLD_TOPIC_ID)])
                .unwrap();
        }
        world.complete_request(bulk_commit_request("a", LARGE_GROUP_OFFSET_COUNT));
        world.complete_request(commit_request("g", 7));
        if !has_ids {
            world
                .image
                .apply_records(&[topic_creation_record(OLD_TOPIC_ID)])
                .unwrap();
        }
        world
    }

    fn fetch_offsets(&mut self, request: Request) -> Vec<(String, i64)> {
        let ask = self.send_request(request);
        let Some(Response::FetchOffsets(Ok(fetched))) = self.answers.remove(&ask) else {
            panic!()
        };
        let offsets = fetched.offsets.into_iter();
        let found = offsets.filter_map(|it| Some((it.of.topic.to_string(), it.committed?.offset)));
        found.collect()
    }

    /// Fetches all offsets of group "g". Asserts that a fetch that lists the partitions explicitly
    /// returns the same offsets.
    fn fetch_visible_offsets(&mut self) -> Vec<(String, i64)> {
        let named = ["old", "t"].map(|topic| TopicPartition {
            topic: topic.into(),
            partition: 0,
        });
        let all = self.fetch_offsets(fetch_request_for("g", None));
        assert_eq!(
            self.fetch_offsets(fetch_request_for("g", Some(named.into()))),
            all
        );
        all
    }

    /// Counts the log's live offsets (those without a later tombstone), grouped by the topic name
    /// in the record's key.
    fn stored_offset_counts(&self) -> BTreeMap<String, usize> {
        let mut last = BTreeMap::new();
        for record in &self.log {
            if let Fact::Offset(of, value) = &record.fact {
                last.insert((&record.group, of), value.is_some());
            }
        }
        let mut counts = BTreeMap::new();
        for ((_, of), is_set) in last {
            if is_set {
                *counts.entry(of.topic.to_string()).or_default() += 1;
            }
        }
        counts
    }
}

/// When a topic is deleted, the groups' committed offsets for it are rewritten under a hidden topic
/// name, so that they can be restored. Regression: all were rewritten in one step, which blocked
/// all other groups and needed ten times the memory of the offsets.
#[test]
fn the_offsets_of_a_deleted_topic_are_moved_one_committed_batch_at_a_time() {
    let mut world = World::with_many_offsets(true);
    world.delete_topic();
    assert_eq!(world.shard.next_deadline(), None, "it waits for the log");
    let mut sizes = Vec::new();
    for _ in 0..10 {
        world.handle_event(Event::Tick);
        world.handle_event(Event::Tick);
        let before = world.log.len();
        world.append_batches();
        world.advance_high_watermark();
        sizes.push(world.log.len() - before);
    }
    assert_eq!(sizes[..3], [64, 512, 512]);
    assert_eq!(sizes.iter().sum::<usize>(), 2 * 701);
    let stored: Vec<_> = world.stored_offset_counts().into_iter().collect();
    assert!(matches!(&stored[..], [(name, 701)] if name.starts_with('~')));
}

#[derive(Clone, Copy, Debug)]
enum TopicOrOffsetChange {
    Delete,
    /// Deletes the topic permanently, and leaves no record of the deletion in the cluster metadata.
    Drop,
    Create,
    Restore(&'static str),
    /// Deletes the topic "t" that `Create` made, and restores that topic under the name "old".
    RenameNew,
    Purge,
    Commit(i64),
    CommitInTransaction(i64),
    End(bool),
    DeleteOffset,
}

fn apply_topic_or_offset_change(world: &mut World, step: TopicOrOffsetChange) {
    match step {
        TopicOrOffsetChange::Delete => world.delete_topic(),
        TopicOrOffsetChange::Drop => {
            world.image = MetadataImage::default();
            world.handle_event(Event::Metadata(vec!["t".into()]));
        }
        TopicOrOffsetChange::Create => world
            .image
            .apply_records(&[topic_creation_record(NEW_TOPIC_ID)])
            .unwrap(),
        TopicOrOffsetChange::Restore(name) => {
            world.restore_or_purge_topic(topic_restoration_record(name));
        }
        TopicOrOffsetChange::RenameNew => {
            let mut deleted = topic_deletion_record();
            if let Metadata::TopicDeletion { id, deleted_at, .. } = &mut deleted {
                *id = NEW_TOPIC_ID;
                *deleted_at = -1;
            }
            let name = "old".to_owned();
            let restored = Metadata::TopicRestoration {
                id: NEW_TOPIC_ID,
                name,
            };
            world.image.apply_records(&[deleted, restored]).unwrap();
            world.handle_event(Event::Metadata(vec!["t".into()]));
        }
        TopicOrOffsetChange::Purge => world.restore_or_purge_topic(Metadata::TopicPurge {
            id: OLD_TOPIC_ID,
            purged_at: Some(1),
        }),
        TopicOrOffsetChange::Commit(offset) => assert!(is_commit_accepted(Some(
            &world.complete_request(commit_request("g", offset))
        ))),
        TopicOrOffsetChange::CommitInTransaction(offset) => drop(world.complete_request(
            transactional_commit_request(1, offset, anonymous_identity()),
        )),
        TopicOrOffsetChange::End(is_commit) => {
            drop(world.complete_request(end_transaction_request(1, is_commit)));
        }
        TopicOrOffsetChange::DeleteOffset => drop(world.complete_request(Request::DeleteOffsets(
            DeleteOffsets {
                group: "g".into(),
                of: vec![test_partition()],
            },
        ))),
    }
}

/// Invariant C2: fetches return the right offsets while a background pass moves a deleted or
/// restored topic's offsets to new keys. After each step, the test either runs the pass to its end
/// or goes straight to the next step. It tries every combination.
#[test]
fn fetches_are_correct_while_a_deleted_topics_offsets_are_being_moved() {
    use TopicOrOffsetChange::{
        Commit, CommitInTransaction, Create, Delete, DeleteOffset, Drop, End, Purge, RenameNew,
        Restore,
    };
    #[rustfmt::skip]
    let table = [
        (vec![Delete, Create], vec![]),
        (vec![Drop, Create], vec![]),
        (vec![Drop, Create, Commit(1)], vec![("t", 1)]),
        (vec![Delete, Purge, Create], vec![]),
        (vec![Delete, Restore("t")], vec![("t", 7)]),
        (vec![Delete, Restore("old")], vec![("old", 7)]),
        (vec![Delete, Restore("t"), Commit(3)], vec![("t", 3)]),
        (vec![Delete, Restore("t"), DeleteOffset], vec![]),
        (vec![Delete, Create, Commit(1), Restore("old")], vec![("old", 7), ("t", 1)]),
        (vec![Delete, Create, DeleteOffset, Restore("old")], vec![("old", 7)]),
        (vec![Delete, Create, Commit(1), RenameNew, Restore("t")], vec![("old", 1), ("t", 7)]),
        (vec![CommitInTransaction(9), Delete, End(true), Restore("old")], vec![("old", 9)]),
        (vec![CommitInTransaction(9), Delete, End(false), Restore("old")], vec![("old", 7)]),
        (vec![Delete, Restore("t"), CommitInTransaction(9), End(true)], vec![("t", 9)]),
        (vec![Drop, Create, CommitInTransaction(9), End(true)], vec![("t", 9)]),
    ];
    for (steps, expected) in table {
        let expected: Vec<_> = expected.iter().map(|it| (it.0.to_owned(), it.1)).collect();
        for variant in 0..2_u32 << steps.len() {
            let case = format!("{steps:?}, variant {variant:b}");
            let mut world = World::with_many_offsets(variant & 1 == 0);
            for (position, step) in steps.iter().enumerate() {
                apply_topic_or_offset_change(&mut world, *step);
                if variant & (2 << position) != 0 {
                    world.run_until_idle();
                }
            }
            assert_eq!(world.fetch_visible_offsets(), expected, "{case}");
            world.run_until_idle();
            assert_eq!(
                world.fetch_visible_offsets(),
                expected,
                "{case}, in the end"
            );
        }
    }
}

/// Regression: an offset that is committed with its own retention time is stored without a topic
/// id. After a failover, the new coordinator therefore attributed such an offset to an earlier,
/// deleted topic of the same name.
#[test]
fn an_offset_with_its_own_retention_stays_with_its_topic_after_a_failover() {
    use TopicOrOffsetChange::{Commit, Create, Delete, Purge, Restore};
    #[rustfmt::skip]
    let table = [
        (vec![Commit(7), Delete, Create], vec![]),
        (vec![Delete, Create, Commit(1)], vec![("t", 1)]),
        (vec![Delete, Purge, Create, Commit(1)], vec![("t", 1)]),
        (vec![Commit(7), Delete, Restore("t")], vec![("t", 7)]),
        (vec![Commit(7), Delete, Create, Commit(1), Restore("old")], vec![("old", 7), ("t", 1)]),
    ];
    for (steps, expected) in table {
        let expected: Vec<_> = expected.iter().map(|it| (it.0.to_owned(), it.1)).collect();
        let mut world = World::new();
        world
            .image
            .apply_records(&[topic_creation_record(OLD_TOPIC_ID)])
            .unwrap();
        for step in &steps {
            world.tick_after(Duration::from_secs(1));
            match *step {
                Commit(offset) => commit_with_retention(&mut world, offset),
                Delete => delete_topic_at_current_time(&mut world),
                other => apply_topic_or_offset_change(&mut world, other),
            }
            world.run_until_idle();
            for record in &mut world.log {
                if let Fact::Offset(_, Some(value)) = &mut record.fact {
                    value.topic = None;
                }
            }
            world.fail_over();
            world.run_until_idle();
        }
        assert_eq!(world.fetch_visible_offsets(), expected, "{steps:?}");
    }
}

fn commit_with_retention(world: &mut World, offset: i64) {
    let Request::CommitOffsets(mut request) = commit_request("g", offset) else {
        unreachable!()
    };
    request.retention = Some(Duration::from_hours(24));
    let answer = world.complete_request(Request::CommitOffsets(request));
    assert!(is_commit_accepted(Some(&answer)));
}

fn delete_topic_at_current_time(world: &mut World) {
    let mut deleted = topic_deletion_record();
    if let Metadata::TopicDeletion { deleted_at, .. } = &mut deleted {
        world.call_shard(|_, cx, _| *deleted_at = cx.wall.as_millis());
    }
    world.image.apply_records(&[deleted]).unwrap();
    world.handle_event(Event::Metadata(vec!["t".into()]));
}

#[test]
fn two_topics_that_swap_their_names_keep_their_offsets() {
    let mut world = World::with_many_offsets(true);
    let named = |name: &str| name.to_owned();
    let other = Metadata::Topic {
        id: NEW_TOPIC_ID,
        name: named("old"),
    };
    world.image.apply_records(&[other]).unwrap();
    let Request::CommitOffsets(mut in_other) = commit_request("g", 1) else {
        unreachable!()
    };
    in_other.offsets[0].of.topic = "old".into();
    world.complete_request(Request::CommitOffsets(in_other));
    let mut other_deletion = topic_deletion_record();
    if let Metadata::TopicDeletion { id, name, .. } = &mut other_deletion {
        *id = NEW_TOPIC_ID;
        *name = named("old");
    }
    let other_restoration = Metadata::TopicRestoration {
        id: NEW_TOPIC_ID,
        name: named("t"),
    };
    let swap = [
        topic_deletion_record(),
        other_deletion,
        topic_restoration_record("old"),
        other_restoration,
    ];
    world.image.apply_records(&swap).unwrap();
    world.fail_over();
    let expected = [(named("old"), 7), (named("t"), 1)];
    assert_eq!(world.fetch_visible_offsets(), expected);
    world.run_until_idle();
    assert_eq!(world.fetch_visible_offsets(), expected);
}

#[test]
fn a_failover_while_offsets_are_being_moved_loses_no_offset() {
    for has_ids in [true, false] {
        let mut world = World::with_many_offsets(has_ids);
        world.delete_topic();
        world.append_batches();
        world.fail_over();
        world.tick_after(world.settings.offsets_retention * 2);
        assert_eq!(world.fetch_visible_offsets(), []);
        world.run_until_idle();
        assert_eq!(
            world
                .stored_offset_counts()
                .into_values()
                .collect::<Vec<_>>(),
            [701]
        );
        world.settings.offsets_retention *= 10;
        world.restore_or_purge_topic(topic_restoration_record("old"));
        world.append_batches();
        world.fail_over();
        assert_eq!(world.fetch_offsets(fetch_request_for("a", None)).len(), 700);
        world.run_until_idle();
        assert_eq!(
            world.stored_offset_counts(),
            [("old".to_owned(), 701)].into()
        );
    }
}

#[test]
fn an_offset_is_kept_if_it_is_committed_while_its_group_expires() {
    let mut world = World::with_many_offsets(true);
    world.tick_after(world.settings.offsets_retention);
    world.complete_request(commit_request("a", 8));
    assert_eq!(
        world.fetch_offsets(fetch_request_for("a", None)).len(),
        700 - 256 + 1
    );
    world.run_until_idle();
    assert_eq!(
        world.fetch_offsets(fetch_request_for("a", None)),
        [("t".to_owned(), 8)]
    );
    assert_eq!(world.shard.group_count(), 1);
}

#[test]
fn a_large_group_is_deleted_in_steps_and_rejects_joins_meanwhile() {
    let mut world = World::new();
    world.complete_request(bulk_commit_request("g", 9000));
    let deletion = world.send_request(Request::DeleteGroup("g".into()));
    let mut sizes = Vec::new();
    for _ in 0..2 {
        assert_eq!(
            immediate_join_error(&mut world),
            Some(GroupError::NotAvailable)
        );
        let before = world.log.len();
        world.append_batches();
        world.advance_high_watermark();
        sizes.push(world.log.len() - before);
    }
    assert_eq!(sizes, [4096, 4096]);
    assert!(!world.answers.contains_key(&deletion));
    world.run_until_idle();
    let answer = &world.answers[&deletion];
    assert!(matches!(answer, Response::DeleteGroup(Ok(()))));
    assert_eq!(world.shard.group_count(), 0);
    assert!(send_heartbeat(&mut world, join_heartbeat("m")).is_ok());
}

/// Sends a join, and returns its error if the shard refuses it without waiting for the log.
fn immediate_join_error(world: &mut World) -> Option<GroupError> {
    let ask = world.send_request(Request::ConsumerHeartbeat(join_heartbeat("m")));
    match world.answers.remove(&ask)? {
        Response::ConsumerHeartbeat(answer) => answer.err(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn members_of_many_groups_are_removed_over_several_steps() {
    let stable_count = |world: &World| {
        let listed = world.shard.list(&ListFilter::default());
        listed.iter().filter(|it| it.state != "Empty").count()
    };
    for is_standby in [true, false] {
        let mut world = World::new();
        for number in 0..100 {
            let member = ConsumerHeartbeat {
                group: format!("g{number}").into(),
                ..join_heartbeat("m")
            };
            send_heartbeat(&mut world, member).unwrap();
        }
        if is_standby {
            crate::read_only_tests::make_standby(&mut world.image);
            world.handle_event(Event::Metadata(Vec::new()));
        } else {
            world.tick_after(Duration::from_mins(2));
        }
        assert!((1..100).contains(&stable_count(&world)));
        world.run_until_idle();
        assert_eq!(stable_count(&world), 0);
    }
}
