//! `ottla group describe`: a group's offsets, lag, members and state.
//!
//! - The JSON output is always complete. The flags only select which tables are printed.
//! - If one group is missing or cannot be queried, the others are still shown.

mod watched;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use ottla_cli_base::inspect::{Assigned, Group, inspect, no_such_group};
use ottla_cli_base::output::print;
use ottla_cli_base::share::{self, Counts};
use ottla_cli_base::{Reporting, say};
use ottla_client::{At, Client, CommittedOffsets, Isolation, message};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use super::ahead::{self, Ahead, Position, Survey};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The groups to describe
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    sections: Sections,
    /// Refresh every second until Ctrl-C; without a terminal, print the tables (or a JSON object)
    /// after each change
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    reporting: Reporting,
}

/// Which tables are wanted.
#[derive(Clone, Copy, Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "a flag each")]
pub(super) struct Sections {
    /// Show offsets and lag per partition, and the counts of waiting, lent and failed records of a
    /// share group (default)
    #[arg(long)]
    pub(super) offsets: bool,
    /// Show the members
    #[arg(long)]
    pub(super) members: bool,
    /// Show the state
    #[arg(long)]
    pub(super) state: bool,
    /// Show more columns
    #[arg(short, long)]
    pub(super) verbose: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Description {
    pub(super) groups: Vec<GroupDescription>,
    #[serde(skip)]
    pub(super) sections: Sections,
}

#[derive(Debug, Serialize)]
pub(super) struct GroupDescription {
    #[serde(flatten)]
    pub(super) group: Group,
    pub(super) coordinator: CoordinatorDescription,
    /// The total over all partitions. Null unless every partition's lag is known.
    pub(super) lag: Option<i64>,
    /// Only a share group has these sums over its partitions.
    #[serde(flatten)]
    pub(super) counts: Option<Counts>,
    pub(super) partitions: Vec<Progress>,
    /// Why the dead letters of a share group cannot be written.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    problems: BTreeSet<String>,
    #[serde(skip)]
    survey: Survey,
}

#[derive(Debug, Serialize)]
pub(super) struct CoordinatorDescription {
    pub(super) id: i32,
    pub(super) address: String,
}

/// A group's progress in a partition that has a committed offset or is assigned to a member.
#[derive(Debug, Serialize)]
pub(super) struct Progress {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// In a share group, this is the start offset.
    pub(super) committed_offset: Option<i64>,
    pub(super) leader_epoch: Option<i32>,
    pub(super) metadata: Option<String>,
    pub(super) log_end_offset: Option<i64>,
    pub(super) lag: Option<i64>,
    /// Present only if the committed offset is beyond the log end: the offset to reset it to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reset_to_offset: Option<i64>,
    /// Only a share group has these.
    #[serde(flatten)]
    pub(super) counts: Option<Counts>,
    /// Null in a share group, where a partition has many readers.
    pub(super) member_id: Option<String>,
    pub(super) client_id: Option<String>,
    pub(super) host: Option<String>,
    /// Why the log end offset or the committed offset is unknown.
    pub(super) error: Option<&'static str>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    if options.watch {
        return watched::run(&mut client, &options).await;
    }
    let mut groups = Vec::new();
    let mut failures = Vec::new();
    let names: BTreeSet<_> = options.groups.iter().collect_tree();
    for name in names {
        match describe(&mut client, name).await {
            Ok(Some(group)) => groups.push(group),
            Ok(None) => failures.push(absence_of(&mut client, name).await),
            Err(error) => failures.push(error.context(format!("group {name}"))),
        }
    }
    let all = groups.len() + failures.len();
    for group in groups.iter().filter(|one| one.group.members.is_empty()) {
        say(&format!("group {} has no members now", group.group.name));
    }
    for warning in groups.iter().flat_map(GroupDescription::warnings) {
        say(&format!("warning: {warning}"));
    }
    if !groups.is_empty() {
        ottla_cli_base::access::note_hidden(&mut client, "topics").await;
        let description = Description {
            groups,
            sections: options.sections(),
        };
        print(&description, options.reporting.format())?;
    }
    match failures.len() {
        0 => Ok(()),
        1 => Err(failures.remove(0)),
        failed => {
            for failure in &failures {
                say(&message(failure));
            }
            bail!("{failed} of {all} groups could not be described")
        }
    }
}

/// The error for a group that no coordinator describes.
async fn absence_of(client: &mut Client, name: &str) -> anyhow::Error {
    match super::list::state_of_streams_group(client, name).await {
        Some(state) => anyhow::anyhow!(
            "group {name} is {state}, and uses group.protocol=streams, which only Kafka's own tools can describe. ottla has no such \
             groups, so set group.protocol=classic before you move the application"
        ),
        None => no_such_group(name),
    }
}

impl GroupDescription {
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for topic in self.unassigned_topics() {
            warnings.push(format!(
                "group {} subscribes to {topic} but has none of its partitions; check that the topic exists",
                self.group.name
            ));
        }
        if let Some(count @ 1..) = self.counts.and_then(|it| it.incomplete_letters) {
            warnings.push(format!(
                "group {}: the record's value is missing from {count} of its dead \
                 letters, because the record was too large, had been deleted, or would have been disclosed",
                self.group.name
            ));
        }
        for problem in &self.problems {
            warnings.push(format!("group {}: {problem}", self.group.name));
        }
        for (name, partitions) in &self.survey.ahead {
            let warning = |it: &Ahead| format!("{}; {}", it.problem(name), it.cure(name));
            warnings.extend(partitions.iter().map(warning));
        }
        if let Some(gap) = &self.survey.gap {
            warnings.push(format!(
                "group {} could not be compared with all of its logs: {gap}",
                self.group.name
            ));
        }
        warnings
    }

    /// The topics that the members of a share group wait for. Their clients do not report a topic
    /// that is missing.
    fn unassigned_topics(&self) -> BTreeSet<&String> {
        let members = self.group.members.iter().filter(|_| self.group.is_share());
        let topics = members.flat_map(|member| &member.subscribed_topics);
        topics
            .filter(|topic| self.partitions.iter().all(|row| row.topic != **topic))
            .collect_tree()
    }
}

impl Options {
    fn sections(&self) -> Sections {
        let sections = self.sections;
        Sections {
            offsets: sections.offsets || !(sections.members || sections.state),
            ..sections
        }
    }
}

async fn describe(client: &mut Client, name: &str) -> Result<Option<GroupDescription>> {
    let Some(group) = inspect(client, name).await? else {
        return Ok(None);
    };
    let coordinator = client.coordinator(name).await?;
    let (committed, shared) = if group.is_share() {
        let shared = share::partitions(client, name).await?;
        (share::start_offsets(&shared), Some(shared))
    } else {
        (client.committed(name).await?, None)
    };
    let mut partitions = progress(client, &group, &committed).await;
    if let Some(shared) = &shared {
        for row in &mut partitions {
            let found = shared.get(&(row.topic.clone(), row.partition));
            row.lag = found.and_then(|one| one.lag);
            row.counts = Some(found.map_or_default(|one| one.counts));
        }
    }
    // A share group finds the new records by itself, and a reset would skip them.
    let survey = if group.is_share() {
        Survey::default()
    } else {
        mark_partitions_ahead(client, &group, committed, &mut partitions).await
    };
    Ok(Some(GroupDescription {
        survey,
        coordinator: CoordinatorDescription {
            id: coordinator.id,
            address: coordinator.link.address().to_string(),
        },
        lag: lag_of_all(&partitions),
        problems: shared
            .iter()
            .flatten()
            .filter_map(|(_, one)| one.problem.clone())
            .collect_tree(),
        counts: shared.as_ref().map(Counts::sum),
        partitions,
        group,
    }))
}

/// Checks the rows without an error. The others already show that they are unknown.
async fn mark_partitions_ahead(
    client: &mut Client,
    group: &Group,
    mut offsets: CommittedOffsets,
    rows: &mut [Progress],
) -> Survey {
    let end_of =
        |row: &Progress| Some(((row.topic.clone(), row.partition), Ok(row.log_end_offset?)));
    let ends = rows.iter().filter_map(end_of).collect_tree();
    offsets.retain(|_, commit| commit.is_ok());
    let position = Position {
        offsets,
        has_members: !group.members.is_empty(),
    };
    let groups = BTreeMap::from([(group.name.clone(), position)]);
    let survey = ahead::compare(client, &groups, &ends).await;
    for ahead in survey.ahead.values().flatten().filter(|it| it.is_certain()) {
        let key = (&ahead.topic, ahead.partition);
        // The rows are sorted.
        let at = rows.partition_point(|row| (&row.topic, row.partition) < key);
        if let Some(row) = rows.get_mut(at) {
            row.reset_to_offset = Some(ahead.reset_offset());
        }
    }
    survey
}

/// Also returns `None` for a group without partitions, because nothing shows that it has caught up.
fn lag_of_all(partitions: &[Progress]) -> Option<i64> {
    let lag = |one: &Progress| {
        // A group without an offset has no lag in a partition that was never written to.
        let nothing = (one.log_end_offset == Some(0)).then_some(0);
        // An offset beyond the end of its log must not reduce the total.
        Some(one.lag.or(nothing)?.max(0))
    };
    let mut lags = partitions.iter().map(lag);
    let first = lags.next()?;
    lags.fold(first, |sum, lag| Some(sum?.saturating_add(lag?)))
}

/// A row for each partition that has an offset or a reader.
async fn progress(
    client: &mut Client,
    group: &Group,
    committed: &CommittedOffsets,
) -> Vec<Progress> {
    let assigned = group
        .members
        .iter()
        .flat_map(|one| one.assignment.iter().flatten());
    let keys: BTreeSet<(String, i32)> = assigned
        .flat_map(Assigned::keys)
        .chain(committed.keys().cloned())
        .collect_tree();
    let keys: Vec<_> = keys.into_iter().collect();
    let ends = ends(client, &keys).await;
    let rows = keys.into_iter().map(|key| {
        let unknown = Err(None);
        let end = ends.get(&key).copied().unwrap_or(unknown);
        Progress::of(group, key, committed, end)
    });
    rows.collect()
}

/// A log's end offset, or the partition's error. The error is `None` if the leader could not be
/// asked.
type End = Result<i64, Option<ErrorCode>>;

/// Does not retry, because a partition of a deleted topic has no end offset to wait for.
async fn ends(client: &mut Client, keys: &[(String, i32)]) -> BTreeMap<(String, i32), End> {
    let level = Isolation::ReadUncommitted;
    let asked = client.offsets_now(keys, At::Latest, level).await;
    if let Some(error) = asked.failure {
        say(&format!(
            "warning: the lag of some partitions is unknown: {error}"
        ));
    }
    let ends = asked.answers.into_iter().map(|(key, found)| {
        let end = found.map_err(Some);
        (key, end.and_then(|found| found.offset.ok_or(None)))
    });
    ends.collect_tree()
}

impl Progress {
    fn of(group: &Group, key: (String, i32), committed: &CommittedOffsets, end: End) -> Self {
        let offset = committed.get(&key);
        let refusal = offset.and_then(|offset| offset.as_ref().err().copied());
        let offset = offset.and_then(|offset| offset.as_ref().ok()?.as_ref());
        let (topic, partition) = key;
        let reader = group
            .reader(&topic, partition)
            .filter(|_| !group.is_share());
        let log_end_offset = end.ok();
        let error = refusal.or_else(|| end.err().flatten());
        Self {
            committed_offset: offset.map(|one| one.offset),
            leader_epoch: offset.and_then(|one| one.leader_epoch),
            metadata: offset.map(|one| one.metadata.clone()),
            log_end_offset,
            lag: log_end_offset
                .zip(offset)
                .map(|(end, one)| end.saturating_sub(one.offset)),
            reset_to_offset: None,
            counts: None,
            member_id: reader.map(|member| member.id.clone()),
            client_id: reader.map(|member| member.client_id.clone()),
            host: reader.map(|member| member.host.clone()),
            error: error.map(ErrorCode::name),
            topic,
            partition,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::Committed;

    use super::*;

    fn group() -> Group {
        Group {
            name: "g".to_owned(),
            kind: "classic",
            state: "Empty".to_owned(),
            protocol_type: String::new(),
            assignor: String::new(),
            epoch: None,
            assignment_epoch: None,
            members: Vec::new(),
        }
    }

    /// A script that waits for a lag of 0 must not mistake an unknown lag for 0.
    #[test]
    fn the_lag_of_all_is_known_if_each_is() {
        let row = |lag: Option<i64>, end: End| Progress {
            lag,
            ..Progress::of(&group(), ("t".to_owned(), 0), &CommittedOffsets::new(), end)
        };
        let of = |lags: &[Option<i64>]| {
            let rows = lags.iter().map(|lag| row(*lag, Err(None)));
            lag_of_all(&rows.collect::<Vec<_>>())
        };
        assert_eq!(of(&[Some(2), Some(3)]), Some(5));
        assert_eq!(of(&[Some(0)]), Some(0));
        assert_eq!(of(&[Some(2), None]), None);
        assert_eq!(of(&[None, Some(2)]), None);
        assert_eq!(of(&[]), None, "no partitions");
        assert_eq!(of(&[Some(-7), Some(3), Some(-1)]), Some(3), "past the end");
        assert_eq!(of(&[Some(i64::MAX), Some(i64::MAX)]), Some(i64::MAX));
        assert_eq!(
            lag_of_all(&[row(Some(2), Ok(9)), row(None, Ok(0))]),
            Some(2),
            "empty"
        );
        assert_eq!(lag_of_all(&[row(Some(2), Ok(9)), row(None, Ok(1))]), None);
    }

    #[test]
    fn lag_needs_an_offset_and_an_end() {
        let committed = Committed {
            offset: 7,
            leader_epoch: Some(1),
            metadata: String::new(),
        };
        let gone = ErrorCode::UnknownTopicOrPartition;
        let key = |topic: &str| (topic.to_owned(), 0);
        let offsets = CommittedOffsets::from([
            (key("a"), Ok(Some(committed.clone()))),
            (key("gone"), Ok(Some(committed))),
            (key("none"), Ok(None)),
        ]);
        let of = |topic: &str, end: End| Progress::of(&group(), key(topic), &offsets, end);
        assert_eq!(of("a", Ok(10)).lag, Some(3));
        assert_eq!(of("none", Ok(10)).lag, None);
        assert_eq!(of("unasked", Ok(10)).lag, None);
        let row = of("gone", Err(Some(gone)));
        assert_eq!((row.committed_offset, row.lag), (Some(7), None));
        assert_eq!(row.error, Some("UNKNOWN_TOPIC_OR_PARTITION"));
    }
}
