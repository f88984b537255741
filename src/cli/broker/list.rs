//! `ottla broker list`: the registered brokers, with their replicas and leaderships.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_client::{Cluster, Metadata, Partition, Topics};
use serde::Serialize;

use super::assignments;
use super::liveness::Liveness;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct List {
    brokers: Vec<Listed>,
}

#[derive(Debug, Serialize)]
struct Listed {
    id: i32,
    rack: Option<String>,
    host: String,
    port: i32,
    /// `live`, `fenced` or `unreachable`
    state: &'static str,
    /// The broker's assignments: `all`, `replicas`, `none`, or `unknown` if the user may not read
    /// its settings.
    assignments: String,
    controller: bool,
    leaders: usize,
    replicas: usize,
    /// Null if the broker does not report its release.
    release: Option<String>,
}

pub(super) async fn run(Options { reporting }: Options) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let cluster = client.cluster().await?;
    let metadata = client.metadata(Topics::All).await?;
    let assignments = assignments::of_all(&mut client, &cluster).await?;
    let ids: Vec<_> = cluster.brokers.iter().map(|it| it.id).collect();
    let liveness = Liveness::query(&client, &cluster, &ids).await;
    let list = List::of(&cluster, &metadata, &assignments, &liveness);
    ottla_cli_base::access::note_hidden(&mut client, "topics").await;
    print(&list, reporting.format())
}

impl List {
    fn of(
        cluster: &Cluster,
        metadata: &Metadata,
        assignments: &BTreeMap<i32, String>,
        liveness: &Liveness,
    ) -> Self {
        let count = |is_counted: &dyn Fn(&Partition) -> bool| {
            let partitions = metadata.partitions();
            partitions.filter(|one| is_counted(one)).count()
        };
        let brokers = cluster.brokers.iter().map(|broker| Listed {
            id: broker.id,
            rack: broker.rack.clone(),
            host: broker.host.clone(),
            port: broker.port,
            state: liveness.state(broker.id, broker.state()),
            assignments: match assignments.get(&broker.id) {
                Some(limited) => limited.clone(),
                None => "all".to_owned(),
            },
            controller: liveness.controller == Some(broker.id),
            leaders: count(&|one| one.leader == Some(broker.id)),
            replicas: count(&|one| one.replicas.contains(&broker.id)),
            release: liveness.releases.get(&broker.id).cloned(),
        });
        Self {
            brokers: brokers.collect(),
        }
    }
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "BROKER",
            "RACK",
            "ADDRESS",
            "STATE",
            "ASSIGNMENTS",
            "CONTROLLER",
            "LEADERS",
            "REPLICAS",
            "RELEASE",
        ]);
        for broker in &self.brokers {
            table.row([
                &broker.id,
                &optional(broker.rack.as_ref()),
                &format!("{}:{}", broker.host, broker.port),
                &broker.state,
                &broker.assignments,
                &if broker.controller { "yes" } else { "no" },
                &broker.leaders,
                &broker.replicas,
                &optional(broker.release.as_ref()),
            ]);
        }
        table.write(out)
    }
}
