//! Returns the allocator's free memory to the operating system after a burst of load.

mod rule;

use std::time::Duration;

use ottla_platform::heap;
use ottla_platform::process::cpu_time;

use self::rule::{HeapUsage, TrimPolicy};
use crate::clock;

const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(5);
const CHECK_INTERVAL_MAX: Duration = Duration::from_mins(2);
/// After a check of the heap, the task pauses this many times as long as the check took, within
/// `CHECK_INTERVAL_MIN` and `CHECK_INTERVAL_MAX`. A check locks the allocator, so slow checks must
/// be rare.
const PAUSE_FACTOR: u32 = 1000;
/// A node counts as busy if it uses more than `1 / BUSY_CPU_THRESHOLD_DIVISOR` of one CPU, measured
/// as CPU time per elapsed time.
const BUSY_CPU_THRESHOLD_DIVISOR: u32 = 4;

/// Periodically returns the allocator's free memory to the operating system, if there is enough of
/// it. Runs until the node stops.
pub(super) async fn run() {
    let mut policy = TrimPolicy::default();
    let mut pause = CHECK_INTERVAL_MIN;
    loop {
        let cpu_before = cpu_time();
        tokio::time::sleep(pause).await;
        let cpu = cpu_time().zip(cpu_before);
        let is_busy = cpu.is_some_and(|(now, before)| {
            now.saturating_sub(before) > pause / BUSY_CPU_THRESHOLD_DIVISOR
        });
        let began = clock::uptime();
        check_heap(&mut policy, is_busy);
        let spent = clock::uptime().saturating_sub(began);
        pause = (spent * PAUSE_FACTOR).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
    }
}

/// Trims the heap if that is worthwhile.
fn check_heap(policy: &mut TrimPolicy, is_busy: bool) {
    let Some(resident) = heap::resident_bytes() else {
        return;
    };
    if !policy.on_check(resident, is_busy) {
        return;
    }
    let Some(allocated) = heap::allocated_bytes() else {
        return;
    };
    if policy.on_measurement(
        HeapUsage {
            resident,
            allocated,
        },
        is_busy,
    ) {
        heap::trim();
        if let Some(left) = heap::resident_bytes() {
            tracing::debug!(
                before = resident,
                after = left,
                "returned free memory to the system"
            );
            policy.note_trimmed(HeapUsage {
                resident: left,
                allocated,
            });
        }
    }
}
