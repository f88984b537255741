//! Tests share groups in a shard: membership across a failover, requests meant for other kinds of
//! groups, and the record encoding.

use std::fmt::Write as _;

use ottla_metadata::{PartitionIndex, TopicId};

use super::*;
use crate::batch::LogRecord as _;
use crate::group::record::Fact;
use crate::group::request::{DeleteGroup, Describe, Question};
use crate::group::share::{DescribeShare, ShareFact, ShareGroupValue, ShareHeartbeat, ShareMember};
use crate::share::{Cause, Claim, Fate, Progress, Revision, Span, Stored, Supplement, Tally};

pub(super) fn send_and_commit<Q: Question>(
    world: &mut World,
    question: Q,
) -> Result<Q::Answer, GroupError> {
    let ask = world.send_request(question.into_request());
    world.append_batches();
    world.advance_high_watermark();
    Q::answer(world.answers.remove(&ask).unwrap())
}

fn client() -> Client {
    Client {
        id: "c".into(),
        host: "h".into(),
    }
}

pub(super) fn send_share_heartbeat(
    world: &mut World,
    member: &str,
    epoch: i32,
) -> Result<i32, GroupError> {
    let topics = (epoch == 0).then(|| ["t".into()].into());
    send_and_commit(
        world,
        ShareHeartbeat {
            group: "g".into(),
            member: member.into(),
            epoch,
            rack: None,
            topics,
            client: client(),
        },
    )
    .map(|it| it.epoch)
}

#[test]
fn share_members_survive_a_failover_and_an_empty_share_group_is_kept() {
    let world = &mut World::new();
    world.settings.share.size_max = 2;
    assert_eq!(
        send_share_heartbeat(world, "a", 1),
        Err(GroupError::GroupIdNotFound)
    );
    assert_eq!(
        [
            send_share_heartbeat(world, "a", 0),
            send_share_heartbeat(world, "b", 0),
            send_share_heartbeat(world, "a", 2)
        ],
        [Ok(2), Ok(3), Ok(3)]
    );
    assert_eq!(
        send_share_heartbeat(world, "c", 0),
        Err(GroupError::GroupMaxSizeReached)
    );
    world.fail_over();
    world.tick_after(Duration::from_secs(30));
    assert_eq!(
        send_share_heartbeat(world, "a", 2),
        Ok(3),
        "it may have missed the last answer"
    );
    assert!(matches!(
        send_share_heartbeat(world, "b", 2),
        Err(GroupError::FencedMemberEpoch(_))
    ));
    world.tick_after(Duration::from_secs(30));
    assert_eq!(
        send_share_heartbeat(world, "b", 3),
        Err(GroupError::UnknownMemberId)
    );
    assert_eq!(
        send_and_commit(world, DeleteGroup("g".into())),
        Err(GroupError::NonEmptyGroup)
    );
    assert_eq!(send_share_heartbeat(world, "a", -1), Ok(-1));
    world.tick_after(Duration::from_hours(1000));
    assert_eq!(
        send_and_commit(world, DescribeShare("g".into()))
            .unwrap()
            .state,
        "Empty"
    );
    assert_eq!(
        send_and_commit(world, Describe("g".into())),
        Err(GroupError::NotOfKind("classic"))
    );
    assert_eq!(send_and_commit(world, DeleteGroup("g".into())), Ok(()));
    world.fail_over();
    assert_eq!(world.shard.group_count(), 0);
}

#[test]
fn share_group_records_are_encoded_as_documented() {
    let topic = TopicId::from_wire([7; 16]).unwrap();
    let index = PartitionIndex::ZERO;
    let member = ShareMember {
        epoch: 2,
        previous_epoch: 1,
        rack: None,
        client: client(),
        topics: ["t".into()].into(),
        assigned: [(topic, [index].into())].into(),
    };
    let spans = vec![Span {
        end: 8,
        fate: Fate::Dying(Cause::Rejected),
        failures: 1,
    }];
    let stored = Stored {
        claim: Claim {
            leader_epoch: 1,
            broker_epoch: 2,
            serial: 3,
        },
        revision: Revision(4),
        progress: Some(Progress {
            start: 5,
            log_epoch: 6,
            dead: 7,
            spans,
            tally: Tally::default(),
        }),
    };
    let mut state = stored.clone();
    let progress = state.progress.as_mut().unwrap();
    progress.spans[0].fate = Fate::Delayed;
    progress.tally = Tally {
        redelivered: 10,
        timed_out: 11,
        expired: 12,
        incomplete_letters: 13,
    };
    let supplement = Supplement {
        base: Revision(2),
        removed: vec![9],
        state,
    };
    let golden = [
        "7918 000167 0000 00000002 00000001 ID 00000003",
        "7919 000167 00016d 0000 00000002 00000001 0000 000163 000168 00000001 000174 00000001 ID 00000001 00000000",
        "791a 000167 ID 00000000 0000 00000001 0000000000000002 0000000000000003 0000000000000004 \
         0000000000000005 00000006 0000000000000007 00000001 0000000000000008 02 01",
        "791b 000167 ID 00000000 0000 0000000000000002 00000001 0000000000000009 \
         00000001 0000000000000002 0000000000000003 0000000000000004 \
         0000000000000005 00000006 0000000000000007 00000001 0000000000000008 04 01 \
         000000000000000a 000000000000000b 000000000000000c 000000000000000d",
    ];
    let facts = [
        ShareFact::Group(Some(ShareGroupValue {
            epoch: 2,
            topics: [(topic, 3)].into(),
        })),
        ShareFact::Member("m".into(), Some(member)),
        ShareFact::Partition((topic, index), Some(stored)),
        ShareFact::Supplement((topic, index), Some(supplement)),
    ];
    for (fact, golden) in facts.into_iter().zip(golden) {
        let record = Record {
            group: "g".into(),
            fact: Fact::Share(fact),
        };
        let (key, value) = record.encode().unwrap();
        let mut hex = String::new();
        for byte in key.iter().chain(value.iter().flatten()) {
            write!(hex, "{byte:02x}").unwrap();
        }
        assert_eq!(hex, golden.replace("ID", &"07".repeat(16)).replace(' ', ""));
        assert_eq!(
            Record::decode(&key, value.as_deref()).unwrap(),
            Some(record)
        );
    }
}
