//! `ottla cluster health`: reports the cluster's health as an exit code and a line that says what
//! is wrong.
//!
//! - The cluster is healthy if no problem is an error. Scripts read the standard output, so the
//!   problems' details and all warnings go to the standard error.
//! - A cluster that is unreachable or refuses the login is not healthy. `--wait` retries in both
//!   cases, because the first administrator is created shortly after the last node has started.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ottla_cli_base::credentials::Credentials;
use ottla_cli_base::output::{OutputFormat, Report, print, printable};
use ottla_cli_base::{say, value};
use ottla_client::{Client, ClientError, HostPort, Security, if_denied, message};
use ottla_telemetry::problems::{Code, Problem};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::view::{Verdict, View};
use crate::queries::problems;

/// The interval between checks with `--wait`.
const PAUSE: Duration = Duration::from_millis(200);
/// The minimum time that a node has to respond, unless the overall timeout is shorter.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// How long the other bootstrap addresses have to report their cluster id. It is not an error if
/// they are down.
const OTHERS_WITHIN: Duration = Duration::from_secs(1);

/// Shown instead of a login failure while the command waits. The broker's own message would suggest
/// a mistake where there may be none.
const AWAITING_LOGIN: &str = "the login is not accepted yet; a new cluster creates its first administrator a moment after it starts";

/// The cluster is not healthy. The command has already printed the verdict.
#[derive(Debug, thiserror::Error)]
#[error("the cluster is not healthy")]
pub(crate) struct Unhealthy;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Wait until the cluster is healthy or --timeout expires
    #[arg(short, long)]
    wait: bool,
    /// The number of brokers that must be live [default: all registered brokers]
    #[arg(long, value_name = "N")]
    brokers: Option<usize>,
    /// The maximum time to wait for the cluster
    #[arg(long, visible_alias = "within", value_name = "TIME", default_value = "60s", value_parser = value::duration)]
    timeout: Duration,
    /// The brokers to contact first; only one of them has to respond
    #[arg(
        short = 'b',
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT,...",
        env = "OTTLA_BOOTSTRAP",
        value_delimiter = ',',
        default_value = "127.0.0.1:9092"
    )]
    bootstrap: Vec<HostPort>,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(flatten)]
    credentials: Box<Credentials>,
}

#[derive(Debug, Serialize)]
struct Health {
    healthy: bool,
    #[serde(flatten)]
    verdict: Verdict,
}

pub(super) async fn run(mut options: Options) -> Result<()> {
    let security = options.credentials.security()?;
    let deadline = Instant::now() + options.timeout;
    let mut last = String::new();
    let verdict = loop {
        let (verdict, is_login_refused) = look(&mut options, &security).await;
        if verdict.missing.is_empty() || !options.wait || Instant::now() + PAUSE >= deadline {
            break verdict;
        }
        let line = if is_login_refused {
            AWAITING_LOGIN.to_owned()
        } else {
            verdict.missing.join("; ")
        };
        if line != last {
            say(&format!("waiting: {line}"));
        }
        last = line;
        sleep(PAUSE).await;
    };
    let health = Health {
        healthy: verdict.missing.is_empty(),
        verdict,
    };
    let format = options.output.or_json(options.json);
    print(&health, format)?;
    if format == OutputFormat::Table {
        // The verdict already says everything about a cluster that could not be asked.
        let mut listing = health.verdict.listing;
        listing
            .problems
            .retain(|it| it.known_code() != Some(Code::ClusterUnreachable));
        for line in problems::lines(&listing) {
            say(&line);
        }
    }
    if health.healthy {
        Ok(())
    } else {
        Err(Unhealthy.into())
    }
}

/// The time that a node has for one answer. A node that hangs must not use up the whole timeout,
/// but a longer timeout must help a slow node.
fn answer_time(timeout: Duration) -> Duration {
    (timeout / 20)
        .clamp(ANSWER_WITHIN, ANSWER_WITHIN * 10)
        .min(timeout)
}

/// Returns the current verdict, and whether the login was refused. A node that is still waiting
/// for its cluster accepts connections but does not respond, so each bootstrap address is tried in
/// turn.
async fn look(options: &mut Options, security: &Arc<Security>) -> (Verdict, bool) {
    let mut unreachable = None;
    for _ in 0..options.bootstrap.len() {
        let within = answer_time(options.timeout);
        let mut client = Client::new(options.bootstrap.clone(), within, Arc::clone(security));
        match View::query(&mut client).await {
            Ok(view) => {
                let mut verdict = view.verdict(options.brokers);
                for problem in other_clusters(&view, &options.bootstrap, security).await {
                    verdict.add_error(problem);
                }
                return (verdict, false);
            }
            Err(error) => unreachable.get_or_insert(error),
        };
        options.bootstrap.rotate_left(1);
    }
    let cause = unreachable.as_ref().and_then(anyhow::Error::downcast_ref);
    let is_login_refused = matches!(cause, Some(ClientError::Login { .. }));
    let is_denied = matches!(
        cause,
        Some(ClientError::Refused {
            code: ErrorCode::ClusterAuthorizationFailed,
            ..
        })
    );
    let message = unreachable.as_ref().map_or_default(message);
    let mut problem = Problem::new(
        Code::ClusterUnreachable,
        format!("{message}{}", if_denied(&message)),
    );
    if is_denied {
        problem = problem.with_cure("log in as a user who has Describe on the cluster");
    }
    let mut verdict = Verdict::default();
    verdict.add_error(problem.affecting("address", &options.bootstrap));
    verdict.is_unknown = is_denied;
    (verdict, is_login_refused)
}

/// Names the bootstrap addresses at which another cluster answers, because the verdict could then
/// be about the wrong cluster.
async fn other_clusters(
    view: &View,
    bootstrap: &[HostPort],
    security: &Arc<Security>,
) -> Vec<Problem> {
    let mut found = Vec::new();
    for address in bootstrap
        .iter()
        .filter(|it| bootstrap.len() > 1 && !view.has_live_broker_at(it))
    {
        let mut client = Client::new(vec![address.clone()], OTHERS_WITHIN, Arc::clone(security));
        if let Ok(Ok(other)) = timeout(OTHERS_WITHIN, client.cluster()).await
            && other.id != view.cluster_id
        {
            let theirs = printable(&other.id);
            let ours = printable(&view.cluster_id);
            let message = format!(
                "{address} belongs to cluster {theirs}, but another bootstrap address belongs to cluster {ours}"
            );
            found.push(Problem::new(Code::ClustersMixed, message).affecting("address", [address]));
        }
    }
    found
}

impl Report for Health {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.healthy {
            writeln!(out, "healthy")
        } else if self.verdict.is_unknown {
            writeln!(out, "unknown: {}", self.verdict.missing.join("; "))
        } else {
            writeln!(out, "unhealthy: {}", self.verdict.missing.join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_timeout_gives_a_node_more_time_to_answer() {
        let seconds = |timeout| answer_time(Duration::from_secs(timeout)).as_secs();
        assert_eq!(
            [1, 10, 60, 120, 600, 3600].map(seconds),
            [1, 3, 3, 6, 30, 30]
        );
    }
}
