//! The metrics that clients have pushed (KIP-714), as a node shows them. Every text in here may be
//! a client's own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One producer, consumer or admin client, with its metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientInstance {
    /// In base64, as the client logs it.
    pub instance_id: String,
    pub client_id: String,
    pub principal: String,
    /// The client's IP address.
    pub host: String,
    /// Name and version, with a blank between them.
    pub software: String,
    /// The time of the last push, since 1970.
    pub pushed_at_ms: i64,
    /// By name and labels.
    pub metrics: Vec<PushedMetric>,
}

/// One series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PushedMetric {
    /// As it was pushed: `org.apache.kafka.producer.record.send.total`.
    pub name: String,
    /// The attributes of the data point.
    pub labels: BTreeMap<String, String>,
    /// The last value, or the sum of all deltas. Always finite.
    pub value: f64,
}
