//! Tests when sessions expire and when a broker has to be probed.

use ottla_metadata::Incarnation;
use proptest::collection::vec;
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::command::{BrokerState, ChangeBroker, Command};
use crate::decide::tests::{broker, registration, settings};
use crate::decide::{Draw, decide, first_records};

const SESSION_TIMEOUT: Duration = Duration::from_millis(100);

fn at_ms(millis: u64) -> MonoMillis {
    MonoMillis::from_millis(millis)
}

fn apply_command(image: &mut MetadataImage, command: &Command) {
    let sessions = Sessions::new(SESSION_TIMEOUT);
    let decision = decide(&settings(), image, command, &mut Draw::new(1), &sessions);
    image.apply_records(&decision.records).unwrap();
}

fn set_broker_state(image: &mut MetadataImage, id: i32, to: BrokerState) {
    let broker = broker(id);
    let epoch = image.brokers().find(broker).unwrap().epoch;
    let change = ChangeBroker { broker, epoch, to };
    apply_command(image, &Command::ChangeBroker(change));
}

/// An image with the unfenced brokers 1 to `count`.
fn image_with_brokers(count: u8) -> MetadataImage {
    let mut image = MetadataImage::default();
    image
        .apply_records(&first_records(&settings(), &image))
        .unwrap();
    for id in 1..=count {
        apply_command(&mut image, &Command::RegisterBroker(registration(id)));
        set_broker_state(&mut image, i32::from(id), BrokerState::Unfenced);
    }
    image
}

fn heartbeat_from(image: &MetadataImage, id: i32) -> Heartbeat {
    Heartbeat {
        broker: broker(id),
        epoch: image.brokers().find(broker(id)).unwrap().epoch,
        applied: image.version(),
        wants_fence: false,
        wants_shut_down: false,
        offline_directories: vec![],
    }
}

fn activated_sessions(image: &MetadataImage, now: u64) -> Sessions {
    let mut sessions = Sessions::new(SESSION_TIMEOUT);
    sessions.activate(at_ms(now), image);
    sessions
}

fn take_expired_broker(sessions: &mut Sessions, now: u64, image: &MetadataImage) -> Option<i32> {
    let taken = sessions.take_expired(at_ms(now), image);
    taken.map(|(id, _)| id.get())
}

/// Under load, heartbeats wait in the controller's queue. The session timeout restarts when a
/// heartbeat is dequeued, not when it is sent.
#[test]
fn a_session_timeout_counts_from_when_the_heartbeat_is_dequeued() {
    let image = image_with_brokers(1);
    let mut sessions = activated_sessions(&image, 0);
    sessions.hear(at_ms(150), &Command::Heartbeat(heartbeat_from(&image, 1)));
    assert_eq!(take_expired_broker(&mut sessions, 249, &image), None);
    assert_eq!(take_expired_broker(&mut sessions, 251, &image), Some(1));
}

/// Regression: a 7 s network outage could fence a broker despite a session timeout of 9 s. The
/// timeout ran from the last heartbeat, which could be a whole heartbeat interval before the
/// outage.
#[test]
fn the_session_of_a_silent_broker_counts_from_the_start_of_its_silence() {
    let image = image_with_brokers(1);
    let mut sessions = Sessions::new(Duration::from_secs(9));
    sessions.activate(at_ms(0), &image);
    let heartbeat = heartbeat_from(&image, 1);
    let silent = Command::Checkup(Checkup::Silent(heartbeat.broker, heartbeat.epoch));
    for now in [2_900, 3_900] {
        sessions.hear(at_ms(now), &silent);
        assert_eq!(sessions.next_deadline(&image), Some(at_ms(10_900)));
    }
    sessions.touch(at_ms(5_000), &heartbeat);
    sessions.hear(at_ms(7_000), &silent);
    assert_eq!(sessions.next_deadline(&image), Some(at_ms(15_000)));

    sessions.touch(at_ms(8_000), &heartbeat);
    sessions.end(heartbeat.broker, heartbeat.epoch);
    sessions.hear(at_ms(9_000), &silent);
    assert_eq!(take_expired_broker(&mut sessions, 9_000, &image), Some(1));
}

#[test]
fn a_new_controller_restarts_every_brokers_session_timeout() {
    let image = image_with_brokers(2);
    let mut sessions = activated_sessions(&image, 0);
    assert_eq!(sessions.next_deadline(&image), Some(at_ms(100)));
    assert_eq!(take_expired_broker(&mut sessions, 99, &image), None);
    sessions.activate(at_ms(99), &image);
    assert_eq!(take_expired_broker(&mut sessions, 198, &image), None);
    assert_eq!(take_expired_broker(&mut sessions, 199, &image), Some(1));
}

#[test]
fn sessions_expire_one_at_a_time_oldest_first() {
    let mut image = image_with_brokers(3);
    let mut sessions = activated_sessions(&image, 0);
    sessions.touch(at_ms(10), &heartbeat_from(&image, 1));
    sessions.touch(at_ms(20), &heartbeat_from(&image, 2));
    for id in [3, 1, 2] {
        assert_eq!(take_expired_broker(&mut sessions, 500, &image), Some(id));
        set_broker_state(&mut image, id, BrokerState::Fenced);
        sessions.observe(at_ms(500), &image);
    }
    assert_eq!(sessions.next_deadline(&image), None);
}

#[test]
fn a_failed_fencing_is_retried() {
    let image = image_with_brokers(1);
    let mut sessions = activated_sessions(&image, 0);
    assert_eq!(take_expired_broker(&mut sessions, 100, &image), Some(1));
    assert_eq!(take_expired_broker(&mut sessions, 101, &image), None);
    let again = sessions.next_deadline(&image).unwrap();
    assert!(again > at_ms(101));
    assert_eq!(
        take_expired_broker(&mut sessions, again.as_millis(), &image),
        Some(1)
    );
}

#[test]
fn a_heartbeat_with_a_stale_epoch_is_ignored() {
    let mut image = image_with_brokers(1);
    let old = heartbeat_from(&image, 1);
    let mut sessions = activated_sessions(&image, 0);
    let incarnation = Incarnation(Uuid::from_bytes([9; 16]));
    apply_command(
        &mut image,
        &Command::RegisterBroker(RegisterBroker {
            incarnation,
            ..registration(1)
        }),
    );
    set_broker_state(&mut image, 1, BrokerState::Unfenced);
    sessions.observe(at_ms(50), &image);
    sessions.touch(at_ms(90), &old);
    // The new process's 100 ms session started at 50 ms. The old process's heartbeat at 90 ms did
    // not renew it.
    assert_eq!(sessions.next_deadline(&image), Some(at_ms(150)));
}

#[test]
fn a_registration_from_another_disk_conflicts_only_with_a_live_session() {
    let mut image = image_with_brokers(1);
    let sessions = activated_sessions(&image, 0);
    let same_disk = RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([9; 16])),
        ..registration(1)
    };
    let other_disk = RegisterBroker {
        directories: registration(7).directories,
        ..same_disk.clone()
    };
    let same_process = RegisterBroker {
        incarnation: registration(1).incarnation,
        ..other_disk.clone()
    };
    let rival = |now, image: &MetadataImage, command: &RegisterBroker| {
        sessions.rival(at_ms(now), image, command).is_some()
    };
    assert!(rival(99, &image, &other_disk));
    assert!(!rival(100, &image, &other_disk));
    assert!(!rival(0, &image, &same_disk));
    assert!(!rival(0, &image, &same_process));
    assert!(!rival(0, &image, &registration(2)));
    set_broker_state(&mut image, 1, BrokerState::Fenced);
    assert!(!rival(0, &image, &other_disk));
}

/// The controller fences a broker whose address refuses a test connection (a probe). However, the
/// network may also refuse connections to a live broker. If the fenced broker sends a heartbeat,
/// probing is therefore suspended for a while, to avoid fencing it repeatedly.
#[test]
fn probing_pauses_for_a_session_timeout_if_a_broker_presumed_dead_sends_a_heartbeat() {
    let mut image = image_with_brokers(1);
    let mut sessions = activated_sessions(&image, 0);
    let epoch = image.brokers().find(broker(1)).unwrap().epoch;
    let is_suspect = |sessions: &Sessions, now, image: &MetadataImage| {
        sessions
            .suspect(at_ms(now), image, broker(1), epoch)
            .is_some()
    };
    assert!(is_suspect(&sessions, 0, &image));
    sessions.fenced_by_probe(at_ms(0), broker(1), epoch);
    // If the fencing has not taken effect after `FENCE_RETRY_PAUSE` (500 ms), the session expires,
    // so that the fencing is retried.
    assert_eq!(
        take_expired_broker(&mut sessions.clone(), 500, &image),
        Some(1)
    );
    set_broker_state(&mut image, 1, BrokerState::Fenced);
    assert!(!is_suspect(&sessions, 1, &image));
    sessions.touch(at_ms(10), &heartbeat_from(&image, 1));
    set_broker_state(&mut image, 1, BrokerState::Unfenced);
    sessions.touch(at_ms(60), &heartbeat_from(&image, 1));
    assert!(!is_suspect(&sessions, 109, &image));
    assert!(is_suspect(&sessions, 110, &image));
    let other = epoch.next().unwrap();
    assert!(
        sessions
            .suspect(at_ms(110), &image, broker(1), other)
            .is_none()
    );
}

proptest! {
    /// A session expires when, and only when, a full timeout has passed without a heartbeat.
    #[test]
    fn a_session_expires_exactly_when_its_broker_is_silent_for_the_timeout(
        steps in vec((0_u64..60, 1_i32..=3), 0..40),
    ) {
        let image = image_with_brokers(3);
        let mut sessions = activated_sessions(&image, 0);
        let mut heard = BTreeMap::from([(1, 0), (2, 0), (3, 0)]);
        let mut now = 0;
        for (wait, id) in steps {
            now += wait;
            let silent = |heard: &BTreeMap<i32, u64>| {
                let longest = heard.iter().min_by_key(|(id, last)| (**last, **id));
                longest.filter(|(_, last)| now - **last >= 100).map(|(id, _)| *id)
            };
            let first = silent(&heard);
            prop_assert_eq!(take_expired_broker(&mut sessions.clone(), now, &image), first);
            if let Some(first) = first {
                // Renew the expired session instead of fencing the broker, so that the image can
                // stay unchanged.
                sessions.touch(at_ms(now), &heartbeat_from(&image, first));
                heard.insert(first, now);
            }
            sessions.touch(at_ms(now), &heartbeat_from(&image, id));
            heard.insert(id, now);
            let next = heard.values().min().map(|last| at_ms(last + 100));
            prop_assert_eq!(sessions.next_deadline(&image), next);
        }
    }
}
