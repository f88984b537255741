//! Tests the groups of a read-only cluster.

use super::conversion::{
    join_heartbeat, send_heartbeat, world_with_classic_group, world_with_mixed_protocol_group,
};
use super::share::{send_and_commit, send_share_heartbeat};
use super::*;
use crate::group::request::DeleteGroup;
use crate::read_only_tests::{make_read_only, make_standby};

fn world_with_share_group() -> World {
    let mut world = World::new();
    send_share_heartbeat(&mut world, "a", 0).unwrap();
    send_share_heartbeat(&mut world, "b", 0).unwrap();
    world
}

/// Invariant X7: when a cluster becomes a read-only standby, its groups must become empty.
/// Otherwise the offsets that are mirrored from the other cluster could not be stored.
#[test]
fn only_a_standby_removes_all_members() {
    for is_failover in [false, true] {
        for mut world in [
            world_with_classic_group(true),
            world_with_mixed_protocol_group(),
            world_with_share_group(),
        ] {
            let world = &mut world;
            let delete = || DeleteGroup("g".into());
            // A switch can still be undone in this state.
            make_read_only(&mut world.image);
            world.handle_event(Event::Metadata(Vec::new()));
            assert_eq!(
                send_and_commit(world, delete()),
                Err(GroupError::NonEmptyGroup)
            );
            make_standby(&mut world.image);
            if is_failover {
                world.fail_over();
            } else {
                world.handle_event(Event::Metadata(Vec::new()));
            }
            assert_eq!(
                send_and_commit(world, join_request("g")).err(),
                Some(GroupError::ReadOnly)
            );
            assert_eq!(
                send_heartbeat(world, join_heartbeat("c")),
                Err(GroupError::ReadOnly)
            );
            assert_eq!(
                send_share_heartbeat(world, "c", 0),
                Err(GroupError::ReadOnly)
            );
            assert_eq!(send_and_commit(world, delete()), Ok(()));
        }
    }
}
