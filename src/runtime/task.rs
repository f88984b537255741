//! Starts tasks without compiling Tokio's task code again for each of them, and lets periodic tasks
//! share their wake-ups.
//!
//! Tokio's own functions are generic over the future, and each use adds about 9 KB of code. These
//! box the future first, which costs one allocation.

use std::time::Duration;

use futures_util::FutureExt as _;
use ottla_telemetry::clock;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Sleep;

/// Periodic tasks wake when the uptime is a multiple of this.
const ALIGNMENT: Duration = Duration::from_millis(250);

/// Starts a task on the current runtime.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(work.boxed())
}

/// Starts a task on `runtime`.
pub fn spawn_on(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) {
    runtime.spawn(work.boxed());
}

/// Starts a task in the current `LocalSet`.
pub fn spawn_local(work: impl Future<Output = ()> + 'static) {
    tokio::task::spawn_local(work.boxed_local());
}

/// Sleeps between two rounds of a periodic task. `period` must be a multiple of [`ALIGNMENT`].
///
/// Waking a thread costs more than most rounds do. The sleep therefore ends at the nearest moment
/// at which the other tasks wake too.
pub fn sleep_aligned(period: Duration) -> Sleep {
    tokio::time::sleep(aligned_pause(clock::uptime(), period))
}

fn aligned_pause(uptime: Duration, period: Duration) -> Duration {
    let longest = period + ALIGNMENT / 2;
    let excess = (uptime + longest).as_nanos() % ALIGNMENT.as_nanos();
    longest.saturating_sub(Duration::from_nanos(u64::try_from(excess).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_fall_asleep_at_different_times_wake_together() {
        let millis = Duration::from_millis;
        for (uptime, period) in [(1000, 1000), (1503, 500), (1626, 250), (1874, 250)] {
            let pause = aligned_pause(millis(uptime), millis(period));
            assert_eq!(millis(uptime) + pause, millis(2000), "{uptime}");
        }
    }
}
