//! Metrics of tiered storage and backups. A node without an object store has none of them.

use std::time::Duration;

use ottla_broker::duty::broker_in_charge;
use ottla_client::remote::{BackupStatus, BrokerStatus, RemoteStatus};
use ottla_storage::time::WallMillis;

use super::catalog::Metric;
use super::page::Page;
use crate::broker::Broker;
use crate::clock;

/// How many things are failing on this broker, or have failed in its last sweep.
pub(super) fn problem_count(status: &RemoteStatus) -> usize {
    let own = status.brokers.iter().map(|it| it.problems.len());
    let of_sweep = status.last_sweep.iter().map(|it| it.problems.len());
    own.chain(of_sweep).sum::<usize>() + usize::from(status.sweeps_held)
}

pub(super) fn of_node(
    page: &mut Page,
    status: &RemoteStatus,
    broker: &Broker,
    started: WallMillis,
) {
    page.set(Metric::RemoteProblems, problem_count(status));
    if let Some(own) = status.brokers.first() {
        of_transfers(page, own);
    }
    // A separate controller has no store, so it cannot report the figures of the cluster.
    if broker_in_charge(&broker.metadata.load()) == Some(broker.id) {
        page.set(Metric::RemoteSize, status.remote_bytes);
        page.set(Metric::RemoteInherited, status.inherited_bytes);
        of_backups(page, &status.backup, started);
    }
}

fn of_transfers(page: &mut Page, own: &BrokerStatus) {
    page.set(Metric::RemoteWaiting, own.waiting_segments);
    page.set(Metric::RemoteWaitingSize, own.waiting_bytes);
    page.set(
        Metric::RemoteWaitingAge,
        own.waiting_since_ms.map_or(Duration::ZERO, age),
    );
    page.set(Metric::RemoteCache, own.cache_bytes);
    page.set(Metric::RemoteUploaded, own.uploaded_bytes);
    page.set(Metric::RemoteDownloaded, own.downloaded_bytes);
    page.set(Metric::RemoteFailures, own.failed_requests);
    page.set(Metric::RemoteChecksumFailures, own.checksum_failures);
    for (operation, count) in [
        ("put", own.put_requests),
        ("get", own.get_requests),
        ("list", own.list_requests),
        ("delete", own.delete_requests),
    ] {
        page.add(Metric::RemoteRequests, &[&operation], count);
    }
}

fn of_backups(page: &mut Page, backup: &BackupStatus, started: WallMillis) {
    let newest = backup.newest.as_ref();
    if newest.is_none() && !backup.enabled {
        return;
    }
    let interval_ms = if backup.enabled {
        backup.interval_ms
    } else {
        0
    };
    page.set(Metric::BackupInterval, Duration::from_millis(interval_ms));
    page.set(Metric::Backups, backup.count);
    page.set(
        Metric::BackupAge,
        age(newest.map_or(started.as_millis(), |it| it.moment_ms)),
    );
    page.set(
        Metric::BackupLacksSecrets,
        newest.is_some_and(|it| it.lacks_secrets),
    );
}

fn age(since_ms: i64) -> Duration {
    let ms = clock::wall().as_millis().saturating_sub(since_ms);
    Duration::from_millis(ms.try_into().unwrap_or(0))
}
