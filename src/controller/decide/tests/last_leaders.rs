//! Tests the wait for a leader that has left as the last member of its ISR (invariant N4).

use ottla_metadata::ids::DIRECTORY_LOST;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::problems::WaitReason;

use super::*;
use crate::driver::group::Group;

/// The two ways in which a broker asks to leave its ISRs.
#[derive(Clone, Copy, Debug)]
enum Request {
    Fence,
    ReportHang,
}

const REQUESTS: [Request; 2] = [Request::Fence, Request::ReportHang];

/// A controller with a clock. It treats commands as the driver does.
struct Timed {
    world: TestCluster,
    now: MonoMillis,
}

fn second_directory() -> DirectoryId {
    DirectoryId::new(Uuid::from_u128(9_001))
}

impl Timed {
    /// Broker 2 leads alone, and has a second directory. Broker 1 is in the ELR, and broker 3 is
    /// out of sync. All three are unfenced.
    fn with_sole_leader(level: u16, configs: &[(&str, &str)]) -> Self {
        let mut world = TestCluster::new(settings());
        for id in 1..=3 {
            let mut command = registration(id);
            command.directories.extend((id == 2).then(second_directory));
            world.register_and_unfence(command);
        }
        let configs = [&[("min.insync.replicas", "2")], configs].concat();
        let mut world = world
            .at_feature_level(level)
            .with_configured_topic(&[1, 2, 3], &configs);
        world
            .report_directory(2, registration(2).directories[0], "t")
            .unwrap();
        for id in [3, 1] {
            world.change_broker(id, BrokerState::Fenced);
            world.change_broker(id, BrokerState::Unfenced);
        }
        assert_eq!(world.partition("t", 0).isr, broker_ids(&[2]));
        assert_eq!(world.partition("t", 0).elr, broker_ids(&[1]));
        let mut timed = Self {
            world,
            now: MonoMillis::from_millis(1_000),
        };
        timed.change_controller();
        timed
    }

    fn after_request(request: Request) -> Self {
        let mut timed = Self::with_sole_leader(FEATURE_MAX, &[]);
        timed.submit([timed.command_of(request)]);
        assert_eq!(timed.leader(), None, "{request:?}");
        timed
    }

    fn change_controller(&mut self) {
        self.world.sessions = Sessions::with_settings(&self.world.settings);
        self.world.sessions.activate(self.now, &self.world.image);
    }

    /// Decides the commands in as few groups as possible.
    fn submit(&mut self, commands: impl IntoIterator<Item = Command>) {
        let mut waiting: Vec<_> = commands.into_iter().collect();
        let world = &mut self.world;
        for command in &waiting {
            world.sessions.hear(self.now, command);
        }
        while !waiting.is_empty() {
            let mut group = Group::new(
                &world.settings,
                &world.image,
                &mut world.draw,
                &world.sessions,
            );
            let count = waiting.iter().take_while(|it| group.add(it)).count();
            let decided = group.decided();
            world.sessions.await_last_leaders(self.now, &decided);
            world.apply(decided.records);
            world.sessions.observe(self.now, &world.image);
            waiting.drain(..count);
        }
    }

    fn heartbeat(&self, id: i32) -> Heartbeat {
        Heartbeat {
            broker: broker(id),
            epoch: self.world.broker_epoch(id),
            applied: self.world.image.version(),
            wants_fence: false,
            wants_shut_down: false,
            offline_directories: Vec::new(),
        }
    }

    fn report(&self, directory: DirectoryId) -> Command {
        Command::AssignReplicas(AssignReplicas {
            broker: broker(2),
            epoch: self.world.broker_epoch(2),
            directories: vec![(directory, vec![(self.world.topic("t").id(), vec![0])])],
        })
    }

    fn command_of(&self, request: Request) -> Command {
        match request {
            Request::Fence => Command::Heartbeat(Heartbeat {
                wants_fence: true,
                ..self.heartbeat(2)
            }),
            Request::ReportHang => self.report(DIRECTORY_LOST),
        }
    }

    fn others_beat(&mut self) {
        self.submit([1, 3].map(|id| Command::Heartbeat(self.heartbeat(id))));
    }

    /// Lets time pass, in which broker 2 repeats `request` and the others send heartbeats.
    fn pass(&mut self, time: Duration, request: Option<Request>) {
        let end = self.now.saturating_add(time);
        while self.now < end {
            self.now = end.min(self.now.saturating_add(SESSION_TIMEOUT / 4));
            self.submit(request.map(|it| self.command_of(it)));
            self.others_beat();
        }
    }

    fn leader(&self) -> Option<i32> {
        self.world.partition("t", 0).leader.map(BrokerId::get)
    }
}

const MOMENT: Duration = Duration::from_millis(1);

/// Invariant N4. Regression: broker 1 was elected from the ELR, and broker 2 then truncated the
/// records that it had acknowledged with `acks=1`.
#[test]
fn the_last_leader_is_elected_again_when_its_disk_recovers() {
    for request in REQUESTS {
        for level in [Feature::Repair.level() - 1, FEATURE_MAX] {
            let mut timed =
                Timed::with_sole_leader(level, &[("unclean.leader.election.enable", "true")]);
            // Another broker's heartbeat waits in the same queue.
            timed.submit([
                timed.command_of(request),
                Command::Heartbeat(timed.heartbeat(1)),
            ]);
            timed.pass(SESSION_TIMEOUT * 2, Some(request));
            timed.submit([Command::BalanceLeaders]);
            assert_eq!(timed.leader(), None, "{request:?} at level {level}");
            timed.submit([
                Command::Heartbeat(timed.heartbeat(2)),
                timed.report(registration(2).directories[0]),
            ]);
            assert_eq!(timed.leader(), Some(2), "{request:?} at level {level}");
        }
    }
}

#[test]
fn the_last_leader_is_named_alone_only_while_it_holds_the_others_back() {
    for request in REQUESTS {
        let mut timed = Timed::after_request(request);
        let wait = |timed: &Timed| timed.world.wait_after(Vec::new(), Duration::ZERO);
        assert_eq!(wait(&timed), (WaitReason::LastLeader, vec![2]));
        timed.world.change_broker(1, BrokerState::Fenced);
        assert_eq!(wait(&timed), (WaitReason::LastLeader, vec![2]));
        timed.now = timed.now.saturating_add(SESSION_TIMEOUT);
        timed.beat(3);
        assert_eq!(wait(&timed), (WaitReason::EligibleReplica, vec![1, 2]));
    }
}

#[test]
fn the_wait_ends_with_the_session_or_the_failure_timeout() {
    for request in REQUESTS {
        let failure_timeout = settings().directory_failure_timeout;
        for (time, repeated) in [(SESSION_TIMEOUT, None), (failure_timeout, Some(request))] {
            let mut timed = Timed::after_request(request);
            timed.pass(time.saturating_sub(MOMENT), repeated);
            assert_eq!(timed.leader(), None, "{request:?} {time:?}");
            timed.pass(MOMENT, repeated);
            assert_eq!(timed.leader(), Some(1), "{request:?} {time:?}");
        }
    }
}

#[test]
fn the_wait_ends_when_the_directory_of_the_log_fails() {
    for request in REQUESTS {
        let own = registration(2).directories[0];
        for (failed, expected) in [(second_directory(), None), (own, Some(1))] {
            let mut timed = Timed::after_request(request);
            timed.submit([Command::Heartbeat(Heartbeat {
                offline_directories: vec![failed],
                ..timed.heartbeat(2)
            })]);
            timed.others_beat();
            assert_eq!(timed.leader(), expected, "{request:?}");
        }
    }
}

#[test]
fn an_operators_unclean_election_ends_the_wait_but_a_preferred_one_does_not() {
    for (kind, expected) in [
        (ElectionKind::Preferred, None),
        (ElectionKind::Unclean, Some(1)),
    ] {
        let mut timed = Timed::after_request(Request::Fence);
        let partitions = None;
        timed.submit([Command::ElectLeaders(ElectLeaders { kind, partitions })]);
        assert_eq!(timed.leader(), expected);
    }
}

#[test]
fn an_unclean_recovery_waits_for_the_last_leader_too() {
    let unclean = [("unclean.leader.election.enable", "true")];
    let mut timed = Timed::with_sole_leader(FEATURE_MAX, &unclean);
    timed.world.change_broker(1, BrokerState::Fenced);
    timed.submit([timed.command_of(Request::Fence)]);
    for (time, expected) in [(Duration::ZERO, None), (SESSION_TIMEOUT, Some(3))] {
        for _ in 0..4 {
            timed.now = timed.now.saturating_add(time / 4);
            timed.beat(3);
        }
        let (topic, partition) = timed.world.partition_key();
        timed.submit([Command::RecoverPartitions(RecoverPartitions {
            partitions: vec![PartitionLogs {
                topic,
                partition,
                reports: vec![timed.world.log_report((3, 0, 10, true))],
                waited: Duration::from_hours(1),
            }],
            is_chosen: false,
        })]);
        assert_eq!(timed.leader(), expected);
    }
}

impl Timed {
    fn stop(&mut self, id: i32) {
        self.submit([Command::Heartbeat(Heartbeat {
            wants_fence: true,
            wants_shut_down: true,
            ..self.heartbeat(id)
        })]);
    }

    /// The broker begins a controlled shutdown, and is gone before it hears the answer.
    fn begin_to_stop(&mut self, id: i32) {
        self.submit([Command::Heartbeat(Heartbeat {
            wants_shut_down: true,
            ..self.heartbeat(id)
        })]);
    }

    fn find_dead(&mut self, id: i32) {
        let epoch = self.world.broker_epoch(id);
        self.world
            .sessions
            .fenced_by_probe(self.now, broker(id), epoch);
        self.submit([Command::ChangeBroker(ChangeBroker {
            broker: broker(id),
            epoch,
            to: BrokerState::Fenced,
        })]);
    }

    fn register_after_clean_stop(&mut self, id: i32) {
        let old = self.world.image.brokers().find(broker(id)).unwrap();
        self.submit([Command::RegisterBroker(RegisterBroker {
            incarnation: Incarnation(Uuid::from_u128(self.world.image.version().0.into())),
            previous_epoch: Some(old.epoch),
            directories: old.directories.clone(),
            ..registration(u8::try_from(id).unwrap())
        })]);
    }

    fn beat(&mut self, id: i32) {
        self.submit([Command::Heartbeat(self.heartbeat(id))]);
    }

    /// Broker 2 leads, all brokers are in sync, and a new controller has heard from none of them.
    fn with_full_isr() -> Self {
        let world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[2, 1, 3]);
        let now = MonoMillis::from_millis(1_000);
        let mut timed = Self { world, now };
        timed.change_controller();
        timed
    }
}

#[test]
fn a_crash_that_the_controller_sees_starts_no_wait() {
    // An earlier hang, from which the leader has returned, changes nothing.
    let mut timed = Timed::after_request(Request::Fence);
    timed.beat(2);
    timed.find_dead(2);
    assert_eq!(timed.leader(), Some(1));
}

/// Regression: after a stop of all nodes in turn, a member of the ELR was unfenced before the last
/// leader, which then truncated the records that it had acknowledged with `acks=1`.
#[test]
fn a_last_leader_that_may_have_stopped_cleanly_is_awaited_for_a_session() {
    for leave in [
        Timed::stop,
        Timed::find_dead,
        Timed::register_after_clean_stop,
    ] {
        for returns in [true, false] {
            let mut timed = Timed::with_sole_leader(FEATURE_MAX, &[]);
            leave(&mut timed, 2);
            timed.pass(SESSION_TIMEOUT.saturating_sub(MOMENT), None);
            assert_eq!(timed.leader(), None);
            if returns {
                timed.register_after_clean_stop(2);
                timed.pass(MOMENT, None);
                timed.beat(2);
            }
            timed.pass(MOMENT, None);
            assert_eq!(timed.leader(), Some(if returns { 2 } else { 1 }));
        }
    }
}

#[test]
fn after_a_long_stop_the_wait_lasts_a_session_from_the_return_of_a_successor() {
    let ways: [fn(&mut Timed, i32); 2] = [Timed::stop, Timed::begin_to_stop];
    for (stop, changes_controller) in ways.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut timed = Timed::with_sole_leader(FEATURE_MAX, &[]);
        timed.stop(1);
        timed.stop(3);
        stop(&mut timed, 2);
        if changes_controller {
            timed.change_controller();
        }
        timed.now = timed.now.saturating_add(SESSION_TIMEOUT * 100);
        timed.register_after_clean_stop(1);
        timed.pass(SESSION_TIMEOUT.saturating_sub(MOMENT), None);
        assert_eq!(timed.leader(), None);
        timed.pass(MOMENT, None);
        assert_eq!(timed.leader(), Some(1));
    }
}

/// All three have stopped while there was no controller, so their order is unknown.
#[test]
fn followers_that_are_gone_too_do_not_become_the_last_leader() {
    for leave in [Timed::find_dead, Timed::register_after_clean_stop] {
        let mut timed = Timed::with_full_isr();
        for id in [2, 1, 3] {
            leave(&mut timed, id);
            assert_eq!(timed.leader(), None);
        }
        for id in [3, 1, 2] {
            timed.register_after_clean_stop(id);
            timed.beat(id);
        }
        assert_eq!(timed.leader(), Some(2));
    }
}

#[test]
fn a_leader_that_hands_over_keeps_leading_although_a_new_controller_has_not_heard_from_it() {
    let mut timed = Timed::with_full_isr();
    timed.submit([Command::Heartbeat(Heartbeat {
        wants_shut_down: true,
        ..timed.heartbeat(2)
    })]);
    timed.change_controller();
    timed.register_after_clean_stop(1);
    assert_eq!(timed.leader(), Some(2));
}

#[test]
fn an_operators_election_from_the_isr_ends_the_old_leaders_place_in_the_elr() {
    let mut timed = Timed::with_full_isr();
    timed.find_dead(2);
    assert_eq!(timed.world.partition("t", 0).elr, [broker(2)]);
    timed.submit([Command::ElectReplica(ElectReplica {
        topic: "t".to_owned(),
        partition: 0,
        replica: 3,
        leader_epoch: None,
    })]);
    assert_eq!(timed.leader(), Some(3));
    assert!(timed.world.partition("t", 0).elr.is_empty());
}

#[test]
fn a_new_controller_elects_an_in_sync_follower_as_soon_as_it_has_heard_from_one() {
    for is_heard_first in [true, false] {
        let mut timed = Timed::with_full_isr();
        if is_heard_first {
            timed.beat(3);
        }
        timed.find_dead(2);
        if !is_heard_first {
            timed.beat(3);
        }
        let partition = timed.world.partition("t", 0);
        assert_eq!(timed.leader(), Some(1));
        assert_eq!(partition.isr, broker_ids(&[1, 3]));
        assert!(partition.elr.is_empty() && partition.last_known_elr.is_empty());
    }
}

#[test]
fn a_leader_with_an_in_sync_follower_is_replaced_at_once() {
    for request in REQUESTS {
        let mut timed = Timed::with_full_isr();
        timed.submit([timed.command_of(request)]);
        assert_eq!(timed.leader(), Some(1), "{request:?}");
    }
}
