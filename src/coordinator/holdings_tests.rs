//! Tests how the group and transaction coordinators charge memory to clients, and which requests
//! they refuse at the memory limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::MetadataImage;
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_telemetry::holdings::{Holdings, Kind, Pool, Size};

use crate::core::{AskId, Cx, Event, TopicPartition};
use crate::group::census::TakeCensus;
use crate::group::error::GroupError;
use crate::group::request::{
    Client, CommitOffsets, ConsumerHeartbeat, Identity, Join, NewOffset, Protocol, Request,
    Response,
};
use crate::group::share::ShareHeartbeat;
use crate::transaction::request::{self as txn, Init, Operation, TxnError};
use crate::{Caller, GroupMachine, Machine, Output, TransactionMachine};

/// Longer than any session, and than the retention of offsets and transactional ids.
const LONGER_THAN_ANY_RETENTION: Duration = Duration::from_hours(8 * 24);

/// The test fixture: a coordinator's state machine with a simulated log that commits every batch
/// immediately.
#[derive(Default)]
struct World<M: Machine<Settings: Default>> {
    machine: M,
    holdings: Arc<Holdings>,
    settings: M::Settings,
    elapsed: Duration,
    log: Vec<Vec<u8>>,
    ask_count: u64,
}

impl<M: Machine<Settings: Default>> World<M> {
    fn new() -> Self {
        let mut world = Self::default();
        world.reload();
        world
    }

    /// Runs `act` on the machine, commits its writes, and returns the responses.
    fn run_and_commit(
        &mut self,
        act: impl FnOnce(&mut M, &Cx<'_, M::Settings>),
    ) -> Vec<M::Response> {
        let wall = WallMillis::ZERO.saturating_add(self.elapsed);
        let cx = Cx {
            now: MonoMillis::ZERO.saturating_add(self.elapsed),
            wall,
            expiry: wall,
            image: &MetadataImage::default(),
            settings: &self.settings,
        };
        act(&mut self.machine, &cx);
        let mut answers = Vec::new();
        loop {
            let outputs = self.machine.flush(&cx).unwrap();
            if outputs.is_empty() {
                return answers;
            }
            for output in outputs {
                match output {
                    Output::Answer(_, response) => answers.push(response),
                    Output::Work(work) => self.machine.work_done(&cx, work),
                    Output::Append(batch) => {
                        self.log.push(batch.bytes);
                        let end = Offset::ZERO.saturating_add(self.log.len() as u64);
                        self.machine.handle(&cx, Event::Appended(batch.id, end));
                        self.machine.handle(&cx, Event::Committed(end));
                    }
                }
            }
        }
    }

    fn reload(&mut self) {
        self.machine = M::counting_in(&self.holdings);
        for bytes in &self.log {
            let batch = BatchView::parse(bytes).unwrap();
            self.machine.replay(&batch).unwrap();
        }
        self.run_and_commit(|machine, cx| {
            machine.start(cx);
        });
    }

    /// Sends a request with the client id `client`. With `None`, the request comes from the node
    /// itself.
    fn send_request(&mut self, client: Option<&str>, request: M::Request) -> Vec<M::Response> {
        self.ask_count += 1;
        let ask = AskId(self.ask_count);
        let caller = client.map(|id| Caller::new("User:a".into(), id, [127, 0, 0, 1].into()));
        self.run_and_commit(|machine, cx| machine.handle_request(cx, ask, request, caller.as_ref()))
    }

    fn wait_until_everything_expires(&mut self) {
        for _ in 0..4 {
            self.elapsed += LONGER_THAN_ANY_RETENTION;
            self.run_and_commit(|machine, cx| machine.handle(cx, Event::Tick));
        }
    }

    /// Sets the memory limit so that 90% of it is in use. This close to the limit, the coordinator
    /// refuses new state from a client that uses most of the memory, but still accepts state from
    /// other clients.
    fn set_limit_just_above_usage(&self) {
        let used = self.holdings.used(Pool::Memory);
        self.holdings.set_limit(Pool::Memory, used + used / 9);
    }
}

impl World<GroupMachine> {
    /// Sends the request, and returns whether it is refused because of the memory limit on clients'
    /// state.
    fn is_refused_for_memory(&mut self, client: Option<&str>, request: Request) -> bool {
        self.send_request(client, request).iter().any(|answer| {
            matches!(
                answer,
                Response::CommitOffsets(Err(GroupError::NoRoomForGroup(_)))
                    | Response::Join(Err(GroupError::NoRoomForMember(_)))
                    | Response::ConsumerHeartbeat(Err(GroupError::NoRoomForMember(_)))
                    | Response::ShareHeartbeat(Err(GroupError::NoRoomForMember(_)))
            )
        })
    }
}

fn client() -> Client {
    Client {
        id: "c".into(),
        host: "h".into(),
    }
}

fn commit_request(group: &str, metadata: &str) -> Request {
    Request::CommitOffsets(CommitOffsets {
        group: group.into(),
        by: Identity {
            member: "".into(),
            instance: None,
            generation: -1,
        },
        knows_unknown_group: true,
        retention: None,
        offsets: vec![NewOffset {
            of: TopicPartition {
                topic: "t".into(),
                partition: 0,
            },
            offset: 1,
            leader_epoch: -1,
            metadata: metadata.into(),
        }],
        transaction: None,
    })
}

/// Builds a static member's `JoinGroup` request. The member id is empty, as it is after the member
/// restarts.
fn classic_join_request(group: &str, instance: &str) -> Request {
    Request::Join(Join {
        group: group.into(),
        member: "".into(),
        new_member: instance.into(),
        must_know_id: true,
        knows_skipped_assignment: true,
        instance: Some(instance.into()),
        client: client(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_mins(1),
        protocol_type: "consumer".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: Bytes::new(),
        }],
        reason: None,
    })
}

fn consumer_join_request(group: &str, member: &str) -> Request {
    Request::ConsumerHeartbeat(ConsumerHeartbeat {
        group: group.into(),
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
    })
}

fn share_join_request(group: &str, member: &str) -> Request {
    Request::ShareHeartbeat(ShareHeartbeat {
        group: group.into(),
        member: member.into(),
        epoch: 0,
        rack: None,
        topics: Some(["t".into()].into()),
        client: client(),
    })
}

#[test]
fn near_the_memory_limit_joins_are_refused_only_for_the_client_using_the_most() {
    for join in [
        classic_join_request,
        consumer_join_request,
        share_join_request,
    ] {
        let mut world = World::<GroupMachine>::new();
        for index in 0..60 {
            assert!(!world.is_refused_for_memory(Some("large"), join("g", &format!("m{index}"))));
        }
        assert_eq!(world.holdings.total(Kind::Members).count, 60);
        world.set_limit_just_above_usage();
        assert!(world.is_refused_for_memory(Some("large"), join("g", "new")));
        assert!(world.is_refused_for_memory(Some("large"), join("second", "new")));
        assert!(!world.is_refused_for_memory(Some("large"), join("g", "m0")));
        assert!(!world.is_refused_for_memory(Some("small"), join("other", "new")));
        assert_eq!(world.holdings.total(Kind::Members).count, 61);
        assert_eq!(world.holdings.total(Kind::Groups).count, 2);
        world.wait_until_everything_expires();
        assert_eq!(world.holdings.total(Kind::Members), Size::ZERO);
    }
}

/// Another client's leak kept an application from rejoining its own group after a restart.
#[test]
fn a_group_regains_its_recent_size_at_the_limit() {
    for join in [classic_join_request, consumer_join_request] {
        let mut world = World::<GroupMachine>::new();
        let admitted = |world: &mut World<GroupMachine>, prefix: &str, count: usize| {
            let joins = (0..count).map(|index| join("g", &format!("{prefix}{index}")));
            let refusals = joins.map(|it| world.is_refused_for_memory(Some("shop"), it));
            refusals.filter(|is_refused| !is_refused).count()
        };
        let expire_members = |world: &mut World<GroupMachine>| {
            for _ in 0..4 {
                world.elapsed += Duration::from_hours(1);
                world.run_and_commit(|machine, cx| machine.handle(cx, Event::Tick));
            }
        };
        world.send_request(Some("shop"), commit_request("g", ""));
        world.holdings.set_limit(Pool::Memory, 0);
        world.reload();
        assert_eq!(admitted(&mut world, "a", 9), 1, "one for each offset");
        world.holdings.set_limit(Pool::Memory, 1 << 30);
        assert_eq!(admitted(&mut world, "b", 2), 2);
        world.holdings.set_limit(Pool::Memory, 0);
        expire_members(&mut world);
        assert_eq!(admitted(&mut world, "c", 9), 3);
        // The log tells a new coordinator the size only if it has records of the members.
        expire_members(&mut world);
        world.reload();
        assert!((1..=3).contains(&admitted(&mut world, "d", 9)));
    }
}

#[test]
fn loaded_groups_may_exceed_the_memory_limit_and_are_charged_to_their_next_client() {
    let mut world = World::<GroupMachine>::new();
    let commit_all = |world: &mut World<GroupMachine>| {
        for index in 0..60 {
            assert!(
                !world
                    .is_refused_for_memory(Some("large"), commit_request(&format!("g{index}"), ""))
            );
        }
    };
    commit_all(&mut world);
    let before = world.holdings.total(Kind::Groups);
    world.holdings.set_limit(Pool::Memory, 0);
    world.reload();
    assert_eq!(world.holdings.total(Kind::Groups), before);
    assert!(!world.is_refused_for_memory(None, commit_request("mirrored", "")));

    world.set_limit_just_above_usage();
    assert!(!world.is_refused_for_memory(Some("large"), commit_request("before-use", "")));
    commit_all(&mut world);
    assert!(world.is_refused_for_memory(Some("large"), commit_request("after-use", "")));
    world.wait_until_everything_expires();
    assert_eq!(world.holdings.used(Pool::Memory), 0);
}

#[test]
fn the_memory_counted_for_a_group_follows_its_offsets_until_it_is_unloaded() {
    let mut world = World::<GroupMachine>::new();
    let mut bytes_with = |metadata: &str| {
        world.send_request(Some("c"), commit_request("g", metadata));
        world.holdings.total(Kind::Groups).bytes
    };
    let plain = bytes_with("");
    assert_eq!(bytes_with(&"x".repeat(1000)), plain + 1000);
    assert_eq!(bytes_with(""), plain);
    drop(world.machine);
    assert_eq!(world.holdings.used(Pool::Memory), 0);
}

/// The most recently active groups get lag metrics first, and a member's timeout counts as
/// activity. Regression: after loading its log, a coordinator ranked groups only by their last
/// offset commit. A group on a quiet topic whose consumer had just died then ranked below abandoned
/// groups.
#[test]
fn a_recent_member_timeout_gives_a_group_priority_for_lag_metrics() {
    let mut world = World::<GroupMachine>::new();
    world.send_request(None, commit_request("died", ""));
    world.send_request(None, consumer_join_request("died", "m"));
    world.elapsed += Duration::from_secs(1);
    world.send_request(None, commit_request("abandoned", ""));
    world.elapsed += Duration::from_mins(2);
    world.run_and_commit(|machine, cx| machine.handle(cx, Event::Tick));
    for _ in 0..2 {
        let answers = world.send_request(None, Request::TakeCensus(TakeCensus));
        let [Response::TakeCensus(Ok(census))] = &answers[..] else {
            panic!("{answers:?}")
        };
        let ranked = census.candidates.iter().map(|it| it.group.as_str());
        assert_eq!(ranked.collect::<Vec<_>>(), ["died", "abandoned"]);
        assert_eq!(census.states.get("Empty"), Some(&2));
        world.reload();
    }
}

#[test]
fn the_memory_limit_refuses_only_new_transactional_ids_and_expiry_frees_memory() {
    let refuses = |world: &mut World<TransactionMachine>, client: &str, id: &str| {
        let init = Operation::Init(Init {
            timeout_ms: 1000,
            continues: None,
            spare_id: Some(7),
        });
        let answers = world.send_request(Some(client), txn::Request::Of(id.into(), init));
        answers == [Err(TxnError::NoRoom)]
    };
    let mut world = World::<TransactionMachine>::new();
    for index in 0..60 {
        assert!(!refuses(&mut world, "large", &format!("leaked-{index}")));
    }
    world.set_limit_just_above_usage();
    assert!(refuses(&mut world, "large", "new"));
    assert!(!refuses(&mut world, "large", "leaked-0"));
    assert!(!refuses(&mut world, "small", "other"));
    world.reload();
    assert_eq!(world.holdings.total(Kind::TransactionalIds).count, 61);
    world.wait_until_everything_expires();
    assert_eq!(world.holdings.used(Pool::Memory), 0);
    assert!(!format!("{:?}", world.machine).contains("leaked"));
}
