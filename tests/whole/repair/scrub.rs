//! The scrubber finds damage that no reader meets, and keeps its schedule across restarts.

use std::fs;

use super::{damage, fill, passes, request_scrub, scrub, shown, stored, until_in_sync};
use crate::lab::{Lab, assert_says, until, until_answer};

#[test]
fn a_requested_scrub_finds_damage_on_a_follower() {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2, 3]);
    let whole = stored(&lab, 1);
    lab.stop(3);
    damage(&lab, 3, &[7]);
    lab.start_all();
    until_in_sync(&lab, &[1, 2, 3]);

    let intact = scrub(&lab, 2);
    assert_eq!(
        (intact.logs_done, intact.logs_damaged, intact.logs_unread),
        (1, 0, 0)
    );
    assert_eq!(usize::try_from(intact.bytes_done), Ok(whole.len()));
    assert_eq!(scrub(&lab, 3).logs_damaged, 1);
    assert_says(
        lab.node(3),
        &["repaired a damaged range", "offsets=7-7", "source=1"],
    );
    until("node 3 holds the original bytes", || {
        stored(&lab, 3) == whole
    });
    until_in_sync(&lab, &[1, 2, 3]);
    assert_eq!(scrub(&lab, 3).logs_damaged, 0);
}

#[test]
fn a_scheduled_scrub_finds_damage_in_a_closed_log() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    let (scheduled, _) = passes(&lab, 1);
    assert_eq!(
        (scheduled.is_running, scheduled.finished_ms),
        (false, -1),
        "a new node waits"
    );
    lab.stop(1);
    damage(&lab, 1, &[100]);
    lab.listen("PLAINTEXT", &["log.scrub.interval.ms=500"]);
    assert_says(lab.node(1), &["records are lost", "offsets=100-100"]);
}

#[test]
fn a_scheduled_scrub_continues_after_a_restart() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    let whole = stored(&lab, 1).len();
    let topic = shown(&lab, 1).unwrap().id;
    lab.stop(1);
    // The pass started when the node did, and was interrupted at offset 90
    // (docs/formats/scrub-progress.md).
    let path = lab.data(1).join("scrub-progress");
    let mut bytes = fs::read(&path).unwrap();
    bytes.truncate(20);
    bytes.extend(
        [
            &topic.as_bytes()[..],
            &0_i32.to_be_bytes(),
            &90_i64.to_be_bytes(),
        ]
        .concat(),
    );
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    fs::write(&path, bytes).unwrap();

    lab.start_all();
    let pass = until_answer(|| passes(&lab, 1).0, |pass| pass.finished_ms >= 0);
    let read = usize::try_from(pass.bytes_done).unwrap();
    assert!(
        (whole / 4..whole * 2 / 3).contains(&read),
        "{read} of {whole} bytes"
    );
    lab.stop_and_restart(1);
    let next = until_answer(
        || passes(&lab, 1).0,
        |next| next.finished_ms == pass.finished_ms,
    );
    assert_eq!((next.is_running, next.bytes_done), (false, 0));
}

#[test]
fn a_throttled_scrub_does_not_delay_a_stop() {
    let mut lab = Lab::with(&["log.scrub.bytes.per.second=1"]);
    fill(&lab, &[1]);
    request_scrub(&lab, 1);
    let pass = until_answer(|| passes(&lab, 1).1, |pass| pass.bytes_done > 0);
    assert!(pass.is_running && pass.logs_done == 0, "{pass:?}");
    lab.stop(1);
}
