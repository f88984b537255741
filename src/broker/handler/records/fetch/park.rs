//! Makes a fetch wait, either for the earlier fetches of its session or for more records.
//!
//! The session subscribes to the changes of its partitions. A fetch first collects the change
//! notifications, and then reads every partition that has changed or has unread records. This order
//! ensures that no change is missed. The read sees every change made before the notifications were
//! collected, and any later change leaves a new notification.
//!
//! A client can make its fetch wait for a long time. Topic ACLs are therefore checked again after
//! the wait, in case a permission was revoked.

use std::task::Poll;
use std::time::Duration;

use ottla_replica::OPEN_PAUSE;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::answer::{answer, refuse};
use super::read::FetchResults;
use super::{AdmittedFetch, serve_now, steps};
use crate::reply::Reply;
use crate::request::authorize::has_authorizer;
use crate::request::context::Context;
use crate::threads::purgatory::PurgatorySlot;

/// A consumer's fetch that has no records yet waits up to this long for a log to open, even if its
/// `max_wait` is shorter.
const LOG_OPEN_WAIT_MIN: Duration = Duration::from_secs(2);

/// Serves a fetch from a follower that has several fetches in flight. First waits until the earlier
/// fetches are answered, and until the limit on bytes in flight allows another response. Refuses
/// the fetch if, during the wait, a newer fetch replaces it, the session closes, or the broker
/// stops.
pub(super) async fn serve_after_earlier_fetches(cx: Context, mut admitted: AdmittedFetch) -> Reply {
    admitted.targets = Vec::new();
    let has_turn = tokio::select! {
        biased;
        () = cx.broker.purgatory.wait_until_closed() => false,
        has_turn = std::future::poll_fn(|task| admitted.visit.poll_turn(task.waker())) => has_turn,
    };
    if !has_turn {
        return refuse(&cx, ErrorCode::InvalidFetchSessionEpoch);
    }
    if let Some(mut session) = admitted.visit.open() {
        session.partitions.gather();
    }
    admitted.select_partitions_to_read(&cx);
    serve_now(cx, admitted)
}

/// Waits until the fetch has enough records, has another reason to respond, or times out. Then
/// responds. `first` is the result of the read before the wait.
pub(super) async fn answer_when_ready(
    cx: Context,
    mut admitted: AdmittedFetch,
    first: FetchResults,
    mut place: PurgatorySlot,
) -> Reply {
    let start = clock::mono();
    let mut results = first;
    let mut must_look = admitted.is_partition_selection_outdated();
    loop {
        if must_look {
            results = read_again(&cx, &mut admitted).await;
        }
        must_look = !results.should_respond_now(&admitted.fetch)
            && sleep_until_change(&cx, &admitted, &results, &mut place, start).await;
        if !must_look {
            break;
        }
    }
    drop(place);
    if has_authorizer(&cx) && may_have_other_rights(&cx, &admitted) {
        admitted.select_partitions_to_read(&cx);
        results = steps::read_all_partitions(&cx, &mut admitted).await;
    }
    answer(&cx, &admitted, results)
}

/// Whether the ACLs or the client's groups may have changed since the partitions were selected.
fn may_have_other_rights(cx: &Context, admitted: &AdmittedFetch) -> bool {
    cx.broker.metadata.load().version() != admitted.metadata_version
        || cx.connection.groups() != admitted.fetch.viewpoint.groups
}

/// Sleeps until the partitions should be read again, and then returns `true`. Returns `false`
/// without sleeping if the fetch must respond now, for example because its timeout, measured from
/// `start`, has expired.
async fn sleep_until_change(
    cx: &Context,
    admitted: &AdmittedFetch,
    results: &FetchResults,
    place: &mut PurgatorySlot,
    start: MonoMillis,
) -> bool {
    let fetch = &admitted.fetch;
    let mut until = start.saturating_add(fetch.max_wait);
    let mut missing = fetch.min_bytes.saturating_sub(results.bytes);
    if results.waits_for_log_to_open(fetch) {
        until = until.max(start.saturating_add(LOG_OPEN_WAIT_MIN));
        missing = 1;
    }
    let mut timer = None;
    std::future::poll_fn(|task| {
        let has_slept = timer.is_some();
        if has_slept {
            return Poll::Ready(true);
        }
        let now = clock::mono();
        let is_over = now >= until || place.closing.as_mut().poll(task).is_ready();
        let session = admitted.visit.open();
        let session = session.filter(|session| !is_over && session.may_wait());
        match session.map(|session| session.partitions.poll_news(missing, task.waker())) {
            None => return Poll::Ready(false),
            Some(Poll::Ready(())) => task.waker().wake_by_ref(),
            Some(Poll::Pending) => {}
        }
        if results
            .download_count_at_miss
            .is_some_and(|seen| cx.broker.remote.poll_wakeup(seen, task.waker()).is_ready())
        {
            task.waker().wake_by_ref();
        }
        let next = if results.is_opening {
            // Poll while a log is opening, because a failure to open it does not wake the fetch.
            now.saturating_add(OPEN_PAUSE).min(until)
        } else {
            until
        };
        timer = Some(cx.core.timer(next, task.waker().clone()));
        Poll::Pending
    })
    .await
}

/// Reads the fetch's partitions again. A partition that the fetch session skipped last time is
/// included if it has changed since.
async fn read_again(cx: &Context, admitted: &mut AdmittedFetch) -> FetchResults {
    let unknown =
        |admitted: &AdmittedFetch| admitted.targets.iter().filter(|it| it.is_unknown).count();
    let unknown_before = unknown(admitted);
    let has_woken = admitted
        .visit
        .open()
        .is_some_and(|mut session| session.partitions.gather());
    if has_woken || admitted.is_partition_selection_outdated() {
        admitted.select_partitions_to_read(cx);
    }
    let mut results = steps::read_all_partitions(cx, admitted).await;
    // Stop waiting if a partition became unknown or unauthorized during the wait.
    results.is_urgent |= unknown(admitted) > unknown_before;
    results
}
