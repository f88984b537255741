//! `ottla mirror list`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, joined, optional, print};
use ottla_client::mirror::MirrorStatus;
use serde::Serialize;

use super::progress::{
    Lag, drop_unconfirmed_lags, partitions, seconds, state_name, unhealthy_reason,
};
use super::{explain, kind};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Listing {
    mirrors: Vec<Summary>,
}

#[derive(Debug, Serialize)]
struct Summary {
    name: String,
    state: &'static str,
    source: Vec<String>,
    topics: usize,
    partitions: usize,
    #[serde(flatten)]
    lag: Lag,
    healthy: bool,
    standby: bool,
    differences: Vec<String>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let summary = |mirror: &MirrorStatus| Summary {
        name: mirror.name.clone(),
        state: state_name(mirror.state),
        source: mirror.options.source.clone(),
        topics: mirror.topics.len(),
        partitions: partitions(mirror).count(),
        lag: Lag::of(partitions(mirror)),
        healthy: unhealthy_reason(mirror).is_none(),
        standby: mirror.standby,
        differences: mirror.sync.differences.clone(),
    };
    let mut mirrors = client.mirrors(None).await.map_err(explain)?;
    drop_unconfirmed_lags(&mut mirrors);
    let mirrors = mirrors.iter().map(summary).collect();
    print(&Listing { mirrors }, options.reporting.format())
}

impl Report for Listing {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "MIRROR",
            "STATE",
            "HEALTHY",
            "TOPICS",
            "PARTITIONS",
            "LAG",
            "LAG-SECONDS",
            "SOURCE",
            "KIND",
            "DIFFERENCES",
        ]);
        for mirror in &self.mirrors {
            let healthy = if mirror.healthy { "yes" } else { "no" };
            table.row([
                &mirror.name,
                &mirror.state,
                &healthy,
                &mirror.topics,
                &mirror.partitions,
                &optional(mirror.lag.records),
                &seconds(mirror.lag.ms),
                &joined(&mirror.source),
                &kind(mirror.standby),
                &mirror.differences.len(),
            ]);
        }
        table.write(out)
    }
}
