//! `ottla mirror switch`: a planned promotion here, and a reversal at the source.
//!
//! The command keeps no state. It derives the remaining steps from the two clusters, so it can be
//! repeated after any interruption.

mod ordinary;
mod pair;
mod standby;
mod steps;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use ottla_cli_base::levels::levels;
use ottla_cli_base::output::{Report, printable};
use ottla_cli_base::{confirm, credentials, value};
use ottla_client::mirror::MirrorStatus;
use ottla_client::{Client, Metadata, Topics};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{MirrorOptions, MirrorState};
use serde::Serialize;

use self::pair::Pair;
use super::choices::{Addresses, addresses};
use super::create::Creation;
use super::receipt::Outcome;
use super::{Named, explain, find, source_config};

const AT_SOURCE: &str = "at the mirror's source (--source-admin-config sets the address and the login for this command)";
const UNCHANGED: &str = "nothing was changed";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The switch of a standby makes the source read-only. For any other mirror, stop the clients first. You can \
        repeat the command after an interruption. After `ottla mirror promote --force`, it only makes the returned source follow."
)]
pub(crate) struct Options {
    /// A Kafka client properties file with which this command logs in at the source; it may also
    /// set bootstrap.servers [default: the login of the profile that has the source's brokers]
    #[arg(long, value_name = "FILE")]
    source_admin_config: Option<PathBuf>,
    /// The name of the mirror that the source gets
    /// [default: that of its earlier mirror of this cluster, or NAME]
    #[arg(long, value_name = "NAME")]
    reverse_name: Option<String>,
    /// This cluster's brokers, as the source's brokers reach them
    /// [default: as in the earlier mirror, or the advertised addresses]
    #[arg(long, value_name = "HOST:PORT,...", value_parser = addresses)]
    address: Option<Addresses>,
    /// A Kafka client properties file with which the new mirror logs in at this cluster
    /// [default: as in the earlier mirror]
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Run the checks and show the result, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for each step
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    mirror: Named,
}

/// A step that an earlier run has done is `None`.
#[derive(Serialize)]
struct Switch<'a> {
    mirror: &'a str,
    reverse_mirror: &'a str,
    standby: bool,
    dry_run: bool,
    promotion: Option<Outcome<'a>>,
    reversal: Option<Outcome<'a>>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let name = options.mirror.name.as_str();
    let mut here = options.mirror.reporting.connect.client()?;
    let forward = find(&mut here, name).await?;
    let (cluster_id, metadata) = here.identified_metadata(Topics::NONE).await?;
    let mut there = options.connect_to_source(&forward, here.timeout()).await?;
    let earlier = options.earlier_mirror(&mut there, &cluster_id).await?;
    let feature = if forward.standby {
        Feature::Standby
    } else {
        Feature::Failover
    };
    for (client, which) in [
        (&mut here, "this cluster"),
        (&mut there, "the mirror's source"),
    ] {
        ensure!(
            levels(client).await?.0 >= feature.level().cast_signed(),
            "{which} is not ready: {}",
            feature.refusal()
        );
    }
    let back = options
        .reverse_name
        .as_deref()
        .or_else(|| Some(&earlier.as_ref()?.name))
        .unwrap_or(name);
    let is_promoted = forward.state == MirrorState::Promoted;
    let is_reversed = earlier
        .as_ref()
        .is_some_and(|it| it.state != MirrorState::Promoted);
    ensure!(
        is_promoted || !is_reversed,
        "the source's mirror {back} already copies other topics from this cluster: choose a new name with --reverse-name"
    );
    let pair = Pair {
        options: &options,
        here,
        there,
        cluster_id: &cluster_id,
        back,
        creation: options.creation(&forward, earlier.as_ref(), &metadata)?,
        forward: &forward,
        was_promoted: is_promoted,
        was_reversed: is_reversed,
    };
    if forward.standby {
        Box::pin(standby::run(pair)).await
    } else {
        Box::pin(ordinary::run(pair)).await
    }
}

impl Options {
    /// Builds the reverse mirror that the source will run. `metadata` describes this cluster.
    fn creation(
        &self,
        forward: &MirrorStatus,
        earlier: Option<&MirrorStatus>,
        metadata: &Metadata,
    ) -> Result<Creation> {
        let advertised = metadata.brokers.values().map(|it| it.address.to_string());
        let source = match (&self.address, earlier) {
            (Some(given), _) => given.0.clone(),
            (None, Some(earlier)) => earlier.options.source.clone(),
            (None, None) => advertised.collect(),
        };
        let secret = self.source_config.as_deref().map(source_config::read);
        Ok(Creation {
            options: MirrorOptions {
                source,
                replication_factor: earlier.and_then(|it| it.options.replication_factor),
                ..forward.options.clone()
            },
            secret: secret.transpose()?.unwrap_or_default(),
            standby: forward.standby,
            paused: false,
            reverse: true,
        })
    }

    /// The login for this cluster is never sent to the source.
    async fn connect_to_source(&self, mirror: &MirrorStatus, timeout: Duration) -> Result<Client> {
        let file = self.source_admin_config.as_deref();
        let mut addresses = file
            .map(credentials::bootstrap_servers)
            .transpose()?
            .unwrap_or_default();
        if addresses.is_empty() {
            addresses =
                credentials::addresses(&mirror.options.source.join(",")).map_err(Error::msg)?;
        }
        let security = source_config::of_administrator(file, &addresses)?;
        let mut client = Client::new(addresses, timeout, security);
        let (id, _) = client
            .identified_metadata(Topics::NONE)
            .await
            .context(AT_SOURCE)
            .context("a switch needs both clusters")?;
        ensure!(
            id == mirror.source_cluster_id,
            "the source's address leads this command to the cluster {id}, but the mirror copies \
             {}: set bootstrap.servers in --source-admin-config. If the source was rebuilt, see \
             \"Fail back to a rebuilt site\" in docs/failover.md",
            mirror.source_cluster_id
        );
        Ok(client)
    }

    /// The source's mirror of this cluster.
    async fn earlier_mirror(
        &self,
        source: &mut Client,
        cluster_id: &str,
    ) -> Result<Option<MirrorStatus>> {
        let mut mirrors = match source.mirrors(None).await {
            Err(ottla_client::ClientError::NoCommonVersion { .. }) => bail!(
                "only an ottla cluster can follow this one: use `ottla mirror promote` to move away from Kafka"
            ),
            mirrors => mirrors.map_err(explain).context(AT_SOURCE)?,
        };
        mirrors.retain(|it| {
            it.source_cluster_id == cluster_id
                && self
                    .reverse_name
                    .as_ref()
                    .is_none_or(|name| *name == it.name)
        });
        ensure!(
            mirrors.len() <= 1,
            "the source has several mirrors of this cluster: choose one, or a new name, with --reverse-name"
        );
        Ok(mirrors.pop())
    }
}

impl Switch<'_> {
    /// Shows the dry runs with their differences on the standard error, and then asks.
    fn confirm(&self, question: &str, otherwise: &'static str) -> Result<()> {
        self.write_table(&mut io::stderr().lock())?;
        confirm::ask(question, otherwise)
    }
}

impl Report for Switch<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "In this cluster: ")?;
        match &self.promotion {
            Some(outcome) => outcome.write_table(out)?,
            None => writeln!(out, "mirror {} is already promoted", printable(self.mirror))?,
        }
        write!(out, "\nIn the other cluster: ")?;
        match &self.reversal {
            Some(outcome) => outcome.write_table(out),
            None => writeln!(
                out,
                "mirror {} already exists; its reversal has put records into *.aside files or into the topics that \
                 `ottla topic deleted` lists there, if it has removed any. To switch back, run this command against that cluster",
                printable(self.reverse_mirror)
            ),
        }
    }
}
