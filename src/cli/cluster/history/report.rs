//! Joins the brokers' parts of the history, and says which parts are missing (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_telemetry::history::{Entry, Event, EventKind, Figure, Query, Scope, Series};
use ottla_telemetry::listing::listed;
use serde::Serialize;

/// The figures that are reported per second.
const RATES: [Figure; 4] = [
    Figure::RecordsIn,
    Figure::RecordsOut,
    Figure::BytesIn,
    Figure::BytesOut,
];

#[derive(Debug, Default, Serialize)]
pub(super) struct History {
    step_ms: i64,
    /// The end of each point's interval.
    pub(super) times_ms: Vec<i64>,
    pub(super) series: BTreeMap<Figure, Series>,
    pub(super) events: Vec<Event>,
    pub(super) warnings: Vec<String>,
}

impl History {
    pub(super) fn has_figures(&self) -> bool {
        self.series.values().flatten().any(Option::is_some)
    }

    /// `parts` has the response of each broker that was asked, or the reason why there is none.
    pub(super) fn join(
        query: &Query,
        length_ms: i64,
        parts: BTreeMap<i32, Result<Vec<Entry>, String>>,
    ) -> Self {
        let mut history = Self {
            step_ms: query.span.step_ms(),
            times_ms: query.points().map(|it| query.span.end_ms(it)).collect(),
            ..Self::default()
        };
        let requested: Vec<i32> = parts.keys().copied().collect();
        let mut down = BTreeSet::<i32>::new();
        let mut crowded = BTreeSet::<i32>::new();
        let mut sampled_ms = i64::MAX;
        for (id, part) in parts {
            if let Err(reason) = &part {
                history.warnings.push(format!(
                    "the figures lack the part of broker {id}: {reason}"
                ));
            }
            for entry in part.into_iter().flatten() {
                match entry {
                    Entry::Brokers(all) => {
                        down.extend(all.into_iter().filter(|it| !requested.contains(it)));
                    }
                    Entry::SampledMs(time) => sampled_ms = sampled_ms.min(time),
                    Entry::Crowded => crowded.extend([id]),
                    Entry::Series(figure, series) => figure
                        .kind()
                        .merge(history.series.entry(figure).or_default(), &series),
                    Entry::Event(event) => history.events.push(*event),
                }
            }
        }
        if !down.is_empty() && query.scope != Scope::Broker {
            history.warnings.push(format!(
                "the figures lack the part of broker {} until it is running again",
                listed(down)
            ));
        }
        if !crowded.is_empty() {
            history.warnings.push(format!(
                "the figures may be too low, because broker {} has more topics or groups than its history holds",
                listed(crowded)
            ));
        }
        if matches!(query.scope, Scope::Cluster | Scope::Topic(_)) {
            history.mark_partial_lag();
        }
        // The newest point would be too low while some brokers are still measuring it.
        history.times_ms.pop_if(|time| *time > sampled_ms);
        history.keep_after(query.until_ms - length_ms);
        history.convert_to_rates();
        history.events.sort_by_key(|it| it.since_ms);
        history
    }

    /// Marks the points whose lag may be too low. The group with the largest lag may be in a
    /// missing part, or on a broker whose history starts later, for example after a disk
    /// replacement.
    fn mark_partial_lag(&mut self) {
        let starts = self.events.iter().filter(|it| it.kind == EventKind::Start);
        let whole_since_ms = starts.map(|it| it.since_ms).max();
        let lags = self.series.get(&Figure::Lag).into_iter().flatten();
        let marks = lags.zip(&self.times_ms).map(|(lag, time)| {
            let is_partial = !self.warnings.is_empty() || Some(*time) < whole_since_ms;
            (lag.is_some() && is_partial).then_some(1.0)
        });
        let marks: Series = marks.collect();
        let figure = Figure::UnknownLag;
        figure
            .kind()
            .merge(self.series.entry(figure).or_default(), &marks);
    }

    fn keep_after(&mut self, start_ms: i64) {
        let older = self.times_ms.partition_point(|time| *time <= start_ms);
        for series in self.series.values_mut() {
            series.resize(self.times_ms.len(), None);
            series.drain(..older);
        }
        self.times_ms.drain(..older);
        self.events
            .retain(|it| it.until_ms.is_none_or(|until| until > start_ms));
    }

    fn convert_to_rates(&mut self) {
        let seconds = Duration::from_millis(self.step_ms.unsigned_abs()).as_secs_f32();
        for figure in RATES {
            for amount in self.series.get_mut(&figure).into_iter().flatten().flatten() {
                *amount /= seconds;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_telemetry::history::Span;

    use super::*;

    #[test]
    fn parts_are_joined_up_to_the_slowest_broker_and_missing_ones_are_named() {
        let query = Query {
            scope: Scope::Cluster,
            span: Span::Hour,
            until_ms: 46_000,
        };
        let part = |sampled_ms, values: [Option<f32>; 4]| {
            vec![
                Entry::Brokers(vec![1, 2, 3, 4]),
                Entry::SampledMs(sampled_ms),
                Entry::Series(Figure::BytesIn, values.to_vec()),
                Entry::Series(Figure::Lag, values.to_vec()),
            ]
        };
        let parts = BTreeMap::from([
            (
                1,
                Ok(part(45_000, [Some(1.0), None, Some(30.0), Some(1.0)])),
            ),
            (2, Ok(part(30_000, [Some(1.0), None, Some(15.0), None]))),
            (3, Err("it is too old".to_owned())),
        ]);
        let history = History::join(&query, 45_000, parts);
        assert_eq!(history.times_ms, [15_000, 30_000]);
        assert_eq!(history.series[&Figure::BytesIn], [None, Some(3.0)]);
        assert_eq!(history.series[&Figure::Lag], [None, Some(30.0)]);
        assert_eq!(history.series[&Figure::UnknownLag], [None, Some(1.0)]);
        assert!(history.warnings[0].contains("broker 3: it is too old"));
        assert!(history.warnings[1].contains("broker 4 until"));
    }

    #[test]
    fn the_lag_from_before_a_broker_got_a_new_disk_is_marked() {
        let query = Query {
            scope: Scope::Cluster,
            span: Span::Hour,
            until_ms: 31_000,
        };
        let start = Event {
            broker: 2,
            kind: EventKind::Start,
            since_ms: 20_000,
            until_ms: Some(20_000),
            problem: None,
        };
        let parts = BTreeMap::from([
            (1, Ok(vec![Entry::Series(Figure::Lag, vec![Some(0.0); 3])])),
            (2, Ok(vec![Entry::Event(Box::new(start))])),
        ]);
        let history = History::join(&query, 30_000, parts);
        assert_eq!(history.series[&Figure::UnknownLag], [Some(1.0), None]);
    }
}
