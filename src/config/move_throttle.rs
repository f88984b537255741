//! The names of the settings that throttle moves, and the marker with which a request says that a
//! throttle belongs to a move.

use crate::keys::{broker_keys, topic_keys};

/// A key in an `IncrementalAlterConfigs` request that is never stored. Its value is [`BEGIN`] or
/// [`END`].
pub const MARKER: &str = "ottla.move.throttle";
/// The throttles that the request sets for the same resource last only until their moves are over.
pub const BEGIN: &str = "begin";
/// For the cluster, removes the throttles of finished moves at once. For one broker, removes the
/// throttle of its moves between directories.
pub const END: &str = "end";

/// A broker's rate for moves between its directories.
pub const DIRECTORY_RATE: &str = broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name;
/// A broker's rates as a leader, as a follower, and between its directories.
pub const RATES: [&str; 3] = [
    broker_keys::LEADER_REPLICATION_THROTTLED_RATE.name,
    broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name,
    DIRECTORY_RATE,
];
/// A topic's list of the replicas that are throttled as leaders.
pub const LEADERS: &str = topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.key.name;
/// A topic's list of the replicas that are throttled as followers.
pub const FOLLOWERS: &str = topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.key.name;
