//! The requests behind `ottla remote` and `ottla backup`.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use ottla_cli_base::output::printable;
use ottla_cli_base::say;
use ottla_cli_base::waiting::Waiting;
use ottla_client::remote::{Action, Job, Receipt, RemoteStatus, Ticket};
use ottla_client::{Client, ClientError, RETRY_BACKOFF, told};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_remote::DescribeRemoteRequest;
use ottla_wire::messages::manage_remote::ManageRemoteRequest;
use tokio::time::{Instant, sleep};

use super::problems::failures;

/// An action waits for the backup or the sweep that is running.
pub(crate) const ACTION_WITHIN: Duration = Duration::from_hours(1);

const CHECK_WITHIN: Duration = Duration::from_secs(5);

const UNREADABLE: &str = "the broker's answer about the object store cannot be read";

/// The broker does not know these requests.
#[derive(Debug, thiserror::Error)]
#[error("{0} does not support this command, because it is Apache Kafka or an older ottla")]
pub(crate) struct Unsupported(String);

/// Asks any broker for the status of the whole cluster.
pub(crate) async fn status(client: &mut Client) -> Result<RemoteStatus> {
    let request = DescribeRemoteRequest {};
    let answer = client.call_any(&request).await.map_err(explain)?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref()).map_err(explain)?;
    serde_json::from_slice(&response.status).context(UNREADABLE)
}

/// Like [`checked_status`], but fails if the cluster has no object store.
pub(crate) async fn status_of_store(client: &mut Client) -> Result<RemoteStatus> {
    let status = checked_status(client).await?;
    if !status.configured && status.url.is_none() {
        bail!("the cluster has no object store: set remote.storage.url on all nodes");
    }
    Ok(status)
}

/// Like [`status`], but waits briefly for a broker that is still checking for missing objects after
/// a restart or a failover.
pub(crate) async fn checked_status(client: &mut Client) -> Result<RemoteStatus> {
    let deadline = Instant::now() + CHECK_WITHIN.min(client.timeout());
    loop {
        let status = status(client).await?;
        let is_starting = status.checking || (status.configured && status.url.is_none());
        if !is_starting || !failures(&status).is_empty() {
            return Ok(status);
        }
        if Instant::now() >= deadline {
            say(
                "not checked: the cluster is still looking for missing objects after a restart or a failover",
            );
            return Ok(status);
        }
        sleep(RETRY_BACKOFF).await;
    }
}

/// Starts a job and waits until it has succeeded. `noun` names the job in messages.
pub(crate) async fn run_job(
    client: &mut Client,
    action: &str,
    noun: &str,
    within: Duration,
) -> Result<Job> {
    let ticket = start(client, action).await?;
    let mut waiting = Waiting::new(within);
    loop {
        let reason = match status(client).await {
            Ok(status) => match progress(status, &ticket, noun)? {
                Progress::Done(job) => return Ok(*job),
                Progress::Waiting(reason) => reason,
            },
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_transient) => {
                error.to_string()
            }
            Err(error) => return Err(error),
        };
        if !waiting.pause(&reason).await {
            bail!(
                "the --within timeout has expired, and {reason}; the {noun} was not cancelled, \
                 and `ottla remote status` will show it if it succeeds"
            );
        }
    }
}

/// Runs an action that answers with a receipt, and prints its warnings.
pub(crate) async fn act(
    client: &mut Client,
    action: &Action,
    noun: &str,
    within: Duration,
) -> Result<Receipt> {
    let receipt = run_job(client, &serde_json::to_string(action)?, noun, within)
        .await?
        .receipt
        .context(UNREADABLE)?;
    for warning in &receipt.warnings {
        say(&format!("warning: {}", printable(warning)));
    }
    Ok(receipt)
}

async fn start(client: &mut Client, action: &str) -> Result<Ticket> {
    let request = ManageRemoteRequest {
        action: action.into(),
    };
    let answer = client.call_any(&request).await.map_err(explain)?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref()).map_err(explain)?;
    serde_json::from_slice(&response.ticket).context(UNREADABLE)
}

enum Progress {
    Waiting(String),
    Done(Box<Job>),
}

fn progress(status: RemoteStatus, ticket: &Ticket, noun: &str) -> Result<Progress> {
    let broker = ticket.broker;
    match status.jobs.into_iter().find(|job| job.id == ticket.id) {
        Some(Job {
            error: Some(error),
            backup: None,
            ..
        }) => bail!("the {noun} failed: {error}"),
        Some(job)
            if job.backup.is_some()
                || job.sweep.is_some()
                || job.verification.is_some()
                || job.receipt.is_some() =>
        {
            Ok(Progress::Done(Box::new(job)))
        }
        Some(_) => Ok(Progress::Waiting(format!(
            "broker {broker} is running the {noun}"
        ))),
        None if status.silent_brokers.contains(&broker) => Ok(Progress::Waiting(format!(
            "broker {broker}, which runs the {noun}, does not answer"
        ))),
        None => bail!(
            "broker {broker} stopped or restarted before it confirmed the {noun}; run the command again"
        ),
    }
}

fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::NoCommonVersion { address, .. } => Unsupported(address.to_string()).into(),
        // Brokers use this code for most refusals, so it adds nothing to the message.
        ClientError::Told {
            code: ErrorCode::InvalidRequest,
            message,
        } => anyhow!(message),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outcome_of_the_own_job_ends_the_wait() {
        let ticket = Ticket {
            id: "a".to_owned(),
            broker: 1,
        };
        let is_done = |json| {
            let found = progress(serde_json::from_str(json).unwrap(), &ticket, "backup");
            found.ok().map(|it| matches!(it, Progress::Done(_)))
        };
        assert_eq!(
            is_done(r#"{"jobs": [{"id": "a", "backup": {}}]}"#),
            Some(true)
        );
        assert_eq!(is_done(r#"{"jobs": [{"id": "a"}]}"#), Some(false));
        assert_eq!(is_done(r#"{"silent_brokers": [1]}"#), Some(false));
        assert_eq!(is_done(r#"{"jobs": [{"id": "a", "error": "no"}]}"#), None);
        assert_eq!(is_done(r#"{"jobs": [{"id": "b", "backup": {}}]}"#), None);
    }
}
