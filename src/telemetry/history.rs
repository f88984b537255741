//! The messages in which `ottla cluster history` reads the brokers' recent history (decision 0056).
//! Pure.
//!
//! Each broker records the partitions that it leads and the groups that it coordinates. All brokers
//! sample at the same multiples of [`STEP_MS`] since 1970, so the reader can combine their series
//! point by point.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::problems::Problem;

/// This prefix and a [`Query`] as JSON name a [facts resource](crate::facts::FACTS_RESOURCE). Each
/// of its values is an [`Entry`].
pub const RESOURCE_PREFIX: &str = "history:";
/// The time between two samples.
pub const STEP_MS: i64 = 15_000;

/// The time that a series covers, which also determines its resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Span {
    Hour,
    Day,
}

impl Span {
    /// The number of samples that make one point.
    pub const fn samples_per_point(self) -> u32 {
        match self {
            Self::Hour => 1,
            Self::Day => 20,
        }
    }

    pub const fn point_count(self) -> u32 {
        match self {
            Self::Hour => 240,
            Self::Day => 288,
        }
    }

    /// The time at which a point's interval ends. Points are numbered from 1970.
    pub fn end_ms(self, point: u32) -> i64 {
        i64::from(point) * self.step_ms()
    }

    /// The latest point whose interval has ended at `time_ms`.
    pub fn point_at(self, time_ms: i64) -> u32 {
        u32::try_from(time_ms.max(0) / self.step_ms()).unwrap_or(u32::MAX)
    }

    pub fn step_ms(self) -> i64 {
        STEP_MS * i64::from(self.samples_per_point())
    }

    pub fn length_ms(self) -> i64 {
        self.step_ms() * i64::from(self.point_count())
    }
}

/// Whose history is requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    Cluster,
    /// The broker that receives the query.
    Broker,
    Topic(String),
    Group(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Query {
    pub scope: Scope,
    pub span: Span,
    pub until_ms: i64,
}

impl Query {
    /// The numbers of the points in each series of the response.
    pub fn points(&self) -> Range<u32> {
        let end = self.span.point_at(self.until_ms).saturating_add(1);
        end.saturating_sub(self.span.point_count())..end
    }
}

/// A figure that is recorded over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    RecordsIn,
    /// The rise of committed offsets.
    RecordsOut,
    BytesIn,
    BytesOut,
    /// The size of the records in both tiers, without the followers' copies.
    Bytes,
    /// The size of all logs on a broker's disks.
    DiskBytes,
    ProduceMedianMs,
    ProduceP99Ms,
    Lag,
    /// The age of the oldest unread record.
    BehindMs,
    /// The number of partitions that got a new leader. That leader counts them.
    LeaderChanges,
    /// Above zero if the lag may be too low, because a group or a partition could not be measured.
    UnknownLag,
}

/// How the values of a figure combine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A count within an interval. It adds up over time and over brokers.
    Amount,
    /// A reading at the end of an interval. It adds up over brokers.
    Level,
    /// The highest reading counts, over time and over brokers.
    Peak,
}

impl Figure {
    pub const fn kind(self) -> Kind {
        match self {
            Self::RecordsIn
            | Self::RecordsOut
            | Self::BytesIn
            | Self::BytesOut
            | Self::LeaderChanges => Kind::Amount,
            Self::Bytes | Self::DiskBytes => Kind::Level,
            Self::ProduceMedianMs
            | Self::ProduceP99Ms
            | Self::Lag
            | Self::BehindMs
            | Self::UnknownLag => Kind::Peak,
        }
    }
}

/// One value for each point of a query. It is `None` if nothing was recorded.
pub type Series = Vec<Option<f32>>;

impl Kind {
    /// Combines one more part of a figure, such as another broker's, with `total`.
    pub fn merge(self, total: &mut Series, part: &[Option<f32>]) {
        total.resize(total.len().max(part.len()), None);
        for (total, part) in total.iter_mut().zip(part) {
            *total = match (*total, *part) {
                (Some(one), Some(other)) if self == Self::Peak => Some(one.max(other)),
                (Some(one), Some(other)) => Some(one + other),
                (one, other) => one.or(other),
            };
        }
    }
}

/// Something that happened on a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub broker: i32,
    pub kind: EventKind,
    pub since_ms: i64,
    /// `None` while the event lasts.
    pub until_ms: Option<i64>,
    pub problem: Option<Problem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// The broker started without a stored history.
    Start,
    /// The event lasts from a clean shutdown to the next start.
    Restart,
    /// The event lasts from the last stored sample to the next start.
    Crash,
    Problem,
}

/// One part of a broker's response. Each fits into a string of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// All registered brokers, including those that are down.
    Brokers(Vec<i32>),
    /// The time up to which the broker has sampled. A broker that records no history omits this
    /// entry.
    SampledMs(i64),
    /// The broker had no room for some of the topics or groups that the query may cover.
    Crowded,
    Series(Figure, Series),
    Event(Box<Event>),
}
