//! The groups of a read-only cluster.

use ottla_metadata::mirror::Site;
use ottla_metadata::record::Record as Metadata;

use super::conversion::{joining, send_heartbeat, with_both_kinds, with_classic};
use super::share::{beat, call};
use super::*;
use crate::group::request::DeleteGroup;

fn with_queue() -> World {
    let mut world = World::new();
    beat(&mut world, "a", 0).unwrap();
    beat(&mut world, "b", 0).unwrap();
    world
}

/// Invariant X7: when a cluster becomes a standby, its groups' remaining members must not keep the mirror from storing offsets.
#[test]
fn a_read_only_cluster_removes_all_members_and_admits_none() {
    for is_failover in [false, true] {
        for mut world in [with_classic(true), with_both_kinds(), with_queue()] {
            let world = &mut world;
            let delete = || DeleteGroup("g".into());
            assert_eq!(call(world, delete()), Err(GroupError::NonEmptyGroup));
            let site = Metadata::Site(Box::new(Site {
                is_read_only: true,
                ..Site::default()
            }));
            world.image.apply_records(&[site]).unwrap();
            if is_failover {
                world.fail_over();
            } else {
                world.event(Event::Metadata(Vec::new()));
            }
            assert_eq!(call(world, join("g")).err(), Some(GroupError::ReadOnly));
            assert_eq!(
                send_heartbeat(world, joining("c")),
                Err(GroupError::ReadOnly)
            );
            assert_eq!(beat(world, "c", 0), Err(GroupError::ReadOnly));
            assert_eq!(call(world, delete()), Ok(()));
        }
    }
}
