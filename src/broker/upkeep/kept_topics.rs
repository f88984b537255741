//! Purges *kept* topics, which have been deleted but can still be restored (decision 0032).
//!
//! - The controller's node purges a kept topic when its restore period has expired.
//! - A broker whose disk is filling up asks the controller to purge the oldest kept topics on that
//!   disk.
//! - After a restore, the controller's node writes the markers of transactions that ended while the
//!   topic was deleted.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::agreement;
use ottla_config::keys::broker_keys;
use ottla_controller::command::AlterKeptTopics;
use ottla_controller::decide::expired_deletions;
use ottla_metadata::MetadataImage;
use ottla_metadata::image::Deletion;
use ottla_metadata::mirror::DELETE_PROTECTION;
use ottla_replica::{ReplicaKey, Replicas};
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::Request;
use ottla_wire::messages::purge_topic::PurgeTopicRequest;

use crate::Broker;
use crate::request::partitions::await_metadata_applied;
use crate::transactions::write_deferred_markers;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::kept_topics";

/// How often to check whether a deleted topic's restore period has expired. A metadata change also
/// triggers a check.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before retrying to write a restored topic's missing transaction markers.
const MARKER_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often free disk space is checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before a directory is checked again, if a purge was under way.
const DISK_RECHECK_PAUSE: Duration = Duration::from_millis(100);
/// A purge that outlasts so many attempts must not delay the other directories any longer.
const DISK_CHECK_ATTEMPTS_MAX: u32 = 10;
/// How long a purge may take to reach this broker's metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the controller may take to alter a deleted or restored topic.
const CONTROLLER_TIMEOUT_MS: i32 = 5000;

/// Runs the tasks of this module, purging deleted topics and writing missing markers, until the
/// node stops. Requires a `LocalSet`.
pub async fn run(broker: Arc<Broker>) {
    tokio::join!(
        maintain_kept_topics(&broker),
        purge_when_disks_fill(&broker)
    );
}

/// Purges the kept topics that have expired, and writes the deferred transaction markers.
async fn maintain_kept_topics(broker: &Arc<Broker>) {
    let mut versions = broker.metadata.versions();
    loop {
        let mut pause = EXPIRY_CHECK_INTERVAL;
        let quorum = broker.admin.quorum.metrics();
        if quorum.leader == Some(quorum.node) {
            let now = clock::expiry();
            if expired_deletions(&broker.metadata.load(), now).count() > 0 {
                let controller = &broker.admin.controller;
                // Ignore a failure, because the next iteration tries again.
                let _ = controller
                    .alter_kept_topics(AlterKeptTopics::Expire(now))
                    .await;
            }
            if write_deferred_markers(broker).await {
                pause = MARKER_RETRY_PAUSE;
            }
        }
        if broker.metadata.load().deletions().is_empty() {
            pause = Duration::MAX;
        }
        if let Ok(Err(_)) = tokio::time::timeout(pause, versions.changed()).await {
            return;
        }
    }
}

async fn purge_when_disks_fill(broker: &Arc<Broker>) {
    loop {
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        // Directories can share a disk or a topic, so each is measured after the purges for the
        // previous one.
        for dir in broker.replicas.directories() {
            for _ in 0..DISK_CHECK_ATTEMPTS_MAX {
                let Some(deletions) = try_select_topics(broker, dir).await else {
                    tokio::time::sleep(DISK_RECHECK_PAUSE).await;
                    continue;
                };
                for deletion in deletions {
                    purge_topic_to_free_disk_space(broker, dir, &deletion).await;
                }
                break;
            }
        }
    }
}

/// The topics to purge for `dir`. Returns `None` while a purge is under way, whichever node has asked
/// for it, because its bytes would count neither as kept nor as free.
async fn try_select_topics(broker: &Arc<Broker>, dir: &Arc<LogDir>) -> Option<Vec<Arc<Deletion>>> {
    let image = broker.metadata.image();
    if kept_topics(&image).next().is_none() || !broker.replicas.answers(dir) {
        return Some(Vec::new());
    }
    if !await_metadata_applied(broker, image.version()).await {
        return None;
    }
    let broker = Arc::clone(broker);
    let dir = Arc::clone(dir);
    let select = move || {
        let lacking = bytes_lacking(&broker, &image, &dir)?;
        let size = |deletion: &Deletion| size_in_directory(&dir, deletion);
        let selected = topics_to_purge(&image, lacking, size);
        let latest = broker.metadata.image();
        let is_still_kept = |it: &Arc<Deletion>| latest.existing_or_kept(it.id).is_some();
        kept_topics(&image).all(is_still_kept).then_some(selected)
    };
    tokio::task::spawn_blocking(select).await.ok()?
}

fn kept_topics(image: &MetadataImage) -> impl Iterator<Item = &Arc<Deletion>> {
    image.deletions().iter().filter(|it| it.topic.is_some())
}

/// How many bytes must be purged from `dir`, or `None` if files on its disk are being deleted.
fn bytes_lacking(broker: &Broker, image: &MetadataImage, dir: &Arc<LogDir>) -> Option<u64> {
    let percent = agreement::value(
        &broker.config_layers(image, None),
        image,
        broker_keys::DELETE_TOPIC_RETENTION_FREE_PERCENT.name,
    );
    let mut hidden = 0;
    for other in broker.replicas.directories() {
        if broker.replicas.answers(other) && may_share_disk(dir, other) {
            if other.has_pending_deletion() {
                return None;
            }
            hidden += other.bytes_freed_but_hidden();
        }
    }
    // Read the free space last. Space that appears meanwhile then counts twice, which only delays a
    // purge.
    let lacking = dir.bytes_to_free(percent.parse().unwrap_or(0));
    if dir.is_disk_full() {
        return Some(lacking);
    }
    let lacking = lacking.saturating_sub(hidden);
    if lacking == 0 || purgeable_topics(image).next().is_none() {
        return Some(0);
    }
    Some(lacking.saturating_sub(dir.bytes_reserved_ahead()))
}

/// Compares sizes, because the subvolumes of one btrfs have different device numbers. Mistaking two
/// disks for one only delays a purge until the other disk's freed space appears.
fn may_share_disk(one: &Arc<LogDir>, other: &Arc<LogDir>) -> bool {
    let size = |dir: &LogDir| dir.space().ok().map(|space| space.total);
    Arc::ptr_eq(one, other) || size(one) == size(other)
}

fn size_in_directory(dir: &LogDir, deletion: &Deletion) -> u64 {
    let partitions = deletion.topic.iter().flat_map(|topic| topic.partitions());
    let keys = partitions.map(|(partition, _)| ReplicaKey {
        topic: deletion.id,
        partition,
    });
    keys.map(|key| dir.size_on_disk(Replicas::log_key(key)))
        .sum()
}

/// The kept topics without delete protection.
fn purgeable_topics(image: &MetadataImage) -> impl Iterator<Item = &Arc<Deletion>> {
    kept_topics(image).filter(|it| {
        image
            .topic_overrides(it.id)
            .and_then(|all| all.get(DELETE_PROTECTION))
            .is_none_or(|value| value != "true")
    })
}

/// Selects the topics whose removal would free `lacking` bytes, in the order of their deletion.
/// Topics with delete protection are never selected, even if the target is then missed.
fn topics_to_purge(
    image: &MetadataImage,
    mut lacking: u64,
    size: impl Fn(&Deletion) -> u64,
) -> Vec<Arc<Deletion>> {
    let mut deletions: Vec<_> = purgeable_topics(image).cloned().collect();
    deletions.sort_by_key(|deletion| deletion.deleted_at);
    deletions.retain(|deletion| {
        let freed = if lacking > 0 { size(deletion) } else { 0 };
        lacking = lacking.saturating_sub(freed);
        freed > 0
    });
    deletions
}

async fn purge_topic_to_free_disk_space(broker: &Broker, dir: &LogDir, deletion: &Deletion) {
    let request = PurgeTopicRequest {
        topic_id: deletion.id.uuid(),
        name: deletion.name.to_string().into(),
        timeout_ms: CONTROLLER_TIMEOUT_MS,
    };
    let change = AlterKeptTopics::Purge(deletion.id, clock::wall());
    let asked = alter_deleted_topic(broker, change, request, |_| true, |told| told.error_code);
    let topic = &deletion.name;
    let dir = dir.path().display();
    match asked.await {
        Ok(code) if !code.is_error() => {
            tracing::warn!(
                target: LOG_TARGET,
                %topic,
                %dir,
                "a deleted topic was purged early, because less than \
                 delete.topic.retention.free.percent of the disk is free"
            );
            await_purge_in_metadata(broker, deletion).await;
        }
        answer => {
            let error = answer.map_or_else(|reason| reason, |code| code.to_string());
            tracing::info!(
                target: LOG_TARGET,
                %topic,
                %dir,
                error,
                "could not purge a deleted topic to free the disk"
            );
        }
    }
}

/// The controller's answer can arrive before its metadata, and the next check must know of the purge.
async fn await_purge_in_metadata(broker: &Broker, deletion: &Deletion) {
    let mut versions = broker.metadata.versions();
    let is_kept = || {
        broker
            .metadata
            .load()
            .deletions()
            .kept(deletion.id)
            .is_some()
    };
    let purged = async { while is_kept() && versions.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(METADATA_TIMEOUT, purged).await;
}

/// Asks the controller to alter a deleted or restored topic. `change` and `request` are two forms
/// of the same operation.
///
/// In a cluster, the broker sends `request` to its own listener, from which the request is
/// forwarded to the controller. A single node has no credentials for its own listener, so it
/// submits `change` directly to the local controller.
pub(crate) async fn alter_deleted_topic<R: Request + Send + 'static>(
    broker: &Broker,
    change: AlterKeptTopics,
    request: R,
    is_wanted: impl Fn(&MetadataImage) -> bool,
    code: impl FnOnce(R::Response<'_>) -> ErrorCode,
) -> Result<ErrorCode, String> {
    if broker.config.is_clustered() {
        return broker.ask_peer(broker.id, request, is_wanted, code).await;
    }
    let altered = broker.admin.controller.alter_kept_topics(change);
    tokio::time::timeout(
        Duration::from_millis(CONTROLLER_TIMEOUT_MS.unsigned_abs().into()),
        altered,
    )
    .await
    .map_err(|_| "the controller does not answer")?
    .map_err(|error| error.to_string())?
    .map_err(|refusal| refusal.to_string())?;
    broker.wait_until_metadata_applied().await;
    Ok(ErrorCode::None)
}
