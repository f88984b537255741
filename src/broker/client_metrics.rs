//! The metrics that clients push (KIP-714). This module holds the current subscriptions and each
//! client instance's latest values.
//!
//! - Threads that serve connections (data cores) never lock `instances`. They only check whether
//!   any subscription exists. The lock is taken by threads that may block, such as the threads for
//!   long requests and for HTTP pages.
//! - A payload is decompressed and decoded outside the lock.
//! - The values are kept only in this node's memory. If a client switches to another node, that
//!   node sums the client's deltas from 0.

mod account;
mod instances;
mod otlp;
mod series;
mod subscription;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use ottla_config::subscription::Subscription;
use ottla_metadata::{ConfigResource, MetadataDelta, MetadataImage};
use ottla_platform::sync::Mutex;
use ottla_security::shortened;
use ottla_telemetry::clients::ClientInstance;
use ottla_telemetry::clock;
use ottla_telemetry::holdings::{Holder, Kind, Size};

use instances::Instances;
pub(super) use instances::{Refusal, TelemetryPush};
pub(super) use subscription::Client;
use subscription::{MergedSubscription, Subscriptions};

/// One broker's subscriptions, and the metrics that clients have pushed to it.
#[derive(Debug)]
pub struct ClientMetrics {
    /// The maximum size of a pushed payload, in bytes (`telemetry.max.bytes`).
    size_max: usize,
    subscriptions: ArcSwap<Subscriptions>,
    instances: Mutex<Instances>,
    dropped_count: AtomicU64,
}

impl ClientMetrics {
    pub(super) fn new(size_max: u32) -> Self {
        Self {
            size_max: usize::try_from(size_max).unwrap_or(usize::MAX),
            subscriptions: ArcSwap::default(),
            instances: Mutex::default(),
            dropped_count: AtomicU64::new(0),
        }
    }

    pub(super) fn metadata_changed(&self, delta: &MetadataDelta, image: &MetadataImage) {
        let mut changed = delta.configs.iter();
        if !changed.any(|resource| matches!(resource, ConfigResource::ClientMetrics(_))) {
            return;
        }
        let all = image
            .configs()
            .subscriptions()
            .filter_map(|(name, configs)| {
                // Skip a subscription with invalid settings. This can happen although the
                // controller validates them, because the controller may run another release with
                // different rules.
                Subscription::new(configs)
                    .inspect_err(|error| {
                        tracing::error!(name, %error, "a subscription to client metrics has no \
                            effect, because its settings are invalid");
                    })
                    .ok()
            });
        self.subscriptions.store(Arc::new(Subscriptions {
            version: image.version(),
            all: all.collect(),
        }));
    }

    pub(super) fn has_subscriptions(&self) -> bool {
        !self.subscriptions.load().all.is_empty()
    }

    /// Tells a client which metrics to push, and how often.
    pub(super) fn subscribe(&self, client: Client) -> Result<Arc<MergedSubscription>, Refusal> {
        let mut instances = self.instances.lock();
        instances.subscribe(clock::mono(), &self.subscriptions.load(), client)
    }

    /// Validates, decodes and stores a client's push.
    pub(super) fn handle_push(
        &self,
        client: Client,
        holder: &Holder,
        push: &TelemetryPush<'_>,
    ) -> Result<(), Refusal> {
        let key = client.instance_key();
        let merged_subscription = {
            let mut instances = self.instances.lock();
            let subscriptions = self.subscriptions.load();
            instances.admit_push(clock::mono(), &subscriptions, client, push, self.size_max)?
        };
        let (points, unread_count) =
            otlp::decode_points(push, self.size_max, &merged_subscription)?;
        let account = Box::new(holder.hold(Kind::MetricSeries, Size::ZERO));
        let dropped_count = unread_count
            + self
                .instances
                .lock()
                .store_points(clock::wall(), &key, points, account);
        self.dropped_count
            .fetch_add(dropped_count, Ordering::Relaxed);
        Ok(())
    }

    /// Drops expired client instances. Telemetry requests and scrapes do that too, but they may
    /// never arrive. This may block on a lock, so do not call it on a thread that serves
    /// connections.
    pub(super) fn expire_instances(&self) {
        self.instances
            .lock()
            .drop_expired(clock::mono(), &self.subscriptions.load());
    }

    /// Returns the client instances that have metrics on this node, sorted by instance id. This may
    /// block on a lock, so do not call it on a thread that serves connections.
    pub fn snapshot(&self) -> Vec<ClientInstance> {
        let pushed = {
            let mut instances = self.instances.lock();
            instances.collect_live_series(clock::mono(), &self.subscriptions.load())
        };
        let shown = pushed
            .into_iter()
            .map(|(client, at, series)| ClientInstance {
                instance_id: client.instance_id.clone(),
                client_id: client.id.clone().unwrap_or_default(),
                principal: shortened(&client.principal).to_owned(),
                host: client.address.clone(),
                software: format!("{} {}", client.software_name, client.software_version),
                pushed_at_ms: at.as_millis(),
                metrics: series.metrics(),
            });
        shown.collect()
    }

    /// How many pushed data points were dropped because of a limit on memory, on the number of
    /// series, or on names and labels.
    pub fn dropped_count(&self) -> u64 {
        self.dropped_count.load(Ordering::Relaxed)
    }
}
