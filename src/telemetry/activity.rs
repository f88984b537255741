//! What is going on in a node now, as `ottla top` and the console ask for it
//! (docs/formats/protocol-extensions.md).
//!
//! Each partition is reported by its leader and each group by its coordinator, so sums over nodes
//! count nothing twice. Rates are per second, over the last five to ten seconds.

use serde::{Deserialize, Serialize};

/// The resource type of `DescribeConfigs`. The resource's name is a [`Section`], and each entry is
/// one row as JSON.
pub const ACTIVITY_RESOURCE: i8 = 112;

/// What can be asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Section {
    /// Size and traffic of each topic
    Topics,
    /// Size and traffic of each partition
    Partitions,
    /// Traffic by user, client id and address
    Clients,
    /// Lag of each consumer group, in records and in time
    Groups,
    /// Lag of each consumer group in each partition
    Lag,
    /// Metrics that clients push to the brokers (KIP-714)
    ClientMetrics,
}

impl Section {
    const ALL: [Self; 6] = [
        Self::Topics,
        Self::Partitions,
        Self::Clients,
        Self::Groups,
        Self::Lag,
        Self::ClientMetrics,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Partitions => "partitions",
            Self::Clients => "clients",
            Self::Groups => "groups",
            Self::Lag => "lag",
            Self::ClientMetrics => "client-metrics",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|section| section.name() == name)
    }
}

/// A partition, or the sum over the partitions of a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LogRow {
    pub topic: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<i32>,
    /// The size of the log on the leader's disk. Each follower holds as much again.
    pub bytes: u64,
    /// The size of the records in the object store. Only a tiered topic has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote_bytes: Option<u64>,
    /// The size of a tiered topic's records in both tiers. A record that is in both counts once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<u64>,
    /// Offsets that can be read. Compaction and transactions leave fewer records.
    pub offsets: u64,
    pub records_in: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    /// Partitions that have no leader, and so are missing from the numbers. Every broker reports
    /// them.
    pub leaderless: usize,
    /// Partitions that are missing from the numbers because their leader cannot read their logs.
    #[serde(default)]
    pub unreadable: usize,
    /// The mirror that fills the topic, which is read-only for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<String>,
    /// Whether the topic is being restored from a backup, and so is incomplete and read-only.
    #[serde(default)]
    pub restoring: bool,
}

impl LogRow {
    /// The size of the records, wherever they are stored.
    pub fn size(&self) -> u64 {
        self.total_bytes.unwrap_or(self.bytes)
    }

    /// Adds the numbers of another part of the same topic.
    pub fn add(&mut self, other: &Self) {
        let is_tiered = self.total_bytes.or(other.total_bytes).is_some();
        self.total_bytes = is_tiered.then(|| self.size().saturating_add(other.size()));
        let remote = self.remote_bytes.into_iter().chain(other.remote_bytes);
        self.remote_bytes = remote.reduce(u64::saturating_add);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.offsets = self.offsets.saturating_add(other.offsets);
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.leader = self.leader.or(other.leader);
        self.leaderless = self.leaderless.max(other.leaderless);
        self.unreadable = self.unreadable.saturating_add(other.unreadable);
        self.mirror = self.mirror.take().or_else(|| other.mirror.clone());
        self.restoring |= other.restoring;
    }
}

/// The connections of one principal, client id and address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientRow {
    pub principal: String,
    pub client_id: String,
    pub host: String,
    pub requests: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupRow {
    pub group: String,
    /// `classic`, `consumer` or `share`. It is empty if the coordinator runs an older release.
    #[serde(default, rename = "type")]
    pub kind: String,
    pub state: String,
    pub members: usize,
    /// The sum over its partitions; `None` if it has no offsets, or a leader has not answered.
    pub lag: Option<u64>,
    /// The partitions whose lag is unknown, because they have no leader or their leader has not
    /// answered.
    #[serde(default)]
    pub unknown_partitions: usize,
    /// How fast its committed offsets rose in the last 15 s; `None` until its coordinator has
    /// watched it for that long.
    pub records_out: Option<f64>,
    /// The partition whose first unread record is the oldest; `None` if it has read everything.
    pub worst: Option<LagRow>,
    /// Time in milliseconds since 1970 and lag, oldest first. Only for a group that was asked for
    /// by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<(i64, u64)>,
}

/// What a group has not read of one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LagRow {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// `None` if the leader has not answered.
    pub lag: Option<u64>,
    /// The age of the first unread record.
    pub behind_ms: Option<u64>,
}
