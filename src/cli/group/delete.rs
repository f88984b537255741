//! `ottla group delete`.

use std::io::{self, Write};

use anyhow::{Result, bail, ensure};
use ottla_cli_base::consequences::{self, Consequence, Loss, amount, survey};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::inspect::inspect;
use ottla_cli_base::output::{Report, Table, print, printable};
use ottla_cli_base::selection::compile;
use ottla_cli_base::{Reporting, access, confirm, say};
use ottla_client::{Client, if_denied, message};
use ottla_platform::shell::command_for;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_groups::DeleteGroupsRequest;
use serde::Serialize;

use super::list;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The groups to delete
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Treat each GROUP as a regular expression that must match the whole name
    #[arg(short, long)]
    regex: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Default, Serialize)]
struct Outcomes {
    groups: Vec<Outcome>,
}

#[derive(Debug, Serialize)]
struct Outcome {
    group: String,
    /// `deleted`, `would-delete` or `failed`
    status: &'static str,
    /// Kafka's name for the error that the coordinator returned.
    error: Option<&'static str>,
    message: Option<String>,
    #[serde(skip)]
    is_marked_as_queue: bool,
}

const FAILED: &str = "failed";

impl Outcome {
    fn failed(group: &str, error: &anyhow::Error) -> Self {
        Self {
            group: group.to_owned(),
            status: FAILED,
            error: None,
            message: Some(message(error)),
            is_marked_as_queue: false,
        }
    }
}

impl Report for Outcomes {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["GROUP", "STATUS"]);
        for one in &self.groups {
            let status = match (one.error, &one.message) {
                (Some(error), Some(message)) => format!("{error}: {message}"),
                (None, Some(message)) => message.clone(),
                _ if one.is_marked_as_queue => format!("{} (a queue)", one.status),
                _ => one.status.to_owned(),
            };
            table.row([&one.group, &status]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let (groups, queues) = if options.regex {
        matching(&mut options.reporting.connect.client()?, &options.groups).await?
    } else {
        (options.groups, Vec::new())
    };
    groups
        .iter()
        .try_for_each(|it| super::check_not_reserved(it))?;
    let of_queues = (!queues.is_empty()).then(|| listed(&queues));
    if let Some(queues) = &of_queues {
        say(&format!(
            "warning: the expression also matches queues, which deliver their finished jobs again after a deletion: {}",
            printable(queues)
        ));
    }
    if !options.yes && !options.dry_run.is_on {
        // A script without --yes must fail at once, even if the cluster is unreachable.
        confirm::require_terminal()?;
    }
    let mut client = options.reporting.connect.client()?;
    consequences::announce(consequence(&client, &groups).await);
    if !options.yes && !options.dry_run.is_on {
        let names = match of_queues {
            _ if !options.regex => groups.join(", "),
            Some(queues) => format!(
                "{} (--dry-run lists them all), including the queues {queues}",
                listed(&groups)
            ),
            None => format!("{} (--dry-run lists them all)", listed(&groups)),
        };
        confirm::deletion_of(&format!("{names}, with all offsets"))?;
    }
    let mut outcomes = Outcomes::default();
    for group in &groups {
        let outcome = if options.dry_run.is_on {
            plan(&mut client, group).await
        } else {
            delete(&mut client, group).await
        };
        let mut outcome = match outcome {
            Ok(outcome) => outcome,
            Err(error) if groups.len() == 1 => return Err(error),
            // Continue, because the other groups may have other coordinators, and their outcomes
            // must be reported too.
            Err(error) => Outcome::failed(group, &error),
        };
        outcome.is_marked_as_queue = options.dry_run.is_on && queues.binary_search(group).is_ok();
        outcomes.groups.push(outcome);
    }
    options.dry_run.note_unvalidated();
    print(&outcomes, options.reporting.format())?;
    let all = outcomes.groups.len();
    let failed = outcomes.groups.iter().filter(|one| one.status == FAILED);
    let errors: String = failed.clone().filter_map(|one| one.error).collect();
    match failed.count() {
        0 => Ok(()),
        failed => bail!(
            "{failed} of {all} groups could not be deleted{}",
            if_denied(&errors)
        ),
    }
}

/// What the deletion of these groups or queues destroys. `None` if none of them exists.
pub(crate) async fn consequence(client: &Client, groups: &[String]) -> Option<Consequence> {
    let counts = survey(client, async |client| {
        list::offset_counts(client, groups).await.ok()
    })
    .await;
    let (names, count) = match counts {
        Some(counts) if counts.is_empty() => return None,
        Some(counts) => (listed(counts.keys()), counts.into_values().sum()),
        None => (listed(groups), None),
    };
    let message = format!(
        "this deletes {} of {names}, so new members start over, and skip or repeat records",
        amount(count, "offset")
    );
    Some(Loss::Offsets.of(count, message))
}

/// The sorted names of the groups that match any of the expressions, and those of the queues among
/// them. Fails if there are none.
async fn matching(
    client: &mut Client,
    expressions: &[String],
) -> Result<(Vec<String>, Vec<String>)> {
    let patterns = expressions.iter().map(|expression| compile(expression));
    let patterns = patterns.collect::<Result<Vec<_>>>()?;
    let mut names = list::names(client).await?;
    access::note_hidden(client, "groups").await;
    names.retain(|name| patterns.iter().any(|pattern| pattern.matches(name)));
    ensure!(
        !names.is_empty(),
        "no group matches `{}`: an expression must match the whole name, as `billing.*` does",
        expressions.join("` or `")
    );
    names.sort();
    names.dedup();
    let mut queues = list::queues(client).await?.entries;
    queues.retain(|queue| names.binary_search(queue).is_ok());
    Ok((names, queues))
}

async fn plan(client: &mut Client, group: &str) -> Result<Outcome> {
    let code = match inspect(client, group).await? {
        None => ErrorCode::GroupIdNotFound,
        Some(found) if found.members.is_empty() => ErrorCode::None,
        Some(_) => ErrorCode::NonEmptyGroup,
    };
    Ok(outcome_of(group, code, None, "would-delete"))
}

async fn delete(client: &mut Client, group: &str) -> Result<Outcome> {
    let request = DeleteGroupsRequest {
        groups_names: vec![group.into()],
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    let Some(result) = response.results.first() else {
        bail!("the group is missing from the coordinator's response");
    };
    let code = match result.error_code {
        // An earlier attempt with an unknown outcome has deleted the group.
        ErrorCode::GroupIdNotFound if answer.is_repeat() => ErrorCode::None,
        code => code,
    };
    let message = result.error_message.as_deref();
    Ok(outcome_of(group, code, message, "deleted"))
}

/// Succeeds if the group is gone afterwards.
pub(crate) async fn delete_if_present(client: &mut Client, group: &str) -> Result<()> {
    let outcome = delete(client, group).await?;
    match outcome.error.zip(outcome.message) {
        Some((error, message)) if error != ErrorCode::GroupIdNotFound.name() => {
            bail!("cannot delete {group}: {error}: {message}")
        }
        _ => Ok(()),
    }
}

fn outcome_of(
    group: &str,
    code: ErrorCode,
    message: Option<&str>,
    success: &'static str,
) -> Outcome {
    let message = message.filter(|text| !text.is_empty());
    let message = match code {
        ErrorCode::NonEmptyGroup => {
            format!(
                "the group has members; `{}` shows them",
                command_for("group describe", group, "--members")
            )
        }
        code => message.unwrap_or_else(|| code.message()).to_owned(),
    };
    let is_error = code.is_error();
    Outcome {
        group: group.to_owned(),
        status: if is_error { FAILED } else { success },
        error: is_error.then(|| code.name()),
        message: is_error.then_some(message),
        is_marked_as_queue: false,
    }
}
