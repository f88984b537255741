//! `ottla group reset-offsets`: sets the offsets from which a group continues to read.
//!
//! - Without `--execute`, nothing is changed.
//! - A group with members is refused, because they would continue from their own positions and
//!   commit those.
//! - An offset outside the log is clamped to the log's nearest end, and the command reports that.

mod goal;
pub(super) mod import;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::consequences::{self, Consequence, Loss};
use ottla_cli_base::inspect::{inspect, offsets};
use ottla_cli_base::output::{OutputFormat, Report, Table, counted, optional, print};
use ottla_cli_base::{Reporting, dry_run, say, share};
use ottla_client::{At, Client, CommittedOffsets, Isolation, ListedOffsets, Metadata, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::{command_for, last_arguments};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use self::goal::{Goal, GoalFlags, Known};
use super::scope::TopicScope;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The group; it is created if it does not exist
    #[arg(value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    scope: ScopeFlags,
    #[command(flatten)]
    goal: GoalFlags,
    /// Create a share group, not a consumer group, if the group does not exist
    #[arg(long)]
    queue: bool,
    /// Only show what would change (default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Apply the new offsets
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct ScopeFlags {
    /// A topic, or some of its partitions (repeatable)
    #[arg(long = "topic", value_name = "TOPIC[:N,...]")]
    topics: Vec<TopicScope>,
    /// All topics in which the group has committed offsets; not needed if there is only one
    #[arg(long)]
    all_topics: bool,
}

/// The group whose offsets are to change.
#[derive(Clone, Copy, Debug)]
struct Target {
    /// Whether it is a share group, or will be created as one.
    is_share: bool,
    exists: bool,
}

#[derive(Debug, Serialize)]
struct Reset {
    group: String,
    #[serde(skip)]
    target: Target,
    executed: bool,
    /// The parsed time, if the reset is to a point in time.
    time: Option<String>,
    partitions: Vec<PartitionReset>,
    /// The command that puts the previous offsets back, if any have changed.
    undo: Option<String>,
}

#[derive(Debug, Serialize)]
struct PartitionReset {
    topic: String,
    partition: i32,
    before: Option<i64>,
    after: i64,
    /// The requested offset, if it lies outside the log.
    asked: Option<i64>,
    log_start_offset: i64,
    log_end_offset: i64,
    error: Option<&'static str>,
}

impl Report for Reset {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "GROUP",
            "TOPIC",
            "PARTITION",
            "BEFORE",
            "AFTER",
            "LOG-START",
            "LOG-END",
        ]);
        for one in &self.partitions {
            let after = one
                .error
                .map_or_else(|| one.after.to_string(), str::to_owned);
            table.row([
                &self.group,
                &one.topic,
                &one.partition,
                &optional(one.before),
                &after,
                &one.log_start_offset,
                &one.log_end_offset,
            ]);
        }
        table.write(out)
    }
}

type Partitions = Vec<(String, i32)>;

pub(super) async fn run(options: Options) -> Result<()> {
    super::check_not_reserved(&options.group)?;
    let mut client = options.reporting.connect.client()?;
    let goal = options.goal.goal()?;
    let target = check_group(&mut client, &options.group, options.queue).await?;
    let committed = offsets(&mut client, &options.group, target.is_share).await?;
    let partitions = partitions(&mut client, &options, &committed).await?;
    let goals = partitions.into_iter().map(|key| (key, goal)).collect_tree();
    let reset = Reset {
        group: options.group,
        target,
        executed: options.execute,
        time: goal.time(),
        partitions: plan(&mut client, &goals, &committed).await?,
        undo: None,
    };
    conclude(&mut client, reset, options.reporting.format()).await
}

/// Shows a planned reset, and executes it unless it is a dry run.
async fn conclude(client: &mut Client, mut reset: Reset, format: OutputFormat) -> Result<()> {
    if !reset.target.exists {
        let verb = if reset.executed {
            "creates"
        } else {
            "would create"
        };
        say(&format!(
            "warning: group {} does not exist, so this {verb} it; `ottla group list` shows the existing groups",
            reset.group
        ));
    }
    if let Some(time) = &reset.time {
        say(&format!("to the first record at or after {time}"));
    }
    for one in &reset.partitions {
        one.say_if_moved();
    }
    consequences::announce(reset.consequence());
    if reset.executed {
        let outcome = execute(client, &mut reset).await;
        reset.undo = reset.command_to_undo();
        // Without an answer, the offsets may have changed all the same.
        if let Some(undo) = reset
            .undo
            .as_ref()
            .filter(|_| format == OutputFormat::Table || outcome.is_err())
        {
            say(&format!(
                "to put the previous offsets back, run this with the same connection flags: {undo}"
            ));
        }
        outcome?;
    }
    print(&reset, format)?;
    if !reset.executed {
        dry_run::note("this was a dry run: add --execute to change the offsets");
    }
    let all = reset.partitions.len();
    let failed = reset.partitions.iter().filter(|one| one.error.is_some());
    match failed.count() {
        0 => Ok(()),
        failed => bail!("{failed} of {all} offsets could not be changed"),
    }
}

/// Refuses a group that has members.
async fn check_group(client: &mut Client, group: &str, wants_share: bool) -> Result<Target> {
    let found = inspect(client, group).await;
    match found.with_context(|| format!("group {group}"))? {
        Some(found) if !found.is_idle() => {
            let count = found.members.len();
            let state = found.state;
            let members = if count == 1 { "member" } else { "members" };
            bail!(
                "group {group} has {count} {members} and is {state}: its consumers must stop first; \
                 `{}` shows them. A member that was killed stays until its session times out",
                command_for("group describe", group, "--members")
            )
        }
        Some(found) if wants_share && !found.is_share() => Err(share::of_another_type(group)),
        Some(found) => Ok(Target {
            is_share: found.is_share(),
            exists: true,
        }),
        None => Ok(Target {
            is_share: wants_share,
            exists: false,
        }),
    }
}

/// The partitions whose offsets are to change, each of which exists.
async fn partitions(
    client: &mut Client,
    options: &Options,
    committed: &CommittedOffsets,
) -> Result<Partitions> {
    let group = &options.group;
    let wants_all = options.scope.all_topics || options.scope.topics.is_empty();
    let names: BTreeSet<&String> = if wants_all {
        committed.keys().map(|(topic, _)| topic).collect_tree()
    } else {
        options
            .scope
            .topics
            .iter()
            .map(|scope| &scope.topic)
            .collect_tree()
    };
    if names.is_empty() {
        let finding = format!("group {group} has no offsets");
        return Err(ottla_cli_base::access::no_offsets(
            client,
            &finding,
            "check its name, or name a topic with --topic",
        )
        .await);
    }
    if wants_all && !options.scope.all_topics && names.len() > 1 {
        bail!(
            "group {group} has offsets in the topics {}: choose with --topic, or add --all-topics",
            listed(&names)
        );
    }
    if wants_all {
        ottla_cli_base::access::note_hidden(client, "topics").await;
    }
    let names: Vec<String> = names.into_iter().cloned().collect();
    let requested = Topics::Named {
        names: &names,
        may_create: false,
    };
    let metadata = client.metadata(requested).await?;
    let chosen = if wants_all {
        of_all_topics(committed, &metadata)
    } else {
        of_scopes(&options.scope.topics, &metadata)?
    };
    if chosen.is_empty() {
        bail!("none of the topics that group {group} has offsets in exists any more");
    }
    Ok(chosen.into_iter().collect())
}

fn of_all_topics(committed: &CommittedOffsets, metadata: &Metadata) -> BTreeSet<(String, i32)> {
    let mut chosen = BTreeSet::new();
    for (topic, partition) in committed.keys() {
        let listed = metadata.topics.get(topic);
        if listed.is_some_and(|listed| listed.partitions.contains_key(partition)) {
            chosen.insert((topic.clone(), *partition));
        } else {
            say(&format!(
                "warning: {topic}-{partition} does not exist any more, so its offset is not changed"
            ));
        }
    }
    chosen
}

fn of_scopes(scopes: &[TopicScope], metadata: &Metadata) -> Result<BTreeSet<(String, i32)>> {
    let mut chosen = BTreeSet::new();
    for scope in scopes {
        let name = &scope.topic;
        let topic = metadata.existing(name)?;
        for wanted in scope.partitions.iter().flatten() {
            if !topic.partitions.contains_key(wanted) {
                let count = topic.partitions.len();
                bail!(
                    "topic {name} has {count} partitions, numbered from 0, so there is no partition {wanted}"
                );
            }
        }
        let wanted = topic
            .partitions
            .keys()
            .filter(|index| scope.wants(name, **index));
        chosen.extend(wanted.map(|index| (name.clone(), *index)));
    }
    Ok(chosen)
}

async fn plan(
    client: &mut Client,
    goals: &BTreeMap<(String, i32), Goal>,
    committed: &CommittedOffsets,
) -> Result<Vec<PartitionReset>> {
    let partitions: &Partitions = &goals.keys().cloned().collect();
    let level = Isolation::ReadUncommitted;
    let starts = client.all_offsets(partitions, At::Earliest, level).await?;
    let ends = client.all_offsets(partitions, At::Latest, level).await?;
    // Either all partitions are reset to a timestamp or none is, so it is enough to check the
    // first.
    let at_times = match goals.values().next().copied() {
        Some(Goal::TimestampMs(ms)) => {
            client
                .all_offsets(partitions, At::TimestampMs(ms), level)
                .await?
        }
        _ => BTreeMap::new(),
    };
    let mut planned = Vec::new();
    for (key, goal) in goals {
        let (topic, partition) = key;
        let before = match committed.get(key) {
            Some(Ok(Some(committed))) => Some(committed.offset),
            Some(Err(code)) => bail!("{topic}-{partition}: {} ({})", code.message(), code.name()),
            Some(Ok(None)) | None => None,
        };
        let of = |answers: &ListedOffsets| answers.get(key).copied().flatten();
        let known = Known {
            committed: before,
            start: of(&starts).unwrap_or_default(),
            end: of(&ends).unwrap_or_default(),
            at_timestamp: of(&at_times),
        };
        let Some((asked, after)) = goal.resolve(known) else {
            bail!("{topic}-{partition} cannot be shifted: the group has no offset there");
        };
        planned.push(PartitionReset {
            topic: topic.clone(),
            partition: *partition,
            before,
            after,
            asked: Some(asked).filter(|asked| *asked != after),
            log_start_offset: known.start,
            log_end_offset: known.end,
            error: None,
        });
    }
    Ok(planned)
}

async fn execute(client: &mut Client, reset: &mut Reset) -> Result<()> {
    let offsets = reset
        .partitions
        .iter()
        .map(|one| ((one.topic.clone(), one.partition), one.after));
    let outcomes = if reset.target.is_share {
        share::alter(client, &reset.group, &offsets.collect_tree()).await?
    } else {
        client.commit(&reset.group, &offsets.collect_tree()).await?
    };
    for one in &mut reset.partitions {
        let code = outcomes.get(&(one.topic.clone(), one.partition));
        let code = code.copied().unwrap_or(ErrorCode::UnknownServerError);
        if matches!(code, ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup) {
            bail!(
                "group {} has gained members in the meantime: stop them first; `{}` shows them",
                reset.group,
                command_for("group describe", &reset.group, "--members")
            );
        }
        one.error = code.is_error().then(|| code.name());
    }
    Ok(())
}

impl Reset {
    /// The partitions whose offsets are replaced, each with the previous one.
    fn replaced(&self) -> impl Iterator<Item = (&PartitionReset, i64)> {
        let changed = self.partitions.iter().filter(|one| one.error.is_none());
        changed.filter_map(|one| Some((one, one.before.filter(|it| *it != one.after)?)))
    }

    fn consequence(&self) -> Option<Consequence> {
        let distances = || {
            self.replaced().map(|(one, before)| {
                one.after - before.max(one.log_start_offset).min(one.log_end_offset)
            })
        };
        let total = |sign| {
            distances()
                .filter(|it| it.signum() == sign)
                .map(i64::unsigned_abs)
                .sum()
        };
        let count = distances().count();
        let message = format!(
            "this replaces {} of group {}, which then skips {} and reads {} again",
            counted(count, "offset"),
            self.group,
            consequences::records(Some(total(1))),
            consequences::records(Some(total(-1)))
        );
        (count > 0).then(|| Loss::Offsets.of_exactly(count, message))
    }

    fn command_to_undo(&self) -> Option<String> {
        let lines = self
            .replaced()
            .map(|(one, before)| format!("{},{},{before}", one.topic, one.partition));
        let lines: Vec<_> = lines.collect();
        if lines.is_empty() {
            return None;
        }
        let group = last_arguments(std::slice::from_ref(&self.group));
        let lines = lines.join(" ");
        let import =
            format!("printf '%s\\n' {lines} | ottla group import-offsets --execute {group} -");
        let added = self
            .partitions
            .iter()
            .filter(|one| one.error.is_none() && one.before.is_none());
        let added: Vec<_> = added
            .map(|one| format!("--topic={}:{}", one.topic, one.partition))
            .collect();
        if added.is_empty() {
            return Some(import);
        }
        Some(format!(
            "{import} && ottla group delete-offsets --yes {} {group}",
            added.join(" ")
        ))
    }
}

impl PartitionReset {
    fn say_if_moved(&self) {
        let Self {
            topic,
            partition,
            after,
            log_start_offset: start,
            log_end_offset: end,
            ..
        } = self;
        if let Some(asked) = self.asked {
            say(&format!(
                "warning: offset {asked} of {topic}-{partition} is outside of the log, which \
                 spans {start} to {end}; using {after} instead"
            ));
        }
    }
}
