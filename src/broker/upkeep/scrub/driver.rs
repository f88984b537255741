//! The scrubber's loop. It starts passes over the logs, limits the read rate, and saves the
//! progress of the scheduled pass.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::fs::Fs;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

use super::Pass;
use super::progress::Progress;
use super::schedule;
use super::walk::{RunningPass, StepOutcome};
use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::scrub::driver";

const PROGRESS_SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before retrying a log that cannot be read yet.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The scrubber checks its schedule at least this often, because the schedule follows the wall
/// clock, which may jump.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// Runs the scrubber until the future is dropped. Its reads block, so it needs a thread of its own.
pub async fn run(broker: Arc<Broker>, fs: Arc<dyn Fs>) {
    // Wait until the broker has applied the current metadata. Before that, a pass would find no
    // replicas and finish at once.
    let version = broker.metadata.load().version();
    let mut applied = broker.applied.subscribe();
    if applied
        .wait_for(|applied| *applied >= version)
        .await
        .is_err()
    {
        return;
    }
    let mut settings = broker.live.subscribe();
    let mut driver = Driver::new(&broker, &*fs);
    loop {
        let (interval, rate) = {
            let live = settings.borrow_and_update();
            (live.scrub_interval, live.scrub_rate)
        };
        let pause = driver.verify_next_part_if_due(interval, rate);
        if pause.is_zero() {
            tokio::task::yield_now().await;
            continue;
        }
        tokio::select! {
            () = tokio::time::sleep(pause.min(SLEEP_MAX)) => {}
            () = broker.scrubber.requested.notified() => {}
            _ = settings.changed() => {}
        }
    }
}

struct Driver<'a> {
    broker: &'a Broker,
    fs: &'a dyn Fs,
    progress: Progress,
    saved_at: MonoMillis,
    scheduled: Option<RunningPass>,
    requested: Option<RunningPass>,
    /// The process uptime at which the last read started, and the number of bytes charged to the
    /// rate limit for that read.
    last_step: (Duration, u64),
}

impl<'a> Driver<'a> {
    fn new(broker: &'a Broker, fs: &'a dyn Fs) -> Self {
        let dirs = broker.replicas.directories().iter();
        let dirs = dirs.filter(|dir| broker.replicas.answers(dir));
        let saved = dirs.filter_map(|dir| Progress::read(fs, dir.path())).max();
        let progress = saved.unwrap_or_else(|| Progress {
            started: clock::wall(),
            finished: None,
            position: None,
        });
        broker.scrubber.lock().status.scheduled.finished = progress.finished;
        let mut driver = Self {
            broker,
            fs,
            progress,
            saved_at: clock::mono(),
            scheduled: None,
            requested: None,
            last_step: (Duration::ZERO, 0),
        };
        if saved.is_none() {
            driver.save_progress();
        }
        driver
    }

    /// Verifies the next part of a log if the schedule and the throttle allow it. Returns how long
    /// to wait before the next call.
    fn verify_next_part_if_due(&mut self, interval: Option<Duration>, rate: u64) -> Duration {
        self.add_requested_logs();
        let left = self.start_or_stop_scheduled_pass(interval);
        // Compute the read rate that the scheduled pass needs to finish in time. A pass that was
        // explicitly requested runs first and delays the scheduled pass, so it must read at least
        // this fast too.
        let needed = self
            .scheduled
            .as_ref()
            .zip(interval)
            .map_or(0, |(running, interval)| {
                schedule::rate_to_finish_on_time(running.total, running.remaining, interval, left)
            });
        let is_requested = self.requested.is_some();
        let Some(running) = self.requested.as_mut().or(self.scheduled.as_mut()) else {
            return left;
        };
        let now = clock::uptime();
        let (then, cost) = self.last_step;
        let due = then.saturating_add(schedule::time_to_read(cost, rate.max(needed)));
        if now < due {
            return due.saturating_sub(now);
        }
        let bytes_before = running.pass.bytes_done;
        let stepped = running.run_step(&self.broker.replicas);
        self.broker.scrubber.lock().status.bytes += running.pass.bytes_done - bytes_before;
        match stepped {
            StepOutcome::Cost(cost) => self.last_step = (now, cost),
            StepOutcome::Waits => return RETRY_PAUSE,
            StepOutcome::Finished if is_requested => self.finish_requested_pass(),
            StepOutcome::Finished => self.finish_scheduled_pass(),
        }
        self.publish_status();
        if !is_requested && clock::mono().since(self.saved_at) >= PROGRESS_SAVE_INTERVAL {
            self.save_progress();
        }
        Duration::ZERO
    }

    fn add_requested_logs(&mut self) {
        let mut shared = self.broker.scrubber.lock();
        let Some(request) = shared.request.take() else {
            return;
        };
        let pass = shared.status.requested;
        drop(shared);
        let replicas = &self.broker.replicas;
        let running = self.requested.get_or_insert_with(|| RunningPass::new(pass));
        if request.is_for_all {
            running.add_logs(replicas, replicas.all());
        } else {
            let keys = request.keys.iter();
            running.add_logs(
                replicas,
                keys.filter_map(|key| replicas.find(key.topic, key.partition)),
            );
        }
        log_pass_start("requested", running);
        self.publish_status();
    }

    /// Starts the scheduled scrub pass if it is due, or resumes it if it was interrupted. Returns
    /// the time until the next pass is due. If `interval` is `None`, suspends the scheduled pass
    /// instead and returns `Duration::MAX`.
    fn start_or_stop_scheduled_pass(&mut self, interval: Option<Duration>) -> Duration {
        let Some(interval) = interval else {
            if self.scheduled.is_some() {
                self.save_progress();
                self.scheduled = None;
                self.broker.scrubber.lock().status.scheduled.is_running = false;
            }
            return Duration::MAX;
        };
        let now = clock::wall();
        if self.progress.started > now {
            // The last pass seems to have started in the future, so the clock was set back. Count
            // the scrub interval from now. Waiting for the clock to catch up could suspend
            // scrubbing for years.
            self.progress.started = now;
            self.save_progress();
        }
        let is_due = schedule::time_until_next_pass(self.progress.started, interval, now).is_zero();
        if self.scheduled.is_none() && (is_due || self.progress.position.is_some()) {
            let pass = self.broker.scrub_status().scheduled.new_running_pass();
            let running = self.scheduled.insert(RunningPass::new(pass));
            running.add_logs(&self.broker.replicas, self.broker.replicas.all());
            match self.progress.position {
                Some((key, offset)) => running.resume_at(key, offset),
                None => self.progress.started = now,
            }
            log_pass_start("scheduled", running);
            self.publish_status();
            self.save_progress();
        }
        schedule::time_until_next_pass(self.progress.started, interval, now)
    }

    fn finish_requested_pass(&mut self) {
        let mut shared = self.broker.scrubber.lock();
        // Do not end the pass if another scrub request has just arrived. Its sender expects this
        // pass to read the newly requested logs.
        if let Some(running) = self.requested.take_if(|_| shared.request.is_none()) {
            shared.status.requested = finish_pass("requested", running.pass);
        }
    }

    fn finish_scheduled_pass(&mut self) {
        if let Some(running) = self.scheduled.take() {
            let pass = finish_pass("scheduled", running.pass);
            (self.progress.finished, self.progress.position) = (pass.finished, None);
            self.save_progress();
            self.broker.scrubber.lock().status.scheduled = pass;
        }
    }

    fn publish_status(&self) {
        let status = &mut self.broker.scrubber.lock().status;
        if let Some(running) = &self.scheduled {
            status.scheduled = running.pass;
        }
        if let Some(running) = &self.requested {
            status.requested = running.pass;
        }
    }

    fn save_progress(&mut self) {
        if let Some(position) = self.scheduled.as_ref().and_then(RunningPass::position) {
            self.progress.position = Some(position);
        }
        self.saved_at = clock::mono();
        let replicas = &self.broker.replicas;
        for dir in replicas
            .directories()
            .iter()
            .filter(|dir| replicas.answers(dir))
        {
            if let Err(error) = self.progress.write(self.fs, dir.path()) {
                tracing::debug!(
                    target: LOG_TARGET,
                    path = %dir.path().display(),
                    %error,
                    "could not save the scrubber's progress"
                );
            }
        }
    }
}

fn log_pass_start(kind: &str, running: &RunningPass) {
    tracing::info!(target: LOG_TARGET, kind, logs = running.pass.logs_total, "a scrub is running");
}

fn finish_pass(kind: &str, pass: Pass) -> Pass {
    tracing::info!(
        target: LOG_TARGET,
        kind,
        logs = pass.logs_done,
        bytes = pass.bytes_done,
        damaged = pass.logs_damaged,
        unread = pass.logs_unread,
        "a scrub has finished"
    );
    Pass {
        is_running: false,
        finished: Some(clock::wall()),
        ..pass
    }
}
