//! The configuration of a node and of topics.
//!
//! - Every value has one origin. The order of precedence is flag, environment, file, container
//!   image, default. The origin is kept for `DescribeConfigs` and for error messages.
//! - Each component gets its own small struct ([`NetworkConfig`], [`StorageConfig`], ...), which
//!   [`NodeConfig::load`] validates once. The components parse no text.
//! - Each setting is declared once, in the table of a `*_keys` module. The code reads it through
//!   the constant of that row, so a mistyped name does not compile.
//! - A key that Kafka knows and ottla does not use is kept and reported. Any other unknown key is
//!   refused, because a typo in a durability setting must not go unnoticed.
//! - Values that change at run time are in the metadata image. [`TopicConfig::resolve`] combines
//!   the layers.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod agreement;
pub mod cordon;
pub mod describe;
pub mod group;
pub mod healing;
mod http;
pub mod http_produce;
mod ineffective;
pub mod keys;
pub mod layers;
mod listener;
mod live;
mod membership;
pub mod move_throttle;
mod node;
pub mod pattern;
pub mod power;
pub mod registry;
mod remote;
pub mod schedule;
pub mod security;
pub mod share;
pub mod source;
pub mod subscription;
mod suggest;
mod tiering;
mod topic;
pub mod transaction;
mod typed;
mod units;

pub use group::GroupConfig;
pub use http::{ConsoleMode, DEFAULT_HTTP, HttpConfig};
pub use ineffective::Ineffective;
pub use layers::{ConfigSource, Layers, Overrides};
pub use listener::{Bracketed, Endpoint, Listener, Peer, SecurityProtocol, is_loopback};
pub use live::{DELETED_TOPIC_RETENTION, LiveConfig};
pub use membership::{MembershipConfig, Roles};
pub use node::{
    BrokerConfig, ControllerConfig, NetworkConfig, NodeConfig, QuotaWindows, ReplicaConfig,
    StorageConfig,
};
pub use remote::{BackupConfig, LiveRemoteConfig, REMOTE_STORAGE_URL, RemoteConfig, RestoreSource};
pub use security::{Secret, SecurityConfig};
pub use source::{ConfigError, Origin, Sources, StaticConfig, StaticValue};
pub use tiering::Tiering;
pub use topic::min_insync_replicas;
pub use topic::{
    Cleanup, Compression, MinInsyncReplicas, TimestampType, TopicConfig, TopicConfigError,
    TopicOrigin, ValidateRecords,
};
pub use transaction::TransactionConfig;
