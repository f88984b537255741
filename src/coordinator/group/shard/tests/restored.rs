//! Tests that a topic's restore from a backup includes the groups' positions: committed offsets,
//! and the progress of share groups.

use ottla_metadata::mirror::{MirroredTopic, NO_MIRROR, Phase, Promotion};
use ottla_metadata::record::Record as Metadata;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_storage::batch::BatchView;

use super::share::{send_and_commit, send_share_heartbeat};
use super::*;
use crate::group::readers::{Position, Readers, RestorePositions};
use crate::group::share::StoreShare;
use crate::share::{Claim, Fate, Progress, Span, Stored};

const TOPIC_ID: [u8; 16] = [1; 16];

fn test_topic_id() -> TopicId {
    TopicId::from_wire(TOPIC_ID).unwrap()
}

fn first_partition() -> PartitionIndex {
    PartitionIndex::default()
}

/// Creates a fixture in which topic "t" is being restored from a backup, and the restore is in
/// `phase`.
fn world_with_restoring_topic(phase: Phase) -> World {
    let state = MirroredTopic {
        mirror: NO_MIRROR.to_owned(),
        source_id: [2; 16],
        phase,
        complete_at: 0,
        stops: Vec::new(),
        reversal: None,
    };
    let name = "t".to_owned();
    let records = [
        Metadata::Topic { id: TOPIC_ID, name },
        Metadata::of_mirrored_topic(test_topic_id(), &state),
    ];
    let mut world = World::new();
    world.image.apply_records(&records).unwrap();
    world
}

fn committed_position(offset: u32) -> Position {
    Position::Committed(offset.into(), "".into())
}

/// A share group's position in which offset 3 must still be delivered, and offsets 4 and 5 are
/// finished.
fn share_group_position() -> Position {
    let span = |end, fate| Span {
        end,
        fate,
        failures: 0,
    };
    Position::Shared(Progress {
        spans: vec![span(4, Fate::Open), span(6, Fate::Finished)],
        ..Progress::at(3)
    })
}

fn restore_request(position: Position) -> RestorePositions {
    RestorePositions {
        group: "g".into(),
        topic: test_topic_id(),
        positions: [(first_partition(), position)].into(),
    }
}

/// Replays the log, and returns the position of group "g" in partition 0 of the topic with this
/// `id` and the name "t".
fn read_group_position_from_log(world: &World, id: TopicId) -> Option<Position> {
    let bytes = crate::batch::encode(&world.log, WallMillis::ZERO).unwrap();
    let mut readers = Readers::of(id, "t");
    readers.replay(&BatchView::parse(&bytes).unwrap()).unwrap();
    readers.positions(1).remove("g")?.remove(&first_partition())
}

#[test]
fn a_restore_does_not_overwrite_an_existing_offset() {
    let world = &mut world_with_restoring_topic(Phase::Frozen(0));
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(60))),
        Ok(Vec::new())
    );
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(60))),
        Ok(Vec::new())
    );
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(7))),
        Ok(vec![first_partition()])
    );
    assert_eq!(
        send_and_commit(world, restore_request(share_group_position())),
        Err(GroupError::NotOfKind("share"))
    );
    world.fail_over();
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(7))),
        Ok(vec![first_partition()])
    );
    assert_eq!(
        read_group_position_from_log(world, test_topic_id()),
        Some(committed_position(60))
    );
    assert_eq!(
        read_group_position_from_log(world, TopicId::from_wire([9; 16]).unwrap()),
        None
    );
}

#[test]
fn the_progress_of_a_running_share_group_is_restored_only_once() {
    let world = &mut world_with_restoring_topic(Phase::Frozen(0));
    send_share_heartbeat(world, "a", 0).unwrap();
    assert_eq!(
        send_and_commit(world, restore_request(share_group_position())),
        Ok(Vec::new())
    );
    let other = Position::Shared(Progress::at(0));
    assert_eq!(
        send_and_commit(world, restore_request(other)),
        Ok(vec![first_partition()])
    );
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(0))),
        Err(GroupError::NotOfKind("consumer"))
    );
    assert_eq!(
        read_group_position_from_log(world, test_topic_id()),
        Some(share_group_position())
    );
    world.fail_over();
    let claim = Claim {
        serial: 1,
        ..Claim::default()
    };
    let load = StoreShare {
        group: "g".into(),
        of: (test_topic_id(), first_partition()),
        state: Stored::load(claim),
    };
    let loaded = send_and_commit(world, load).unwrap().progress;
    assert_eq!(loaded.map(Position::Shared), Some(share_group_position()));
}

#[test]
fn a_repeated_restore_is_not_confirmed_before_the_first_is_committed() {
    let world = &mut world_with_restoring_topic(Phase::Frozen(0));
    world.send_request(Request::RestorePositions(restore_request(
        committed_position(60),
    )));
    assert_eq!(
        send_and_commit(world, restore_request(committed_position(60))),
        Err(GroupError::NotAvailable)
    );
}

#[test]
fn an_offset_fetch_is_deferred_until_offsets_and_records_are_restored() {
    let promoted = Phase::Promoted(Promotion {
        at_ms: 0,
        forced: false,
        end_offsets: vec![100],
        first_epoch: 0,
        first_producer_id: 0,
        aborted: Vec::new(),
    });
    for (phase, has_position, is_held) in [
        (Phase::Frozen(0), false, true),
        (Phase::Frozen(0), true, true),
        (Phase::Following, false, false),
        (Phase::Following, true, true),
        (promoted, true, false),
    ] {
        let world = &mut world_with_restoring_topic(phase);
        if has_position {
            send_and_commit(world, restore_request(committed_position(60))).unwrap();
        }
        let mut ask = |of, require_stable| {
            let fetch = FetchOffsets {
                group: "g".into(),
                by: None,
                of,
                require_stable,
            };
            send_and_commit(world, fetch).map(|it| it.offsets.iter().any(|one| one.is_unstable))
        };
        assert_eq!(ask(Some(vec![test_partition()]), true), Ok(is_held));
        let refusal = is_held.then_some(GroupError::Restoring);
        assert_eq!(ask(Some(vec![test_partition()]), false).err(), refusal);
        assert_eq!(ask(None, true), Ok(false));
    }
}
