//! The share group of the queue workload: its settings, its coordinator, and the end of a run, when
//! its members finish every record.

mod member;
mod session;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla::clock;
use ottla::wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla::wire::messages::find_coordinator::FindCoordinatorRequest;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub(super) use member::Member;

use super::outcome::OperationError;
use super::shared::Shared;
use super::topic::{DATA_WITHIN, TopicShape, accepted};
use crate::history::Value;
use crate::queue::LOCK;

const GROUP: &str = "queue";
const DEAD_LETTER_TOPIC: &str = "dlq.queue";
/// Kafka's code for the settings of a group.
const GROUP_RESOURCE: i8 = 32;
const COORDINATOR_WITHIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Settings of the nodes that allow short locks and sessions.
pub(super) const CONFIG: [&str; 6] = [
    "offsets.topic.num.partitions=6",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=3000",
    "group.share.session.timeout.ms=3000",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
];

/// Creates the dead-letter topic with the replicas and settings of the workload's topic, and
/// configures the group.
pub(super) async fn prepare(
    shared: &Shared,
    copies: i16,
    configs: &[(&str, &str)],
    within: Duration,
) -> Result<()> {
    let configs = [configs, &[("errors.deadletterqueue.group.enable", "true")]].concat();
    let topic = TopicShape {
        name: DEAD_LETTER_TOPIC,
        partitions: 1,
        replication: copies,
    };
    shared.create_topic(topic, &configs, within).await?;
    let lock = LOCK.as_millis().to_string();
    let settings = [
        ("share.auto.offset.reset", Some("earliest")),
        ("share.record.lock.duration.ms", Some(&*lock)),
        ("errors.deadletterqueue.topic.name", Some(DEAD_LETTER_TOPIC)),
        ("errors.deadletterqueue.copy.record.enable", Some("true")),
    ];
    let configure = async || {
        shared.configure(GROUP_RESOURCE, GROUP, &settings).await?;
        // The topic of the coordinators must exist before the first fault.
        coordinator(shared).await?;
        Ok(())
    };
    retry(within, configure)
        .await
        .context("set the share group up")
}

/// Lets the members work until the group has no lag, and then records the dead letters.
pub(super) async fn finish(members: Vec<Member>, shared: &Shared, within: Duration) {
    let is_done = Rc::new(Cell::new(false));
    let mut working = JoinSet::new();
    for mut member in members {
        let is_done = Rc::clone(&is_done);
        working.spawn_local(async move {
            while !is_done.get() {
                member.step().await;
            }
            member
        });
    }
    if let Err(error) = retry(within, async || check_no_lag(shared).await).await {
        shared.problem(format!(
            "the share group did not finish after the faults: {error}"
        ));
    }
    is_done.set(true);
    let members = working.join_all().await;
    let read = async || {
        let place = shared.find_on(shared.any_node(), DEAD_LETTER_TOPIC).await?;
        Ok(shared.read_all(DEAD_LETTER_TOPIC, &place).await?)
    };
    match (retry(within, read).await, members.first()) {
        (Ok(letters), Some(member)) => {
            member.report_dead_letters(letters.into_values().map(Value).collect());
        }
        (Ok(_), None) => {}
        (Err(error), _) => shared.problem(format!("the dead letters could not be read: {error}")),
    }
}

async fn retry<T>(within: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let deadline = clock::uptime() + within;
    loop {
        match attempt().await {
            Err(_) if clock::uptime() < deadline => sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
}

async fn coordinator(shared: &Shared) -> Result<i32, OperationError> {
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![GROUP.into()],
        ..FindCoordinatorRequest::default()
    };
    let answer = shared
        .ask(shared.any_node(), &request, COORDINATOR_WITHIN)
        .await?;
    let found = answer
        .decode()
        .map_err(OperationError::Call)?
        .coordinators
        .pop();
    accepted(found.as_ref().map(|found| found.error_code))?;
    Ok(found.map_or(-1, |found| found.node_id))
}

async fn check_no_lag(shared: &Shared) -> Result<()> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: GROUP.into(),
            topics: None,
        }],
        ..DescribeShareGroupOffsetsRequest::default()
    };
    let answer = shared
        .ask(coordinator(shared).await?, &request, DATA_WITHIN)
        .await?;
    let response = answer.decode()?;
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    let lags: Vec<_> = topics
        .flat_map(|topic| &topic.partitions)
        .map(|one| one.lag)
        .collect();
    anyhow::ensure!(lags == vec![0; shared.keys.len()], "its lags are {lags:?}");
    Ok(())
}
