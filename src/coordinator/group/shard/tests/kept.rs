//! Tests what happens to a group's committed offsets when their topic is deleted, and later
//! restored or purged.

use ottla_metadata::TopicId;
use ottla_metadata::record::Record as Metadata;

use super::transactions::{end_transaction_request, transactional_commit_request};
use super::*;
use crate::group::kept;

pub(super) const OLD_TOPIC_ID: [u8; 16] = [1; 16];
pub(super) const NEW_TOPIC_ID: [u8; 16] = [2; 16];

pub(super) fn topic_creation_record(id: [u8; 16]) -> Metadata {
    let name = "t".to_owned();
    Metadata::Topic { id, name }
}

pub(super) fn topic_deletion_record() -> Metadata {
    Metadata::TopicDeletion {
        id: OLD_TOPIC_ID,
        name: "t".to_owned(),
        deleted_at: 0,
        kept_until: 1,
        next_broker_epoch: 0,
        next_producer_id: 0,
    }
}

pub(super) fn topic_restoration_record(name: &str) -> Metadata {
    let name = name.to_owned();
    Metadata::TopicRestoration {
        id: OLD_TOPIC_ID,
        name,
    }
}

impl World {
    /// Creates a fixture in which group "g" has committed offset 7 in topic "t".
    fn with_committed_offset() -> Self {
        let mut world = Self::new();
        world
            .image
            .apply_records(&[topic_creation_record(OLD_TOPIC_ID)])
            .unwrap();
        world.complete_request(commit_request("g", 7));
        world
    }

    pub(super) fn delete_topic(&mut self) {
        self.image
            .apply_records(&[topic_deletion_record()])
            .unwrap();
        self.handle_event(Event::Metadata(vec!["t".into()]));
    }

    pub(super) fn restore_or_purge_topic(&mut self, fact: Metadata) {
        self.image.apply_records(&[fact]).unwrap();
        let name = kept::deleted_topic_placeholder(TopicId::from_wire(OLD_TOPIC_ID).unwrap());
        self.handle_event(Event::Metadata(vec![name]));
    }

    /// Checks the offsets that a client sees at three points: now, after the in-flight records are
    /// committed, and after a failover.
    #[track_caller]
    fn assert_visible_offsets(&mut self, expected: &[(&str, i64)]) {
        for step in 0..3 {
            let ask = self.send_request(Request::FetchOffsets(FetchOffsets {
                group: "g".into(),
                by: None,
                of: None,
                require_stable: false,
            }));
            let Response::FetchOffsets(Ok(fetched)) = &self.answers[&ask] else {
                panic!()
            };
            let shown = fetched.offsets.iter();
            let shown = shown.map(|it| (&*it.of.topic, it.committed.as_ref().unwrap().offset));
            assert_eq!(shown.collect::<Vec<_>>(), expected, "step {step}");
            self.append_batches();
            self.advance_high_watermark();
            if step == 1 {
                self.fail_over();
            }
        }
    }
}

/// An acknowledged offset commit is not lost (invariant C2), even if the topic is deleted while the
/// commit is still being written.
#[test]
fn a_deleted_topics_offsets_are_hidden_until_it_is_restored() {
    let mut world = World::with_committed_offset();
    world.send_request(commit_request("g", 8));
    world.delete_topic();
    world.assert_visible_offsets(&[]);
    world.tick_after(world.settings.offsets_retention * 2);
    world.assert_visible_offsets(&[]);
    world.restore_or_purge_topic(topic_restoration_record("t"));
    world.assert_visible_offsets(&[("t", 8)]);
}

#[test]
fn a_new_topic_of_the_same_name_has_offsets_of_its_own() {
    let mut world = World::with_committed_offset();
    world.delete_topic();
    world
        .image
        .apply_records(&[topic_creation_record(NEW_TOPIC_ID)])
        .unwrap();
    assert_eq!(world.fetch_committed_offset("g", false), None);
    world.complete_request(commit_request("g", 1));
    world.restore_or_purge_topic(topic_restoration_record("old"));
    world.assert_visible_offsets(&[("old", 7), ("t", 1)]);
}

#[test]
fn a_new_coordinator_moves_the_offsets_of_a_topic_restored_under_another_name() {
    let mut world = World::with_committed_offset();
    let missed = [
        topic_deletion_record(),
        topic_creation_record(NEW_TOPIC_ID),
        topic_restoration_record("old"),
    ];
    world.image.apply_records(&missed).unwrap();
    world.fail_over();
    world.append_batches();
    world.advance_high_watermark();
    world.assert_visible_offsets(&[("old", 7)]);
}

#[test]
fn purging_a_topic_deletes_its_offsets_and_the_emptied_group() {
    let mut world = World::with_committed_offset();
    world.delete_topic();
    world.restore_or_purge_topic(Metadata::TopicPurge {
        id: OLD_TOPIC_ID,
        purged_at: Some(1),
    });
    world.assert_visible_offsets(&[]);
    assert_eq!(world.shard.group_count(), 0);
}

/// Invariant C3: a transaction's outcome applies to its offsets even if their topic is deleted
/// before the transaction ends.
#[test]
fn a_transactional_offset_is_committed_or_aborted_even_if_its_topic_is_deleted() {
    for (is_commit, expected) in [(true, 9), (false, 7)] {
        let mut world = World::with_committed_offset();
        world.complete_request(transactional_commit_request(1, 9, anonymous_identity()));
        world.delete_topic();
        world.complete_request(end_transaction_request(1, is_commit));
        world.assert_visible_offsets(&[]);
        world.restore_or_purge_topic(topic_restoration_record("old"));
        world.assert_visible_offsets(&[("old", expected)]);
    }
}
