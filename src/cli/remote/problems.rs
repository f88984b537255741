//! Derives from the object store's status the problems that need an operator.

use anyhow::{Result, bail};
use ottla_client::remote::RemoteStatus;
use ottla_telemetry::clock;
use ottla_telemetry::listing::listed;

use ottla_cli_base::embedded;
use ottla_cli_base::value::{age_ms, span};

const NO_STORE: &str = "the cluster has no object store: start all brokers with remote.storage.url";

pub(crate) const LACKS_SECRETS: &str = "the newest backup leaves out users and passwords: start \
    all brokers with backup.passphrase to include them";

/// Whether the cluster has a store, or a broker is trying to use one.
pub(crate) fn is_configured(status: &RemoteStatus) -> bool {
    status.url.is_some() || status.brokers.iter().any(|it| !it.problems.is_empty())
}

fn no_store(status: &RemoteStatus) -> String {
    let starting = "the cluster has no prefix in its object store yet: wait until all nodes run, \
        and run `ottla cluster upgrade` if an older release created the cluster";
    if status.configured {
        starting
    } else {
        NO_STORE
    }
    .to_owned()
}

/// The brokers' notes, which are not failures.
pub(crate) fn notes(status: &RemoteStatus) -> Vec<String> {
    let restoring = status
        .restoring
        .iter()
        .map(|it| format!("the topic {it} is being restored from a backup"));
    status
        .brokers
        .iter()
        .flat_map(|it| it.notes.clone())
        .chain(restoring)
        .collect()
}

/// The failures that the brokers and the last sweep report. Backups share their objects with each
/// other and with tiered topics, so any of these failures may prevent a restore.
pub(crate) fn failures(status: &RemoteStatus) -> Vec<String> {
    let of_brokers = status.brokers.iter().flat_map(|one| {
        one.problems
            .iter()
            .map(|it| format!("broker {}: {it}", one.broker))
    });
    let of_sweep = status.last_sweep.iter().flat_map(|it| it.problems.clone());
    of_brokers.chain(of_sweep).collect()
}

/// The problems of transfers and sweeps.
pub(crate) fn of_store(status: &RemoteStatus) -> Vec<String> {
    if !is_configured(status) {
        return vec![no_store(status)];
    }
    let mut found = failures(status);
    found.extend(
        status
            .silent_brokers
            .iter()
            .map(|it| format!("broker {it} does not answer")),
    );
    if status.sweeps_held {
        found.push(
            "nothing has been deleted from the store since the quorum was recovered: check \
             `ottla remote sweep --dry-run`, then run `ottla remote sweep`"
                .to_owned(),
        );
    }
    found
}

/// The problems of the newest backup, other than [`failures`].
pub(crate) fn of_backups(status: &RemoteStatus) -> Vec<String> {
    if !is_configured(status) {
        return vec![no_store(status)];
    }
    let backup = &status.backup;
    let advice = match &backup.error {
        Some(_) => "the last attempt has failed",
        None if status.inherited_bytes > 0 => {
            "the restored cluster has to copy its tiered records first, as `ottla remote status` shows"
        }
        None if backup.running => "one is running now",
        None if backup.enabled => "run `ottla backup now`",
        None => "run `ottla backup now`, or start all brokers with backup.enable=true",
    };
    let mut found = Vec::from_iter(backup.partial.as_ref().map(|it| {
        format!(
            "the latest backup, {}, is partial and lacks {}",
            it.moment_ms,
            listed(&it.lacks)
        )
    }));
    let Some(newest) = &backup.newest else {
        let kind = if status.stored_backups.is_empty() {
            "backup yet"
        } else {
            "complete backup in the metadata, but `ottla backup list` shows those in the store"
        };
        found.push(format!("there is no {kind}; {advice}"));
        return found;
    };
    let age = age_ms(newest.moment_ms);
    if backup.is_overdue(clock::wall().as_millis()) {
        found.push(format!(
            "the newest backup is {} old, which is more than twice backup.interval.ms; {advice}",
            span(age)
        ));
    }
    let stored = status
        .stored_backups
        .iter()
        .find(|it| it.moment_ms == newest.moment_ms);
    if let Some(damage) = stored.and_then(|it| it.damage.as_ref()) {
        found.push(format!(
            "the newest backup, {}, is damaged, because {damage}; {advice}",
            newest.moment_ms
        ));
    }
    found.extend(newest.lacks_secrets.then(|| LACKS_SECRETS.to_owned()));
    found
}

/// Fails a command that has printed its report. The console shows the report, and has no use for an
/// exit code.
pub(crate) fn fail_on(problems: &[String]) -> Result<()> {
    if !problems.is_empty() && !embedded::is_inside_node() {
        bail!(problems.join("\nerror: "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_client::remote::BackupInfo;

    use super::*;

    #[test]
    fn a_backup_must_exist_be_recent_and_be_complete() {
        let mut status = RemoteStatus::default();
        assert_eq!(of_backups(&status), [NO_STORE]);
        status.url = Some("file:///a".to_owned());
        status.backup.interval_ms = 3_600_000;
        assert!(of_backups(&status)[0].contains("no backup yet"));
        let mut with = |minutes: i64, lacks_secrets| {
            let moment_ms = clock::wall().as_millis() - minutes * 60_000;
            status.backup.newest = Some(BackupInfo {
                lacks: Vec::new(),
                moment_ms,
                bytes: 1,
                lacks_secrets,
            });
            of_backups(&status)
        };
        assert!(with(90, false).is_empty());
        assert_eq!(with(90, true), [LACKS_SECRETS]);
        assert!(with(180, false)[0].contains("is 3h old"));
    }
}
