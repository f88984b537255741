//! What needs an operator, according to the status of the object store.

use anyhow::{Result, bail};
use ottla_client::remote::RemoteStatus;

use crate::embedded;
use crate::value::{age_ms, span};

const NO_STORE: &str = "the cluster has no object store: start all brokers with remote.storage.url";

pub(crate) const LACKS_SECRETS: &str = "the newest backup leaves out users and passwords: start all brokers with backup.passphrase to include them";

/// Whether the cluster has a store, or a broker is trying to use one.
pub(crate) fn is_configured(status: &RemoteStatus) -> bool {
    status.url.is_some() || status.brokers.iter().any(|it| !it.problems.is_empty())
}

/// The problems of transfers and sweeps.
pub(crate) fn of_store(status: &RemoteStatus) -> Vec<String> {
    if !is_configured(status) {
        return vec![NO_STORE.to_owned()];
    }
    let mut found = Vec::new();
    for one in &status.brokers {
        found.extend(
            one.problems
                .iter()
                .map(|it| format!("broker {}: {it}", one.broker)),
        );
    }
    found.extend(
        status
            .silent_brokers
            .iter()
            .map(|it| format!("broker {it} does not answer")),
    );
    if status.sweeps_held {
        found.push("nothing has been deleted from the store since the quorum was recovered: check `ottla remote sweep --dry-run`, then run `ottla remote sweep`".to_owned());
    }
    found.extend(status.last_sweep.iter().flat_map(|it| it.problems.clone()));
    found
}

/// Why a restore would lose more than the operator expects.
pub(crate) fn of_backups(status: &RemoteStatus) -> Vec<String> {
    if !is_configured(status) {
        return vec![NO_STORE.to_owned()];
    }
    let backup = &status.backup;
    let advice = match &backup.error {
        Some(error) => error.clone(),
        None if status.inherited_bytes > 0 => "the restored cluster has to copy its tiered records first, as `ottla remote status` shows".to_owned(),
        None if backup.running => "one is running now".to_owned(),
        None if backup.enabled => "run `ottla backup now`".to_owned(),
        None => "run `ottla backup now`, or start all brokers with backup.enable=true".to_owned(),
    };
    let Some(newest) = &backup.newest else {
        return vec![format!("there is no backup yet; {advice}")];
    };
    let (mut found, age) = (Vec::new(), age_ms(newest.moment_ms));
    if age > backup.interval_ms.saturating_mul(2) {
        found.push(format!(
            "the newest backup is {} old, which is more than twice backup.interval.ms; {advice}",
            span(age)
        ));
    }
    found.extend(newest.lacks_secrets.then(|| LACKS_SECRETS.to_owned()));
    found
}

/// Fails a command that has printed its report. The console shows the report, and has no use for an exit code.
pub(crate) fn fail_on(problems: &[String]) -> Result<()> {
    if !problems.is_empty() && !embedded::is_inside_node() {
        bail!(problems.join("\nerror: "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_client::remote::BackupInfo;
    use ottla_telemetry::clock;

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
