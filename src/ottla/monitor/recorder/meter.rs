//! Turns a broker's counters, logs and groups into the values of a sample.

use std::collections::HashMap;
use std::sync::Arc;

use crate::broker::Broker;
use crate::broker::request::metrics::RequestKind;
use crate::metadata::{MetadataDelta, MetadataImage, is_internal};
use crate::monitor::activity::size_with_remote_log;
use crate::monitor::chronicle::{Reader, Sample, Values};
use crate::monitor::history::History;
use crate::monitor::{GroupLag, Monitor, logs};
use crate::telemetry::histogram::Histogram;
use crate::telemetry::history::Figure;
use crate::telemetry::traffic::Flows;
use crate::wire::api::ApiKey;

const TRAFFIC: [Figure; 3] = [Figure::RecordsIn, Figure::BytesIn, Figure::BytesOut];

type ByTopic = HashMap<Arc<str>, u64>;

/// The counters at the previous sample.
#[derive(Debug)]
pub(super) struct Meter {
    total: [u64; 3],
    topics: HashMap<Arc<str>, [u64; 3]>,
    produces: Histogram,
    image: Arc<MetadataImage>,
}

impl Meter {
    pub(super) fn new(broker: &Broker) -> Self {
        Self {
            total: [0; 3],
            topics: HashMap::new(),
            produces: Histogram::default(),
            image: broker.metadata.image(),
        }
    }

    /// Measures what has happened since the previous call. It waits for nothing.
    pub(super) fn sample(&mut self, broker: &Broker) -> Sample {
        let mut sample = Sample::default();
        for (figure, amounts) in TRAFFIC.into_iter().zip(self.traffic(broker)) {
            add(&mut sample, figure, &amounts);
        }
        add(
            &mut sample,
            Figure::LeaderChanges,
            &self.gained_partitions(broker),
        );
        sample.broker.extend(self.latency(broker));
        sample
    }

    fn traffic(&mut self, broker: &Broker) -> [ByTopic; 3] {
        let traffic = &broker.replicas.counters().traffic;
        let mut amounts: [ByTopic; 3] = Default::default();
        let total = counts_of(&traffic.total);
        if std::mem::replace(&mut self.total, total) == total {
            return amounts;
        }
        let previous = std::mem::take(&mut self.topics);
        for topic in traffic.topics() {
            let counts = counts_of(&topic.flows);
            if counts == [0; 3] {
                continue;
            }
            let before = previous.get(&topic.topic).copied().unwrap_or_default();
            for ((by_topic, count), before) in amounts.iter_mut().zip(counts).zip(before) {
                // A topic's counters restart if its replicas leave this broker and return.
                by_topic.insert(
                    topic.topic.clone(),
                    count.checked_sub(before).unwrap_or(count),
                );
            }
            self.topics.insert(topic.topic.clone(), counts);
        }
        amounts
    }

    fn gained_partitions(&mut self, broker: &Broker) -> ByTopic {
        let previous = std::mem::replace(&mut self.image, broker.metadata.image());
        let me = Some(broker.id);
        let mut gained = ByTopic::new();
        for ((topic, _), change) in MetadataDelta::between(&previous, &self.image).partitions {
            let is_gained =
                change.new.leader == me && change.old.is_some_and(|old| old.leader != me);
            if is_gained && let Some(topic) = self.image.topics().by_id(topic) {
                *gained.entry(topic.name().clone()).or_default() += 1;
            }
        }
        gained
    }

    fn latency(&mut self, broker: &Broker) -> Values {
        let requests = broker.metrics.requests();
        let Some(stats) = requests.finished.get(&RequestKind::Api(ApiKey::Produce)) else {
            return Values::new();
        };
        let recent = stats.total.since(&self.produces);
        self.produces = stats.total;
        if recent.count() == 0 {
            return Values::new();
        }
        let millis = |share| recent.quantile(share).as_secs_f32() * 1000.0;
        vec![
            (Figure::ProduceMedianMs, millis(0.5)),
            (Figure::ProduceP99Ms, millis(0.99)),
        ]
    }
}

/// In the order of [`TRAFFIC`].
fn counts_of(flows: &Flows) -> [u64; 3] {
    [
        flows.records_in.get(),
        flows.bytes_in.get(),
        flows.bytes_out.get(),
    ]
}

/// The sizes of a broker's logs.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    led: ByTopic,
    on_disks: u64,
}

impl Sizes {
    /// Visits every replica, and may wait for a disk.
    pub(super) fn measure(monitor: &Monitor, broker: &Broker) -> Self {
        let image = broker.metadata.image();
        let mut sizes = Self::default();
        let closed = logs::for_each_log(
            broker,
            &monitor.closed_sizes.load_full(),
            |replica, extent, size| {
                let Some(local) = size else { return };
                sizes.on_disks += local;
                let key = replica.key();
                let partition = image
                    .topics()
                    .by_id(key.topic)
                    .and_then(|it| it.partition(key.partition));
                if partition.is_none_or(|it| it.leader != Some(broker.id)) {
                    return;
                }
                let bytes = match image.remote().log(key.topic, key.partition) {
                    Some(remote) => {
                        size_with_remote_log(broker, replica, remote, extent.end, local)
                    }
                    None => local,
                };
                if bytes > 0 {
                    *sizes.led.entry(replica.topic().clone()).or_default() += bytes;
                }
            },
        );
        monitor.closed_sizes.store(Arc::new(closed));
        sizes
    }

    pub(super) fn add_to(&self, sample: &mut Sample) {
        add(sample, Figure::Bytes, &self.led);
        sample
            .broker
            .push((Figure::DiskBytes, rounded(self.on_disks)));
    }
}

/// Adds one figure of the topics, and its sum for the broker. The sum leaves out the internal
/// topics.
fn add(sample: &mut Sample, figure: Figure, by_topic: &ByTopic) {
    let mut sum = 0;
    for (topic, &value) in by_topic.iter().filter(|(_, value)| **value > 0) {
        sample
            .topics
            .entry(topic.clone())
            .or_default()
            .push((figure, rounded(value)));
        if !is_internal(topic) {
            sum += value;
        }
    }
    sample.broker.push((figure, rounded(sum)));
}

/// The values of a group in each of its topics.
pub(super) fn readers(lag: &GroupLag, history: &History, image: &MetadataImage) -> Vec<Reader> {
    let group = lag.group.listed.group.as_str();
    let mut readers = Vec::new();
    let mut remaining = lag.backlogs.as_slice();
    for offsets in lag
        .group
        .offsets
        .chunk_by(|one, next| one.0.topic == next.0.topic)
    {
        let topic = &offsets[0].0.topic;
        let (backlogs, rest) = remaining.split_at(offsets.len());
        remaining = rest;
        if image.topics().by_name(topic).is_none() {
            continue;
        }
        let records = backlogs
            .iter()
            .try_fold(0_u64, |sum, it| Some(sum.saturating_add(it.records?)));
        let behind_ms = match records {
            Some(0) => Some(0),
            _ => backlogs.iter().filter_map(|it| it.age_ms).max(),
        };
        let mut values = match records {
            Some(records) => vec![(Figure::Lag, rounded(records))],
            None => vec![(Figure::UnknownLag, 1.0)],
        };
        values.extend(behind_ms.map(|it| (Figure::BehindMs, rounded(it))));
        values.extend(
            history
                .rise_to(group, offsets)
                .map(|it| (Figure::RecordsOut, rounded(it))),
        );
        readers.push(Reader::new(
            group,
            topic,
            values,
            lag.group.member_count > 0,
        ));
    }
    readers
}

#[expect(
    clippy::cast_precision_loss,
    reason = "seven digits are enough for a chart"
)]
const fn rounded(value: u64) -> f32 {
    value as f32
}
