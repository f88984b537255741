//! `ottla diff` and `ottla apply`. Both print the same plan.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use ottla_cli_base::output::{counted, joined, print};
use ottla_cli_base::registry_location::Location;
use ottla_cli_base::stops::Stops;
use ottla_cli_base::{Reporting, confirm, consequences, say, share};
use ottla_client::{Client, RETRY_BACKOFF};
use ottla_config::share::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::command_for;
use ottla_telemetry::listing::listed;
use tokio::time::{Instant, sleep};

use super::execute::Executor;
use super::observe::Cluster;
use super::owned::Owned;
use super::plan::{Action, Effect, Plan, Risk, plan};
use super::shown::Shown;
use super::state::{Declared, Id, Observed};
use super::undeclared::Undeclared;
use super::{files, losses, settings, usage};
use crate::queue;
use crate::reassign::Moving;

/// The cluster differs from the files. The differences have been printed.
#[derive(Debug, thiserror::Error)]
#[error("the cluster differs from the files")]
pub(crate) struct Differs;

#[derive(Debug, clap::Args)]
pub(crate) struct Input {
    /// TOML files, directories that contain them, or - for standard input
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Leave alone whatever no file declares, even if it matches `[owns]`
    #[arg(long)]
    keep_undeclared: bool,
    #[command(flatten)]
    reporting: Reporting,
    #[command(flatten)]
    location: Location,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Permit these kinds of changes; if the plan needs another one, nothing is applied
    #[arg(long, value_name = "CHANGE,...", value_delimiter = ',')]
    allow: Vec<Risk>,
    /// Show the plan and have the cluster validate it, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    input: Input,
    #[command(flatten, next_help_heading = "Changing a replication factor")]
    moving: Moving,
}

impl Input {
    fn load(&self) -> Result<Declared> {
        let mut declared = files::load(&self.paths)?;
        if self.keep_undeclared {
            declared.owned = Owned::default();
        }
        Ok(declared)
    }
}

pub(crate) async fn diff(input: &Input) -> Result<()> {
    let declared = input.load()?;
    let mut cluster = Cluster::open(&input.reporting.connect, &input.location)?;
    let found = cluster.observe(&declared).await?;
    let planned = plan(&declared, &found);
    let undeclared = Undeclared::count(&mut cluster, &declared).await;
    show(
        &mut cluster.client,
        &planned,
        &declared,
        &found,
        input,
        Some(&undeclared),
    )
    .await?;
    if let Some(note) = undeclared.note() {
        say(&format!("note: {note}"));
    }
    review_queues(&mut cluster.client, &declared, &found).await;
    if cluster.may_hide_resources().await {
        say("note: the result covers only the resources that you have permission to describe");
    }
    refuse("the files cannot be applied", &planned.obstacles)?;
    if planned.steps.is_empty() {
        Ok(())
    } else {
        Err(Differs.into())
    }
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    let input = &options.input;
    let declared = input.load()?;
    let mut cluster = Cluster::open(&input.reporting.connect, &input.location)?;
    let found = cluster.observe(&declared).await?;
    let planned = plan(&declared, &found);
    consequences::announce(
        losses::of_plan(&mut cluster.client, &planned, &found, &options.moving).await,
    );
    show(
        &mut cluster.client,
        &planned,
        &declared,
        &found,
        input,
        None,
    )
    .await?;
    note_unused_passwords(&declared, &found);
    note_new_queues(&declared, &found);
    review_queues(&mut cluster.client, &declared, &found).await;
    refuse("nothing was changed", &planned.obstacles)?;
    if planned.steps.is_empty() {
        return Ok(());
    }
    check_consent(&planned, &declared, &options.allow)?;
    let mut executor = Executor::new(&declared, &planned.steps, &options.moving);
    refuse(
        "nothing was changed",
        &executor.prepare(&mut cluster, &found.caller).await,
    )?;
    if options.dry_run {
        say("dry run: nothing was changed");
        return Ok(());
    }
    if !options.yes {
        confirm::ask(
            &format!("Apply this plan to {}?", found.name),
            "nothing was changed",
        )?;
        // Reconnect, because the user may have taken longer to confirm than a broker keeps an idle
        // connection open.
        cluster = Cluster::open(&input.reporting.connect, &input.location)?;
        let current = plan(&declared, &cluster.observe(&declared).await?);
        ensure!(
            current == planned,
            "nothing was changed, because the cluster has changed since the plan was shown: try again"
        );
    }
    let mut stops = Stops::listen()?;
    let converge = Box::pin(async {
        executor.run(&mut cluster).await?;
        await_convergence(&mut cluster, &declared).await
    });
    tokio::select! {
        outcome = converge => outcome?,
        () = stops.next() => bail!("interrupted with the plan partly applied; run `ottla apply` again for the rest"),
    }
    say(&format!(
        "applied {}",
        counted(planned.steps.len(), "change")
    ));
    for step in planned
        .steps
        .iter()
        .filter(|it| it.action == Action::Configure)
    {
        if let Id::Group(name) = &step.id {
            queue::retries::review(&mut cluster.client, name).await;
        }
    }
    let moves = planned
        .steps
        .iter()
        .any(|it| matches!(it.action, Action::SetReplicationFactor(_)));
    if moves {
        say("note: `ottla reassign status` shows the replicas that are still moving");
    }
    Ok(())
}

/// Prints the plan. A closed pipe must not end these commands with the exit code 0, which would say
/// that the cluster is up to date.
async fn show(
    client: &mut Client,
    planned: &Plan,
    declared: &Declared,
    found: &Observed,
    input: &Input,
    undeclared: Option<&Undeclared>,
) -> Result<()> {
    for warning in &planned.warnings {
        say(&format!("warning: {warning}"));
    }
    let usages = usage::of_deleted_topics(client, planned).await?;
    let printed = print(
        &Shown::new(planned, declared, &found.name, &usages, undeclared),
        input.reporting.format(),
    );
    printed.map_err(|error| {
        anyhow::anyhow!("nothing was changed, because the plan could not be shown: {error:#}")
    })
}

/// Fails unless `--allow` covers the plan. The error does not suggest that flag for undeclared
/// resources, because in a CI script it would also permit all later deletions.
fn check_consent(planned: &Plan, declared: &Declared, allowed: &[Risk]) -> Result<()> {
    let is_missing = |risk: &&Risk| !allowed.contains(risk);
    let blocked = planned
        .steps
        .iter()
        .filter(|it| it.risks.iter().any(|risk| is_missing(&risk)));
    let undeclared = listed(
        blocked
            .clone()
            .filter(|it| it.effect == Effect::Delete && !declared.names(&it.id))
            .map(|it| &it.id),
    );
    ensure!(
        undeclared.is_empty(),
        "nothing was changed, because the plan would delete what matches [owns] and is not declared: {undeclared}. To leave that \
         alone, add --keep-undeclared. If no other files declare a resource and nobody uses it (the plan shows a topic's \
         readers), declare it with absent = true to delete it"
    );
    let absent = listed(
        blocked
            .clone()
            .filter(|it| it.effect == Effect::Delete && !matches!(it.id, Id::Version(..)))
            .map(|it| declared.locate(&it.id)),
    );
    let way_to_keep = if absent.is_empty() {
        "to keep a value, declare it".to_owned()
    } else {
        format!(
            "the plan deletes what has absent = true ({absent}). Somebody may have created it again, so check the plan, which \
             shows a topic's records and readers. To keep a resource, remove absent = true and declare its values, or remove its \
             entry if the files do not own it"
        )
    };
    let missing: BTreeSet<_> = blocked
        .flat_map(|it| &it.risks)
        .filter(is_missing)
        .collect_tree();
    ensure!(
        missing.is_empty(),
        "nothing was changed: {way_to_keep}; if you want the marked changes, add --allow {}",
        joined(&Vec::from_iter(missing))
    );
    Ok(())
}

fn refuse(outcome: &str, reasons: &[String]) -> Result<()> {
    match reasons {
        [] => Ok(()),
        [reason] => bail!("{outcome}: {reason}"),
        _ => bail!("{outcome}:\n  {}", reasons.join("\n  ")),
    }
}

fn note_unused_passwords(declared: &Declared, found: &Observed) {
    let mut users: Vec<&String> = found.state.users.keys().collect();
    users.retain(|name| files::password(declared.passwords.get(*name)).is_ok());
    if !users.is_empty() {
        say(&format!(
            "note: existing users keep their passwords ({}); `ottla user passwd` changes one",
            listed(users)
        ));
    }
}

/// Points out how a new queue differs from one that `ottla queue create` makes.
fn note_new_queues(declared: &Declared, found: &Observed) {
    for (name, values) in &declared.state.groups {
        if found.state.groups.contains_key(name) || !settings::is_queue(values) {
            continue;
        }
        if !declared.state.queue_topics.contains_key(name) {
            say(&format!(
                "note: `ottla queue list` shows the queue {name} once a worker has joined it"
            ));
        }
        if !values.contains_key("share.auto.offset.reset") {
            say(&format!(
                "warning: without share.auto.offset.reset = \"earliest\", {name} skips the jobs from before its first worker"
            ));
        }
    }
}

/// Warns about problems that no plan corrects: an absent queue that still exists, additional
/// topics of a queue, and a dead-letter topic that is missing or does not accept dead letters.
async fn review_queues(client: &mut Client, declared: &Declared, found: &Observed) {
    for id in declared.places.keys() {
        if let Id::Group(name) = id
            && !declared.state.groups.contains_key(name)
            && matches!(share::member_count(client, name).await, Ok(Some(_)))
        {
            let [describe, delete] =
                ["queue describe", "queue delete"].map(|it| command_for(it, name, ""));
            say(&format!(
                "warning: absent = true removes only the settings of queue {name}, so it stays in `ottla queue list` and keeps no \
                 dead letters. If `{describe}` shows no workers and no jobs that you need, \
                 `{delete}` deletes it"
            ));
        }
    }
    for (name, wanted) in &declared.state.queue_topics {
        let Some(started) = found.state.queue_topics.get(name) else {
            continue;
        };
        for topic in started.difference(wanted) {
            say(&format!(
                "warning: queue {name} also has the topic {topic}. To keep it, add it to topics. If no worker needs it \
                 (`{}` shows the workers), {}, with its position",
                command_for("group describe", name, "--members"),
                queue::how_to_remove(name, topic)
            ));
        }
    }
    for (queue, values) in &declared.state.groups {
        if settings::is_queue(values) && !values.contains_key(DEAD_LETTER_TOPIC) {
            say(&format!(
                "warning: queue {queue} keeps no dead letters, so failed jobs are dropped: add dead-letter-topic = \"dlq.{queue}\""
            ));
        }
        let Some(name) = values.get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty()) else {
            continue;
        };
        let Some(topic) = declared.state.topics.get(name) else {
            let has_valid_name = found.dead_letter_prefix.is_some() || name.starts_with("dlq.");
            if !declared.dead_letter_topics.contains(name) || !has_valid_name {
                queue::review_dead_letter_topic(client, name).await;
            }
            continue;
        };
        if topic
            .settings
            .get(TAKES_DEAD_LETTERS)
            .is_none_or(|it| it != "true")
        {
            say(&format!(
                "warning: topic {name} needs {TAKES_DEAD_LETTERS} = true to accept dead letters"
            ));
        }
    }
}

/// Waits until the cluster matches the files. An Apache Kafka broker may acknowledge a change
/// before the change is visible.
async fn await_convergence(cluster: &mut Cluster, declared: &Declared) -> Result<()> {
    let deadline = Instant::now() + cluster.client.timeout();
    let mut pause = RETRY_BACKOFF;
    loop {
        let rest = plan(declared, &cluster.observe(declared).await?);
        if rest.steps.is_empty() && rest.obstacles.is_empty() {
            return Ok(());
        }
        ensure!(
            Instant::now() + pause < deadline,
            "the plan was applied, but the cluster still differs from the files: `ottla diff` shows how"
        );
        sleep(pause).await;
        pause *= 2;
    }
}
