//! Tests members that act randomly and lose responses. No partition may have two consumers
//! (invariant C1), and the group must converge.

use ottla_config::group::MigrationPolicy;
use proptest::prelude::*;

use super::*;

/// How a member reports its owned partitions in a heartbeat.
#[derive(Clone, Copy, Debug)]
enum OwnershipReport {
    /// The member has applied its latest assignment, and reports it.
    Done,
    /// The member is still applying its assignment, and omits its owned partitions. In a full
    /// heartbeat, where no field may be omitted, it reports its old partitions.
    Silent,
    /// The member has not started to apply its assignment, and reports its old partitions.
    Lagging,
}

/// The request that a classic member sends.
#[derive(Clone, Copy, Debug)]
enum ClassicRequest {
    Join,
    Sync,
    Heartbeat,
    Leave,
}

#[derive(Clone, Debug)]
enum Step {
    Heartbeat {
        member: usize,
        report: OwnershipReport,
        is_full: bool,
        is_lost: bool,
    },
    Resubscribe {
        member: usize,
        subscription_index: usize,
    },
    Leave {
        member: usize,
        for_a_while: bool,
    },
    /// The member restarts and loses its state.
    Restart {
        member: usize,
    },
    Classic {
        member: usize,
        act: ClassicRequest,
        is_lost: bool,
    },
    AdvanceClock {
        seconds: u64,
    },
    Grow {
        topic: usize,
    },
    Recreate {
        topic: usize,
    },
    FailOver,
}

const TOPICS: [&str; 3] = ["ta", "tb", "u"];
const MEMBER_COUNT: usize = 5;
const CLASSIC_MEMBER_COUNT: usize = 2;

/// The possible subscriptions, each with topic names and an optional pattern.
const SUBSCRIPTIONS: [(&[&str], Option<&str>); 6] = [
    (&["ta"], None),
    (&["ta", "tb", "u"], None),
    (&["u"], None),
    (&[], Some("t.")),
    (&["u"], Some("t.*")),
    (&[], None),
];

/// The client-side state of a member.
#[derive(Clone, Debug)]
struct SimulatedConsumer {
    id: String,
    instance: Option<&'static str>,
    restart_count: u32,
    epoch: i32,
    subscription_index: usize,
    has_new_subscription: bool,
    /// The member's latest assignment, minus the partitions that it later reported as not owned.
    told: Partitions,
    /// The partitions that the member is still consuming.
    owned: Partitions,
}

impl SimulatedConsumer {
    fn new(number: usize) -> Self {
        Self {
            id: format!("m{number}-0"),
            instance: [Some("i0"), Some("i1")].get(number).copied().flatten(),
            restart_count: 0,
            epoch: JOIN_EPOCH,
            subscription_index: number % 2,
            has_new_subscription: false,
            told: Partitions::new(),
            owned: Partitions::new(),
        }
    }

    fn reset_membership(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.told.clear();
        self.owned.clear();
    }

    fn prepare_heartbeat(&mut self, report: OwnershipReport, is_full: bool) -> ConsumerHeartbeat {
        let is_full = is_full || self.epoch == JOIN_EPOCH;
        let owned = match report {
            OwnershipReport::Done => {
                self.owned = self.told.clone();
                Some(self.owned.clone())
            }
            OwnershipReport::Silent if !is_full => None,
            OwnershipReport::Silent | OwnershipReport::Lagging => {
                // This heartbeat lists only the partitions that the member already owns. The
                // coordinator may then give the rest of the member's assignment to others, so the
                // member must forget that rest.
                self.told = intersection(&self.told, &self.owned);
                Some(self.owned.clone())
            }
        };
        let sends_subscription = is_full || self.has_new_subscription;
        let (names, pattern) = SUBSCRIPTIONS[self.subscription_index];
        ConsumerHeartbeat {
            instance: self.instance.map(Into::into),
            rebalance_timeout: is_full.then_some(Duration::from_mins(1)),
            topics: sends_subscription.then(|| names.iter().map(|name| (*name).into()).collect()),
            topics_regex: sends_subscription.then(|| pattern.unwrap_or("").into()),
            owned,
            ..bare_heartbeat(&self.id, self.epoch)
        }
    }
}

/// A cooperative consumer of the classic protocol.
#[derive(Clone, Debug, Default)]
struct SimulatedClassicConsumer {
    number: usize,
    id: String,
    generation: i32,
    must_join: bool,
    must_sync: bool,
    told: Partitions,
    owned: Partitions,
}

impl SimulatedClassicConsumer {
    fn new(number: usize) -> Self {
        Self {
            number,
            id: format!("c{number}"),
            must_join: true,
            ..Self::default()
        }
    }

    fn reset_membership(&mut self) {
        *self = Self::new(self.number);
    }

    /// Stores a new assignment. If the assignment lacks partitions that the member owns, the member
    /// must revoke them and rejoin.
    fn receive_assignment(&mut self, assigned: Partitions) {
        self.must_sync = false;
        self.must_join = intersection(&self.owned, &assigned) != self.owned;
        self.told = assigned;
    }
}

fn intersection(a: &Partitions, b: &Partitions) -> Partitions {
    let both = a.iter().map(|(topic, indexes)| {
        let other = b.get(topic).cloned().unwrap_or_default();
        (*topic, indexes & &other)
    });
    both.filter(|(_, indexes)| !indexes.is_empty()).collect()
}

struct Simulation {
    world: World,
    readers: Vec<SimulatedConsumer>,
    classics: Vec<SimulatedClassicConsumer>,
    epochs: BTreeMap<String, i32>,
    group_epoch: i32,
}

impl Simulation {
    fn new() -> Self {
        let mut world = World::new(&[("ta", 3), ("tb", 2), ("u", 4)]);
        // Keep the group from being downgraded to a classic group, even if only classic members
        // remain.
        world.settings.consumer.migration = MigrationPolicy::Upgrade;
        Self {
            world,
            readers: (0..MEMBER_COUNT).map(SimulatedConsumer::new).collect(),
            classics: (0..CLASSIC_MEMBER_COUNT)
                .map(SimulatedClassicConsumer::new)
                .collect(),
            epochs: BTreeMap::new(),
            group_epoch: 0,
        }
    }

    fn run_step(&mut self, step: &Step) {
        match *step {
            Step::Heartbeat {
                member,
                report,
                is_full,
                is_lost,
            } => {
                self.exchange_heartbeat(member, report, is_full, is_lost);
            }
            Step::Resubscribe {
                member,
                subscription_index,
            } => {
                self.readers[member].subscription_index = subscription_index;
                self.readers[member].has_new_subscription = true;
            }
            Step::Leave {
                member,
                for_a_while,
            } => self.send_leave_heartbeat(member, for_a_while),
            Step::Restart { member } => {
                let reader = &mut self.readers[member];
                reader.reset_membership();
                reader.restart_count += 1;
                reader.id = format!("m{member}-{}", reader.restart_count);
            }
            Step::Classic {
                member,
                act,
                is_lost,
            } => self.send_classic_request(member, act, is_lost),
            Step::AdvanceClock { seconds } => self.world.advance_seconds(seconds),
            Step::Grow { topic } => {
                let topic = TOPICS[topic];
                let now = self.world.image.topics().by_name(topic).unwrap();
                let count = i32::try_from(now.partition_count()).unwrap();
                self.world.grow_topic_to(topic, (count + 1).min(8));
            }
            Step::Recreate { topic } => {
                if self.world.topics_made < 250 {
                    let gone = self.world.topic_id(TOPICS[topic]);
                    self.world.delete_topic(TOPICS[topic]);
                    self.world.create_topic(TOPICS[topic], 2);
                    // Classic members identify topics by name, so they can neither consume nor
                    // report the deleted topic's partitions.
                    for reader in &mut self.classics {
                        reader.told.remove(&gone);
                        reader.owned.remove(&gone);
                    }
                }
            }
            Step::FailOver => self.world.fail_over(),
        }
        self.check_invariants();
    }

    fn exchange_heartbeat(
        &mut self,
        member: usize,
        report: OwnershipReport,
        is_full: bool,
        is_lost: bool,
    ) {
        let reader = &mut self.readers[member];
        let heartbeat = reader.prepare_heartbeat(report, is_full);
        let heard = self.world.send_heartbeat(&heartbeat);
        if is_lost {
            return;
        }
        let reader = &mut self.readers[member];
        match heard {
            Ok(heard) => {
                reader.epoch = heard.epoch;
                reader.has_new_subscription = false;
                if let Some(assignment) = heard.assignment {
                    reader.told = assignment;
                }
            }
            Err(GroupError::UnreleasedInstanceId) => {}
            Err(
                GroupError::UnknownMemberId
                | GroupError::FencedMemberEpoch(_)
                | GroupError::FencedInstanceId,
            ) => {
                reader.reset_membership();
            }
            Err(other) => panic!("{other}"),
        }
    }

    fn send_classic_request(&mut self, member: usize, act: ClassicRequest, is_lost: bool) {
        // Send nothing to an empty group. A classic join would turn it into a classic group, which
        // this test does not model.
        if self.world.group.is_empty() {
            self.classics[member].reset_membership();
            return;
        }
        let reader = &mut self.classics[member];
        let who = member_identity(&reader.id, reader.generation);
        let outcome = match act {
            ClassicRequest::Join => {
                reader.owned = reader.told.clone();
                let topics: &[&str] = if member == 0 { &["ta", "u"] } else { &["u"] };
                let join = self
                    .world
                    .join_group_request(&reader.id, topics, &reader.owned);
                let joined = self.world.send_join_group(&join);
                if let (Ok(joined), false) = (&joined, is_lost) {
                    reader.generation = joined.generation;
                    reader.must_join = false;
                    reader.must_sync = true;
                }
                joined.map(|_| ())
            }
            ClassicRequest::Sync if reader.must_sync => {
                let synced = self.world.send_sync_group(&who);
                if let (Ok(assigned), false) = (&synced, is_lost) {
                    reader.receive_assignment(assigned.clone());
                }
                synced.map(|_| ())
            }
            ClassicRequest::Heartbeat if reader.generation > 0 => {
                self.world.send_classic_heartbeat(&who)
            }
            ClassicRequest::Leave => {
                let leaving = Leaving {
                    member: who.member,
                    instance: None,
                    reason: None,
                };
                let _ = self.world.send_leave_group(vec![leaving]);
                reader.reset_membership();
                return;
            }
            ClassicRequest::Sync | ClassicRequest::Heartbeat => return,
        };
        match outcome {
            _ if is_lost => {}
            Ok(()) => {}
            Err(GroupError::RebalanceInProgress) => reader.must_join = true,
            Err(GroupError::UnknownMemberId | GroupError::IllegalGeneration) => {
                reader.reset_membership();
            }
            Err(other) => panic!("{other}"),
        }
    }

    fn send_leave_heartbeat(&mut self, member: usize, for_a_while: bool) {
        let reader = &mut self.readers[member];
        reader.reset_membership();
        let epoch = if for_a_while && reader.instance.is_some() {
            STATIC_LEAVE_EPOCH
        } else {
            LEAVE_EPOCH
        };
        let goodbye = ConsumerHeartbeat {
            instance: reader.instance.map(Into::into),
            ..bare_heartbeat(&reader.id, epoch)
        };
        let _ = self.world.send_heartbeat(&goodbye);
    }

    fn check_invariants(&mut self) {
        let durable_state = &self.world.group.durable_state;
        assert!(
            durable_state.epoch() >= self.group_epoch,
            "epochs never go back"
        );
        self.group_epoch = durable_state.epoch();
        assert!(durable_state.target_epoch() <= durable_state.epoch());
        for id in durable_state.members().keys() {
            let epoch = durable_state.current_assignment(id).epoch;
            if epoch > 0 {
                let before = self.epochs.insert(id.to_string(), epoch);
                assert!(
                    before.is_none_or(|before| before <= epoch),
                    "epochs never go back"
                );
            }
        }
        self.check_one_consumer_per_partition();
    }

    /// Asserts that no two clients consume the same partition (invariant C1). A client counts as
    /// consuming its latest assignment, and any older partitions that it has not revoked. Clients
    /// that are no longer members of the group are ignored.
    fn check_one_consumer_per_partition(&self) {
        let mut seen = BTreeMap::new();
        let readers = self.readers.iter();
        let readers = readers.map(|reader| (&reader.id, &reader.told, &reader.owned));
        let classics = self.classics.iter();
        let classics = classics.map(|reader| (&reader.id, &reader.told, &reader.owned));
        for (id, told, owned) in readers.chain(classics) {
            let member = self.world.group.durable_state.member(&id.as_str().into());
            if member.is_none() {
                continue;
            }
            let all = told.iter().chain(owned);
            let all = all.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)));
            for partition in all.collect::<BTreeSet<_>>() {
                let other = seen.insert(partition, id);
                assert_eq!(other, None, "C1: {partition:?} of {id} too");
            }
        }
    }

    /// Lets all members follow the protocol without faults, and checks that the group converges.
    fn run_and_check_convergence(&mut self) {
        self.world.advance_seconds(11);
        for round in 0..16 {
            for member in 0..MEMBER_COUNT {
                // The heartbeats of the first round include all optional fields, which makes the
                // coordinator resend each assignment.
                self.exchange_heartbeat(member, OwnershipReport::Done, round == 0, false);
                self.check_invariants();
            }
            for member in 0..CLASSIC_MEMBER_COUNT {
                self.send_classic_request(member, ClassicRequest::Heartbeat, false);
                if self.classics[member].must_join {
                    self.send_classic_request(member, ClassicRequest::Join, false);
                }
                self.send_classic_request(member, ClassicRequest::Sync, false);
                self.check_invariants();
            }
            self.world.advance_seconds(5);
        }
        assert_eq!(self.world.group_state(), "Stable");
        let mut read = BTreeSet::new();
        let readers = self.readers.iter().map(|reader| (&reader.id, &reader.told));
        let classics = self
            .classics
            .iter()
            .map(|reader| (&reader.id, &reader.told));
        for (id, told) in readers.chain(classics) {
            assert_eq!(told, &self.world.target_assignment(id), "{id}");
            let partitions = told.iter();
            read.extend(
                partitions
                    .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index))),
            );
        }
        let topics = self.world.group.subscribed_topics().into_iter();
        let topics = topics.filter_map(|name| self.world.image.topics().by_name(name));
        let wanted =
            topics.flat_map(|topic| topic.partitions().map(|(index, _)| (topic.id(), index)));
        assert_eq!(read, wanted.collect::<BTreeSet<_>>(), "everything is read");
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    let report = prop_oneof![
        4 => Just(OwnershipReport::Done),
        1 => Just(OwnershipReport::Silent),
        1 => Just(OwnershipReport::Lagging),
    ];
    let heartbeat = (
        0..MEMBER_COUNT,
        report,
        any::<bool>(),
        prop::bool::weighted(0.2),
    );
    let heartbeat = heartbeat.prop_map(|(member, report, is_full, is_lost)| Step::Heartbeat {
        member,
        report,
        is_full,
        is_lost,
    });
    let leave = (0..MEMBER_COUNT, any::<bool>());
    let leave = leave.prop_map(|(member, for_a_while)| Step::Leave {
        member,
        for_a_while,
    });
    let act = prop_oneof![
        3 => Just(ClassicRequest::Join),
        4 => Just(ClassicRequest::Sync),
        3 => Just(ClassicRequest::Heartbeat),
        1 => Just(ClassicRequest::Leave),
    ];
    let classic = (0..CLASSIC_MEMBER_COUNT, act, prop::bool::weighted(0.2));
    let classic = classic.prop_map(|(member, act, is_lost)| Step::Classic {
        member,
        act,
        is_lost,
    });
    prop_oneof![
        24 => heartbeat,
        2 => (0..MEMBER_COUNT, 0..SUBSCRIPTIONS.len())
            .prop_map(|(member, subscription_index)| Step::Resubscribe { member, subscription_index }),
        2 => leave,
        1 => (0..MEMBER_COUNT).prop_map(|member| Step::Restart { member }),
        8 => classic,
        3 => (1_u64..25).prop_map(|seconds| Step::AdvanceClock { seconds }),
        1 => (0..TOPICS.len()).prop_map(|topic| Step::Grow { topic }),
        1 => (0..TOPICS.len()).prop_map(|topic| Step::Recreate { topic }),
        1 => Just(Step::FailOver),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(250))]

    /// Tests invariant C1, and that all members eventually reach their target assignments. The
    /// simulation also checks that positive epochs never decrease, and that a group loaded from the
    /// log equals the live group.
    #[test]
    fn no_partition_has_two_consumers_and_the_group_converges(
        steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut simulation = Simulation::new();
        for step in &steps {
            simulation.run_step(step);
        }
        simulation.run_and_check_convergence();
    }
}
