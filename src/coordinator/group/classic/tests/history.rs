//! Tests random sequences of requests from a few clients, two of which share an instance id, with
//! occasional coordinator failovers.

use std::cell::RefCell;

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::*;

/// Each client's `group.instance.id`. The first three clients are dynamic members, and the last two
/// compete for the same instance id.
const INSTANCE_IDS: [Option<&str>; 6] = [None, None, None, Some("i"), Some("j"), Some("j")];

#[derive(Clone, Copy, Debug)]
enum SimulatedEvent {
    Join(usize, JoinOptions),
    Sync {
        client: usize,
        is_late: bool,
    },
    Heartbeat {
        client: usize,
        is_late: bool,
    },
    Commit {
        client: usize,
    },
    Leave {
        client: usize,
        by_instance: bool,
    },
    /// Each client sends a heartbeat. It then sends `SyncGroup` if the heartbeat succeeded, and
    /// otherwise `JoinGroup`. Clients that lack a member id or await a response are skipped.
    Everybody,
    Pass(u64),
    Move,
}

#[derive(Clone, Copy, Debug)]
struct JoinOptions {
    must_know_id: bool,
    forgets_its_id: bool,
    protocols: usize,
}

fn event_strategy() -> impl Strategy<Value = SimulatedEvent> {
    let client = 0..INSTANCE_IDS.len();
    let is_late = || prop::bool::weighted(0.1);
    let join = (any::<bool>(), prop::bool::weighted(0.2), 0..6_usize).prop_map(
        |(must_know_id, forgets_its_id, protocols)| JoinOptions {
            must_know_id,
            forgets_its_id,
            protocols,
        },
    );
    prop_oneof![
        6 => (client.clone(), join).prop_map(|(client, join)| SimulatedEvent::Join(client, join)),
        6 => Just(SimulatedEvent::Everybody),
        2 => (client.clone(), is_late())
            .prop_map(|(client, is_late)| SimulatedEvent::Sync { client, is_late }),
        2 => (client.clone(), is_late())
            .prop_map(|(client, is_late)| SimulatedEvent::Heartbeat { client, is_late }),
        2 => client.clone().prop_map(|client| SimulatedEvent::Commit { client }),
        1 => (client, any::<bool>())
            .prop_map(|(client, by_instance)| SimulatedEvent::Leave { client, by_instance }),
        4 => (0..4_000_u64).prop_map(SimulatedEvent::Pass),
        1 => (0..70_000_u64).prop_map(SimulatedEvent::Pass),
        1 => Just(SimulatedEvent::Move),
    ]
}

/// The member id and the generation that a client believes it has.
#[derive(Clone, Debug, Default)]
struct ClientState {
    member: String,
    generation: i32,
}

/// The group under test and its simulated clients.
struct GroupSimulation {
    fixture: GroupFixture,
    clients: Vec<ClientState>,
    /// The client that sent each unanswered request.
    waiting: BTreeMap<AskId, usize>,
    /// The new member id that was generated for each join.
    generated_ids: BTreeMap<AskId, String>,
    /// For each generation, the recipient of each delivered assignment. A recipient is named by its
    /// instance id, or else its member id.
    told: BTreeMap<i32, BTreeMap<Bytes, String>>,
    seen: BTreeMap<&'static str, u64>,
}

impl GroupSimulation {
    fn new() -> Self {
        let mut fixture = GroupFixture::new();
        fixture.settings.size_max = 4;
        Self {
            fixture,
            clients: vec![ClientState::default(); INSTANCE_IDS.len()],
            waiting: BTreeMap::new(),
            generated_ids: BTreeMap::new(),
            told: BTreeMap::new(),
            seen: BTreeMap::new(),
        }
    }

    fn client_identity(&self, client: usize, is_late: bool) -> Identity {
        let known = &self.clients[client];
        Identity {
            member: known.member.as_str().into(),
            instance: INSTANCE_IDS[client].map(Into::into),
            generation: known.generation - i32::from(is_late),
        }
    }

    fn apply_and_check_event(&mut self, event: SimulatedEvent) {
        if let SimulatedEvent::Everybody = event {
            return self.heartbeat_all_then_join_or_sync();
        }
        let before = format!("{:?}", self.fixture.group);
        let refused = match event {
            SimulatedEvent::Join(client, join) => self.join(client, join),
            SimulatedEvent::Sync { client, is_late } => self.sync(client, is_late),
            SimulatedEvent::Heartbeat { client, is_late } => {
                let by = self.client_identity(client, is_late);
                self.fixture.heartbeat(by).err()
            }
            SimulatedEvent::Commit { client } => {
                let by = self.client_identity(client, false);
                self.fixture.check_commit(&by).err()
            }
            SimulatedEvent::Leave {
                client,
                by_instance,
            } => {
                let by = self.client_identity(client, false);
                let member = if by_instance { "".into() } else { by.member };
                let mut left = self.fixture.leave(vec![Leaving {
                    member,
                    instance: by.instance,
                    reason: None,
                }]);
                left.remove(0).err()
            }
            SimulatedEvent::Pass(millis) => {
                self.fixture.advance_millis(millis);
                None
            }
            SimulatedEvent::Move => {
                self.simulate_failover();
                None
            }
            SimulatedEvent::Everybody => None,
        };
        if let Some(error) = refused {
            self.note_error(&error, &before);
        }
        self.deliver_responses();
        self.check_group_invariants();
    }

    /// Each member without a waiting request sends a heartbeat. It then sends `SyncGroup` if the
    /// heartbeat succeeded, or else `JoinGroup`.
    fn heartbeat_all_then_join_or_sync(&mut self) {
        for client in 0..INSTANCE_IDS.len() {
            let is_free = !self.waiting.values().any(|waits| *waits == client);
            if self.clients[client].member.is_empty() || !is_free {
                continue;
            }
            let by = self.client_identity(client, false);
            let event = match self.fixture.heartbeat(by) {
                Ok(()) => SimulatedEvent::Sync {
                    client,
                    is_late: false,
                },
                Err(_) => SimulatedEvent::Join(
                    client,
                    JoinOptions {
                        must_know_id: true,
                        forgets_its_id: false,
                        protocols: 3,
                    },
                ),
            };
            self.apply_and_check_event(event);
        }
    }

    fn join(&mut self, client: usize, join: JoinOptions) -> Option<GroupError> {
        let JoinOptions {
            must_know_id,
            forgets_its_id,
            protocols,
        } = join;
        if forgets_its_id {
            self.clients[client].member.clear();
        }
        let new = format!("client-{client}-{}", self.fixture.request_count);
        let both = [protocol("range", b"says"), protocol("sticky", b"says")];
        let protocols = match protocols {
            0 => vec![protocol("range", b"says")],
            1 => vec![both[1].clone(), both[0].clone()],
            2 => vec![protocol("range", b"says"), protocol("sticky", b"new")],
            _ => both.to_vec(),
        };
        let ask = self.fixture.join(Join {
            member: self.clients[client].member.as_str().into(),
            must_know_id,
            instance: INSTANCE_IDS[client].map(Into::into),
            protocols,
            ..join_request(&new)
        });
        self.waiting.insert(ask, client);
        self.generated_ids.insert(ask, new);
        match self.fixture.answers.get(&ask) {
            Some(Response::Join(outcome)) => outcome.clone().err(),
            _ => None,
        }
    }

    /// Sends `SyncGroup`, and returns its error if it fails at once. Tags each assignment with the
    /// request's id, to trace its origin later.
    fn sync(&mut self, client: usize, is_late: bool) -> Option<GroupError> {
        let by = self.client_identity(client, is_late);
        let assigner = self.fixture.request_count;
        let members = self.fixture.member_ids();
        let part = |member: &String| Bytes::from(format!("{assigner} for {member}"));
        let parts = members.iter().map(|it| (it.as_str().into(), part(it)));
        let ask = self.fixture.sync(Sync {
            by,
            assignments: parts.collect(),
            ..sync_request("", 0)
        });
        self.waiting.insert(ask, client);
        match self.fixture.answers.get(&ask) {
            Some(Response::Sync(outcome)) => outcome.clone().err(),
            _ => None,
        }
    }

    /// Simulates a failover. Waiting requests are lost, and the group is rebuilt from its last
    /// record.
    fn simulate_failover(&mut self) {
        *self.seen.entry("move").or_default() += 1;
        let group = match self.fixture.written.last() {
            Some(value) => ClassicGroup::restored("g".into(), value.clone()),
            None => ClassicGroup::new("g".into()),
        };
        self.fixture.group = group;
        self.waiting.clear();
        self.fixture.run_on_group(ClassicGroup::start);
    }

    /// Adds `error` to the simulation's statistics. If the error concerns the client's identity,
    /// generation or protocol, also asserts that the group is unchanged (invariant C4). `before` is
    /// the group's `Debug` output from before the request.
    fn note_error(&mut self, error: &GroupError, before: &str) {
        let name = match error {
            GroupError::UnknownMemberId => "unknown",
            GroupError::FencedInstanceId => "fenced",
            GroupError::IllegalGeneration => "generation",
            GroupError::InconsistentGroupProtocol => "protocol",
            GroupError::GroupMaxSizeReached => return self.count_outcome("full"),
            GroupError::MemberIdRequired => return self.count_outcome("id"),
            GroupError::RebalanceInProgress => return self.count_outcome("rebalance"),
            other => panic!("{other:?}"),
        };
        self.count_outcome(name);
        assert_eq!(format!("{:?}", self.fixture.group), before, "{error:?}");
    }

    fn count_outcome(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    /// Delivers the available responses to their clients.
    fn deliver_responses(&mut self) {
        let (answered, waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(ask, _)| self.fixture.answers.contains_key(ask));
        self.waiting = waiting;
        let answered: BTreeMap<AskId, usize> = answered;
        for (ask, client) in answered {
            match self.fixture.answers[&ask].clone() {
                Response::Join(Ok(joined)) => {
                    let count = if joined.skip_assignment {
                        "skip"
                    } else {
                        "joined"
                    };
                    self.count_outcome(count);
                    self.clients[client] = ClientState {
                        member: joined.member.to_string(),
                        generation: joined.generation,
                    };
                }
                Response::Join(Err(GroupError::MemberIdRequired)) => {
                    self.clients[client].member = self.generated_ids[&ask].clone();
                }
                Response::Join(Err(GroupError::UnknownMemberId | GroupError::FencedInstanceId)) => {
                    self.clients[client].member.clear();
                }
                Response::Sync(Ok(synced)) => {
                    self.check_delivered_assignment(client, &synced.assignment);
                }
                _ => {}
            }
        }
    }

    /// Checks invariant C1 for `part`, the assignment that `client` has received. All non-empty
    /// assignments of a generation must come from the same `SyncGroup` request, and no two members
    /// may receive the same one.
    fn check_delivered_assignment(&mut self, client: usize, part: &Bytes) {
        self.count_outcome("synced");
        if part.is_empty() {
            return;
        }
        let known = &self.clients[client];
        let owner = INSTANCE_IDS[client].map_or_else(|| known.member.clone(), ToOwned::to_owned);
        let told = self.told.entry(known.generation).or_default();
        let other = told.insert(part.clone(), owner.clone());
        assert!(other.is_none_or(|other| other == owner), "{part:?}");
        let assigner = |part: &Bytes| part.split(|byte| *byte == b' ').next().map(<[u8]>::to_vec);
        let assigners: BTreeSet<_> = told.keys().map(assigner).collect();
        assert_eq!(assigners.len(), 1, "{told:?}");
    }

    fn check_group_invariants(&self) {
        let group = &self.fixture.group;
        let mut parked = BTreeSet::new();
        for member in group.members.iter() {
            let waits = [member.joining, member.syncing];
            let waits: Vec<_> = waits.into_iter().flatten().collect();
            let session = Timer::Session(member.details.member.clone());
            assert!(
                !waits.is_empty() || group.timers.get(&session).is_some(),
                "nobody would notice if {member:?} went"
            );
            for ask in waits {
                assert!(parked.insert(ask), "{ask:?} waits twice");
            }
        }
        let waiting: BTreeSet<_> = self.waiting.keys().copied().collect();
        assert_eq!(parked, waiting, "who waits is known to the group");
        let leader = group.members.leader();
        assert_eq!(leader.is_some(), !group.members.is_empty());
        let joining = group.members.ids_matching(|it| it.joining.is_some()).len();
        assert_eq!(group.members.joining_count(), joining);
        assert_eq!(group.members.choose_protocol().is_some(), leader.is_some());
        assert!(!group.is_empty() || leader.is_none());
        let generations: Vec<_> = self
            .fixture
            .written
            .iter()
            .map(|it| it.generation)
            .collect();
        assert!(generations.is_sorted(), "{generations:?}");
    }
}

#[test]
fn random_requests_preserve_the_group_invariants() {
    let seen = RefCell::new(BTreeMap::new());
    let mut runner = TestRunner::new(Config {
        cases: 300,
        ..Config::with_source_file(file!())
    });
    let histories = prop::collection::vec(event_strategy(), 1..200);
    let outcome = runner.run(&histories, |events| {
        let mut history = GroupSimulation::new();
        for event in events {
            history.apply_and_check_event(event);
        }
        // After an hour without requests, every waiting request must have been answered and every
        // member must have expired.
        history.fixture.advance_millis(3_600_000);
        history.deliver_responses();
        history.check_group_invariants();
        assert_eq!(history.waiting, BTreeMap::new());
        assert_eq!(history.fixture.state(), "Empty");
        assert_eq!(history.fixture.group.next_deadline(), None);
        for (what, times) in history.seen {
            *seen.borrow_mut().entry(what).or_insert(0) += times;
        }
        Ok(())
    });
    outcome.unwrap();
    let seen = seen.into_inner();
    println!("{seen:?}");
    for what in [
        "full",
        "fenced",
        "generation",
        "id",
        "joined",
        "move",
        "rebalance",
        "skip",
        "synced",
        "unknown",
    ] {
        assert!(seen.contains_key(what), "no history had {what}: {seen:?}");
    }
}
