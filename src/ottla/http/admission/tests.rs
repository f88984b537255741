//! Tables of the requests that get a place, and of the connections that are kept or displaced.

use super::Stage::{Arriving, Closing, Idle, Lagging, Sending, Working};
use super::*;

const MAX: usize = 256;
const BODY_BYTES_MAX: usize = 64 << 20;
const NOW: MonoMillis = MonoMillis::from_millis(1_000_000);
const CALL: Place = place(Lane::Registry, 0);

const fn place(lane: Lane, body_bytes: usize) -> Place {
    Place { lane, body_bytes }
}

fn address(host: u8) -> IpAddr {
    [10, 0, 0, host].into()
}

fn connection(host: u8, stage: Stage, age_ms: u64) -> Connection {
    Connection {
        address: address(host),
        stage,
        since: MonoMillis::from_millis(NOW.as_millis() - age_ms),
    }
}

/// Adds requests until one is refused. Returns how many were admitted, and the reason.
fn fill(all: &mut Vec<Connection>, max: usize, host: u8, wanted: Place) -> (usize, Full) {
    let before = all.len();
    loop {
        if let Err(full) = admit(all, max, BODY_BYTES_MAX, address(host), wanted) {
            return (all.len() - before, full);
        }
        assert!(all.len() < max, "no connection is left for a probe");
        all.push(connection(host, Working(wanted), 0));
    }
}

#[test]
fn neither_one_address_nor_one_lane_fills_the_queue() {
    for (max, of_address, of_lane, of_all) in [(256, 154, 171, 192), (16, 10, 11, 12)] {
        let mut all = Vec::new();
        assert_eq!(fill(&mut all, max, 1, CALL), (of_address, Full::Requests));
        for host in 2..10 {
            fill(&mut all, max, host, CALL);
        }
        assert_eq!(all.len(), of_lane);
        for lane in [Lane::Monitoring, Lane::Console, Lane::Produce] {
            fill(&mut all, max, 1, place(lane, 0));
        }
        assert_eq!(all.len(), of_all);
    }
}

/// With a full queue, a health check that needs a login got status 503, which makes Kubernetes
/// restart the node.
#[test]
fn a_full_queue_has_room_for_probes() {
    for (max, of_probes) in [(256, 26), (16, 2)] {
        let mut all = vec![connection(1, Working(CALL), 0); share(max)];
        let probe = place(Lane::Probes, 0);
        assert_eq!(fill(&mut all, max, 1, probe), (of_probes, Full::Requests));
    }
}

#[test]
fn only_requests_in_progress_count_against_the_queue() {
    for (stage, verdict) in [
        (Working(CALL), Err(Full::Requests)),
        (Sending(CALL), Err(Full::Requests)),
        (Arriving, Ok(())),
        (Lagging, Ok(())),
        (Idle, Ok(())),
        (Closing, Ok(())),
    ] {
        let others = vec![connection(1, stage, 0); MAX - 1];
        assert_eq!(
            admit(&others, MAX, BODY_BYTES_MAX, address(2), CALL),
            verdict,
            "{stage:?}"
        );
    }
}

#[test]
fn bodies_are_bounded_and_leave_room_for_other_lanes_and_for_lookups() {
    let mut all = Vec::new();
    let large = place(Lane::Produce, 2 << 20);
    assert_eq!(fill(&mut all, MAX, 1, large), (26, Full::Bodies));
    assert_eq!(fill(&mut all, MAX, 2, large), (3, Full::Bodies));
    let too_large = place(Lane::Console, 7 << 20);
    assert_eq!(fill(&mut all, MAX, 1, too_large), (0, Full::Bodies));
    let schema = place(Lane::Registry, 2 << 20);
    assert_eq!(fill(&mut all, MAX, 1, schema), (3, Full::Bodies));
    assert_eq!(all.len() * (2 << 20), BODY_BYTES_MAX);
    assert_eq!(admit(&all, MAX, BODY_BYTES_MAX, address(1), CALL), Ok(()));
}

/// Of 600 simultaneous calls, 344 were closed without an answer, although their requests had
/// arrived.
#[test]
fn a_request_in_progress_is_never_displaced() {
    let all = [Working(CALL), Sending(CALL)].map(|stage| connection(1, stage, 100_000));
    for is_flooded in [false, true] {
        assert_eq!(to_displace(&all, is_flooded, NOW), None);
    }
}

#[test]
fn the_connection_that_loses_least_makes_room() {
    let check = |why: &str, all: &[(u8, Stage, u64)], is_flooded, expected| {
        let all: Vec<_> = all
            .iter()
            .map(|&(host, stage, age_ms)| connection(host, stage, age_ms))
            .collect();
        assert_eq!(to_displace(&all, is_flooded, NOW), expected, "{why}");
    };
    let young = [(1, Idle, 499), (1, Lagging, 1_000), (1, Arriving, 1_999)];
    check("every client has time to send", &young, false, None);
    check("but not in a flood", &young, true, Some(2));
    let all = [(1, Idle, 9_000), (1, Arriving, 4_000), (1, Closing, 0)];
    check("a finished one goes first", &all, false, Some(2));
    check("then a silent one", &all[..2], false, Some(1));
    let idle = [(1, Idle, 500), (2, Idle, 600), (1, Arriving, 0)];
    check(
        "then the one that is idle for longest",
        &idle,
        false,
        Some(1),
    );
    let slow = [(1, Lagging, 2_000)];
    check("a slow sender counts as silent", &slow, false, Some(0));
    let flood = [(1, Arriving, 4_000), (2, Arriving, 10), (2, Arriving, 20)];
    check("a flood displaces its own", &flood, true, Some(2));
    check("even before it is recognised", &flood, false, None);
}

#[test]
fn a_crowded_listener_keeps_no_further_connection_alive() {
    for (count, stage, age_ms, expected) in [
        (192, Idle, 0, true),
        (193, Idle, 29_999, false),
        (193, Working(CALL), 30_000, false),
        (256, Idle, 30_000, true),
    ] {
        let all = vec![connection(1, stage, age_ms); count];
        assert_eq!(keeps_alive(&all, MAX, NOW), expected, "{count} {stage:?}");
    }
}

#[test]
fn a_flood_begins_with_many_silent_connections_and_ends_with_room_or_time() {
    let after = |count, stage| {
        (0..count).fold(Flood::default(), |flood, _| {
            flood.after_displacing(stage, NOW)
        })
    };
    assert!(!after(63, Arriving).is_on(MAX, NOW));
    assert!(!after(64, Idle).is_on(MAX, NOW));
    let flood = after(64, Arriving);
    assert!(flood.is_on(MAX, NOW));
    assert!(flood.after_closing(129, MAX).is_on(MAX, NOW));
    assert!(!flood.after_closing(128, MAX).is_on(MAX, NOW));
    let later = NOW.saturating_add(FLOOD_PERIOD);
    assert!(!flood.is_on(MAX, later));
    assert!(!flood.after_displacing(Arriving, later).is_on(MAX, later));
}

#[test]
fn a_request_waits_for_a_place_unless_that_could_hold_up_a_probe() {
    let seconds = Duration::from_secs;
    for (lane, waited, backlog_age, expected) in [
        (Lane::Registry, 9, 1, true),
        (Lane::Registry, 10, 0, false),
        (Lane::Produce, 0, 2, false),
        (Lane::Probes, 0, 0, false),
    ] {
        let verdict = keeps_waiting(lane, seconds(waited), seconds(backlog_age));
        assert_eq!(verdict, expected, "{lane:?} {waited} {backlog_age}");
    }
}
