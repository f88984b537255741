//! A fetch that waits for its turn, or for more records.
//!
//! Its partitions are watched already. It takes their news first and reads after that: what changed before is in that reading,
//! and what changes later counts towards its next wake-up. Woken, it reads every partition that is awake anew.
//! The client chooses how long it waits, so an ACL of a topic that was taken back meanwhile counts for its answer.

use std::task::Poll;
use std::time::Duration;

use ottla_replica::OPEN_PAUSE;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::answer::{answer, refuse};
use super::read::{self, Reading};
use super::{Admitted, take_turn};
use crate::authorize::has_authorizer;
use crate::context::Context;
use crate::purgatory::Place;
use crate::reply::Reply;

/// A consumer that would get nothing waits at least so long for a log that is being opened.
const OPENING_WAIT_MIN: Duration = Duration::from_secs(2);

/// Waits until the follower's earlier fetches are answered and its window has room.
pub(super) async fn wait_in_line(cx: Context, mut admitted: Admitted) -> Reply {
    admitted.targets = Vec::new();
    let has_turn = tokio::select! {
        biased;
        () = cx.broker.purgatory.closed() => false,
        has_turn = std::future::poll_fn(|task| admitted.visit.poll_turn(task.waker())) => has_turn,
    };
    if !has_turn {
        return refuse(&cx, ErrorCode::InvalidFetchSessionEpoch);
    }
    if let Some(mut session) = admitted.visit.open() {
        session.partitions.gather();
    }
    admitted.find_targets(&cx);
    take_turn(cx, admitted)
}

/// Waits for more than `first`, which the fetch has just read.
pub(super) async fn wait(
    cx: Context,
    mut admitted: Admitted,
    first: Reading,
    mut place: Place,
) -> Reply {
    let start = clock::mono();
    let deadline = start.saturating_add(admitted.fetch.max_wait);
    let deadline_to_open = start.saturating_add(admitted.fetch.max_wait.max(OPENING_WAIT_MIN));
    let (mut first, mut timer) = (Some(first), None);
    let mut reading = std::future::poll_fn(|task| {
        let first = first.take().filter(|_| !admitted.is_overtaken());
        let reading = first.unwrap_or_else(|| look(&cx, &mut admitted));
        let waits_to_open = reading.waits_to_open(&admitted.fetch);
        let until = if waits_to_open {
            deadline_to_open
        } else {
            deadline
        };
        if reading.is_due(&admitted.fetch) {
            return Poll::Ready(reading);
        }
        let missing = admitted.fetch.min_bytes.saturating_sub(reading.bytes);
        let missing = if waits_to_open { 1 } else { missing };
        let now = clock::mono();
        let is_over = now >= until || place.closing.as_mut().poll(task).is_ready();
        let session = admitted.visit.open();
        let session = session.filter(|session| !is_over && session.may_wait());
        match session.map(|session| session.partitions.poll_news(missing, task.waker())) {
            None => return Poll::Ready(reading),
            Some(Poll::Ready(())) => task.waker().wake_by_ref(),
            Some(Poll::Pending) => {}
        }
        if reading
            .missed_at
            .is_some_and(|seen| cx.broker.remote.poll_arrival(seen, task.waker()).is_ready())
        {
            task.waker().wake_by_ref();
        }
        let next = if reading.is_opening {
            // A log that could not be opened wakes no reader, so look again after a while.
            now.saturating_add(OPEN_PAUSE).min(until)
        } else {
            until
        };
        timer = Some(cx.core.timer(next, task.waker().clone()));
        Poll::Pending
    })
    .await;
    drop((timer, place));
    if has_authorizer(&cx) && cx.broker.metadata.load().version() != admitted.judged_by {
        admitted.find_targets(&cx);
        reading = read::read(&admitted);
    }
    answer(&cx, &admitted, reading)
}

/// Reads again, also the partitions that have woken meanwhile.
fn look(cx: &Context, admitted: &mut Admitted) -> Reading {
    let unknown = |admitted: &Admitted| admitted.targets.iter().filter(|it| it.is_unknown).count();
    let unknown_before = unknown(admitted);
    let session = admitted.visit.open();
    if session.is_some_and(|mut session| session.partitions.gather()) || admitted.is_overtaken() {
        admitted.find_targets(cx);
    }
    let mut reading = read::read(admitted);
    // A partition that is deleted during the wait ends it.
    reading.is_urgent |= unknown(admitted) > unknown_before;
    reading
}
