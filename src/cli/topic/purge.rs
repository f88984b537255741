//! `ottla topic purge`.

use anyhow::Result;
use ottla_cli_base::consequences::{self, Loss, amount};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::{Reporting, confirm};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::purge_topic::PurgeTopicRequest;

use super::Outcomes;
use super::deleted::{kept, not_kept};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The deleted topics to remove for good; every kept topic of such a name goes
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Purge only the topic with this id, as `ottla topic deleted` shows it
    #[arg(long, allow_hyphen_values = true)]
    id: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let id = options.id.as_deref();
    let mut found = kept(&mut client, Some(&options.names)).await?;
    found.retain(|kept| id.is_none_or(|id| kept.topic_id == id));
    consequences::announce(found.iter().map(|kept| {
        let partitions = amount(kept.partitions.try_into().ok(), "partition");
        let message = format!(
            "the deleted topic {}, with {partitions} and an unknown number of records, can then no longer be restored",
            kept.topic
        );
        Loss::Records.of(None, message)
    }));
    if !options.yes && !options.dry_run.is_on && !found.is_empty() {
        let names: Vec<_> = found.iter().map(|kept| kept.topic.as_str()).collect();
        let question = format!("Purge {}? This cannot be undone.", names.join(", "));
        confirm::ask(&question, "nothing was purged")?;
    }
    let mut outcomes = Outcomes::default();
    for name in &options.names {
        if found.iter().all(|kept| kept.topic != *name) {
            let code = ErrorCode::UnknownTopicOrPartition;
            outcomes.failed(name, code, Some(&not_kept(name, id)));
        }
    }
    for kept in &found {
        if options.dry_run.is_on {
            outcomes.done(&kept.topic, "would-purge");
            continue;
        }
        let request = PurgeTopicRequest {
            topic_id: kept.id,
            name: kept.topic.as_str().into(),
            timeout_ms: client.timeout_ms(),
        };
        let answer = client.call_any(&request).await?;
        let response = answer.decode()?;
        match response.error_code {
            ErrorCode::None => outcomes.done(&kept.topic, "purged"),
            code => outcomes.failed(&kept.topic, code, response.error_message.as_deref()),
        }
    }
    options.dry_run.note_unvalidated();
    outcomes.finish(options.reporting.format(), "purged")
}
