//! Asks the brokers about schedule topics.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use futures_util::future::join_all;
use ottla_client::{Answer, Client, ClientError, RETRY_BACKOFF, Topics};
use ottla_platform::shell::command_for;
use ottla_wire::messages::describe_schedules::{DescribeSchedulesRequest, ScheduledPartition};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

/// How long a report waits for leaders that are being elected, or are reading their logs.
const LEADERS_PATIENCE: Duration = Duration::from_secs(5);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The settings of a schedule topic.
#[derive(Clone, Debug, Serialize)]
pub struct Schedule {
    pub topic: String,
    pub target: String,
    pub delay_ms: i64,
    pub delay_max_ms: i64,
    pub replace: bool,
    pub paused: bool,
}

/// The state of one partition. The figures are null if its leader does not know them, or does not
/// answer.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Partition {
    pub partition: i32,
    pub leader: Option<i32>,
    pub waiting: Option<i64>,
    /// The offsets that the leader has not counted yet, such as those behind an open transaction.
    pub unread: Option<i64>,
    pub next_due_ms: Option<i64>,
    pub late_ms: Option<i64>,
    /// The record that `ottla schedule skip` would give up.
    pub refused_offset: Option<i64>,
    /// Why the partition does not deliver.
    pub obstacle: Option<String>,
    /// The due times and offsets of the records that were asked for.
    #[serde(skip)]
    pub records: Vec<(i64, i64)>,
    /// A pause is the one obstacle that does not keep a leader from counting.
    #[serde(skip)]
    is_paused: bool,
}

/// Which waiting records the leaders list. The default asks for none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted<'a> {
    /// For each partition.
    pub count: u16,
    pub key: Option<&'a [u8]>,
}

type Described = Answer<DescribeSchedulesRequest<'static>>;

fn request(names: Option<&[String]>, wanted: Wanted<'_>) -> DescribeSchedulesRequest<'static> {
    DescribeSchedulesRequest {
        topics: names.map(|all| all.iter().map(|it| it.clone().into()).collect()),
        records_max: wanted.count.into(),
        key: wanted.key.map(|it| it.to_vec().into()),
    }
}

/// The schedule topics among `names`, or all that the user may describe. Apache Kafka and earlier
/// releases have none.
pub async fn among(
    client: &mut Client,
    names: Option<&[String]>,
) -> Result<Vec<Schedule>, ClientError> {
    let answer = match client.call_any(&request(names, Wanted::default())).await {
        Err(ClientError::NoCommonVersion { .. }) => return Ok(Vec::new()),
        answer => answer?,
    };
    let mut found = Vec::new();
    for described in answer.decode()?.schedules {
        found.extend(described.target.map(|target| Schedule {
            topic: described.name.into_owned(),
            target: target.into_owned(),
            delay_ms: described.delay_ms,
            delay_max_ms: described.delay_max_ms,
            replace: described.replaces,
            paused: described.is_paused,
        }));
    }
    Ok(found)
}

/// Fails unless the topic exists and is a schedule topic.
pub async fn named(client: &mut Client, topic: &str) -> Result<Schedule> {
    let names = &[topic.to_owned()];
    let may_create = false;
    let metadata = client
        .first_metadata(Topics::Named { names, may_create })
        .await?;
    metadata.existing(topic)?;
    if let Some(found) = among(client, Some(names)).await?.pop() {
        return Ok(found);
    }
    let all = among(client, None).await?;
    match all.iter().find(|it| it.target == topic) {
        Some(own) => bail!(
            "topic {topic} is not a schedule, but the target of the schedule {}",
            own.topic
        ),
        None => bail!(
            "topic {topic} is not a schedule: create one that delivers to it with `{}`",
            command_for(
                "topic create",
                &format!("{topic}.later"),
                &format!("--deliver-to {topic}")
            )
        ),
    }
}

/// The partitions of each of these schedule topics.
pub async fn partitions(
    client: &mut Client,
    names: &[String],
    wanted: Wanted<'_>,
) -> Result<BTreeMap<String, Vec<Partition>>> {
    let deadline = Instant::now() + LEADERS_PATIENCE.min(client.timeout() / 3);
    loop {
        let found = ask_leaders(client, names, wanted).await?;
        let mut all = found.values().flatten();
        let is_settled =
            |it: &Partition| it.waiting.is_some() || (it.obstacle.is_some() && !it.is_paused);
        if all.all(is_settled) || Instant::now() >= deadline {
            return Ok(found);
        }
        sleep(RETRY_BACKOFF).await;
    }
}

async fn ask_leaders(
    client: &mut Client,
    names: &[String],
    wanted: Wanted<'_>,
) -> Result<BTreeMap<String, Vec<Partition>>> {
    let may_create = false;
    let metadata = client.metadata(Topics::Named { names, may_create }).await?;
    let request = request(Some(names), wanted);
    let ask = async |broker: i32| {
        let answer = timeout(ANSWER_WITHIN, client.broker(broker).ok()?.call(&request)).await;
        Some((broker, answer.ok()?.ok()?))
    };
    let leaders: std::collections::BTreeSet<_> =
        metadata.partitions().filter_map(|it| it.leader).collect();
    let answers: Vec<Option<(i32, Described)>> = join_all(leaders.into_iter().map(ask)).await;
    let mut reported = BTreeMap::new();
    for (broker, answer) in answers.iter().flatten() {
        for described in answer.decode()?.schedules {
            if described.error_code.is_denial() {
                answer.check(described.error_code)?;
            }
            for partition in &described.partitions {
                let key = (
                    described.name.to_string(),
                    partition.partition,
                    Some(*broker),
                );
                reported.insert(
                    key,
                    Partition::reported(*broker, partition, described.is_paused),
                );
            }
        }
    }
    let mut found = BTreeMap::new();
    for (name, topic) in &metadata.topics {
        let partitions = topic.partitions.iter().map(|(&partition, state)| {
            let leader = state.leader;
            let known = reported.remove(&(name.clone(), partition, leader));
            known.unwrap_or_else(|| Partition {
                partition,
                leader,
                ..Partition::default()
            })
        });
        found.insert(name.clone(), partitions.collect());
    }
    Ok(found)
}

impl Partition {
    fn reported(leader: i32, reported: &ScheduledPartition<'_>, is_paused: bool) -> Self {
        let known = |number: i64| (number >= 0).then_some(number);
        let waiting = known(reported.waiting);
        Self {
            partition: reported.partition,
            leader: Some(leader),
            waiting,
            unread: waiting.map(|_| reported.unread),
            next_due_ms: known(reported.next_due_ms),
            late_ms: (waiting.is_some() || reported.late_ms > 0).then_some(reported.late_ms),
            refused_offset: known(reported.refused_offset),
            obstacle: reported.obstacle.as_deref().map(str::to_owned),
            records: reported
                .records
                .iter()
                .map(|it| (it.due_ms, it.offset))
                .collect(),
            is_paused,
        }
    }

    /// Why the partition does not deliver, or why its figures are missing.
    pub fn trouble(&self) -> Option<&str> {
        match (&self.obstacle, self.leader, self.waiting) {
            (Some(obstacle), ..) => Some(obstacle),
            (None, None, _) => Some("it has no leader"),
            (None, Some(_), None) => {
                Some("its leader is still reading the log, or does not answer")
            }
            (None, Some(_), Some(_)) => None,
        }
    }
}
