//! Tests the conversion between classic groups and consumer groups, as clients see it.

use ottla_config::group::MigrationPolicy;
use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::versioned;

use super::*;
use crate::group::record::{ClassicMemberValue, ClassicValue, Fact};
use crate::group::request::ConsumerHeartbeat;

fn client() -> Client {
    Client {
        id: "client".into(),
        host: "/127.0.0.1".into(),
    }
}

fn encode_subscription(topics: &[&'static str]) -> Bytes {
    let subscription = ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| (*topic).into()).collect(),
        ..ConsumerProtocolSubscription::default()
    };
    versioned::encode(&subscription, 3).unwrap()
}

/// Loads a classic group in generation 5, which has either the member `a` or no members.
pub(super) fn world_with_classic_group(has_member: bool) -> World {
    let member = ClassicMemberValue {
        member: "a".into(),
        instance: None,
        client: client(),
        rebalance_timeout: Duration::from_mins(1),
        session_timeout: Duration::from_secs(30),
        subscription: encode_subscription(&["t"]),
        assignment: Bytes::from_static(&[0, 0, 0, 0, 0, 0, 255, 255, 255, 255]),
    };
    let value = ClassicValue {
        protocol_type: "consumer".into(),
        generation: 5,
        protocol: has_member.then(|| "range".into()),
        leader: has_member.then(|| "a".into()),
        state_since: None,
        members: if has_member { vec![member] } else { vec![] },
    };
    let mut world = World::new();
    world.log.push(Record {
        group: "g".into(),
        fact: Fact::Classic(Some(value)),
    });
    world.fail_over();
    world
}

pub(super) fn join_heartbeat(member: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: "g".into(),
        member: member.into(),
        epoch: 0,
        instance: None,
        rack: None,
        rebalance_timeout: Some(Duration::from_mins(5)),
        topics: Some(["t".into()].into()),
        topics_regex: None,
        assignor: None,
        owned: Some(BTreeMap::new()),
        client: client(),
        sight: None,
    }
}

pub(super) fn send_heartbeat(
    world: &mut World,
    heartbeat: ConsumerHeartbeat,
) -> Result<i32, GroupError> {
    let ask = world.send_request(Request::ConsumerHeartbeat(heartbeat));
    world.append_batches();
    world.advance_high_watermark();
    match world.answers.remove(&ask) {
        Some(Response::ConsumerHeartbeat(heard)) => heard.map(|heard| heard.epoch),
        other => panic!("{other:?}"),
    }
}

/// The group's state, or `None` if it is not a classic group.
fn describe_classic_state(world: &mut World) -> Option<&'static str> {
    let ask = world.send_request(Request::Describe("g".into()));
    world.append_batches();
    world.advance_high_watermark();
    match world.answers.remove(&ask) {
        Some(Response::Describe(described)) => described.ok().map(|described| described.state),
        other => panic!("{other:?}"),
    }
}

/// Regression: an invalid `ConsumerGroupHeartbeat` upgraded a classic group before being refused,
/// and the group was then downgraded again. Each such heartbeat forced all members to rejoin.
#[test]
fn a_rejected_consumer_heartbeat_does_not_upgrade_a_classic_group() {
    for has_member in [true, false] {
        let mut world = world_with_classic_group(has_member);
        let before = world.log.len();
        let state = describe_classic_state(&mut world);
        let no_pattern = ConsumerHeartbeat {
            topics_regex: Some("(".into()),
            ..join_heartbeat("m")
        };
        assert!(matches!(
            send_heartbeat(&mut world, no_pattern),
            Err(GroupError::InvalidRegularExpression(_))
        ));
        world.settings.consumer.size_max = usize::from(has_member);
        assert_eq!(
            send_heartbeat(&mut world, join_heartbeat("m")),
            Err(GroupError::GroupMaxSizeReached)
        );
        assert_eq!(world.log.len(), before, "nothing is written");
        assert_eq!(describe_classic_state(&mut world), state);
        world.settings.consumer.size_max = 2;
        assert!(send_heartbeat(&mut world, join_heartbeat("m")).is_ok());
        assert_eq!(describe_classic_state(&mut world), None);
    }
}

pub(super) fn classic_join_request(
    member: &str,
    instance: Option<&str>,
    topics: &[&'static str],
) -> Join {
    Join {
        group: "g".into(),
        member: member.into(),
        new_member: "b".into(),
        must_know_id: true,
        knows_skipped_assignment: true,
        instance: instance.map(Into::into),
        client: client(),
        session_timeout: Duration::from_secs(30),
        rebalance_timeout: Duration::from_mins(1),
        protocol_type: "consumer".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: encode_subscription(topics),
        }],
        reason: None,
    }
}

/// Sends the join, and returns the generation in the response.
fn send_join(world: &mut World, join: Join) -> i32 {
    let ask = world.send_request(Request::Join(join));
    world.append_batches();
    world.advance_high_watermark();
    match world.answers.remove(&ask) {
        Some(Response::Join(Ok(joined))) => joined.generation,
        other => panic!("{other:?}"),
    }
}

/// Creates a group with the classic member `a`, and the static member `m` that uses the new
/// protocol.
pub(super) fn world_with_mixed_protocol_group() -> World {
    let mut world = world_with_classic_group(true);
    let m = ConsumerHeartbeat {
        instance: Some("i".into()),
        ..join_heartbeat("m")
    };
    assert_eq!(send_heartbeat(&mut world, m), Ok(6));
    assert_eq!(
        send_join(&mut world, classic_join_request("a", None, &["t"])),
        6
    );
    world
}

/// A group becomes a classic group again once no member uses the consumer protocol. A static member
/// switches to the classic protocol by sending `JoinGroup` with its instance id, without leaving
/// first. That join must therefore trigger the group's downgrade.
#[test]
fn a_group_is_downgraded_when_its_last_new_protocol_member_rejoins_as_classic() {
    let mut world = world_with_mixed_protocol_group();
    // The static member rejoins as a classic member, with a changed subscription. The group's
    // epoch, 6, must become the classic generation unchanged. The other member, `a`, then still has
    // a valid generation, and is asked to rejoin.
    assert_eq!(
        send_join(&mut world, classic_join_request("", Some("i"), &["t", "u"])),
        6
    );
    assert_eq!(
        describe_classic_state(&mut world),
        Some("PreparingRebalance")
    );
    let by = Identity {
        member: "a".into(),
        instance: None,
        generation: 6,
    };
    let heartbeat = Heartbeat {
        group: "g".into(),
        by,
    };
    let ask = world.send_request(Request::Heartbeat(heartbeat));
    assert!(matches!(
        world.answers.get(&ask),
        Some(Response::Heartbeat(Err(GroupError::RebalanceInProgress)))
    ));
    world.fail_over();
    assert!(describe_classic_state(&mut world).is_some());
}

#[test]
fn an_eligible_group_is_downgraded_when_it_is_loaded() {
    let mut world = world_with_mixed_protocol_group();
    world.settings.consumer.migration = MigrationPolicy::Upgrade;
    send_join(&mut world, classic_join_request("", Some("i"), &["t"]));
    assert_eq!(describe_classic_state(&mut world), None);
    world.settings.consumer.migration = MigrationPolicy::Bidirectional;
    world.fail_over();
    assert_eq!(
        describe_classic_state(&mut world),
        Some("PreparingRebalance")
    );
}

#[test]
fn the_first_assignment_of_a_new_group_has_epoch_2_as_in_kafka() {
    let mut world = World::new();
    assert_eq!(send_heartbeat(&mut world, join_heartbeat("m")), Ok(2));
    world.fail_over();
    assert_eq!(send_heartbeat(&mut world, join_heartbeat("n")), Ok(3));
}
