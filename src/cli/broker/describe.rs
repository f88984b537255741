//! `ottla broker describe`: one broker, its disks, and the space that each topic uses on them.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, optional, print, printable};
use ottla_cli_base::value::cell_bytes;
use ottla_client::{Client, Metadata, Topics};
use serde::Serialize;

use super::assignments;
use super::liveness::Liveness;
use crate::queries::log_dirs;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The broker's id
    #[arg(value_name = "ID")]
    broker: i32,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Described {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    /// `live`, `fenced` or `unreachable`
    state: &'static str,
    /// The broker's assignments: `all`, `replicas`, `none`, or `unknown` if the user may not read
    /// its settings.
    assignments: String,
    leaders: usize,
    replicas: usize,
    /// Null if the broker does not report its release.
    release: Option<String>,
    /// Null if the broker does not answer
    directories: Option<Vec<Directory>>,
    /// By size, the largest first
    topics: Vec<Topic>,
    /// The replicas that the metadata give the broker, which are known even while it is down.
    assigned: Vec<Assigned>,
}

#[derive(Debug, Serialize)]
struct Assigned {
    topic: String,
    replicas: usize,
    in_sync: usize,
    leaders: usize,
}

#[derive(Debug, Serialize)]
struct Directory {
    path: String,
    /// Kafka's name for the directory's error, if any.
    error: Option<&'static str>,
    /// Whether `cordoned.log.dirs` keeps new replicas out of it
    cordoned: bool,
    /// The total size of the replicas in the directory.
    log_bytes: u64,
    /// The size of the logs that no replica uses. Null if the broker does not report it.
    stray_bytes: Option<u64>,
    /// Null if it is not known
    free_bytes: Option<u64>,
    total_bytes: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Topic {
    name: String,
    replicas: usize,
    bytes: u64,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let id = options.broker;
    let mut client = options.reporting.connect.client()?;
    let cluster = client.cluster().await?;
    let Some(broker) = cluster.brokers.iter().find(|broker| broker.id == id) else {
        bail!("there is no broker {id}: `ottla broker list` shows them");
    };
    let metadata = client.metadata(Topics::All).await?;
    let mut assignments = assignments::of_all(&mut client, &cluster).await?;
    let ids = [id];
    let (found, mut liveness) = tokio::join!(
        directories(&client, id),
        Liveness::query(&client, &cluster, &ids)
    );
    let (directories, topics) = found.unzip();
    let assigned = assigned_to(&metadata, id);
    let described = Described {
        id,
        host: broker.host.clone(),
        port: broker.port,
        rack: broker.rack.clone(),
        state: liveness.state(id, broker.state()),
        assignments: assignments.remove(&id).unwrap_or_else(|| "all".to_owned()),
        leaders: assigned.iter().map(|it| it.leaders).sum(),
        replicas: assigned.iter().map(|it| it.replicas).sum(),
        release: liveness.releases.remove(&id),
        directories,
        topics: topics.unwrap_or_default(),
        assigned,
    };
    ottla_cli_base::access::note_hidden(&mut client, "topics").await;
    print(&described, options.reporting.format())
}

fn assigned_to(metadata: &Metadata, id: i32) -> Vec<Assigned> {
    let topics = metadata.topics.iter().map(|(name, topic)| {
        let partitions = || topic.partitions.values();
        Assigned {
            topic: name.clone(),
            replicas: partitions().filter(|it| it.replicas.contains(&id)).count(),
            in_sync: partitions().filter(|it| it.isr.contains(&id)).count(),
            leaders: partitions().filter(|it| it.leader == Some(id)).count(),
        }
    });
    topics.filter(|it| it.replicas > 0).collect()
}

/// Returns the broker's directories and the size of each topic, or `None` if the broker does not
/// respond.
async fn directories(client: &Client, id: i32) -> Option<(Vec<Directory>, Vec<Topic>)> {
    let mut directories = Vec::new();
    let mut topics: BTreeMap<String, (usize, u64)> = BTreeMap::new();
    for dir in log_dirs::query_with_facts(client, &[id]).await {
        for (topic, _) in dir.logs.keys() {
            topics.entry(topic.clone()).or_default().0 += 1;
        }
        // The copy of a log that is moving here uses space, but does not count as another replica.
        let mut log_bytes = 0;
        for ((topic, _), size) in dir.logs.into_iter().chain(dir.futures) {
            topics.entry(topic).or_default().1 += size;
            log_bytes += size;
        }
        directories.push(Directory {
            path: dir.path,
            error: dir.error.is_error().then(|| dir.error.name()),
            cordoned: dir.is_cordoned,
            log_bytes,
            stray_bytes: dir.facts.map(|it| it.stray_bytes),
            free_bytes: dir.free_bytes,
            total_bytes: dir.total_bytes,
        });
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(name, (replicas, bytes))| Topic {
        name,
        replicas,
        bytes,
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.bytes));
    (!directories.is_empty()).then_some((directories, topics))
}

impl Report for Described {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "broker       {}", self.id)?;
        writeln!(out, "address      {}:{}", self.host, self.port)?;
        writeln!(out, "rack         {}", self.rack.as_deref().unwrap_or("-"))?;
        writeln!(out, "state        {}", self.state)?;
        writeln!(out, "assignments  {}", self.assignments)?;
        writeln!(out, "leaders      {}", self.leaders)?;
        writeln!(out, "replicas     {}", self.replicas)?;
        writeln!(
            out,
            "release      {}",
            printable(&optional(self.release.as_ref()))
        )?;
        let Some(directories) = &self.directories else {
            let reason = if self.state == "fenced" {
                "it is down or fenced"
            } else {
                "it does not answer or this user lacks permission"
            };
            return writeln!(
                out,
                "\nthe broker's disk usage is unknown, because {reason}"
            );
        };
        writeln!(out)?;
        let mut table = Table::new(&["DIRECTORY", "STATE", "LOGS", "FREE", "TOTAL", "STRAY"]);
        for one in directories {
            let state = if one.cordoned { "cordoned" } else { "online" };
            table.row([
                &one.path,
                &one.error.unwrap_or(state),
                &optional(one.error.is_none().then(|| cell_bytes(one.log_bytes))),
                &optional(one.free_bytes.map(cell_bytes).as_ref()),
                &optional(one.total_bytes.map(cell_bytes).as_ref()),
                &optional(one.stray_bytes.map(cell_bytes).as_ref()),
            ]);
        }
        table.write(out)?;
        if self.topics.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        let mut table = Table::new(&["TOPIC", "REPLICAS", "SIZE"]);
        for one in &self.topics {
            table.row([&one.name, &one.replicas, &cell_bytes(one.bytes)]);
        }
        table.write(out)
    }
}
