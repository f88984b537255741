//! The tracks of a bounded number of subjects, such as topics. Busy subjects displace those that
//! have long been quiet.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Values;
use super::track::Track;
use crate::telemetry::history::{Figure, Kind, Query, Series, Span};

pub(super) const SUBJECTS_MAX: usize = 250;

/// The tracks of one subject. Its times are the numbers of samples.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Subject {
    tracks: BTreeMap<Figure, Track>,
    first: u32,
    last: u32,
    last_busy: u32,
}

impl Subject {
    pub(super) fn record(&mut self, sample: u32, values: &Values) {
        for &(figure, value) in values {
            self.tracks
                .entry(figure)
                .or_default()
                .record(sample, figure.kind(), value);
        }
        self.last = sample;
    }

    pub(super) fn read(&self, figure: Figure, query: &Query) -> Series {
        match self.tracks.get(&figure) {
            Some(track) => track.read(query),
            None => vec![None; query.points().len()],
        }
    }
}

pub(super) fn has_traffic(values: &Values) -> bool {
    let is_traffic =
        |figure: Figure| figure.kind() == Kind::Amount && figure != Figure::LeaderChanges;
    values
        .iter()
        .any(|&(figure, value)| is_traffic(figure) && value > 0.0)
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Shelf {
    pub(super) subjects: BTreeMap<String, Subject>,
    /// The last sample at which a subject was refused or displaced.
    last_crowded: Option<u32>,
}

impl Shelf {
    /// `all` has the name and the values of each subject, and whether it is busy.
    pub(super) fn record<'a>(
        &mut self,
        sample: u32,
        all: impl Iterator<Item = (&'a str, &'a Values, bool)>,
    ) {
        let day = Span::Day.point_count() * Span::Day.samples_per_point();
        self.subjects
            .retain(|_, it| sample.abs_diff(it.last) <= day);
        let mut busy_newcomers = Vec::new();
        for (name, values, is_busy) in all {
            if let Some(subject) = self.subjects.get_mut(name) {
                subject.record(sample, values);
                if is_busy {
                    subject.last_busy = sample;
                }
            } else if self.subjects.len() < SUBJECTS_MAX {
                self.admit(sample, name, values, is_busy);
            } else {
                self.last_crowded = Some(sample);
                busy_newcomers.extend(is_busy.then_some((name, values)));
            }
        }
        for (name, values) in busy_newcomers {
            let Some(quiet) = self.quiet_for_an_hour(sample) else {
                break;
            };
            self.subjects.remove(&quiet);
            self.admit(sample, name, values, true);
        }
    }

    /// Whether any subject has lacked room during the time of the query.
    pub(super) fn was_crowded(&self, query: &Query) -> bool {
        self.last_crowded
            .is_some_and(|sample| is_within(sample, query))
    }

    /// Whether this subject may have lacked room during the time of the query.
    pub(super) fn may_lack(&self, name: &str, query: &Query) -> bool {
        self.was_crowded(query)
            && self
                .subjects
                .get(name)
                .is_none_or(|it| is_within(it.first, query))
    }

    fn admit(&mut self, sample: u32, name: &str, values: &Values, is_busy: bool) {
        let subject = self.subjects.entry(name.to_owned()).or_default();
        subject.first = sample;
        if is_busy {
            subject.last_busy = sample;
        }
        subject.record(sample, values);
    }

    fn quiet_for_an_hour(&self, sample: u32) -> Option<String> {
        let (name, quietest) = self.subjects.iter().min_by_key(|(_, it)| it.last_busy)?;
        (sample.abs_diff(quietest.last_busy) > Span::Hour.point_count()).then(|| name.clone())
    }
}

fn is_within(sample: u32, query: &Query) -> bool {
    sample.div_ceil(query.span.samples_per_point()) >= query.points().start
}
