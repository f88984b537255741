//! Finds out when this broker has synced what it acknowledged before the coordinators' topics began
//! to wait for the disk (decision 0059).

use std::sync::Arc;

use super::Checkups;
use super::links::TICK;
use crate::broker::Broker;
use crate::metadata::MetadataImage;

pub(super) async fn run(checkups: Arc<Checkups>) {
    let broker = &checkups.broker;
    let mut applied = broker.applied.subscribe();
    let mut was_recorded = true;
    loop {
        let version = *applied.borrow_and_update();
        let image = broker.metadata.image();
        let topics = || image.topics_inheriting_durability();
        let is_recorded = topics().all(|topic| image.has_synced(topic.id(), broker.id));
        if is_recorded && !was_recorded {
            for topic in topics().map(|it| it.name()) {
                tracing::info!(%topic, "an internal topic waits for the disk like a user's topic, and its earlier records are synced");
            }
        }
        was_recorded = is_recorded;
        if !is_recorded && version == image.version() && may_report(broker, &image) {
            tokio::select! {
                () = await_flushes(broker, &image) => *checkups.synced_in.lock() = Some(version),
                Ok(()) = applied.changed() => continue,
            }
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Only the registered process may report, because the controller does not know yet whether its
/// predecessor has crashed. A single broker has no elections that need the report.
fn may_report(broker: &Broker, image: &MetadataImage) -> bool {
    let registration = image.brokers().find(broker.id);
    let has_others = image.brokers().iter().any(|it| it.id != broker.id);
    has_others && registration.is_some_and(|it| Some(it.epoch) == broker.epoch())
}

/// Waits until the logs have flushed the records that they have now. The replicas request these
/// flushes by themselves.
async fn await_flushes(broker: &Broker, image: &MetadataImage) {
    let mut waiting = Vec::new();
    for topic in image.topics_inheriting_durability() {
        let replicas = topic
            .partitions()
            .filter_map(|(index, _)| broker.replicas.find(topic.id(), index));
        waiting.extend(replicas.map(|replica| (replica, None)));
    }
    loop {
        for (replica, mut end) in std::mem::take(&mut waiting) {
            let unflushed = replica.unflushed_offsets().await;
            let is_flushed =
                unflushed.is_some_and(|it| it.is_empty() || it.start >= *end.get_or_insert(it.end));
            if !is_flushed {
                waiting.push((replica, end));
            }
        }
        if waiting.is_empty() {
            return;
        }
        tokio::time::sleep(TICK).await;
    }
}
