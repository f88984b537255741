//! A watchdog for the data cores and the disks. A broker asks to be fenced unless every data core
//! and at least one data directory respond (decision 0014). Otherwise the broker would keep sending
//! heartbeats, and keep leading partitions that it cannot serve.
//!
//! - Before the controller hears of any trouble, the leaders that it will replace *give way*: they
//!   stop acknowledging alone, and the broker waits briefly for their followers. See [`stages`].
//! - If one directory hangs while other directories respond, only the hung directory's replicas go
//!   offline. The broker reports these replicas to the controller as lost. Once the I/O calls
//!   return, the broker reports the replicas' real directory again.
//! - A directory in which every partition has one replica is only *slow* until it counts as failed.
//!   No other broker could lead those partitions, so giving them up would only stop their readers.
//! - The watchdog pings each core periodically, and a core counts as stalled if a ping stays
//!   unanswered for too long. The core needs no timer for this.
//! - After a pause of the whole process, everything would appear stalled. The watchdog then pings
//!   the cores again, and keeps its last result until the next check.

mod stages;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_storage::DirectoryId;
use ottla_storage::log_dir::LogDir;
use ottla_storage::time::MonoMillis;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Broker;
use stages::Stages;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::vouch";

/// How many health checks run per stall timeout. That timeout is how long a thread or a data
/// directory may fail to respond.
const CHECKS_PER_STALL_TIMEOUT: u32 = 4;
/// For how many stall timeouts a directory counts as slow after its last stall. The warning would
/// otherwise come and go with each slow sync.
const SLOW_FOR_STALL_TIMEOUTS: u32 = 3;
/// How long a broker that gives way waits for its followers before it tells the controller.
const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(1);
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
pub(crate) struct Watchdog {
    stall_timeout: Duration,
    failure_timeout: Duration,
    checked_at: MonoMillis,
    /// Whether all data cores and at least one data directory responded at the last check.
    is_responding: bool,
    /// Whether the last check found a reason to give up all partitions.
    needs_fence: bool,
    /// The directories that hung at the last check, each with the age of its oldest call.
    hanging: BTreeMap<DirectoryId, Duration>,
    /// The slow directories, each with the time of the last check that found it stalled.
    slow: BTreeMap<DirectoryId, MonoMillis>,
    stages: Stages,
    wait: Option<FollowerWait>,
}

/// The wait for the followers of the leaders that give way.
struct FollowerWait {
    deadline: Instant,
    caught_up: Pin<Box<dyn Future<Output = ()> + Send>>,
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
    pub(crate) fn new(now: MonoMillis, broker: &Broker) -> Self {
        Self {
            stall_timeout: broker.config.storage.stall,
            failure_timeout: broker.config.storage.failure_timeout,
            checked_at: now,
            is_responding: true,
            needs_fence: false,
            hanging: BTreeMap::new(),
            slow: BTreeMap::new(),
            stages: Stages::new(broker.config.controller.session_timeout),
            wait: None,
        }
    }

    /// How often `check_health` must be called.
    pub(crate) fn health_check_interval(&self) -> Duration {
        (self.stall_timeout / CHECKS_PER_STALL_TIMEOUT).max(Duration::from_millis(1))
    }

    /// Whether the broker may stay unfenced.
    pub(crate) fn vouches(&self) -> bool {
        !self.needs_fence || self.stages.holds_any_back()
    }

    /// Checks the data cores, the data directories and the metadata, and makes the leaders give way
    /// that cannot serve. `controller_answers` is true also if the answers say "fenced".
    pub(crate) fn check_health(
        &mut self,
        now: MonoMillis,
        broker: &Broker,
        controller_answers: bool,
    ) {
        self.check_threads_and_disks(now, broker);
        self.needs_fence = !self.is_responding || broker.contact.is_stale();
        let all = broker.replicas.directories().iter().map(|dir| dir.id());
        let troubled: BTreeSet<_> = all
            .filter(|id| self.needs_fence || self.hanging.contains_key(id))
            .collect_tree();
        let before = self.stages.giving_way();
        let begins_to_wait = self.stages.update(now, &troubled, controller_answers);
        let giving_way = self.stages.giving_way();
        if begins_to_wait || giving_way != before {
            let deadline = self.wait.as_ref().map(|wait| wait.deadline);
            self.wait = Some(FollowerWait {
                deadline: deadline.unwrap_or_else(|| Instant::now() + FOLLOWER_WAIT_MAX),
                caught_up: Box::pin(broker.replicas.give_way(&giving_way)),
            });
        }
        self.wait.take_if(|_| !self.stages.is_any_waiting());
        self.report_hanging_directories(broker);
    }

    /// Completes when the leaders that give way have waited for their followers, and stays pending
    /// while none wait. The caller must then ask [`Self::vouches`] again. Cancel safe.
    pub(crate) async fn await_followers(&mut self, broker: &Broker) {
        let Some(wait) = &mut self.wait else {
            return std::future::pending().await;
        };
        let caught_up = tokio::time::timeout_at(wait.deadline, &mut wait.caught_up);
        if caught_up.await.is_err() {
            tracing::warn!(
                target: LOG_TARGET,
                "this broker gives partitions up without knowing that their in-sync followers have \
                 all records that were acknowledged with acks=1, so those records may be lost"
            );
        }
        self.wait = None;
        self.stages.stop_waiting();
        self.report_hanging_directories(broker);
    }

    /// Updates `is_responding` and `hanging`. If half of `self.stall_timeout` has passed since the
    /// previous call, the whole process may have been paused, so both keep their values.
    fn check_threads_and_disks(&mut self, now: MonoMillis, broker: &Broker) {
        let pause = now.since(std::mem::replace(&mut self.checked_at, now));
        if pause >= self.stall_timeout / 2 {
            for pulse in broker.pulses.lock_list().iter() {
                pulse.restart_ping(now);
            }
            return;
        }
        let core = self.longest_stall(now, broker);
        let is_serving = self.update_directory_health(now, broker);
        let is_responding = core.is_none() && is_serving;
        if is_responding != self.is_responding {
            self.is_responding = is_responding;
            if let Some(age) = core {
                tracing::warn!(
                    target: LOG_TARGET,
                    ?age,
                    "a request thread (data core) is not responding, so this broker asks to be \
                     fenced until it responds; check the node's CPU, memory and disks"
                );
            } else if is_responding {
                tracing::info!(
                    target: LOG_TARGET,
                    "this broker's threads and disks respond again, so it asks to be unfenced"
                );
            } else {
                tracing::warn!(
                    target: LOG_TARGET,
                    "no data directory is responding, so this broker asks to be fenced until one \
                     responds; check the disks and the kernel's log"
                );
            }
        }
    }

    /// Pings the data cores, and returns the age of the oldest pending ping if it has reached
    /// `self.stall_timeout`.
    fn longest_stall(&self, now: MonoMillis, broker: &Broker) -> Option<Duration> {
        let pulses = broker.pulses.lock_list();
        let ages = pulses.iter().map(|pulse| pulse.poll_ping(now));
        ages.max().filter(|age| *age >= self.stall_timeout)
    }

    /// Checks the data directories for hung disk calls, and returns whether at least one directory
    /// still serves. A directory with a replicated partition goes offline temporarily once a call
    /// has hung for `self.stall_timeout`. Any directory goes offline permanently once a call has
    /// hung for `self.failure_timeout`.
    fn update_directory_health(&mut self, now: MonoMillis, broker: &Broker) -> bool {
        self.hanging.clear();
        let slow_for = self.stall_timeout.saturating_mul(SLOW_FOR_STALL_TIMEOUTS);
        self.slow.retain(|_, at| now.since(*at) < slow_for);
        let replicas = &broker.replicas;
        let mut is_any_serving = false;
        for dir in replicas.directories() {
            if dir.failure().is_some() {
                continue;
            }
            let age = dir.oldest_call_age();
            if age >= self.failure_timeout {
                dir.give_up(age);
            } else if age < self.stall_timeout {
                is_any_serving = true;
            } else if replicas.has_replicated_partition(dir, &broker.metadata.image()) {
                self.slow.remove(&dir.id());
                self.hanging.insert(dir.id(), age);
            } else {
                self.slow.insert(dir.id(), now);
                is_any_serving = true;
            }
        }
        replicas.set_slow(self.slow.keys().copied().collect_tree());
        is_any_serving
    }

    /// Reports the replicas in each hanging directory as lost. A directory is left out until its
    /// leaders have given way.
    fn report_hanging_directories(&self, broker: &Broker) {
        let hanging = self.hanging.keys().copied();
        let reported = hanging.filter(|id| !self.stages.holds_back(*id));
        let changed = broker.replicas.set_hanging(reported.collect_tree());
        for dir in broker.replicas.directories() {
            if changed.contains(&dir.id()) && dir.failure().is_none() {
                report_directory_hang_or_recovery(dir, self.hanging.get(&dir.id()));
            }
        }
    }
}

/// Logs that a directory hangs or, if `age` is `None`, that it responds again.
fn report_directory_hang_or_recovery(dir: &LogDir, age: Option<&Duration>) {
    let path = dir.path().display();
    if let Some(age) = age {
        tracing::warn!(
            target: LOG_TARGET,
            %path,
            ?age,
            "disk I/O hangs: a file system call does not come back, so the replicas in this data \
             directory are offline until it returns; check the disk and the kernel's log"
        );
    } else {
        tracing::info!(
            target: LOG_TARGET,
            %path,
            "the data directory answers again, so its replicas come back online"
        );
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
