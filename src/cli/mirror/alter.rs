//! `ottla mirror alter`.

use anyhow::Result;
use ottla_client::mirror::Order;
use ottla_metadata::mirror::{MirrorOptions, SourceSecret};

use super::choices::{Addresses, Choices, addresses};
use super::receipt::{Action, Outcome};
use super::{Named, find, send};

const UNDO: &str = "Undoing options";
/// The flags, and groups of flags, that change options.
const CHANGES: [&str; 3] = ["source", "Choices", "Undo"];

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Options that you leave out keep their values. A list replaces the previous list; --topic and --pattern count as one list."
)]
pub(crate) struct Options {
    /// New addresses of the same source cluster; give --source-config again if the mirror has
    /// credentials
    #[arg(long, value_name = "HOST:PORT,...", value_parser = addresses)]
    source: Option<Addresses>,
    #[command(flatten)]
    choices: Choices,
    /// Turn a mirror of a whole ottla cluster into a standby; whatever only this cluster has is
    /// removed
    #[arg(long, conflicts_with_all = CHANGES)]
    standby: bool,
    /// Show what --standby would remove, without changing anything
    #[arg(long, requires = "standby", conflicts_with_all = CHANGES)]
    dry_run: bool,
    /// Do not ask for confirmation of --standby
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    undo: Undo,
    #[command(flatten)]
    mirror: Named,
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
struct Undo {
    /// Connect to the source without TLS and without a login
    #[arg(long, conflicts_with = "source_config", help_heading = UNDO)]
    no_source_config: bool,
    /// Mirror all topics that are not excluded
    #[arg(long, conflicts_with_all = ["topics", "patterns"], help_heading = UNDO)]
    all_topics: bool,
    /// Exclude no topics
    #[arg(long, conflicts_with = "exclude", help_heading = UNDO)]
    no_exclude: bool,
    /// Copy the offsets of all groups
    #[arg(long, conflicts_with_all = ["groups", "no_groups"], help_heading = UNDO)]
    all_groups: bool,
    /// Copy ACLs
    #[arg(long, conflicts_with = "no_acls", help_heading = UNDO)]
    acls: bool,
    /// Copy quotas
    #[arg(long, conflicts_with = "no_quotas", help_heading = UNDO)]
    quotas: bool,
    /// Remove the throttle
    #[arg(long, conflicts_with = "throttle", help_heading = UNDO)]
    no_throttle: bool,
    /// Create new topics with this cluster's default replication factor
    #[arg(long, conflicts_with = "replication_factor", help_heading = UNDO)]
    default_replication_factor: bool,
    /// Stop a compacted partition that may have missed tombstones
    #[arg(long, conflicts_with = "allow_missed_deletes", help_heading = UNDO)]
    no_allow_missed_deletes: bool,
}

impl Undo {
    fn apply(&self, options: &mut MirrorOptions) {
        if self.all_topics {
            options.topics.clear();
            options.patterns.clear();
        }
        if self.no_exclude {
            options.exclude.clear();
        }
        if self.all_groups {
            options.groups.clear();
            options.copy_groups = true;
        }
        if self.no_throttle {
            options.throttle = None;
        }
        if self.default_replication_factor {
            options.replication_factor = None;
        }
        options.copy_acls |= self.acls;
        options.copy_quotas |= self.quotas;
        options.allow_missed_deletes &= !self.no_allow_missed_deletes;
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    if options.standby {
        return convert(&options).await;
    }
    let Options {
        source,
        choices,
        undo,
        mirror,
        ..
    } = options;
    let secret = if undo.no_source_config {
        Some(SourceSecret::default())
    } else {
        choices.secret()?
    };
    let mut client = mirror.reporting.connect.client()?;
    let before = find(&mut client, &mirror.name).await?.options;
    let mut options = before.clone();
    if let Some(source) = source {
        options.source = source.0;
    }
    choices.apply(&mut options);
    undo.apply(&mut options);
    if options == before && secret.is_none() {
        ottla_cli_base::say("note: the mirror already has these options");
    }
    mirror
        .change(&Order::Alter { options, secret }, "altered")
        .await
}

async fn convert(options: &Options) -> Result<()> {
    let Named { name, reporting } = &options.mirror;
    let mut client = reporting.connect.client()?;
    let mut convert = async |dry_run| {
        anyhow::Ok(Outcome {
            mirror: name,
            standby: true,
            dry_run,
            receipt: send(&mut client, name, &Order::MakeStandby { dry_run }).await?,
            action: Action::Convert,
        })
    };
    if !options.dry_run && !options.yes {
        convert(true).await?.confirm_removals()?;
    }
    convert(options.dry_run).await?.print(reporting.format())
}
