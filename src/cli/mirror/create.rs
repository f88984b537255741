//! `ottla mirror create`.

use anyhow::{Result, ensure};
use ottla_client::mirror::Order;
use ottla_metadata::mirror::MirrorOptions;

use super::choices::{Addresses, Choices, addresses};
use super::receipt::{Action, Outcome, STILL_WRITTEN};
use super::{Named, send};
use crate::output::print;

const DEFAULT_SYNC_INTERVAL_MS: u64 = 10_000;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(crate) struct Options {
    /// The brokers of the cluster to copy from, as this cluster's brokers reach them
    #[arg(long, value_name = "HOST:PORT,...", value_parser = addresses)]
    source: Addresses,
    #[command(flatten)]
    choices: Choices,
    /// Create the mirror and its topics, but copy no records until it is resumed
    #[arg(long)]
    paused: bool,
    /// Check the source and show what would be mirrored, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Follow a former mirror of this cluster: the topics that it has promoted become read-only here, and records that it never received are set aside
    #[arg(long)]
    reverse: bool,
    /// Do not ask for confirmation of --reverse
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let Options {
        source,
        choices,
        paused,
        dry_run,
        reverse,
        yes,
        mirror,
    } = options;
    let secret = choices.secret()?.unwrap_or_default();
    let mut chosen = MirrorOptions {
        source: source.0,
        topics: Vec::new(),
        patterns: Vec::new(),
        exclude: Vec::new(),
        groups: Vec::new(),
        copy_groups: true,
        copy_acls: true,
        copy_quotas: true,
        throttle: None,
        replication_factor: None,
        sync_interval_ms: DEFAULT_SYNC_INTERVAL_MS,
        allow_missed_deletes: false,
    };
    choices.apply(&mut chosen);
    let order = |dry_run| Order::Create {
        options: chosen.clone(),
        secret: secret.clone(),
        paused,
        reverse,
        dry_run,
        before_promotion: false,
    };
    let action = if reverse {
        Action::Reverse
    } else {
        Action::Create
    };
    let outcome = |dry_run, receipt| Outcome {
        mirror: &mirror.name,
        dry_run,
        receipt,
        action,
    };
    let mut client = mirror.reporting.connect.client()?;
    if reverse && !dry_run && !yes {
        let preview = send(&mut client, &mirror.name, &order(true)).await?;
        let preview = outcome(true, preview);
        preview.confirm("Make these changes, and set aside the records that the source lacks?")?;
        ensure!(
            outcome(true, send(&mut client, &mirror.name, &order(true)).await?).cuts()
                == preview.cuts(),
            STILL_WRITTEN
        );
    }
    let receipt = send(&mut client, &mirror.name, &order(dry_run)).await?;
    print(&outcome(dry_run, receipt), mirror.reporting.format())
}
