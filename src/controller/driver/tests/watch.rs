//! Tests how the driver detects dead brokers: session timeouts, probes, and conflicting
//! registrations.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_metadata::record::EndpointRecord;
use ottla_metadata::{BrokerEpoch, Incarnation, PartitionImage, TopicId};
use ottla_telemetry::counters::Counter;
use uuid::Uuid;

use super::*;
use crate::command::{
    AlterPartition, AlterPartitionOne, Assignment, BrokerState, ChangeBroker, CreateTopics,
    Heartbeat, RegisterBroker, RegisterError,
};

const SHORT_DELAY: Duration = Duration::from_millis(50);

impl World {
    async fn register_and_unfence(&self, id: u8) -> BrokerEpoch {
        testing::join(&self.controller, registration(id)).await
    }

    fn is_fenced(&self, id: i32) -> bool {
        let image = self.publisher.image();
        image.brokers().find(broker(id)).unwrap().is_fenced
    }

    async fn wait_until_fenced(&self, id: i32) {
        while !self.is_fenced(id) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn wait_until_probed(&self) {
        while self.prober.probe_count.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Registers a new process of broker 2 with a different data directory.
    async fn register_from_other_disk(&self) -> Result<BrokerEpoch, RegisterError> {
        let command = RegisterBroker {
            incarnation: Incarnation(Uuid::from_bytes([9; 16])),
            directories: registration(9).directories,
            ..registration(2)
        };
        self.controller.register_broker(command).await.unwrap()
    }

    async fn send_heartbeat(&self, epoch: BrokerEpoch) -> crate::command::HeartbeatAnswer {
        let heartbeat = Heartbeat {
            broker: broker(2),
            epoch,
            applied: self.publisher.image().version(),
            wants_fence: false,
            wants_shut_down: false,
            offline_directories: vec![],
        };
        self.controller.heartbeat(heartbeat).await.unwrap().unwrap()
    }

    fn first_partition(&self) -> (TopicId, PartitionImage) {
        let image = self.publisher.image();
        let topic = image.topics().by_name("t").unwrap();
        let (_, partition) = topic.partitions().next().unwrap();
        (topic.id(), PartitionImage::clone(partition))
    }

    fn become_controller(&self, term: u64) {
        self.fake.leader.send_replace(Leader {
            term,
            node: Some(broker(1)),
        });
    }
}

#[test]
fn a_broker_is_fenced_after_a_session_timeout_without_heartbeats() {
    let short = Settings {
        session_timeout: SHORT_DELAY,
        ..settings()
    };
    run_with_driver_settings(short, |world| async move {
        world.register_and_unfence(2).await;
        world.register_and_unfence(3).await;
        world.wait_until_fenced(2).await;
        world.wait_until_fenced(3).await;
        tokio::task::yield_now().await;
        assert_eq!(world.fake.counters.fences.session.get(), 2);
        assert_eq!(world.publisher.image().rejected(), 0);
    });
}

#[test]
fn a_broker_that_refuses_probes_is_fenced_when_its_connection_closes() {
    run_with_driver(|world| async move {
        let epoch = world.register_and_unfence(2).await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        world.controller.suspect(broker(2), epoch);
        world.wait_until_fenced(2).await;
        // The broker is alive after all. Its heartbeat unfences it, and it is not probed again for
        // a while.
        let answer = world.send_heartbeat(epoch).await;
        assert!(!answer.is_fenced);
        world.prober.probe_count.store(0, Ordering::Relaxed);
        world.controller.suspect(broker(2), epoch);
        world.send_heartbeat(epoch).await;
        world.send_heartbeat(epoch).await;
        assert_eq!(world.prober.probe_count.load(Ordering::Relaxed), 0);
        assert!(!world.is_fenced(2));
    });
}

/// Regression: while two clients sent commands back to back, the driver never got to probe a
/// possibly dead broker.
#[test]
fn a_dead_broker_is_fenced_under_continuous_load() {
    run_with_driver(|world| async move {
        let epoch = world.register_and_unfence(2).await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        let client = async |name: &str| {
            for number in 0..100 {
                let topic = CreateTopics::with_defaults(&format!("{name}{number}"));
                world.controller.create_topics(topic).await.unwrap();
                if number == 10 {
                    world.controller.suspect(broker(2), epoch);
                }
                if world.is_fenced(2) {
                    return true;
                }
            }
            false
        };
        // Stagger the clients, so that each client sends its command while the other client's
        // command is being committed.
        let later = async {
            tokio::task::yield_now().await;
            client("b").await
        };
        let (a, b) = tokio::join!(client("a"), later);
        assert!(a && b, "commands went first, all of them");
    });
}

/// Regression: after each failed proposal, the driver reset the session timers of all brokers, even
/// of silent ones. Resetting the timers also probes the brokers, so the test detects a reset by
/// counting the probes.
#[test]
fn reactivation_in_the_same_term_keeps_the_sessions() {
    run_with_driver(|world| async move {
        world.register_and_unfence(2).await;
        world.fake.fail_next.set(Some(QuorumError::OutcomeUnknown));
        let create = |name| {
            world
                .controller
                .create_topics(CreateTopics::with_defaults(name))
        };
        assert!(create("t").await.is_err());
        assert!(create("t").await.is_ok());
        assert_eq!(world.prober.probe_count.load(Ordering::Relaxed), 0);
    });
}

/// Probes use the inter-broker listener, because a client address such as `localhost` would lead
/// the controller to its own host.
#[test]
fn probes_use_the_inter_broker_listener() {
    run_with_driver(|world| async move {
        let mut two = registration(2);
        let own = two.endpoints[0].clone();
        two.endpoints.insert(
            0,
            EndpointRecord {
                listener: "HOST".to_owned(),
                port: own.port + 1,
                ..own.clone()
            },
        );
        let epoch = testing::join(&world.controller, two).await;
        world.controller.suspect(broker(2), epoch);
        world.wait_until_probed().await;
        assert_eq!(world.prober.last.lock().unwrap().as_ref(), Some(&own));
    });
}

/// Regression: a broker that was exiting could still accept the controller's test connection (a
/// probe). The controller then considered the broker alive until its session expired.
#[test]
fn a_suspected_broker_is_probed_again_if_no_heartbeat_arrives() {
    run_with_driver(|world| async move {
        let epoch = world.register_and_unfence(2).await;
        world.controller.suspect(broker(2), epoch);
        world.wait_until_probed().await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        world.wait_until_fenced(2).await;
    });
}

#[test]
fn a_broker_that_accepts_the_probe_connection_is_not_fenced() {
    run_with_driver(|world| async move {
        let epoch = world.register_and_unfence(2).await;
        world.controller.suspect(broker(2), epoch);
        world.wait_until_probed().await;
        world.send_heartbeat(epoch).await;
        assert!(!world.is_fenced(2));
    });
}

#[test]
fn a_new_controller_probes_all_brokers_except_itself() {
    run_with_driver(|world| async move {
        world.register_and_unfence(1).await;
        world.register_and_unfence(2).await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        world.become_controller(2);
        world.wait_until_fenced(2).await;
        assert!(!world.is_fenced(1));
        assert_eq!(world.prober.probe_count.load(Ordering::Relaxed), 1);
    });
}

/// Regression: if a broker died right after a new controller's first probe, the failure went
/// unnoticed until the session expired.
#[test]
fn a_new_controller_probes_until_it_gets_a_heartbeat() {
    run_with_driver(|world| async move {
        world.register_and_unfence(2).await;
        world.become_controller(2);
        world.wait_until_probed().await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        let fenced =
            tokio::time::timeout(settings().session_timeout / 2, world.wait_until_fenced(2));
        assert!(
            fenced.await.is_ok(),
            "it was missed until its session ended"
        );
    });
}

#[test]
fn a_process_on_another_disk_cannot_replace_a_live_broker() {
    run_with_driver(|world| async move {
        let old = world.register_and_unfence(2).await;
        let refused = world.register_from_other_disk().await;
        assert_eq!(refused, Err(RegisterError::Duplicate { broker: broker(2) }));
        assert!(!world.send_heartbeat(old).await.is_fenced);
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        let new = world.register_from_other_disk().await.unwrap();
        assert!(new > old);
        let image = world.publisher.image();
        let own = image.brokers().find(broker(2)).unwrap();
        assert_eq!((own.epoch, own.is_fenced), (new, true));
    });
}

/// The controller need not probe the broker's old process. The new process holds the lock on the
/// same data directory, which proves that the old one has exited.
#[test]
fn a_broker_that_restarts_with_the_same_disk_is_registered_at_once() {
    run_with_driver(|world| async move {
        let old = world.register_and_unfence(2).await;
        let restarted = RegisterBroker {
            incarnation: Incarnation(Uuid::from_bytes([9; 16])),
            ..registration(2)
        };
        let new = world.controller.register_broker(restarted).await;
        assert!(new.unwrap().unwrap() > old);
        assert_eq!(world.prober.probe_count.load(Ordering::Relaxed), 0);
    });
}

#[test]
fn a_conflicting_registration_gets_not_controller_after_the_leadership_ends() {
    run_with_driver(|world| async move {
        world.register_and_unfence(2).await;
        world.fake.leader.send_replace(Leader {
            term: 2,
            node: Some(broker(3)),
        });
        let command = RegisterBroker {
            incarnation: Incarnation(Uuid::from_bytes([9; 16])),
            directories: registration(9).directories,
            ..registration(2)
        };
        let refused = world.controller.register_broker(command).await;
        let leader = Some(broker(3));
        assert_eq!(refused, Err(ControllerError::NotController { leader }));
    });
}

/// The controller elects preferred leaders without a request from a client.
#[test]
fn preferred_leaders_are_elected_periodically() {
    assert_handover_to_preferred_leader_starts(Settings {
        balance_interval: SHORT_DELAY,
        ..settings()
    });
}

#[test]
fn preferred_leaders_are_elected_after_a_delay_without_periodic_balancing() {
    assert_handover_to_preferred_leader_starts(Settings {
        balance_interval: Duration::from_hours(24),
        return_delay: Some(SHORT_DELAY),
        ..settings()
    });
}

fn assert_handover_to_preferred_leader_starts(settings: Settings) {
    run_with_driver_settings(settings, |world| async move {
        let epoch = world.register_and_unfence(2).await;
        let other = world.register_and_unfence(3).await;
        let mut topic = CreateTopics::with_defaults("t");
        topic.topics[0].assignments = vec![Assignment {
            partition: 0,
            brokers: vec![2, 3],
        }];
        world.controller.create_topics(topic).await.unwrap();
        for to in [BrokerState::Fenced, BrokerState::Unfenced] {
            let broker = broker(2);
            let change = ChangeBroker { broker, epoch, to };
            world
                .controller
                .change_broker(change)
                .await
                .unwrap()
                .unwrap();
        }
        let (topic, partition) = world.first_partition();
        assert_eq!(partition.leader, Some(broker(3)));
        let one = AlterPartitionOne {
            partition: 0,
            leader_epoch: partition.leader_epoch.get(),
            partition_epoch: partition.partition_epoch.get(),
            isr: vec![(3, other.get()), (2, epoch.get())],
            recovery_state: 0,
        };
        let in_sync = AlterPartition {
            broker: broker(3),
            epoch: other,
            topics: vec![(topic, vec![one])],
        };
        world
            .controller
            .alter_partition(in_sync)
            .await
            .unwrap()
            .unwrap();
        while !world.first_partition().1.is_handing_over {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
}

/// Under load, a heartbeat may wait in the queue for longer than the session timeout. The timeout
/// must restart when the heartbeat is dequeued. Otherwise the controller would fence healthy
/// brokers, which adds even more load.
#[test]
fn a_queued_heartbeat_renews_the_session_when_it_is_dequeued() {
    let session = Duration::from_millis(300);
    let short = Settings {
        session_timeout: session,
        ..settings()
    };
    run_with_driver_settings(short, |world| async move {
        let epoch = world.register_and_unfence(2).await;
        world.fake.delay_next.set(session * 2);
        let slow = world
            .controller
            .create_topics(CreateTopics::with_defaults("t"));
        let beat = async {
            tokio::time::sleep(session / 6).await;
            world.send_heartbeat(epoch).await
        };
        let (slow, _) = tokio::join!(slow, beat);
        slow.unwrap();
        let entries = world.fake.entries.borrow();
        let mut records = entries.iter().flat_map(|entry| &entry.records);
        let is_fence = |record: &Record| matches!(record, Record::BrokerChange(change) if change.fenced == Some(true));
        assert!(!records.any(is_fence), "{entries:?}");
    });
}

#[test]
fn broker_fencings_are_counted_by_reason() {
    run_with_driver(|world| async move {
        let fences = &world.fake.counters.fences;
        let counts = || {
            [
                &fences.session,
                &fences.probe,
                &fences.asked,
                &fences.stop,
                &fences.restart,
            ]
            .map(Counter::get)
        };
        let mut epoch = world.register_and_unfence(2).await;
        let heartbeat = |epoch, wants_fence, wants_shut_down| Heartbeat {
            broker: broker(2),
            epoch,
            applied: world.publisher.image().version(),
            wants_fence,
            wants_shut_down,
            offline_directories: vec![],
        };
        let hear = async |heartbeat| {
            world
                .controller
                .heartbeat(heartbeat)
                .await
                .unwrap()
                .unwrap()
        };
        hear(heartbeat(epoch, true, false)).await;
        assert_eq!(counts(), [0, 0, 1, 0, 0]);
        hear(heartbeat(epoch, false, false)).await;
        let again = RegisterBroker {
            incarnation: Incarnation(Uuid::from_bytes([9; 16])),
            ..registration(2)
        };
        epoch = world
            .controller
            .register_broker(again)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(counts(), [0, 0, 1, 0, 1]);
        hear(heartbeat(epoch, false, false)).await;
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        world.controller.suspect(broker(2), epoch);
        world.wait_until_fenced(2).await;
        hear(heartbeat(epoch, false, false)).await;
        assert_eq!(counts(), [0, 1, 1, 0, 1]);
        while !hear(heartbeat(epoch, false, true)).await.should_shut_down {}
        assert_eq!(counts(), [0, 1, 1, 1, 1]);
    });
}

/// Regression: fencing a broker with many partitions takes several steps. A second broker was
/// fenced between two of those steps, and the resulting elections made the first broker a leader
/// again.
#[test]
fn one_broker_is_fenced_completely_before_the_fencing_of_the_next_begins() {
    run_with_driver(|world| async move {
        let epochs = [
            world.register_and_unfence(2).await,
            world.register_and_unfence(3).await,
        ];
        let mut large = CreateTopics::with_defaults("t");
        large.topics[0].partitions = 9_000;
        world.controller.create_topics(large).await.unwrap();
        let before = world.fake.entries.borrow().len();
        world
            .prober
            .refuses_connections
            .store(true, Ordering::Relaxed);
        world.fake.delay_next.set(SHORT_DELAY);
        world.controller.suspect(broker(2), epochs[0]);
        while !world.fake.delay_next.get().is_zero() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        world.controller.suspect(broker(3), epochs[1]);
        // Delay the second step of fencing broker 2, so that the probe of broker 3 finishes during
        // that step.
        world.fake.delay_next.set(SHORT_DELAY);
        world.wait_until_fenced(2).await;
        world.wait_until_fenced(3).await;
        let entries = world.fake.entries.borrow();
        let records = entries[before..].iter().flat_map(|entry| &entry.records);
        let fenced = records.filter_map(|record| match record {
            Record::BrokerChange(change) => Some(change.broker),
            _ => None,
        });
        assert_eq!(fenced.collect::<Vec<_>>(), [2, 3]);
    });
}

/// Regression: a broker was fenced because its heartbeat had waited at a busy controller for a
/// whole session.
#[test]
fn a_broker_is_not_fenced_when_the_controller_answers_its_heartbeat_late() {
    let session_timeout = SHORT_DELAY * 10;
    let short = Settings {
        session_timeout,
        ..settings()
    };
    run_with_driver_settings(short, |world| async move {
        let epoch = world.register_and_unfence(2).await;
        world.fake.delay_next.set(session_timeout + SHORT_DELAY);
        // Submit the slow command and the heartbeat together, so that the heartbeat's response also
        // waits for the delayed commit.
        let slow = world.controller.allocate_producer_ids(broker(2), epoch);
        let (slow, _) = tokio::join!(slow, world.send_heartbeat(epoch));
        slow.unwrap().unwrap();
        world.send_heartbeat(epoch).await;
        assert_eq!(world.fake.counters.fences.session.get(), 0);
    });
}

/// Balancing scans all partitions, so it must not repeat needlessly. Each run that changes nothing
/// calls `Quorum::barrier` once, so the test counts those calls.
#[test]
fn balancing_is_not_repeated_while_the_metadata_is_unchanged() {
    let eager = Settings {
        balance_interval: Duration::from_millis(1),
        ..settings()
    };
    run_with_driver_settings(eager, |world| async move {
        world.register_and_unfence(2).await;
        while world.fake.barriers.get() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tokio::time::sleep(SHORT_DELAY).await;
        // Allow one `barrier` call for becoming the controller, and three for balancing: before
        // broker 2 registers, after it registers, and after it is unfenced.
        assert!(world.fake.barriers.get() <= 4);
    });
}
