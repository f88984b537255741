//! Asks the brokers which offsets their replicas hold and lack. The cluster metadata do not contain
//! this.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};
use std::time::Duration;

use ottla_cli_base::extent::Name;
use ottla_client::{Client, ClientError, Link, Metadata, RETRY_BACKOFF, Topic, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsRequestTopic, DescribedLog, ScrubPass,
};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use ottla_cli_base::output::{Table, joined, optional};

/// How long a command waits for logs that are being opened or recovered.
const OPEN_WITHIN: Duration = Duration::from_secs(5);

/// A range of offsets. Tables show its first and last offset, whereas JSON has Kafka's exclusive
/// end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Offsets {
    pub(crate) start_offset: i64,
    pub(crate) end_offset: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    Intact,
    /// A check has failed, and the broker is finding out which offsets are affected.
    Checking,
    /// The replica lacks offsets that another replica may have.
    Repairing,
    /// The replica lacks offsets that no replica has.
    Lost,
    /// The replica has committed records that the leader lacks.
    Conflict,
    /// Recovery could not tell whether the end of the log was damaged or never written.
    InDoubt,
    Opening,
    /// The broker runs, but cannot use the log.
    Offline,
    /// The broker is fenced.
    Down,
    /// The broker has not responded, or is too old to support the request.
    #[default]
    Unknown,
}

/// One replica of a partition.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ReplicaLog {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) broker: i32,
    pub(crate) state: State,
    /// The leader epoch of the last batch; `None` for an empty log.
    pub(crate) last_epoch: Option<i32>,
    pub(crate) log_start_offset: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    /// `None` if the log could not be described.
    pub(crate) log_end_offset: Option<i64>,
    /// Where the log would have to be truncated to follow the leader.
    pub(crate) conflict_offset: Option<i64>,
    /// The holes that another replica may still fill.
    pub(crate) missing: Vec<Offsets>,
    /// The holes that no replica can fill.
    pub(crate) lost: Vec<Offsets>,
    /// Holes beyond those that fit into the broker's response.
    pub(crate) unlisted_holes: usize,
    #[serde(skip)]
    pub(crate) tiers: Tiers,
    /// Where the latest leader epochs in the log begin.
    #[serde(skip)]
    pub(crate) epochs: Vec<EpochEntry>,
}

/// How a tiered partition is divided between the object store and a replica's disk.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Tiers {
    /// `None` if the broker has not answered.
    pub(crate) remote_bytes: Option<u64>,
    pub(crate) local_start_offset: Option<i64>,
    /// The first offset that is not uploaded; `None` before the first upload.
    pub(crate) remote_end_offset: Option<i64>,
}

/// One broker's answer.
#[derive(Debug)]
pub(crate) struct Described {
    pub(crate) scheduled_scrub: ScrubPass,
    pub(crate) requested_scrub: ScrubPass,
    pub(crate) repaired_bytes: u64,
    pub(crate) skipped_offsets: u64,
    pub(crate) logs: Vec<ReplicaLog>,
    /// The broker has more replicas to describe than fit into a response.
    pub(crate) is_truncated: bool,
}

pub(crate) type Answers = BTreeMap<i32, Result<Described, ClientError>>;

/// The metadata of all partitions, of those of one topic, or of one of them.
pub(crate) async fn scope(
    client: &mut Client,
    topic: Option<&String>,
    partition: Option<i32>,
) -> anyhow::Result<Metadata> {
    let topics = topic.map_or(Topics::All, |name| Topics::Named {
        names: std::slice::from_ref(name),
        may_create: false,
    });
    let mut metadata = client.metadata(topics).await?;
    if let Some(name) = topic {
        let partitions = &metadata.existing(name)?.partitions;
        if let Some(index) = partition.filter(|index| !partitions.contains_key(index)) {
            let last = partitions.len().saturating_sub(1);
            anyhow::bail!("topic {name} has no partition {index}: its partitions are 0 to {last}");
        }
    }
    for topic in metadata.topics.values_mut() {
        let is_wanted = |index: &i32| partition.is_none_or(|wanted| wanted == *index);
        topic.partitions.retain(|index, _| is_wanted(index));
    }
    Ok(metadata)
}

/// Asks every live broker for its replicas that are damaged or in doubt, and keeps those of the
/// partitions in `metadata`.
pub(crate) async fn query_damaged(client: &Client, metadata: &Metadata) -> Answers {
    let request = DescribeLogsRequest {
        topics: None,
        open: false,
    };
    let requests = metadata.brokers.keys().map(|id| (*id, request.clone()));
    let mut answers = query_each(client, requests.collect_tree()).await;
    for described in answers.values_mut().flatten() {
        described.logs.retain_mut(|log| {
            // A damaged log is closed while its broker salvages it.
            if log.state == State::Opening {
                log.state = State::Checking;
            }
            let topic = metadata.topics.get(&log.topic);
            (log.state.is_damaged() || log.state == State::InDoubt)
                && topic.is_some_and(|topic| topic.partitions.contains_key(&log.partition))
        });
    }
    answers
}

/// Describes every replica of these partitions, in the order of each partition's replicas.
///
/// A broker whose disk is missing creates an empty log if it is asked to open one, and the controller
/// then stops waiting for the real log. So in a partition without a leader, an offline replica is
/// opened only if it is the `candidate` that an operator is about to elect.
pub(crate) async fn of_partitions(
    client: &Client,
    metadata: &Metadata,
    names: impl IntoIterator<Item = Name>,
    candidate: Option<i32>,
) -> BTreeMap<Name, Vec<ReplicaLog>> {
    let mut found = BTreeMap::new();
    for (topic, partition) in names {
        let known = metadata.topics.get(&topic);
        let known = known.and_then(|known| known.partitions.get(&partition));
        let is_awaited =
            |id| known.is_some_and(|it| it.leader.is_none() && it.offline.contains(id));
        let replicas = known.iter().flat_map(|known| &known.replicas);
        let replicas = replicas.map(|broker| ReplicaLog {
            topic: topic.clone(),
            partition,
            broker: *broker,
            state: if !metadata.brokers.contains_key(broker) {
                State::Down
            } else if is_awaited(broker) && candidate != Some(*broker) {
                State::Offline
            } else {
                State::Opening
            },
            ..ReplicaLog::default()
        });
        let replicas: Vec<_> = replicas.collect();
        found.insert((topic, partition), replicas);
    }
    // The metadata list a damaged replica as offline too, and its broker can describe it.
    describe_in_state(client, metadata, &mut found, State::Offline).await;
    let deadline = Instant::now() + OPEN_WITHIN.min(client.timeout());
    while describe_in_state(client, metadata, &mut found, State::Opening).await
        && Instant::now() < deadline
    {
        sleep(RETRY_BACKOFF).await;
    }
    found
}

/// Asks the brokers about the replicas in `found` that have this `state`. They open the logs only if
/// it is `Opening`. Returns whether any of these replicas keeps its state.
async fn describe_in_state(
    client: &Client,
    metadata: &Metadata,
    found: &mut BTreeMap<Name, Vec<ReplicaLog>>,
    state: State,
) -> bool {
    let mut requests = BTreeMap::<_, DescribeLogsRequest>::new();
    for log in found.values_mut().flatten() {
        let topic = metadata.topics.get(&log.topic);
        if let Some(topic) = topic.filter(|_| log.state == state) {
            log.state = State::Unknown;
            let request = requests.entry(log.broker).or_default();
            request.open = state == State::Opening;
            add(request, topic, log.partition);
        }
    }
    let answers = query_each(client, requests).await;
    let mut is_any_kept = false;
    for mut log in answers.into_values().flatten().flat_map(|it| it.logs) {
        if log.state == State::Opening {
            log.state = state;
        }
        is_any_kept |= log.state == state;
        let replicas = found.get_mut(&(log.topic.clone(), log.partition));
        let mut replicas = replicas.into_iter().flatten();
        let Some(slot) = replicas.find(|one| one.broker == log.broker) else {
            continue;
        };
        if state == State::Offline && log.state == State::Intact {
            // This log only stands in for the one on a missing disk, which may have more records.
            slot.state = State::Offline;
        } else {
            *slot = log;
        }
    }
    is_any_kept
}

/// Asks the leaders about every partition of these tiered topics. Any broker knows the remote part
/// of a leaderless one.
pub(crate) async fn tiers(
    client: &Client,
    metadata: &Metadata,
    topics: &[&String],
) -> BTreeMap<Name, Tiers> {
    let mut found = BTreeMap::new();
    let mut requests = BTreeMap::new();
    for (name, topic) in topics
        .iter()
        .filter_map(|name| metadata.topics.get_key_value(*name))
    {
        for (index, partition) in &topic.partitions {
            found.insert((name.clone(), *index), Tiers::default());
            if let Some(broker) = partition
                .leader
                .or_else(|| metadata.brokers.keys().next().copied())
            {
                add(requests.entry(broker).or_default(), topic, *index);
            }
        }
    }
    let answers = query_each(client, requests).await;
    let logs = answers.into_values().flatten().flat_map(|it| it.logs);
    found.extend(logs.map(|log| ((log.topic, log.partition), log.tiers)));
    found
}

/// Adds a partition to a request. The partitions of a topic are added one after the other.
fn add(request: &mut DescribeLogsRequest, topic: &Topic, partition: i32) {
    let topics = request.topics.get_or_insert_default();
    match topics.last_mut().filter(|last| last.topic_id == topic.id) {
        Some(last) => last.partitions.push(partition),
        None => topics.push(DescribeLogsRequestTopic {
            topic_id: topic.id,
            partitions: vec![partition],
        }),
    }
}

async fn query_each(client: &Client, requests: BTreeMap<i32, DescribeLogsRequest>) -> Answers {
    let mut calls = JoinSet::new();
    for (broker, request) in requests {
        let link = client.broker(broker);
        calls.spawn(async move {
            match link {
                Ok(link) => (broker, query(&link, broker, &request).await),
                Err(error) => (broker, Err(error)),
            }
        });
    }
    calls.join_all().await.into_iter().collect_tree()
}

pub(crate) async fn query(
    link: &Link,
    broker: i32,
    request: &DescribeLogsRequest,
) -> Result<Described, ClientError> {
    let answer = link.call(request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let logs = response.topics.iter().flat_map(|topic| {
        let logs = topic.partitions.iter();
        logs.map(|log| ReplicaLog::of(&topic.name, broker, log))
    });
    Ok(Described {
        logs: logs.collect(),
        scheduled_scrub: response.scheduled_scrub,
        requested_scrub: response.requested_scrub,
        repaired_bytes: response.repaired_bytes.try_into().unwrap_or(0),
        skipped_offsets: response.skipped_offsets.try_into().unwrap_or(0),
        is_truncated: response.is_truncated,
    })
}

/// Why a broker has not answered one of the requests that only ottla has.
pub(crate) fn unanswered(broker: i32, error: &ClientError) -> String {
    match error {
        ClientError::NoCommonVersion { .. } => format!(
            "broker {broker} cannot check or repair its logs, because it is Apache Kafka or an older ottla: upgrade it"
        ),
        _ => format!("broker {broker}: {error}"),
    }
}

/// Returns a warning for each missing or truncated response. Fails if no broker has responded.
pub(crate) fn gaps(answers: &Answers) -> anyhow::Result<Vec<String>> {
    let gaps = answers.iter().filter_map(|(broker, answer)| match answer {
        Err(error) => Some(unanswered(*broker, error)),
        Ok(described) => described.is_truncated.then(|| {
            format!("broker {broker} has more damaged replicas than it can list; its log names all of them")
        }),
    });
    let gaps: Vec<_> = gaps.collect();
    match gaps.first() {
        Some(first) if answers.values().all(Result::is_err) => anyhow::bail!("{first}"),
        _ => Ok(gaps),
    }
}

/// The damaged replicas in the answers, ordered by partition.
pub(crate) fn damaged(answers: Answers) -> Vec<ReplicaLog> {
    let described = answers.into_values().flatten();
    let mut logs: Vec<_> = described.flat_map(|it| it.logs).collect();
    logs.retain(|log| log.state.is_damaged());
    logs.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    logs
}

/// The offsets that these replicas of one partition know to be lost.
pub(crate) fn lost(replicas: &[ReplicaLog]) -> Vec<Offsets> {
    merged(replicas.iter().flat_map(|one| &one.lost))
}

/// The same offsets in ascending order, in as few ranges as possible.
pub(crate) fn merged<'a>(ranges: impl Iterator<Item = &'a Offsets>) -> Vec<Offsets> {
    let mut ranges: Vec<_> = ranges.copied().collect();
    ranges.sort_unstable();
    ranges.dedup_by(|next, last| {
        let touches = next.start_offset <= last.end_offset;
        if touches {
            last.end_offset = last.end_offset.max(next.end_offset);
        }
        touches
    });
    ranges
}

/// Prints one row for each replica.
pub(crate) fn write_table<'a>(
    replicas: impl IntoIterator<Item = &'a ReplicaLog>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITION",
        "BROKER",
        "STATE",
        "LAST-EPOCH",
        "HIGH-WATERMARK",
        "LOG-END",
        "MISSING",
        "LOST",
    ]);
    for one in replicas {
        let more = (one.unlisted_holes > 0).then_some(",...");
        table.row([
            &one.topic,
            &one.partition,
            &one.broker,
            &one.state.word(),
            &optional(one.last_epoch),
            &optional(one.high_watermark),
            &optional(one.log_end_offset),
            &(joined(&one.missing) + more.unwrap_or_default()),
            &joined(&one.lost),
        ]);
    }
    table.write(out)
}

impl ReplicaLog {
    fn of(topic: &str, broker: i32, log: &DescribedLog) -> Self {
        let holes = |is_lost: bool| {
            let holes = log.holes.iter().filter(|hole| hole.is_lost == is_lost);
            let holes = holes.map(|hole| Offsets {
                start_offset: hole.start_offset,
                end_offset: hole.end_offset,
            });
            holes.collect::<Vec<_>>()
        };
        let missing = holes(false);
        let lost = holes(true);
        let state = match log.error_code {
            ErrorCode::None if log.conflict_offset >= 0 => State::Conflict,
            ErrorCode::None if !lost.is_empty() => State::Lost,
            ErrorCode::None if log.is_suspect => State::Checking,
            ErrorCode::None if !missing.is_empty() => State::Repairing,
            ErrorCode::None if log.is_in_doubt => State::InDoubt,
            ErrorCode::None => State::Intact,
            ErrorCode::ReplicaNotAvailable => State::Opening,
            ErrorCode::KafkaStorageError => State::Offline,
            _ => State::Unknown,
        };
        let known = |offset: i64| Some(offset).filter(|offset| *offset >= 0);
        let epochs = log.epochs.iter().map(|entry| {
            Some(EpochEntry {
                epoch: LeaderEpoch::from_wire(entry.epoch)?,
                start: Offset::from_wire(entry.start_offset)?,
            })
        });
        let hole_count = usize::try_from(log.hole_count).unwrap_or(0);
        Self {
            topic: topic.to_owned(),
            partition: log.partition_index,
            broker,
            state,
            last_epoch: Some(log.last_epoch).filter(|epoch| *epoch >= 0),
            log_start_offset: known(log.remote_start_offset)
                .or_else(|| known(log.log_start_offset)),
            high_watermark: known(log.high_watermark),
            log_end_offset: known(log.log_end_offset),
            conflict_offset: known(log.conflict_offset),
            missing,
            lost,
            unlisted_holes: hole_count.saturating_sub(log.holes.len()),
            epochs: epochs.collect::<Option<_>>().unwrap_or_default(),
            tiers: Tiers {
                remote_bytes: Some(log.remote_bytes.try_into().unwrap_or(0)),
                local_start_offset: known(log.log_start_offset),
                remote_end_offset: known(log.remote_end_offset),
            },
        }
    }

    /// The partition, as in `orders-0`.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// All offsets that this replica lacks, whether or not another one has them.
    pub(crate) fn holes(&self) -> Vec<Offsets> {
        merged(self.missing.iter().chain(&self.lost))
    }
}

impl State {
    pub(crate) const fn is_damaged(self) -> bool {
        matches!(
            self,
            Self::Checking | Self::Repairing | Self::Lost | Self::Conflict
        )
    }

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::Checking => "checking",
            Self::Repairing => "repairing",
            Self::Lost => "lost",
            Self::Conflict => "conflict",
            Self::InDoubt => "in-doubt",
            Self::Opening => "opening",
            Self::Offline => "offline",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }
}

impl Serialize for State {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.word())
    }
}

impl fmt::Display for Offsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end_offset.saturating_sub(1) {
            last if last > self.start_offset => write!(f, "{}-{last}", self.start_offset),
            _ => write!(f, "{}", self.start_offset),
        }
    }
}

impl From<std::ops::Range<i64>> for Offsets {
    fn from(range: std::ops::Range<i64>) -> Self {
        Self {
            start_offset: range.start,
            end_offset: range.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_merged_and_shown_with_their_last_offsets() {
        let ranges = [30..31, 10..15, 12..14, 15..20].map(Offsets::from);
        assert_eq!(joined(&merged(ranges.iter())), "10-19,30");
    }
}
