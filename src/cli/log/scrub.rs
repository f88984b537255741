//! `ottla log verify` without a directory: starts a scrub on running brokers, and can wait for its
//! result.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::output::{Report, Table, joined, optional, print};
use ottla_cli_base::value::cell_bytes;
use ottla_cli_base::{Reporting, say};
use ottla_client::{Client, ClientError, Link, Metadata, told};
use ottla_platform::shell::command_for;
use ottla_wire::messages::describe_logs::{DescribeLogsRequest, ScrubPass};
use ottla_wire::messages::repair_logs::{RepairLogsRequest, RepairLogsRequestTopic};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::queries::replica_logs::{self, ReplicaLog, unanswered};

/// The interval between checks of whether a scrub has finished.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct Request {
    /// Scrub only this topic
    #[arg(short, long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Scrub only this partition of the topic
    #[arg(short, long, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Scrub only the replicas on this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Wait until the scrub has finished, however long it takes, and print what it found; the exit
    /// code is 1 if it found damage, even if that is repaired by now, or if a broker was down or
    /// could not read a log
    #[arg(short, long)]
    wait: bool,
}

#[derive(Debug, Serialize)]
struct Scrubs {
    brokers: Vec<Scrub>,
    /// The replicas that are still damaged after the scrub. Empty without `--wait`.
    damaged_replicas: Vec<ReplicaLog>,
}

/// The scrub of one broker. The numbers are known once it has finished.
#[derive(Debug, Default, Serialize)]
struct Scrub {
    broker: i32,
    /// `started`, `finished` or `failed`
    status: &'static str,
    logs: Option<i32>,
    damaged_logs: Option<i32>,
    unread_logs: Option<i32>,
    bytes: Option<u64>,
    error: Option<String>,
}

pub(super) async fn run(request: &Request, reporting: &Reporting) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let metadata =
        replica_logs::scope(&mut client, request.topic.as_ref(), request.partition).await?;
    let mut scrubbing = JoinSet::new();
    for (broker, topics) in plan(&mut client, &metadata, request).await? {
        let link = client.broker(broker).ok();
        let wait = request.wait;
        let timeout = client.timeout();
        scrubbing.spawn(async move {
            let outcome = scrub(link, broker, topics, wait.then_some(timeout)).await;
            Scrub::of(broker, outcome)
        });
    }
    let mut brokers = scrubbing.join_all().await;
    brokers.sort_by_key(|one| one.broker);
    let mut damaged_replicas = Vec::new();
    if request.wait {
        damaged_replicas =
            replica_logs::damaged(replica_logs::query_damaged(&client, &metadata).await);
        damaged_replicas.retain(|one| request.broker.is_none_or(|id| id == one.broker));
    }
    let scrubs = Scrubs {
        brokers,
        damaged_replicas,
    };
    let printed = print(&scrubs, reporting.format());
    let problems = scrubs.problems();
    if !problems.is_empty() {
        bail!("{}", problems.join("; "));
    }
    if !request.wait {
        say(
            "the scrub runs in the background; `ottla cluster status` shows whether it still runs and what is damaged",
        );
    }
    printed
}

/// The partitions that one broker is to scrub; `None` stands for all of them.
type Wanted = Option<Vec<RepairLogsRequestTopic>>;

/// The brokers that have logs to scrub. Fenced brokers are included, so that the report shows which
/// logs were skipped.
async fn plan(
    client: &mut Client,
    metadata: &Metadata,
    request: &Request,
) -> Result<Vec<(i32, Wanted)>> {
    let registered = client.cluster().await?.brokers;
    let mut brokers: Vec<_> = registered.iter().map(|one| one.id).collect();
    if let Some(id) = request.broker {
        if !brokers.contains(&id) {
            bail!(
                "there is no broker {id}: the brokers are {}",
                joined(&brokers)
            );
        }
        brokers = vec![id];
    }
    let Some(name) = &request.topic else {
        return Ok(brokers.into_iter().map(|id| (id, None)).collect());
    };
    let topic = metadata.existing(name)?;
    let holders = brokers.iter().filter_map(|id| {
        let held = topic
            .partitions
            .iter()
            .filter(|(_, one)| one.replicas.contains(id));
        let wanted = RepairLogsRequestTopic {
            topic_id: topic.id,
            partitions: held.map(|(index, _)| *index).collect(),
        };
        (!wanted.partitions.is_empty()).then(|| (*id, Some(vec![wanted])))
    });
    let holders: Vec<_> = holders.collect();
    if holders.is_empty() {
        bail!(
            "broker {} has no such replica: `{}` shows where the replicas are",
            joined(&brokers),
            command_for("topic describe", name, "")
        );
    }
    Ok(holders)
}

/// Starts a scrub. With `patience`, waits for its result, and tolerates a broker that does not
/// answer for that long.
async fn scrub(
    link: Option<Arc<Link>>,
    broker: i32,
    topics: Wanted,
    patience: Option<Duration>,
) -> Result<Option<ScrubPass>, String> {
    let link =
        link.ok_or_else(|| format!("broker {broker} is down: scrub it when it runs again"))?;
    let failed = |error: ClientError| unanswered(broker, &error);
    start(&link, topics).await.map_err(failed)?;
    let Some(patience) = patience else {
        return Ok(None);
    };
    let mut answered = Instant::now();
    loop {
        let answer = replica_logs::query(&link, broker, &DescribeLogsRequest::default()).await;
        match answer.map(|described| described.requested_scrub) {
            Ok(pass) if pass.is_running => answered = Instant::now(),
            Ok(pass) if pass.finished_ms >= 0 => return Ok(Some(pass)),
            Ok(_) => {
                return Err(format!(
                    "broker {broker} restarted during the scrub: start the scrub again"
                ));
            }
            Err(error) if error.is_transient() && answered.elapsed() < patience => {}
            Err(error) => return Err(failed(error)),
        }
        sleep(PAUSE).await;
    }
}

async fn start(link: &Link, topics: Wanted) -> Result<(), ClientError> {
    let request = RepairLogsRequest {
        topics,
        ..RepairLogsRequest::default()
    };
    let answer = link.call(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|one| told(one.error_code, one.error_message.as_deref()))
}

impl Scrub {
    fn of(broker: i32, outcome: Result<Option<ScrubPass>, String>) -> Self {
        let status = |status| Self {
            broker,
            status,
            ..Self::default()
        };
        match outcome {
            Ok(None) => status("started"),
            Ok(Some(pass)) => Self {
                logs: Some(pass.logs_done),
                damaged_logs: Some(pass.logs_damaged),
                unread_logs: Some(pass.logs_unread),
                bytes: pass.bytes_done.try_into().ok(),
                ..status("finished")
            },
            Err(error) => Self {
                error: Some(error),
                ..status("failed")
            },
        }
    }
}

impl Scrubs {
    /// Why the command fails.
    fn problems(&self) -> Vec<String> {
        let having = |count: fn(&Scrub) -> Option<i32>| {
            let brokers = self.brokers.iter().filter(|one| count(one) > Some(0));
            joined(&brokers.map(|one| one.broker).collect::<Vec<_>>())
        };
        let damaged = having(|one| one.damaged_logs);
        let unread = having(|one| one.unread_logs);
        let mut problems = Vec::new();
        if !damaged.is_empty() {
            problems.push(format!(
                "the scrub found damage on broker {damaged}, whose log names the files"
            ));
        }
        if !self.damaged_replicas.is_empty() {
            problems.push(
                "not every replica is repaired yet: `ottla log repair` shows what is missing"
                    .to_owned(),
            );
        }
        if !unread.is_empty() {
            problems.push(format!(
                "broker {unread} could not read some logs: its log says why"
            ));
        }
        problems.extend(self.brokers.iter().filter_map(|one| one.error.clone()));
        problems
    }
}

impl Report for Scrubs {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["BROKER", "STATUS", "LOGS", "DAMAGED", "UNREAD", "READ"]);
        for one in &self.brokers {
            table.row([
                &one.broker,
                &one.status,
                &optional(one.logs),
                &optional(one.damaged_logs),
                &optional(one.unread_logs),
                &optional(one.bytes.map(cell_bytes)),
            ]);
        }
        table.write(out)?;
        if self.damaged_replicas.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        replica_logs::write_table(&self.damaged_replicas, out)
    }
}
