//! Tests large groups, and the offsets of partitions that are added to a topic.

use ottla_config::group::ADDED_PARTITIONS_MEMBER;
use ottla_metadata::record::{PartitionState, Record as Metadata, Resource};

use super::conversion::classic_join_request;
use super::share::send_and_commit;
use super::*;
use crate::group::request::ConsumerHeard;
use crate::group::share::{DescribeShare, ShareHeartbeat};

fn create_topic(world: &mut World, number: u8, name: &str, partition_count: i32) {
    let id = [number; 16];
    let state = PartitionState {
        replicas: vec![1],
        directories: vec![],
        isr: vec![1],
        elr: vec![],
        last_known_elr: vec![],
        adding: vec![],
        removing: vec![],
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        recovering: false,
    };
    let name = name.to_owned();
    let mut records = vec![Metadata::Topic { id, name }];
    records.extend((0..partition_count).map(|partition| Metadata::Partition {
        topic: id,
        partition,
        state: state.clone(),
    }));
    world.image.apply_records(&records).unwrap();
}

fn send_heartbeat_for_four_topics(world: &mut World, member: &str, epoch: i32) -> ConsumerHeard {
    let heartbeat = ShareHeartbeat {
        group: "g".into(),
        member: member.into(),
        epoch,
        rack: None,
        topics: Some(
            ["t1", "t2", "t3", "t4"]
                .map(std::sync::Arc::<str>::from)
                .into(),
        ),
        client: join_request("g").client,
    };
    send_and_commit(world, heartbeat).unwrap()
}

/// Regression: each join to a share group reassigned all topics among all members, which is slow in
/// a large group.
#[test]
fn a_large_share_group_reassigns_a_few_topics_per_heartbeat() {
    let world = &mut World::new();
    world.settings.work_at_once = 10;
    for number in 1..=4 {
        create_topic(world, number, &format!("t{number}"), 6);
    }
    let divided = Metadata::Config {
        resource: Resource::Group("g".to_owned()),
        key: "share.assignment.mode".to_owned(),
        value: Some("divided".to_owned()),
    };
    world.image.apply_records(&[divided]).unwrap();
    let beat = |world: &mut World, member: &str| {
        let assignment = send_heartbeat_for_four_topics(world, member, 0)
            .assignment
            .unwrap();
        let mut counts: Vec<_> = assignment.values().map(BTreeSet::len).collect();
        counts.sort_unstable();
        counts
    };
    assert_eq!(beat(world, "a"), [6; 4]);
    assert_eq!(beat(world, "b"), [1; 4], "a pause follows the first pass");
    world.tick_after(Duration::from_secs(1));
    assert_eq!(beat(world, "b"), [1, 1, 3, 3]);
    assert_eq!(beat(world, "a"), [3; 4]);
    assert_eq!(beat(world, "b"), [3; 4]);
    let members = send_and_commit(world, DescribeShare("g".into()))
        .unwrap()
        .members;
    for (topic, of_a) in &members["a"].assigned {
        assert!(of_a.is_disjoint(&members["b"].assigned[topic]));
    }
}

#[test]
fn an_added_partition_gets_offset_0_unless_the_group_has_an_offset() {
    let start = |world: &mut World, member: &str, offset| {
        let Request::CommitOffsets(mut request) = commit_request("g", offset) else {
            unreachable!()
        };
        request.by.member = member.into();
        send_and_commit(world, request).and_then(|mut answers| answers.remove(0))
    };
    let world = &mut World::new();
    assert_eq!(
        start(world, ADDED_PARTITIONS_MEMBER, 0),
        Err(GroupError::GroupIdNotFound)
    );
    assert_eq!(start(world, "", 7), Ok(()));
    assert_eq!(start(world, ADDED_PARTITIONS_MEMBER, 0), Ok(()));
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));

    let world = &mut conversion::world_with_classic_group(true);
    assert_eq!(start(world, "", 0), Err(GroupError::UnknownMemberId));
    assert!(matches!(
        start(world, ADDED_PARTITIONS_MEMBER, 5),
        Err(GroupError::InvalidRequest(_))
    ));
    assert_eq!(world.fetch_committed_offset("g", false), None);
    assert_eq!(start(world, ADDED_PARTITIONS_MEMBER, 0), Ok(()));
    assert_eq!(world.fetch_committed_offset("g", false), Some(0));
}

/// Earlier releases limited a group's size by the node's setting alone, and ignored `segment.bytes`
/// of `__consumer_offsets`. A cluster that has lowered `segment.bytes` may therefore already have
/// large groups, and those groups must keep working.
#[test]
fn a_group_is_accepted_if_its_record_fits_in_a_lowered_segment_size() {
    const MIB: u32 = 1 << 20;
    let table = [
        (MIB, MIB / 2, true),
        (MIB, MIB, false),
        (32 * MIB, 15 * MIB, true),
        (32 * MIB, 16 * MIB, false),
        (100 * MIB, 24 * MIB, true),
        (100 * MIB, 25 * MIB, false),
    ];
    for (segment_bytes, member_bytes, fits) in table {
        let mut world = World::new();
        world.settings.limit_events(segment_bytes);
        let mut join = classic_join_request("", None, &["t"]);
        join.protocols[0].metadata = Bytes::from(vec![0; member_bytes as usize]);
        let ask = world.send_request(Request::Join(join));
        let answer = world.answers.get(&ask);
        let is_refused = matches!(answer, Some(Response::Join(Err(GroupError::TooLarge))));
        assert_eq!(is_refused, !fits, "{member_bytes} of {segment_bytes}");
    }
}
