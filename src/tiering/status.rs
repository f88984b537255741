//! Builds the answer to `DescribeRemote`, which the metrics and the health check use too.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_broker::duty::broker_in_charge;
use ottla_client::remote::{BackupInfo, BackupStatus, BrokerStatus, RemoteStatus, StoredBackup};
use ottla_config::BackupConfig;
use ottla_metadata::BrokerId;
use ottla_metadata::feature::Feature;
use ottla_metadata::remote::BackupRef;
use ottla_remote::backup::Backup;

use super::problems::Subject;
use super::steps::{Step, parsed};
use super::{Agent, sweeps};

const fn info(backup: &BackupRef) -> BackupInfo {
    BackupInfo {
        moment_ms: backup.object.number,
        bytes: backup.bytes,
        lacks_secrets: backup.lacks_secrets,
        lacks: Vec::new(),
    }
}

pub(super) fn described(backup: &Backup) -> BackupInfo {
    BackupInfo {
        moment_ms: backup.moment_ms,
        bytes: backup.bytes(),
        lacks_secrets: backup.lacks_secrets,
        lacks: backup.lacks.clone(),
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The status according to the metadata and this broker's own state.
pub(super) fn of_broker(agent: &Agent) -> RemoteStatus {
    let image = agent.image();
    let config = &agent.broker.config.remote;
    let traffic = &agent.traffic;
    let remote = image.remote();
    let store = image.remote().store().cloned().unwrap_or_default();
    let mut own = BrokerStatus {
        broker: agent.broker.id.get(),
        cache_bytes: agent.broker.remote.cache().bytes(),
        uploaded_bytes: traffic.uploaded_bytes.get(),
        downloaded_bytes: traffic.downloaded_bytes.get(),
        put_requests: traffic.puts.get(),
        get_requests: traffic.gets.get(),
        list_requests: traffic.lists.get(),
        delete_requests: traffic.deletes.get(),
        failed_requests: traffic.failures.get(),
        checksum_failures: agent
            .connection
            .borrow()
            .as_ref()
            .map_or(0, |it| it.bucket.checksum_failures.get()),
        problems: agent.problems.shown(),
        ..BrokerStatus::default()
    };
    let unreadable = agent.unreadable.problems(agent);
    own.problems
        .extend(unreadable.into_iter().map(|it| it.message));
    agent.lanes.report(agent, &mut own);
    let mut status = RemoteStatus {
        url: config
            .url
            .as_ref()
            .zip(store.id)
            .map(|(url, id)| format!("{}/{id}", url.trim_end_matches('/'))),
        remote_bytes: remote.bytes(),
        restored_from: store
            .origin
            .filter(|_| remote.inherited_bytes() > 0)
            .map(|it| it.url),
        inherited_bytes: remote.inherited_bytes(),
        checking: sweeps::is_check_due(agent),
        sweeps_held: store.is_held,
        backup: BackupStatus {
            enabled: config.backup.is_enabled,
            interval_ms: millis(config.backup.interval),
            retention_ms: BackupConfig::retention(&agent.broker.config.values).map(millis),
            count: remote.backups().count() as u64,
            oldest: remote.backups().next().map(info),
            newest: remote.backups().last().map(info),
            verified_at_ms: agent.verifier.ended_ms.get(),
            error: agent.problems.of(Subject::Backup),
            ..BackupStatus::default()
        },
        brokers: vec![own],
        configured: config.url.is_some(),
        restoring: image
            .restoring_topics()
            .map(|(it, _)| it.name().to_string())
            .collect(),
        stored_backups: remote
            .backups()
            .map(|it| StoredBackup {
                moment_ms: it.object.number,
                bytes: Some(it.bytes),
                ..StoredBackup::default()
            })
            .collect(),
        ..RemoteStatus::default()
    };
    agent.scheduler.report(&mut status);
    status
}

/// The status from the broker in charge, combined with the activity of all other brokers.
pub(super) async fn of_cluster(agent: &Agent) -> RemoteStatus {
    let mut status = of_broker(agent);
    let ids = agent.live_brokers();
    if !agent.image().supports(Feature::Remote) {
        return status;
    }
    let mut brokers = Vec::new();
    let mut jobs = Vec::new();
    let mut silent_brokers = Vec::new();
    // A topic counts as restoring while any broker says so, because it accepts writes only once its
    // leaders know that the restore is complete.
    let mut restoring = BTreeSet::from_iter(status.restoring.clone());
    for (id, answer) in ids.iter().zip(agent.send_step(&ids, &Step::Status).await) {
        let Ok(mut other) = answer.and_then(|json| parsed::<RemoteStatus>(&json)) else {
            silent_brokers.push(id.get());
            continue;
        };
        brokers.append(&mut other.brokers);
        jobs.append(&mut other.jobs);
        restoring.extend(other.restoring.drain(..));
        if broker_in_charge(&agent.image()) == Some(*id) && other.url.is_some() {
            status = other;
        }
    }
    let image = agent.image();
    let excluded = image
        .topics()
        .iter_by_name()
        .filter(|it| image.is_excluded_from_backups(it.id()));
    status.backup.excluded_topics = excluded.map(|it| it.name().to_string()).collect();
    let registered = image.brokers().iter().map(|it| it.id);
    let down = registered.filter(|id| !ids.contains(id));
    let down_brokers = down.map(BrokerId::get).collect();
    RemoteStatus {
        brokers,
        silent_brokers,
        down_brokers,
        jobs,
        restoring: Vec::from_iter(restoring),
        ..status
    }
}
