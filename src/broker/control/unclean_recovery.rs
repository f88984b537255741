//! Prepares unclean elections. It asks the replicas of leaderless partitions to describe their
//! logs, and passes the answers to the controller.
//!
//! This runs only on the controller's node. [`Inquiry`] decides which brokers to ask, and when an
//! election is due. Brokers are asked in parallel, with at most one request in flight to each, so a
//! hung broker does not delay the answers of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_controller::command::{ElectionError, LogReport, TopicElections};
use ottla_controller::{Command, ControllerError, Inquiry, PartitionKey, Settings};
use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage, PartitionIndex, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::time::MonoMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsRequestTopic, DescribeLogsResponse, DescribedLog,
};
use tokio::task::JoinSet;

use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::unclean_recovery";

/// The pause before `DescribeLogs` is resent after an incomplete or outdated answer, for example
/// while the broker's logs are opening.
const INCOMPLETE_ANSWER_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long to wait for a broker's answer before checking again whether an election is due. Also
/// the pause after a failed request.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause between two scans for elections that are due, per leaderless partition. A scan visits
/// all those partitions, so a longer pause for more partitions limits the CPU cost. The pause
/// applies after a scan that elects no leader.
const SCAN_PAUSE_PER_PARTITION: Duration = Duration::from_micros(10);
/// A node checks whether it has become the controller after each metadata change, and otherwise at
/// this interval.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long an operator's election waits for the replicas' answers. It must be shorter than the
/// timeout of a forwarded request.
const MANUAL_ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

type LogReports = Vec<(PartitionKey, LogReport)>;

/// Runs unclean recovery for leaderless partitions whenever this node is the controller. The task
/// runs until the node stops.
pub async fn run(broker: Arc<Broker>) {
    let mut versions = broker.metadata.versions();
    let mut recovery = Recovery::new(&broker, Inquiry::default());
    loop {
        let quorum = broker.admin.quorum.metrics();
        if quorum.leader != Some(quorum.node) {
            recovery.reset();
        } else if recovery.refresh_partitions_awaiting_election() {
            if recovery.run_round().await.is_err() {
                recovery.reset();
                tokio::time::sleep(RECHECK_INTERVAL).await;
            }
            recovery.copy_inquiry_if_due();
            continue;
        }
        broker.admin.controller.set_inquiry(Inquiry::default());
        let _ = tokio::time::timeout(LEADERSHIP_CHECK_INTERVAL, versions.changed()).await;
    }
}

/// Retries an operator's unclean elections that failed because the replicas had not described their
/// logs yet (`NotAnswered`). Asks the replicas for those descriptions, submits the elections again,
/// and updates the results in `outcome`.
pub(crate) async fn retry_unanswered_elections(
    broker: &Arc<Broker>,
    outcome: &mut [TopicElections],
) -> Result<(), ControllerError> {
    let image = broker.metadata.image();
    let mut unanswered = BTreeMap::new();
    for elections in outcome {
        let topic = image.topics().by_name(&elections.topic);
        for (index, result) in &mut elections.partitions {
            let found = topic.zip(PartitionIndex::from_wire(*index));
            if let Some((topic, index)) = found
                && *result == Err(ElectionError::NotAnswered)
            {
                unanswered.insert((topic.id(), index), result);
            }
        }
    }
    if unanswered.is_empty() {
        return Ok(());
    }
    let inquiry = Inquiry::chosen(unanswered.keys().copied().collect_tree());
    let mut recovery = Recovery::new(broker, inquiry);
    let deadline = clock::mono().saturating_add(MANUAL_ELECTION_TIMEOUT);
    while recovery.refresh_partitions_awaiting_election() && clock::mono() < deadline {
        recovery.run_round().await?;
    }
    let image = broker.metadata.image();
    for ((topic, index), result) in unanswered {
        let topic = image.topics().by_id(topic);
        match topic.and_then(|topic| topic.partition(index)) {
            Some(partition) if partition.leader.is_some() => *result = Ok(()),
            Some(_) => {}
            None => *result = Err(ElectionError::UnknownPartition),
        }
    }
    Ok(())
}

/// The state of the unclean elections in progress: the replicas' answers so far, and the
/// `DescribeLogs` requests in flight.
struct Recovery {
    broker: Arc<Broker>,
    settings: Settings,
    inquiry: Inquiry,
    asked: BTreeSet<BrokerId>,
    answers: JoinSet<(BrokerId, LogReports)>,
    round: usize,
    /// The earliest time at which to check again which partitions are ready for an election.
    search_at: MonoMillis,
    /// The earliest time at which to copy the inquiry for the list of problems.
    copy_at: MonoMillis,
}

impl Recovery {
    fn new(broker: &Arc<Broker>, inquiry: Inquiry) -> Self {
        Self {
            broker: broker.clone(),
            settings: Settings::new(&broker.config),
            inquiry,
            asked: BTreeSet::new(),
            answers: JoinSet::new(),
            round: 0,
            search_at: MonoMillis::ZERO,
            copy_at: MonoMillis::ZERO,
        }
    }

    fn reset(&mut self) {
        self.inquiry = Inquiry::default();
        self.asked.clear();
        self.answers = JoinSet::new();
    }

    /// Reads from the latest metadata which partitions are waiting for an unclean election. Returns
    /// whether there are any.
    fn refresh_partitions_awaiting_election(&mut self) -> bool {
        let image = self.broker.metadata.image();
        self.inquiry.follow(&self.settings, &image);
        !self.inquiry.is_empty()
    }

    fn scan_pause(&self) -> Duration {
        let count = u32::try_from(self.inquiry.len()).unwrap_or(u32::MAX);
        SCAN_PAUSE_PER_PARTITION.saturating_mul(count)
    }

    /// Lets the controller say what the elections wait for. A copy costs about as much as a scan.
    fn copy_inquiry_if_due(&mut self) {
        let now = clock::mono();
        if now >= self.copy_at {
            self.copy_at = now.saturating_add(self.scan_pause().max(RECHECK_INTERVAL));
            let controller = &self.broker.admin.controller;
            controller.set_inquiry(self.inquiry.clone());
        }
    }

    /// Runs one round of the recovery of leaderless partitions:
    ///
    /// 1. Submits the elections that are due, unless the last search for them was too recent.
    ///    Returns here if they change the metadata.
    /// 2. Asks the brokers to describe their logs, and waits for an answer, a metadata change or a
    ///    timeout.
    async fn run_round(&mut self) -> Result<(), ControllerError> {
        let mut versions = self.broker.metadata.versions();
        let now = clock::mono();
        let mut wait = self.search_at.since(now);
        if wait.is_zero() {
            if let Some(command) = self.inquiry.due(now) {
                let controller = &self.broker.admin.controller;
                controller
                    .submit(Command::RecoverPartitions(command))
                    .await?;
                if versions.has_changed().unwrap_or(false) {
                    return Ok(());
                }
            }
            let pause = self.scan_pause();
            self.search_at = now.saturating_add(pause);
            wait = pause.max(RECHECK_INTERVAL);
        }
        self.round = self.round.wrapping_add(1);
        for (to, keys) in self.inquiry.questions(self.round) {
            if self.asked.insert(to) {
                let broker = self.broker.clone();
                self.answers
                    .spawn(async move { (to, ask_for_log_reports(&broker, to, &keys).await) });
            }
        }
        tokio::select! {
            Some(answer) = self.answers.join_next() => {
                let (from, reports) = answer.map_err(|_| ControllerError::Stopping)?;
                self.asked.remove(&from);
                for (key, report) in reports {
                    self.inquiry.hear(clock::mono(), key, report);
                }
            }
            _ = versions.changed() => {}
            () = tokio::time::sleep(wait) => {}
        }
        Ok(())
    }
}

/// Asks broker `to`, which may be the local broker, to describe the logs of `keys`.
/// If any report is missing or outdated, sleeps before returning, so that the caller does not retry
/// at once.
async fn ask_for_log_reports(broker: &Broker, to: BrokerId, keys: &[PartitionKey]) -> LogReports {
    let topics = keys
        .chunk_by(|one, next| one.0 == next.0)
        .filter_map(|keys| {
            Some(DescribeLogsRequestTopic {
                topic_id: keys.first()?.0.uuid(),
                partitions: keys.iter().map(|key| key.1.get()).collect(),
            })
        });
    let request = DescribeLogsRequest {
        topics: Some(topics.collect()),
        open: true,
    };
    let is_active = |image: &MetadataImage| image.brokers().is_active(to);
    let answer = broker.ask_peer(to, request, is_active, |response| {
        parse_log_reports(to, &response)
    });
    let (reports, pause) = match answer.await {
        Ok(reports) => (reports, INCOMPLETE_ANSWER_RETRY_PAUSE),
        Err(error) => {
            tracing::debug!(
                target: LOG_TARGET,
                broker = %to,
                %error,
                "a broker did not describe its logs"
            );
            (Vec::new(), RECHECK_INTERVAL)
        }
    };
    let image = broker.metadata.image();
    let is_current = |((topic, index), report): &&(PartitionKey, LogReport)| {
        let partition = image
            .topics()
            .by_id(*topic)
            .and_then(|it| it.partition(*index));
        partition.is_some_and(|partition| partition.leader_epoch == report.leader_epoch)
            && image
                .brokers()
                .find(to)
                .is_some_and(|it| it.epoch == report.broker_epoch)
    };
    if reports.iter().filter(is_current).count() < keys.len() {
        tokio::time::sleep(pause).await;
    }
    reports
}

fn parse_log_reports(from: BrokerId, response: &DescribeLogsResponse<'_>) -> LogReports {
    let report = |topic: TopicId, log: &DescribedLog| {
        let epochs = log.epochs.iter().map(|entry| {
            Some(EpochEntry {
                epoch: LeaderEpoch::from_wire(entry.epoch)?,
                start: Offset::from_wire(entry.start_offset)?,
            })
        });
        let report = LogReport {
            broker: from,
            broker_epoch: BrokerEpoch::from_wire(response.broker_epoch)?,
            leader_epoch: LeaderEpoch::from_wire(log.leader_epoch)?,
            last_epoch: LeaderEpoch::from_wire(log.last_epoch),
            epochs: epochs.collect::<Option<_>>()?,
            high_watermark: Offset::from_wire(log.high_watermark)?,
            log_end: Offset::from_wire(log.log_end_offset)?,
            is_intact: log.hole_count == 0 && !log.is_suspect,
            is_in_doubt: log.is_in_doubt,
        };
        let key = (topic, PartitionIndex::from_wire(log.partition_index)?);
        (log.error_code == ErrorCode::None).then_some((key, report))
    };
    let mut reports = Vec::new();
    for topic in &response.topics {
        if let Some(id) = TopicId::from_wire(topic.topic_id.into_bytes()) {
            reports.extend(topic.partitions.iter().filter_map(|log| report(id, log)));
        }
    }
    reports
}
