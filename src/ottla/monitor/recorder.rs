//! Samples a broker every 15 seconds, and stores its chronicle every five minutes and at a shutdown
//! (decision 0056).
//!
//! Between two saves, an idle broker visits only the replicas that groups have offsets in.

mod file;
mod meter;

use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_blocking};

use self::meter::{Meter, Sizes};
use super::chronicle::{Chronicle, Reader};
use super::{Monitor, lag};
use crate::broker::Broker;
use crate::clock;
use crate::metadata::GROUP_TOPIC;
use crate::telemetry::history::{Entry, Figure, Query, STEP_MS, Span};

/// A disk that hangs delays a shutdown by no more than this.
const LAST_SAVE_WITHIN: Duration = Duration::from_secs(5);

/// The lag of the groups that this broker coordinates.
struct GroupSample {
    readers: Vec<Reader>,
    /// Whether some groups of the cluster could not even be listed.
    lacks_groups: bool,
}

#[derive(Debug, Default)]
pub(super) struct Recorder {
    /// Notified when the node begins to serve clients.
    pub(super) serving: Notify,
    /// `None` until the stored history is loaded, and again after a shutdown. Queries and saves use
    /// it outside the lock.
    chronicle: Mutex<Option<Arc<Chronicle>>>,
    meter: Mutex<Option<Meter>>,
    /// Held during a save, so that none overlaps or follows the last one.
    saving: Mutex<()>,
}

impl Recorder {
    pub(super) fn read(&self, query: &Query, sees_lag: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        self.current_chronicle()
            .map_or_else(Vec::new, |it| it.read(query, sees_lag))
    }

    fn current_chronicle(&self) -> Option<Arc<Chronicle>> {
        self.chronicle.lock().clone()
    }

    fn begin(&self, broker: &Broker) {
        let mut chronicle = file::load(broker);
        chronicle.start(broker.id.get(), clock::wall().as_millis());
        *self.meter.lock() = Some(Meter::new(broker));
        *self.chronicle.lock() = Some(Arc::new(chronicle));
    }

    fn record(&self, broker: &Broker, number: u32, sizes: &Sizes, groups: GroupSample) {
        let mut meter = self.meter.lock();
        let Some(meter) = meter.as_mut() else { return };
        let mut sample = meter.sample(broker);
        sample.readers = groups.readers;
        if groups.lacks_groups {
            sample.broker.push((Figure::UnknownLag, 1.0));
        }
        sizes.add_to(&mut sample);
        let id = broker.id.get();
        let now_ms = Span::Hour.end_ms(number);
        let problems = broker.problem_list().list(id).problems;
        if let Some(shared) = self.chronicle.lock().as_mut() {
            let chronicle = Arc::make_mut(shared);
            chronicle.record(now_ms, number, &sample);
            chronicle.note_problems(id, now_ms, problems);
        }
    }

    fn save(&self, broker: &Broker) {
        let _saving = self.saving.lock();
        if let Some(chronicle) = self.current_chronicle() {
            file::save(broker, &chronicle);
        }
    }

    /// Adds the traffic of the unfinished interval, and saves for the last time.
    fn end(&self, broker: &Broker) {
        let _saving = self.saving.lock();
        let meter = self.meter.lock().take();
        let shared = self.chronicle.lock().take();
        let Some((mut meter, shared)) = meter.zip(shared) else {
            return;
        };
        let now_ms = clock::wall().as_millis();
        let mut chronicle = Arc::unwrap_or_clone(shared);
        chronicle.record(
            now_ms,
            Span::Hour.point_at(now_ms + STEP_MS),
            &meter.sample(broker),
        );
        chronicle.stop();
        file::save(broker, &chronicle);
    }
}

impl Monitor {
    /// Records the history of lag, traffic, latency and sizes, until the future is dropped.
    pub(crate) async fn record_lag(self: Arc<Self>) {
        self.recorder.serving.notified().await;
        let Some(broker) = self
            .serving_broker()
            .filter(|_| self.config.roles.is_broker)
        else {
            return;
        };
        // A blocking task fails only if the runtime is shutting down.
        let _ = self
            .on_disk_thread(broker, |it, broker| it.recorder.begin(broker))
            .await;
        let mut sizes = Sizes::default();
        let mut measured_at = None;
        let mut save: Option<JoinHandle<()>> = None;
        loop {
            let number = next_sample().await;
            let is_save_due =
                save.is_none() || number.is_multiple_of(Span::Day.samples_per_point());
            // Retention and compaction change neither of these, so the sizes are also measured
            // before each save.
            let total = &self.counters.traffic.total;
            let written = total.bytes_in.get() + total.replication_bytes_in.get();
            let state = Some((written, broker.metadata.image().version()));
            if is_save_due || measured_at != state {
                let Ok(measured) = self.on_disk_thread(broker, Sizes::measure).await else {
                    return;
                };
                sizes = measured;
                measured_at = state;
            }
            let groups = self.sample_groups(broker).await;
            self.recorder.record(broker, number, &sizes, groups);
            if is_save_due && save.as_ref().is_none_or(JoinHandle::is_finished) {
                save = Some(self.on_disk_thread(broker, |it, broker| it.recorder.save(broker)));
            }
        }
    }

    /// Stops recording and stores the history. Call it before the replicas are closed, because they
    /// own the topics' counters.
    pub(crate) fn end_history(self: &Arc<Self>) {
        let monitor = Arc::clone(self);
        let (done, finished) = mpsc::sync_channel(1);
        let end = move || {
            if let Some(broker) = monitor.serving_broker() {
                monitor.recorder.end(broker);
            }
            drop(monitor);
            let _ = done.send(());
        };
        let thread = std::thread::Builder::new().name("history".to_owned());
        if thread.spawn(end).is_err() || finished.recv_timeout(LAST_SAVE_WITHIN).is_err() {
            tracing::warn!(
                "could not store the history in time, so the charts may lack the last minutes"
            );
        }
    }

    /// Measures the same groups as the metrics.
    async fn sample_groups(&self, broker: &Arc<Broker>) -> GroupSample {
        let image = broker.metadata.image();
        let (groups, coverage) = lag::of_groups(broker, &self.carriers).await;
        let offsets_topic = image.topics().by_name(GROUP_TOPIC);
        let lacks_coordinator = offsets_topic
            .is_some_and(|topic| topic.partitions().any(|(_, it)| it.leader.is_none()));
        let mut history = self.samples.history();
        let readers = groups
            .iter()
            .flat_map(|it| meter::readers(it, &history, &image))
            .collect();
        let lags = groups.into_iter().map(|one| {
            let lags: Option<Vec<_>> = one.backlogs.iter().map(|backlog| backlog.records).collect();
            let lag = lags.and_then(|lags| lags.into_iter().reduce(u64::saturating_add));
            (one.group.listed.group.to_string(), lag, one.group.offsets)
        });
        history.record(clock::wall(), lags);
        GroupSample {
            readers,
            lacks_groups: lacks_coordinator
                || coverage.silent_coordinators + coverage.unsurveyed_groups > 0,
        }
    }

    fn on_disk_thread<T: Send + 'static>(
        self: &Arc<Self>,
        broker: &Arc<Broker>,
        work: fn(&Self, &Broker) -> T,
    ) -> JoinHandle<T> {
        let monitor = Arc::clone(self);
        let broker = Arc::clone(broker);
        spawn_blocking(move || work(&monitor, &broker))
    }
}

/// Sleeps until all brokers take their next sample, and returns its number.
async fn next_sample() -> u32 {
    let began = Span::Hour.point_at(clock::wall().as_millis());
    loop {
        let now_ms = clock::wall().as_millis();
        let number = Span::Hour.point_at(now_ms);
        if number != began {
            return number;
        }
        let remaining = STEP_MS - now_ms.rem_euclid(STEP_MS);
        tokio::time::sleep(Duration::from_millis(remaining.unsigned_abs())).await;
    }
}
