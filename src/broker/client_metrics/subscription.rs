//! Combines the subscriptions that match a client into its *merged subscription*: which metrics it
//! must push, and how often. Pure: it uses no I/O and no clock.
//!
//! The merged subscription depends on no per-node state, so a client can usually switch nodes
//! without sending `GetTelemetrySubscriptions` again.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_config::subscription::{INTERVAL_MS_DEFAULT, Selector, Subscription};
use ottla_metadata::ImageVersion;

/// The prefix that matches every metric.
const ALL_METRICS_WILDCARD: &str = "*";

/// The subscriptions of the cluster.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// The version of the image in which a subscription last changed.
    pub(super) version: ImageVersion,
    pub(super) all: Vec<Subscription>,
}

/// The sender of a telemetry request.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) instance_id: String,
    pub(crate) principal: Arc<str>,
    /// The `client.id` from the request header.
    pub(crate) id: Option<String>,
    pub(crate) software_name: String,
    pub(crate) software_version: String,
    pub(crate) address: String,
    pub(crate) port: String,
    /// Shows whether the client's connection is still open. The strong count drops to 0 when the
    /// connection closes.
    pub(crate) connection: Weak<()>,
}

/// Identifies a client by instance id and principal. Instance ids are not secret, so without the
/// principal one user could overwrite another user's metrics.
pub(super) type InstanceKey = (String, Arc<str>);

impl Client {
    pub(super) fn instance_key(&self) -> InstanceKey {
        (self.instance_id.clone(), self.principal.clone())
    }

    /// The total length of the strings that identify the client. The strings are shown with each of
    /// the client's series.
    pub(super) fn size_bytes(&self) -> usize {
        let id = self.id.as_deref().unwrap_or_default();
        let software = self.software_name.len() + self.software_version.len();
        self.instance_id.len() + self.principal.len() + id.len() + software
    }

    fn selector_value(&self, selector: Selector) -> Option<&str> {
        match selector {
            Selector::InstanceId => Some(&self.instance_id),
            Selector::ClientId => self.id.as_deref(),
            Selector::SoftwareName => Some(&self.software_name),
            Selector::SoftwareVersion => Some(&self.software_version),
            Selector::SourceAddress => Some(&self.address),
            Selector::SourcePort => Some(&self.port),
        }
    }
}

/// Which metrics a client must push, and how often.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MergedSubscription {
    /// The subscription id: a hash of the client's instance id, `metrics` and `interval_ms`.
    pub(crate) id: i32,
    /// Prefixes of metric names, or only `*` for all metrics.
    pub(crate) metrics: Vec<String>,
    pub(crate) interval_ms: u32,
}

impl MergedSubscription {
    /// Combines the subscriptions that match `client`. The client must push the metrics of every
    /// matching subscription. The shortest of the subscriptions' intervals applies, capped at the
    /// default interval.
    pub(super) fn new(subscriptions: &Subscriptions, client: &Client) -> Self {
        let mut metrics = BTreeSet::new();
        let mut interval_ms = INTERVAL_MS_DEFAULT;
        for subscription in &subscriptions.all {
            if subscription.matches(|selector| client.selector_value(selector)) {
                metrics.extend(subscription.metrics.iter().map(String::as_str));
                interval_ms = interval_ms.min(subscription.interval_ms);
            }
        }
        if metrics.contains(ALL_METRICS_WILDCARD) {
            metrics = [ALL_METRICS_WILDCARD].into();
        }
        let metrics: Vec<String> = metrics.into_iter().map(str::to_owned).collect();
        let text = format!("{},{interval_ms},{}", client.instance_id, metrics.join(","));
        Self {
            id: crc32fast::hash(text.as_bytes()).cast_signed(),
            metrics,
            interval_ms,
        }
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }

    pub(super) fn includes_metric(&self, name: &str) -> bool {
        let mut prefixes = self.metrics.iter();
        prefixes.any(|prefix| prefix == ALL_METRICS_WILDCARD || name.starts_with(prefix.as_str()))
    }
}
