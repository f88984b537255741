//! A watchdog for the data cores and the disks. A broker asks to be fenced unless every data core
//! and at least one data directory respond (decision 0014). Otherwise the broker would keep sending
//! heartbeats, and keep leading partitions that it cannot serve.
//!
//! - If one directory hangs while other directories respond, only the hung directory's replicas go
//!   offline. The broker reports these replicas to the controller as lost. Once the I/O calls
//!   return, the broker reports the replicas' real directory again.
//! - The watchdog pings each core periodically, and a core counts as stalled if a ping stays
//!   unanswered for too long. The core needs no timer for this.
//! - After a pause of the whole process, everything would appear stalled. The watchdog then pings
//!   the cores again, and keeps its last result until the next check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_storage::log_dir::LogDir;
use ottla_storage::time::MonoMillis;
use tokio::sync::Notify;

use super::Broker;

/// How many health checks run per stall timeout. That timeout is how long a thread or a data
/// directory may fail to respond.
const CHECKS_PER_STALL_TIMEOUT: u32 = 4;
/// The value of `Pulse::ping_sent_at` when no ping is pending.
const NO_PENDING_PING: u64 = u64::MAX;

/// The shared state through which the watchdog checks that one data core still responds.
#[derive(Debug)]
pub struct Pulse {
    /// When the pending ping was sent, in monotonic milliseconds, or `NO_PENDING_PING`.
    ping_sent_at: AtomicU64,
    ping: Notify,
}

/// The state through which the watchdog pings the data cores to check that they still respond.
/// Holds one `Pulse` per thread.
#[derive(Debug, Default)]
pub struct Pulses(Mutex<Vec<Arc<Pulse>>>);

/// Periodically checks that the data cores and the data directories still respond.
#[derive(Debug)]
pub(super) struct Watchdog {
    stall_timeout: Duration,
    failure_timeout: Duration,
    checked_at: MonoMillis,
    is_healthy: bool,
}

impl Pulse {
    /// Answers the watchdog's pings forever. This future must run on the thread that is being
    /// watched.
    pub async fn beat(self: Arc<Self>) {
        loop {
            self.ping_sent_at.store(NO_PENDING_PING, Ordering::Release);
            self.ping.notified().await;
        }
    }

    /// Returns the age of the pending ping. If none is pending, sends one and returns zero.
    fn poll_ping(&self, now: MonoMillis) -> Duration {
        let ping_sent_at = self.ping_sent_at.load(Ordering::Acquire);
        if ping_sent_at == NO_PENDING_PING {
            self.ping_sent_at.store(now.as_millis(), Ordering::Release);
            self.ping.notify_one();
            return Duration::ZERO;
        }
        now.since(MonoMillis::from_millis(ping_sent_at))
    }

    /// Sends a new ping, which replaces any pending one.
    fn restart_ping(&self, now: MonoMillis) {
        self.ping_sent_at.store(now.as_millis(), Ordering::Release);
        self.ping.notify_one();
    }
}

impl Pulses {
    /// Registers a data core with the watchdog. The thread must run `Pulse::beat` on the returned
    /// value.
    pub fn add(&self) -> Arc<Pulse> {
        let pulse = Arc::new(Pulse {
            ping_sent_at: AtomicU64::new(NO_PENDING_PING),
            ping: Notify::new(),
        });
        self.lock_list().push(pulse.clone());
        pulse
    }

    fn lock_list(&self) -> std::sync::MutexGuard<'_, Vec<Arc<Pulse>>> {
        self.0.lock()
    }
}

impl Watchdog {
    /// Creates a watchdog that considers the broker healthy until a check fails.
    pub(super) fn new(now: MonoMillis, broker: &Broker) -> Self {
        Self {
            stall_timeout: broker.config.storage.stall,
            failure_timeout: broker.config.storage.failure_timeout,
            checked_at: now,
            is_healthy: true,
        }
    }

    /// How often `check_health` must be called.
    pub(super) fn health_check_interval(&self) -> Duration {
        (self.stall_timeout / CHECKS_PER_STALL_TIMEOUT).max(Duration::from_millis(1))
    }

    /// Returns whether all data cores and at least one data directory respond. A directory that has
    /// hung for too long goes offline.
    ///
    /// If half of `self.stall_timeout` has passed since the previous call, the whole process may
    /// have been paused. The checks are then skipped, and the previous result is returned.
    pub(super) fn check_health(&mut self, now: MonoMillis, broker: &Broker) -> bool {
        let pause = now.since(std::mem::replace(&mut self.checked_at, now));
        if pause >= self.stall_timeout / 2 {
            for pulse in broker.pulses.lock_list().iter() {
                pulse.restart_ping(now);
            }
            return self.is_healthy;
        }
        let core = self.longest_stall(now, broker);
        let is_serving = self.update_directory_health(broker);
        let is_healthy = core.is_none() && is_serving;
        if is_healthy != self.is_healthy {
            self.is_healthy = is_healthy;
            if let Some(age) = core {
                tracing::warn!(
                    ?age,
                    "a request thread (data core) is not responding, so this broker asks to be fenced until it responds; \
                     check the node's CPU, memory and disks"
                );
            } else if is_healthy {
                tracing::info!(
                    "this broker's threads and disks respond again, so it asks to be unfenced"
                );
            } else {
                tracing::warn!(
                    "no data directory is responding, so this broker asks to be fenced until one responds; check the \
                     disks and the kernel's log"
                );
            }
        }
        is_healthy
    }

    /// Pings the data cores, and returns the age of the oldest pending ping if it has reached
    /// `self.stall_timeout`.
    fn longest_stall(&self, now: MonoMillis, broker: &Broker) -> Option<Duration> {
        let pulses = broker.pulses.lock_list();
        let ages = pulses.iter().map(|pulse| pulse.poll_ping(now));
        ages.max().filter(|age| *age >= self.stall_timeout)
    }

    /// Checks the data directories for hung disk calls, and returns whether at least one directory
    /// still responds. A directory goes offline temporarily once a call has hung for
    /// `self.stall_timeout`, and permanently once it has hung for `self.failure_timeout`.
    fn update_directory_health(&self, broker: &Broker) -> bool {
        let mut hanging = BTreeMap::new();
        let mut is_any_answering = false;
        for dir in broker.replicas.directories() {
            if dir.failure().is_some() {
                continue;
            }
            let age = dir.oldest_call_age();
            if age >= self.failure_timeout {
                dir.give_up(age);
            } else if age >= self.stall_timeout {
                hanging.insert(dir.id(), age);
            } else {
                is_any_answering = true;
            }
        }
        let changed = broker
            .replicas
            .set_hanging(hanging.keys().copied().collect_tree());
        for dir in broker.replicas.directories() {
            if changed.contains(&dir.id()) && dir.failure().is_none() {
                report_directory_hang_or_recovery(dir, hanging.get(&dir.id()));
            }
        }
        is_any_answering
    }
}

/// Logs that a directory hangs or, if `age` is `None`, that it responds again.
fn report_directory_hang_or_recovery(dir: &LogDir, age: Option<&Duration>) {
    let path = dir.path().display();
    if let Some(age) = age {
        tracing::warn!(
            %path,
            ?age,
            "disk I/O hangs: a file system call does not come back, so the replicas in this data directory are offline \
             until it returns; check the disk and the kernel's log"
        );
    } else {
        tracing::info!(%path, "the data directory answers again, so its replicas come back online");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_ping_ages_until_the_watched_thread_answers() {
        let pulses = Pulses::default();
        let pulse = pulses.add();
        let at = MonoMillis::from_millis;
        assert_eq!(pulse.poll_ping(at(100)), Duration::ZERO);
        assert_eq!(pulse.poll_ping(at(350)), Duration::from_millis(250));
        pulse.restart_ping(at(400));
        assert_eq!(pulse.poll_ping(at(410)), Duration::from_millis(10));
        let core = tokio::spawn(pulse.clone().beat());
        while pulse.ping_sent_at.load(Ordering::Acquire) != NO_PENDING_PING {
            tokio::task::yield_now().await;
        }
        assert_eq!(pulse.poll_ping(at(500)), Duration::ZERO);
        core.abort();
    }
}
