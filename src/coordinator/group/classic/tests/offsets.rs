//! Tests a classic group's rules for committing, expiring and deleting offsets, and its
//! `DescribeGroups` response.

use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::versioned;

use super::*;
use crate::group::offsets::Expiry;

fn encode_subscription(topics: &[&'static str], version: i16) -> Bytes {
    let topics = topics.iter().map(|topic| (*topic).into());
    let message = ConsumerProtocolSubscription {
        topics: topics.collect(),
        ..ConsumerProtocolSubscription::default()
    };
    versioned::encode(&message, version).unwrap()
}

/// Creates a stable group whose leader subscribes to `t` and whose follower has this metadata.
fn group_with_follower_metadata(metadata: Bytes) -> GroupFixture {
    let join = |name: &str, metadata: Bytes| Join {
        protocols: vec![Protocol {
            name: "range".into(),
            metadata,
        }],
        ..join_request(name)
    };
    GroupFixture::stable_group_from_joins(vec![
        join("a", encode_subscription(&["t"], 0)),
        join("b", metadata),
    ])
}

#[test]
fn an_empty_group_accepts_offset_commits_without_a_generation() {
    let mut fixture = GroupFixture::new();
    assert_eq!(fixture.check_commit(&dynamic_identity("", -1)), Ok(()));
    assert_eq!(fixture.check_commit(&dynamic_identity("x", -1)), Ok(()));
    let outcome = fixture.check_commit(&dynamic_identity("x", 0));
    assert_eq!(outcome, Err(GroupError::UnknownMemberId));
}

#[test]
fn a_non_empty_group_accepts_commits_only_from_its_current_generation() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    assert_eq!(fixture.check_commit(&dynamic_identity("a", 1)), Ok(()));
    let anonymous = fixture.check_commit(&dynamic_identity("", -1));
    assert_eq!(anonymous, Err(GroupError::UnknownMemberId));
    let stranger = fixture.check_commit(&dynamic_identity("x", 1));
    assert_eq!(stranger, Err(GroupError::UnknownMemberId));
    for generation in [-1, 0, 2] {
        let outcome = fixture.check_commit(&dynamic_identity("a", generation));
        assert_eq!(outcome, Err(GroupError::IllegalGeneration));
    }
}

#[test]
fn commits_are_accepted_while_preparing_but_not_while_completing_a_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.join(rejoin_request("a"));
    assert_eq!(fixture.check_commit(&dynamic_identity("b", 1)), Ok(()));
    fixture.join(rejoin_request("b"));
    let outcome = fixture.check_commit(&dynamic_identity("b", 2));
    assert_eq!(outcome, Err(GroupError::RebalanceInProgress));
}

#[test]
fn a_commit_refreshes_the_members_session() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS - 1);
    assert_eq!(fixture.check_commit(&dynamic_identity("a", 1)), Ok(()));
    fixture.advance_millis(SESSION_TIMEOUT_MS - 1);
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_millis(1);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn offset_expiry_depends_on_the_group_state_and_protocol_type() {
    let simple = GroupFixture::new();
    assert_eq!(simple.group.offsets_expire(), Expiry::SinceCommit);
    let mut fixture = group_with_follower_metadata(encode_subscription(&["u"], 1));
    assert_eq!(fixture.group.offsets_expire(), Expiry::SinceCommit);
    fixture.join(rejoin_request("a"));
    assert_eq!(fixture.group.offsets_expire(), Expiry::Never);
    fixture.join(rejoin_request("b"));
    assert_eq!(fixture.group.offsets_expire(), Expiry::Never);
    fixture.leave(vec![leaving_member("a"), leaving_member("b")]);
    let since = WallMillis::from_millis(WALL_CLOCK_START_MS + i64::try_from(fixture.now).unwrap());
    assert_eq!(
        fixture.group.offsets_expire(),
        Expiry::SinceEmpty(Some(since))
    );
    let workers = GroupFixture::stable_group_from_joins(vec![Join {
        protocol_type: "connect".into(),
        ..join_request("a")
    }]);
    assert_eq!(workers.group.offsets_expire(), Expiry::Never);
}

#[test]
fn a_group_subscribes_to_the_topics_of_all_its_members() {
    for version in 0..=3 {
        let fixture = group_with_follower_metadata(encode_subscription(&["u", "v"], version));
        for (topic, expected) in [("t", true), ("u", true), ("v", true), ("w", false)] {
            assert_eq!(
                fixture.group.subscribed().contains(topic),
                expected,
                "{topic}"
            );
        }
    }
    let mut fixture = group_with_follower_metadata(encode_subscription(&["u"], 3));
    fixture.leave(vec![leaving_member("a"), leaving_member("b")]);
    assert!(!fixture.group.subscribed().contains("t"));
}

#[test]
fn a_member_with_a_malformed_subscription_counts_as_subscribed_to_all_topics() {
    let mut newer = encode_subscription(&["u"], 0).to_vec();
    newer[1] = 99;
    newer.push(1);
    let fixture = group_with_follower_metadata(newer.into());
    assert!(fixture.group.subscribed().contains("u") && !fixture.group.subscribed().contains("w"));
    let hostile: [&'static [u8]; 4] = [
        b"",
        b"\0",
        b"\xff\xff\0\0\0\0\0\0\0\0",
        b"\0\0\x7f\xff\xff\xff",
    ];
    for bytes in hostile {
        let fixture = group_with_follower_metadata(Bytes::from_static(bytes));
        assert!(fixture.group.subscribed().contains("w"), "{bytes:?}");
    }
    let mut first = GroupFixture::new();
    first.join(join_request("a"));
    assert!(
        first.group.subscribed().contains("w"),
        "no protocol has been chosen"
    );
}

#[test]
fn members_that_are_not_consumers_subscribe_to_nothing() {
    let fixture = GroupFixture::stable_group_from_joins(vec![Join {
        protocol_type: "connect".into(),
        ..join_request("a")
    }]);
    assert!(!fixture.group.subscribed().contains("t"));
    let outcome = fixture.group.check_delete_offsets();
    assert_eq!(outcome, Err(GroupError::NonEmptyGroup));
}

#[test]
fn a_group_with_members_is_not_deleted() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    assert_eq!(fixture.group.check_delete(), Err(GroupError::NonEmptyGroup));
    assert_eq!(fixture.group.check_delete_offsets(), Ok(()));
    fixture.leave(vec![leaving_member("a")]);
    assert_eq!(fixture.group.check_delete(), Ok(()));
    fixture.join(join_request("b"));
    assert_eq!(fixture.group.check_delete(), Err(GroupError::NonEmptyGroup));
}

#[test]
fn member_metadata_is_described_only_in_a_stable_group() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![
        join_request("a"),
        static_join_request("i", "b"),
    ]);
    let stable = fixture.group.describe();
    assert_eq!(stable.state, "Stable");
    assert_eq!(
        (&*stable.protocol_type, &*stable.protocol),
        ("consumer", "range")
    );
    assert_eq!(stable.members[1].instance, Some(InstanceId::from("i")));
    assert_eq!(stable.members[1].metadata, "says");
    assert_eq!(stable.members[1].assignment, "b");
    fixture.join(rejoin_request("a"));
    let preparing = fixture.group.describe();
    assert_eq!(
        (preparing.state, &*preparing.protocol),
        ("PreparingRebalance", "")
    );
    assert_eq!(preparing.members[1].metadata, "");
    assert_eq!(preparing.members[1].assignment, "b");
    let listed = fixture.group.listed();
    assert_eq!(
        (listed.state, listed.kind),
        ("PreparingRebalance", "classic")
    );
    assert_eq!(
        (&*listed.protocol_type, listed.group.as_str()),
        ("consumer", "g")
    );
}
