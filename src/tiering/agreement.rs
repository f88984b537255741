//! Compares this broker's backup settings with those of the broker in charge. A difference would
//! otherwise show only after a failover, or when a backup cannot be decrypted.

use ottla_broker::duty::broker_in_charge;
use ottla_config::BackupConfig;
use ottla_remote::{Error, Result};

use super::steps::{Step, parsed};
use super::{Agent, local_error, run_blocking};

/// The names of the backup settings, each with a text for comparing its value between brokers. The
/// passphrase is represented by its fingerprint.
pub(super) async fn settings(agent: &Agent) -> Result<Vec<(String, String)>> {
    let config = &agent.broker.config.remote.backup;
    let connection = agent.connection()?;
    let passphrase = config.passphrase.clone();
    let id = connection.id.clone();
    let fingerprint = connection
        .fingerprint
        .get_or_try_init(|| {
            run_blocking(move || {
                Ok(passphrase.map(|it| ottla_remote::fingerprint(it.expose(), &id)))
            })
        })
        .await?;
    let all: [(&str, &dyn std::fmt::Debug); 4] = [
        ("backup.enable", &config.is_enabled),
        ("backup.interval.ms", &config.interval.as_millis()),
        (
            "backup.retention.ms",
            &BackupConfig::retention(&agent.broker.config.values).map(|it| it.as_millis()),
        ),
        ("backup.passphrase", fingerprint),
    ];
    Ok(all
        .map(|(name, value)| (name.to_owned(), format!("{value:?}")))
        .into())
}

pub(super) async fn check(agent: &Agent) -> Result<()> {
    let Some(other) = broker_in_charge(&agent.image())
        .filter(|it| *it != agent.broker.id && agent.connection().is_ok())
    else {
        return Ok(());
    };
    let own = settings(agent).await?;
    let answer = agent
        .send_step(&[other], &Step::Settings)
        .await
        .pop()
        .and_then(Result::ok);
    let theirs: Vec<(String, String)> = parsed(&answer.ok_or(Error::Outdated)?)?;
    let differing: Vec<_> = own
        .iter()
        .filter(|it| !theirs.contains(it))
        .map(|(name, _)| name.as_str())
        .collect();
    if differing.is_empty() {
        return Ok(());
    }
    Err(local_error(format!(
        "this broker and broker {other} differ in {}: give all brokers the same backup settings, \
         because any of them may have to make the backups",
        differing.join(", ")
    )))
}
