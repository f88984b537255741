//! One broker's figures and events of the last day, in bounded memory (decision 0056). Pure.
//!
//! These types are also the stored form (docs/formats/history.md).

mod events;
mod shelf;
#[cfg(test)]
mod tests;
mod track;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::events::Events;
use self::shelf::{Shelf, Subject, has_traffic};
use crate::telemetry::history::{
    Entry, Event, EventKind, Figure, Kind, Query, STEP_MS, Scope, Series, Span,
};
use crate::telemetry::problems::Problem;

const OF_LOGS: [Figure; 5] = [
    Figure::RecordsIn,
    Figure::BytesIn,
    Figure::BytesOut,
    Figure::Bytes,
    Figure::LeaderChanges,
];
const OF_REQUESTS: [Figure; 2] = [Figure::ProduceMedianMs, Figure::ProduceP99Ms];
const OF_READERS: [Figure; 4] = [
    Figure::RecordsOut,
    Figure::UnknownLag,
    Figure::Lag,
    Figure::BehindMs,
];

pub(super) type Values = Vec<(Figure, f32)>;

/// Everything that a broker has measured at one moment.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) broker: Values,
    /// Values of zero are left out, so that an empty and idle topic takes no room.
    pub(super) topics: HashMap<Arc<str>, Values>,
    pub(super) readers: Vec<Reader>,
}

/// A group in one topic. Lag is kept by reader, because a user may see only some topics of a group.
#[derive(Debug)]
pub(super) struct Reader {
    name: String,
    values: Values,
    /// A group that has members but has stalled is busy too, so that it keeps its history.
    is_busy: bool,
}

impl Reader {
    pub(super) fn new(group: &str, topic: &str, values: Values, has_members: bool) -> Self {
        let is_behind = values
            .iter()
            .any(|&(figure, value)| figure == Figure::Lag && value > 0.0);
        Self {
            name: format!("{group}/{topic}"),
            is_busy: has_traffic(&values) || (has_members && is_behind),
            values,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Chronicle {
    /// The time of the last sample, start or stop.
    sampled_ms: Option<i64>,
    is_stopped: bool,
    broker: Subject,
    topics: Shelf,
    readers: Shelf,
    events: Events,
}

impl Chronicle {
    pub(super) fn start(&mut self, broker: i32, now_ms: i64) {
        let kind = match self.sampled_ms {
            None => EventKind::Start,
            Some(_) if self.is_stopped => EventKind::Restart,
            Some(_) => EventKind::Crash,
        };
        self.events.note_start(Event {
            broker,
            kind,
            since_ms: self.sampled_ms.map_or(now_ms, |it| it.min(now_ms)),
            until_ms: Some(now_ms),
            problem: None,
        });
        self.sampled_ms = Some(now_ms);
        self.is_stopped = false;
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Adds a sample. `number` counts the sampling intervals since 1970.
    pub(super) fn record(&mut self, now_ms: i64, number: u32, sample: &Sample) {
        self.sampled_ms = Some(now_ms);
        self.broker.record(number, &sample.broker);
        self.topics.record(
            number,
            sample
                .topics
                .iter()
                .map(|(name, values)| (&**name, values, has_traffic(values))),
        );
        self.readers.record(
            number,
            sample
                .readers
                .iter()
                .map(|it| (it.name.as_str(), &it.values, it.is_busy)),
        );
    }

    pub(super) fn note_problems(&mut self, broker: i32, now_ms: i64, current: Vec<Problem>) {
        self.events.note_problems(broker, now_ms, current);
    }

    /// Answers a query. `sees_lag` tells whether the caller may see a group's progress in a topic.
    pub(super) fn read(&self, query: &Query, sees_lag: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        let of_broker = |figure| Entry::Series(figure, self.broker.read(figure, query));
        let mut entries = Vec::from_iter(self.sampled_ms.map(Entry::SampledMs));
        match &query.scope {
            Scope::Cluster => {
                entries.extend(OF_LOGS.into_iter().chain(OF_REQUESTS).map(of_broker));
                entries.extend(self.read_lag(query, sees_lag));
            }
            Scope::Broker => {
                let figures = OF_LOGS.into_iter().chain(OF_REQUESTS);
                entries.extend(figures.chain([Figure::DiskBytes]).map(of_broker));
            }
            Scope::Topic(name) => {
                entries.extend(self.read_topic(name, query));
                entries.extend(self.read_lag(query, &|group, topic| {
                    topic == name && sees_lag(group, topic)
                }));
            }
            Scope::Group(name) => {
                entries.extend(self.read_lag(query, &|group, topic| {
                    group == name && sees_lag(group, topic)
                }));
            }
        }
        entries.extend(
            self.events
                .iter()
                .map(|it| Entry::Event(Box::new(it.clone()))),
        );
        entries
    }

    fn read_topic(&self, name: &str, query: &Query) -> Vec<Entry> {
        let may_lack = self.topics.may_lack(name, query);
        let mut entries = Vec::from_iter(may_lack.then_some(Entry::Crowded));
        for figure in OF_LOGS {
            // If the broker took a sample and had room, a missing value was zero.
            let sampled = self.broker.read(figure, query).into_iter();
            let mut series: Series = sampled
                .map(|it| (it.is_some() && !may_lack).then_some(0.0))
                .collect();
            if let Some(topic) = self.topics.subjects.get(name) {
                figure.kind().merge(&mut series, &topic.read(figure, query));
            }
            entries.push(Entry::Series(figure, series));
        }
        entries
    }

    /// The lag of a group is the sum over its topics. Among several groups, the largest lag counts.
    fn read_lag(&self, query: &Query, is_wanted: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        let mut groups: BTreeMap<&str, Vec<&Subject>> = BTreeMap::new();
        for (group, topic, reader) in self.all_readers() {
            if is_wanted(group, topic) {
                groups.entry(group).or_default().push(reader);
            }
        }
        let mut entries = Vec::from_iter(self.readers.was_crowded(query).then_some(Entry::Crowded));
        for figure in OF_READERS {
            let over_topics = match figure {
                Figure::Lag => Kind::Level,
                _ => figure.kind(),
            };
            let mut total = match (figure, &query.scope) {
                (Figure::UnknownLag, Scope::Cluster | Scope::Topic(_)) => {
                    self.read_missing_groups(query)
                }
                _ => vec![None; query.points().len()],
            };
            for readers in groups.values() {
                let mut of_group = Series::new();
                for reader in readers {
                    over_topics.merge(&mut of_group, &reader.read(figure, query));
                }
                figure.kind().merge(&mut total, &of_group);
            }
            entries.push(Entry::Series(figure, total));
        }
        entries
    }

    /// Marks the points at which whole groups may be missing, because no coordinator listed them or
    /// because a crash lost the samples.
    fn read_missing_groups(&self, query: &Query) -> Series {
        let mut series = self.broker.read(Figure::UnknownLag, query);
        for crash in self.events.iter().filter(|it| it.kind == EventKind::Crash) {
            // The crash came before the next save, and other brokers took the groups over soon
            // after.
            let taken_over_ms = crash.since_ms + Span::Day.step_ms() + STEP_MS;
            let until_ms = crash
                .until_ms
                .map_or(taken_over_ms, |it| it.min(taken_over_ms));
            for (point, value) in query.points().zip(&mut series) {
                let last_sample_ms = query.span.end_ms(point);
                let first_sample_ms = last_sample_ms - query.span.step_ms() + STEP_MS;
                if crash.since_ms < last_sample_ms && first_sample_ms <= until_ms {
                    *value = Some(1.0);
                }
            }
        }
        series
    }

    /// Each reader with its group and its topic. The name of a topic has no slash.
    fn all_readers(&self) -> impl Iterator<Item = (&str, &str, &Subject)> {
        self.readers.subjects.iter().filter_map(|(name, reader)| {
            let (group, topic) = name.rsplit_once('/')?;
            Some((group, topic, reader))
        })
    }
}
