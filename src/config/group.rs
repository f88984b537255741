//! The broker's settings for consumer groups.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::Overrides;
use crate::keys::group_keys;
use crate::share::ShareGroupConfig;

/// The broker's `group.*` and `offsets.*` settings that the coordinator acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub size_max: usize,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    /// `offsets.commit.timeout.ms`: how long a response waits for the writes that it depends on to
    /// be committed.
    pub commit_timeout: Duration,
    /// The new consumer protocol (KIP-848).
    pub consumer: ConsumerGroupConfig,
    /// Share groups (KIP-932).
    pub share: ShareGroupConfig,
    /// The settings with which `__consumer_offsets` is created.
    pub topic: CoordinatorTopicConfig,
    /// The most bytes that one event may write to the topic. A classic group is one record, so this
    /// also limits its size.
    pub event_bytes_max: usize,
    /// The work that a group may cause without a pause, counted in partitions. It is not a setting:
    /// only tests change it.
    pub work_at_once: usize,
}

impl GroupConfig {
    /// Derives the size limit of an event from the largest batch that the topic stores and its
    /// followers fetch.
    ///
    /// The limit leaves a margin for records that are larger than estimated, and for the conversion
    /// of a group, which rewrites the group in a larger form.
    ///
    /// Earlier releases took the limit from the node's setting alone. The margin shrinks so that
    /// their groups still fit.
    pub fn limit_events(&mut self, batch_bytes_max: u32) {
        let batch_bytes = batch_bytes_max as usize;
        let accepted_before = self.topic.event_bytes_max().min(batch_bytes);
        self.event_bytes_max = accepted_before.max(batch_bytes / 4);
    }
}

/// The default of [`GroupConfig::work_at_once`]. It takes a few tenths of a millisecond.
pub(crate) const WORK_AT_ONCE: usize = 1000;

/// The settings with which a coordinator's topic is created: `offsets.topic.*` or
/// `transaction.state.log.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorTopicConfig {
    /// `*.num.partitions`.
    pub partitions: i32,
    /// `*.replication.factor`; `None` is min(3, brokers).
    pub replication_factor: Option<i16>,
    /// `*.segment.bytes`.
    pub segment_bytes: u32,
}

/// `group.consumer.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    /// Whether `group.coordinator.rebalance.protocols` names `consumer`.
    pub is_enabled: bool,
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `group.consumer.max.size`.
    pub size_max: usize,
    /// `group.consumer.assignors`, the first of which is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval: Duration,
    /// `group.consumer.assignment.interval.ms`.
    pub assignment_interval: Duration,
    /// Whether the operator has set that interval. If not, it is derived from the size of each
    /// group.
    pub is_assignment_interval_given: bool,
    /// The allowed range of a group's own session timeout.
    pub session_timeout_bounds: RangeInclusive<Duration>,
    /// The allowed range of a group's own heartbeat interval.
    pub heartbeat_interval_bounds: RangeInclusive<Duration>,
    /// The allowed range of a group's own assignment interval.
    pub assignment_interval_bounds: RangeInclusive<Duration>,
}

/// The effective timeouts and intervals of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// A member that is silent for this long is fenced.
    pub session_timeout: Duration,
    /// How often a member is asked to send a heartbeat.
    pub heartbeat_interval: Duration,
    /// The shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// Whether that interval is set, for the group or for the broker.
    pub is_assignment_interval_given: bool,
}

/// The timeouts and intervals that one group's own settings override.
pub(super) struct GivenTiming {
    pub(super) session_timeout: Option<Duration>,
    pub(super) heartbeat_interval: Option<Duration>,
    pub(super) assignment_interval: Option<Duration>,
}

impl Timing {
    pub(super) fn given(own: &Overrides) -> GivenTiming {
        let millis = |key| Some(Duration::from_millis(own.get(key)?.parse().ok()?));
        GivenTiming {
            session_timeout: millis(group_keys::CONSUMER_SESSION_TIMEOUT_MS.key.name),
            heartbeat_interval: millis(group_keys::CONSUMER_HEARTBEAT_INTERVAL_MS.key.name),
            assignment_interval: millis(group_keys::CONSUMER_ASSIGNMENT_INTERVAL_MS.key.name),
        }
    }
}

impl ConsumerGroupConfig {
    /// The effective timing of a group whose own settings are `own`.
    pub fn timing(&self, own: Option<&Overrides>) -> Timing {
        let broker = Timing {
            session_timeout: self.session_timeout,
            heartbeat_interval: self.heartbeat_interval,
            assignment_interval: self.assignment_interval,
            is_assignment_interval_given: self.is_assignment_interval_given,
        };
        let Some(own) = own else { return broker };
        let within = |given: Option<Duration>, bounds: &RangeInclusive<Duration>| {
            given.map(|given| given.max(*bounds.start()).min(*bounds.end()))
        };
        let given = Timing::given(own);
        Timing {
            session_timeout: within(given.session_timeout, &self.session_timeout_bounds)
                .unwrap_or(broker.session_timeout),
            heartbeat_interval: within(given.heartbeat_interval, &self.heartbeat_interval_bounds)
                .unwrap_or(broker.heartbeat_interval),
            assignment_interval: within(
                given.assignment_interval,
                &self.assignment_interval_bounds,
            )
            .unwrap_or(broker.assignment_interval),
            is_assignment_interval_given: given.assignment_interval.is_some()
                || broker.is_assignment_interval_given,
        }
    }
}

/// A server-side assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// `uniform`: spreads the partitions evenly, and is sticky.
    Uniform,
    /// `range`: gives each member adjacent partitions, the same ones in each topic.
    Range,
}

impl Assignor {
    /// The name that clients and the configuration use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

/// The directions in which a group may migrate between the protocols while it has members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Both ways.
    Bidirectional,
    /// From classic to consumer.
    Upgrade,
    /// From consumer to classic.
    Downgrade,
    /// Neither.
    Disabled,
}

/// The size limit of an event. It is more than any transaction needs, and small enough to keep a
/// few copies in memory.
const EVENT_BYTES_MAX: usize = 16 << 20;

impl CoordinatorTopicConfig {
    /// The most bytes that one event of a transaction may write. An event is one batch, so it must
    /// fit into a segment.
    pub fn event_bytes_max(&self) -> usize {
        let segment = usize::try_from(self.segment_bytes).unwrap_or(usize::MAX);
        EVENT_BYTES_MAX.min(segment / 4)
    }
}

impl Default for GroupConfig {
    /// The defaults of the configuration.
    fn default() -> Self {
        Self {
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_mins(30),
            initial_rebalance_delay: Duration::from_secs(3),
            size_max: 2_147_483_647,
            offset_metadata_bytes_max: 4096,
            offsets_retention: Duration::from_hours(24 * 7),
            offsets_retention_check_interval: Duration::from_mins(10),
            commit_timeout: Duration::from_secs(5),
            consumer: ConsumerGroupConfig {
                is_enabled: true,
                session_timeout: Duration::from_secs(45),
                heartbeat_interval: Duration::from_secs(5),
                size_max: 2_147_483_647,
                assignors: vec![Assignor::Uniform, Assignor::Range],
                migration: MigrationPolicy::Bidirectional,
                regex_refresh_interval: Duration::from_mins(10),
                assignment_interval: Duration::ZERO,
                is_assignment_interval_given: false,
                session_timeout_bounds: Duration::from_secs(45)..=Duration::from_mins(1),
                heartbeat_interval_bounds: Duration::from_secs(5)..=Duration::from_secs(15),
                assignment_interval_bounds: Duration::ZERO..=Duration::from_secs(15),
            },
            share: ShareGroupConfig::default(),
            topic: CoordinatorTopicConfig {
                partitions: 50,
                replication_factor: None,
                segment_bytes: 104_857_600,
            },
            event_bytes_max: 104_857_600 / 4,
            work_at_once: WORK_AT_ONCE,
        }
    }
}

/// The member id with which `ottla topic alter` commits the start of partitions that it has added.
/// The coordinator accepts that even while the group has members, but only as offset 0 of a
/// partition in which the group has no offset.
pub const ADDED_PARTITIONS_MEMBER: &str = "ottla-added-partitions";
