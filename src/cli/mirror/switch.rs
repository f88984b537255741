//! `ottla mirror switch`: a planned promotion here, and a reversal at the source.
//!
//! The command keeps no state. It derives the remaining steps from the two clusters, so it can be repeated after any interruption.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use ottla_client::mirror::{MirrorStatus, Order, PartitionState, login};
use ottla_client::{Client, Topics};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{MirrorOptions, MirrorState};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::choices::{Addresses, addresses};
use super::progress::{partitions, trouble};
use super::receipt::{Action, Outcome, STILL_WRITTEN};
use super::{Named, explain, find, promote, repeat, send, source_config};
use crate::cluster::upgrade::levels;
use crate::output::{Report, print, printable};
use crate::waiting::Waiting;
use crate::{confirm, credentials, value};

/// A returned source must accept no record for this long before it is reversed.
const STANDSTILL: Duration = Duration::from_secs(2);
const AT_SOURCE: &str = "at the mirror's source (--source-admin-config sets the address and the login for this command)";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Stop the clients first. You can repeat the command after an interruption. After \
        `ottla mirror promote --force`, it only makes the returned source follow."
)]
pub(crate) struct Options {
    /// A Kafka client properties file with which this command logs in at the source; it may also set bootstrap.servers
    #[arg(long, value_name = "FILE")]
    source_admin_config: Option<PathBuf>,
    /// The name of the mirror that the source gets [default: that of its earlier mirror of this cluster, or NAME]
    #[arg(long, value_name = "NAME")]
    reverse_name: Option<String>,
    /// This cluster's brokers, as the source's brokers reach them [default: as in the earlier mirror, or the advertised addresses]
    #[arg(long, value_name = "HOST:PORT,...", value_parser = addresses)]
    address: Option<Addresses>,
    /// A Kafka client properties file with which the new mirror logs in at this cluster [default: as in the earlier mirror]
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
    dry_run: bool,
    promotion: Option<Outcome<'a>>,
    reversal: Option<Outcome<'a>>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let (name, format, mut here) = (
        options.mirror.name.as_str(),
        options.mirror.reporting.format(),
        options.mirror.reporting.connect.client()?,
    );
    let forward = find(&mut here, name).await?;
    let (cluster_id, metadata) = here.identified_metadata(Topics::NONE).await?;
    let mut there = options.connect_to_source(&forward, here.timeout()).await?;
    let earlier = options.earlier_mirror(&mut there, &cluster_id).await?;
    for (client, which) in [
        (&mut here, "this cluster"),
        (&mut there, "the mirror's source"),
    ] {
        ensure!(
            levels(client).await?.0 >= Feature::Failover.level().cast_signed(),
            "{which} is not ready: {}",
            Feature::Failover.refusal()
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

    if !is_promoted {
        let missing = send(&mut here, name, &Order::Sync).await?.missing;
        ensure!(
            missing.is_empty(),
            "the copy is not complete, so nothing was switched. {}",
            printable(&missing.join(". "))
        );
    }

    let advertised = || {
        metadata
            .brokers
            .values()
            .map(|it| it.address.to_string())
            .collect()
    };
    let source = options
        .address
        .clone()
        .map(|it| it.0)
        .or_else(|| Some(earlier.as_ref()?.options.source.clone()))
        .unwrap_or_else(advertised);
    let chosen = MirrorOptions {
        source,
        replication_factor: earlier
            .as_ref()
            .and_then(|it| it.options.replication_factor),
        ..forward.options.clone()
    };
    let secret = options
        .source_config
        .as_deref()
        .map(source_config::read)
        .transpose()?
        .unwrap_or_default();
    let mut reverse = async |dry_run| {
        if is_reversed {
            return Ok(None);
        }
        let order = Order::Create {
            options: chosen.clone(),
            secret: secret.clone(),
            paused: false,
            reverse: true,
            dry_run,
            before_promotion: dry_run,
        };
        let receipt = repeat(&mut there, back, &order, options.within)
            .await
            .context(
                "the other cluster cannot follow this one. The following error comes from that \
                 cluster, so \"here\", \"this\" and \"local\" mean the other cluster",
            )?;
        anyhow::Ok(Some(Outcome {
            mirror: back,
            dry_run,
            receipt,
            action: Action::Reverse,
        }))
    };
    let mut promote = async |dry_run| {
        // Even after a promotion, the order finishes the aborts of an interrupted one.
        let outcome =
            promote::attempts(&mut here, name, (&[], false), dry_run, options.within).await?;
        anyhow::Ok((!is_promoted).then_some(outcome))
    };

    let mut switch = Switch {
        mirror: name,
        reverse_mirror: back,
        dry_run: true,
        promotion: None,
        reversal: reverse(true).await.context("nothing was changed")?,
    };
    if let Some(reversal) = &switch.reversal {
        ensure!(
            is_promoted || reversal.cuts().is_empty(),
            "the source has late writes in topics that were promoted earlier, which \
             `ottla mirror status` lists: delete those topics here and copy them again, or accept \
             the loss with `ottla mirror promote` before you switch"
        );
        let mut left: BTreeSet<_> = forward
            .topics
            .iter()
            .map(|it| it.name.clone())
            .collect_tree();
        for topic in &reversal.receipt.topics {
            left.remove(&topic.name);
        }
        let left = Vec::from_iter(left);
        ensure!(
            left.is_empty(),
            "the mirror has topics that it no longer selects, which would stay writable in both \
             clusters ({}): select them with `ottla mirror alter`, or delete them here",
            listed(&left)
        );
    }
    if options.dry_run || !options.yes {
        switch.promotion = promote(true).await?;
    }
    if options.dry_run {
        return print(&switch, format);
    }
    if !options.yes && !is_reversed {
        switch.write_table(&mut io::stderr().lock())?;
        confirm::ask(
            "Make this cluster the active one, and the other one its standby?",
            "nothing was changed",
        )?;
    }
    let mut waiting = Waiting::new(options.within);
    while is_promoted && switch.reversal.is_some() {
        tokio::time::sleep(STANDSTILL).await;
        let shown = std::mem::replace(&mut switch.reversal, reverse(true).await?);
        if shown.as_ref().map(Outcome::cuts) == switch.reversal.as_ref().map(Outcome::cuts) {
            break;
        }
        ensure!(
            options.yes
                && waiting
                    .pause("the other cluster is still being written to")
                    .await,
            STILL_WRITTEN
        );
    }
    (switch.dry_run, switch.promotion) = (false, promote(false).await?);
    // If the answer is lost, the report still has the dry run of the reversal.
    let followed = match reverse(false).await {
        Ok(reversal) => {
            switch.reversal = reversal;
            await_start(&mut there, back, options.within).await
        }
        Err(error) => Err(error),
    };
    print(&switch, format)?;
    followed.context("this cluster is active and its clients can start, but it has no working standby yet, so run the command again")
}

impl Options {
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
        let secret = file
            .map(source_config::read)
            .transpose()?
            .unwrap_or_default();
        let mut client = Client::new(
            addresses,
            timeout,
            Arc::new(login::security(&secret).map_err(Error::msg)?),
        );
        let (id, _) = client
            .identified_metadata(Topics::NONE)
            .await
            .context(AT_SOURCE)
            .context("a switch needs both clusters")?;
        ensure!(
            id == mirror.source_cluster_id,
            "the source's address leads this command to the cluster {id}, but the mirror copies \
             {}: set bootstrap.servers in --source-admin-config",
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

/// Finishes an interrupted reversal, and waits until every partition is being copied. A large topic may take much longer to catch up.
async fn await_start(client: &mut Client, name: &str, within: Duration) -> Result<()> {
    let status = find(client, name).await?;
    ensure!(
        status.state != MirrorState::Paused,
        "the other cluster's mirror {name} is paused: run `ottla mirror resume` there if it should follow"
    );
    if partitions(&status).any(|it| it.state == PartitionState::Promoting) {
        send(client, name, &Order::Resume).await?;
    }
    let mut waiting = Waiting::new(within);
    loop {
        let status = find(client, name).await?;
        let is_copying = partitions(&status).all(|it| it.state == PartitionState::Mirroring);
        if is_copying && status.sync.synced_at_ms.is_some() && trouble(&status).is_none() {
            if !status.complete {
                crate::say(&format!(
                    "note: the standby is catching up; `ottla mirror status {name} --wait` there waits for it"
                ));
            }
            return Ok(());
        }
        let reason = trouble(&status)
            .into_iter()
            .chain(status.missing.iter().cloned())
            .collect::<Vec<_>>()
            .join(". ");
        ensure!(
            partitions(&status).all(|it| it.state != PartitionState::Stopped)
                && waiting.pause(&reason).await,
            printable(&reason)
        );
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
                "mirror {} already exists; `ottla mirror status` and `ottla topic deleted` there show what its reversal has set aside",
                printable(self.reverse_mirror)
            ),
        }
    }
}
