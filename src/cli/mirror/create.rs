//! `ottla mirror create`.

use anyhow::{Result, ensure};
use ottla_client::mirror::Order;
use ottla_metadata::mirror::{MirrorOptions, SourceSecret};

use super::choices::{Addresses, Choices, addresses};
use super::receipt::{Action, Outcome, STILL_WRITTEN};
use super::{Named, send};

const DEFAULT_SYNC_INTERVAL_MS: u64 = 10_000;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(crate) struct Options {
    /// The brokers of the cluster to copy from, as this cluster's brokers reach them
    #[arg(long, value_name = "HOST:PORT,...", value_parser = addresses)]
    source: Addresses,
    #[command(flatten)]
    choices: Choices,
    /// Make this cluster an exact, read-only copy of a whole ottla cluster; whatever only this
    /// cluster has is removed
    #[arg(long, conflicts_with_all = ["topics", "patterns", "exclude", "groups", "no_groups", "no_acls", "no_quotas"])]
    standby: bool,
    /// Create the mirror and its topics, but copy no records until it is resumed
    #[arg(long)]
    paused: bool,
    /// Check the source and show what would be mirrored, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Follow a former mirror of this cluster: the topics that it has promoted become read-only
    /// here, and records that it never received are set aside
    #[arg(long)]
    reverse: bool,
    /// Do not ask for confirmation of --reverse or --standby
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    mirror: Named,
}

/// A mirror that is to be created.
pub(super) struct Creation {
    pub(super) options: MirrorOptions,
    pub(super) secret: SourceSecret,
    pub(super) standby: bool,
    pub(super) paused: bool,
    pub(super) reverse: bool,
}

impl Creation {
    pub(super) fn order(&self, dry_run: bool, before_promotion: bool) -> Order {
        let options = self.options.clone();
        let secret = self.secret.clone();
        let Self {
            paused, reverse, ..
        } = *self;
        if self.standby {
            return Order::CreateStandby {
                options,
                secret,
                paused,
                reverse,
                dry_run,
                before_promotion,
            };
        }
        Order::Create {
            options,
            secret,
            paused,
            reverse,
            dry_run,
            before_promotion,
        }
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let Options {
        source,
        choices,
        standby,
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
    let creation = Creation {
        options: chosen,
        secret,
        standby,
        paused,
        reverse,
    };
    let order = |dry_run| creation.order(dry_run, false);
    let action = if reverse {
        Action::Reverse
    } else {
        Action::Create
    };
    let outcome = |dry_run, receipt| Outcome {
        mirror: &mirror.name,
        standby,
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
    } else if standby && !dry_run && !yes {
        let preview = send(&mut client, &mirror.name, &order(true)).await?;
        outcome(true, preview).confirm_removals()?;
    }
    let receipt = send(&mut client, &mirror.name, &order(dry_run)).await?;
    outcome(dry_run, receipt).print(mirror.reporting.format())
}
