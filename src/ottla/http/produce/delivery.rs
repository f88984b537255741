//! Takes the batches of one request to the leaders of their partitions, as Produce requests of its
//! user with `acks=all`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Client, ClientError, HostPort, Link, RETRY_BACKOFF};
use ottla_quorum::relay::{self, Relay};
use ottla_storage::Offset;

use super::batches::Batch;
use super::progress::{Outcome, Progress};
use super::refusal::{Code, Refusal};
use super::verdict::{Attempt, QUOTA_PATIENCE, Verdict, check_quota_wait};
use crate::broker::Broker;
use crate::clock;
use crate::metadata::{BrokerId, PartitionIndex, TopicImage};
use crate::wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use crate::wire::records::Records;

/// How long a leader waits for its followers. It is longer than the controller takes to fence a
/// silent one by default.
const ACKS_WITHIN_MS: u16 = 15_000;
const ACKS_ALL: i16 = -1;
/// No attempt starts later, even if the request makes progress, so that the answer comes before the
/// listener closes the connection.
const ATTEMPTS_WITHIN: Duration = Duration::from_mins(1);

pub(super) struct Delivery<'a> {
    pub(super) broker: &'a Broker,
    pub(super) relay: &'a Relay,
    /// Its requests take `relay`.
    pub(super) client: &'a Client,
    pub(super) topic: &'a TopicImage,
}

impl Delivery<'_> {
    /// Returns the outcome of each record, in the order of the request.
    pub(super) async fn run(&self, batches: Vec<Batch>) -> Vec<Outcome> {
        let mut progress = Progress::new(batches);
        let mut has_met_pause = false;
        if let Err(refusal) = self.await_quota(&progress).await {
            return progress.refuse_rest(&refusal.into());
        }
        let began = clock::mono();
        let mut last_write = began;
        while progress.due().next().is_some() && clock::mono().since(began) < ATTEMPTS_WITHIN {
            let attempts = self.send_due(&progress).await;
            let now = clock::mono();
            let mut must_pause = false;
            for (partition, attempt) in attempts {
                has_met_pause |= attempt.has_met_pause();
                match attempt.judge(now.since(last_write)) {
                    Verdict::Written(offset) => {
                        progress.settle(partition, Ok(offset));
                        last_write = now;
                    }
                    // The switch has finished meanwhile, and this cluster is the standby.
                    Verdict::Failed(refusal) if has_met_pause && refusal.code == Code::Denied => {
                        let message = refusal.message;
                        progress.settle(partition, Err(Code::Unavailable.because(message)));
                    }
                    Verdict::Failed(refusal) => progress.settle(partition, Err(refusal)),
                    Verdict::Again => must_pause = true,
                }
            }
            if must_pause {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
        progress.finish()
    }

    /// The quotas are checked only before the first write, so that they never leave a request half
    /// written.
    async fn await_quota(&self, progress: &Progress) -> Result<(), Refusal> {
        if self.broker.metadata.load().quotas().iter().next().is_none() {
            return Ok(());
        }
        let began = clock::mono();
        loop {
            let leaders = self.due_by_leader(progress).into_keys();
            let waits = join_all(leaders.map(|leader| self.quota_wait_at(leader))).await;
            let Some(wait) = waits.into_iter().flatten().max().filter(|it| !it.is_zero()) else {
                return Ok(());
            };
            check_quota_wait(wait, clock::mono().since(began))?;
            tokio::time::sleep(wait).await;
        }
    }

    /// How long the user must wait at this leader. `None` if the leader does not say.
    async fn quota_wait_at(&self, leader: Option<BrokerId>) -> Option<Duration> {
        let question = ProduceRequest {
            acks: ACKS_ALL,
            ..ProduceRequest::default()
        };
        let link = self.link_to(leader)?;
        let answer = tokio::time::timeout(QUOTA_PATIENCE, link.call(&question)).await;
        let wait_ms = answer.ok()?.ok()?.decode().ok()?.throttle_time_ms;
        Some(Duration::from_millis(wait_ms.try_into().ok()?))
    }

    fn link_to(&self, leader: Option<BrokerId>) -> Option<Link> {
        let (host, port) = relay::address_of(self.relay, leader?)?;
        Some(self.client.own_link(HostPort { host, port }))
    }

    fn due_by_leader<'p>(
        &self,
        progress: &'p Progress,
    ) -> BTreeMap<Option<BrokerId>, Vec<&'p Batch>> {
        let image = self.broker.metadata.image();
        let topic = image.topics().by_id(self.topic.id());
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<&Batch>> = BTreeMap::new();
        for batch in progress.due() {
            let leader = topic.and_then(|it| it.partition(batch.partition)?.leader);
            by_leader.entry(leader).or_default().push(batch);
        }
        by_leader
    }

    /// Sends one request to each leader, all at the same time.
    async fn send_due(&self, progress: &Progress) -> Vec<(PartitionIndex, Attempt)> {
        let by_leader = self.due_by_leader(progress);
        let sends = by_leader
            .iter()
            .map(|(leader, batches)| self.send(*leader, batches));
        join_all(sends).await.into_iter().flatten().collect()
    }

    async fn send(
        &self,
        leader: Option<BrokerId>,
        batches: &[&Batch],
    ) -> Vec<(PartitionIndex, Attempt)> {
        let exchanged = self.exchange(leader, batches).await;
        let attempt = |partition: PartitionIndex| match &exchanged {
            Ok(answers) => answers.get(&partition.get()).cloned().unwrap_or_else(|| {
                Attempt::Unanswered(
                    "the partition is missing from the leader's response".to_owned(),
                )
            }),
            Err(attempt) => attempt.clone(),
        };
        batches
            .iter()
            .map(|it| (it.partition, attempt(it.partition)))
            .collect()
    }

    /// The leader's answer for each partition, or the attempt of all batches if there is no answer.
    async fn exchange(
        &self,
        leader: Option<BrokerId>,
        batches: &[&Batch],
    ) -> Result<BTreeMap<i32, Attempt>, Attempt> {
        let link = self.link_to(leader).ok_or_else(|| {
            Attempt::NotSent("the partition has no leader; see `ottla cluster health`".to_owned())
        })?;
        let partition_data = batches.iter().map(|batch| PartitionProduceData {
            index: batch.partition.get(),
            records: Some(Records::Shared(batch.bytes.clone())),
        });
        let request = ProduceRequest {
            transactional_id: None,
            acks: ACKS_ALL,
            timeout_ms: ACKS_WITHIN_MS.into(),
            topic_data: vec![TopicProduceData {
                name: (**self.topic.name()).into(),
                topic_id: self.topic.id().uuid(),
                partition_data: partition_data.collect(),
            }],
        };
        let held = Duration::from_millis(ACKS_WITHIN_MS.into());
        let answer = link.call_waiting(&request, held).await?;
        let response = answer.decode()?;
        let mut answers = BTreeMap::new();
        for partition in response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses)
        {
            let of_record = partition.record_errors.first();
            let of_record = of_record.and_then(|it| it.batch_index_error_message.as_deref());
            let message = of_record.or(partition.error_message.as_deref());
            let attempt = Attempt::Answered {
                code: partition.error_code,
                base_offset: Offset::from_wire(partition.base_offset),
                message: message.map(str::to_owned),
            };
            answers.insert(partition.index, attempt);
        }
        Ok(answers)
    }
}

impl From<ClientError> for Attempt {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Connect { cause, .. } => {
                Self::NotSent(format!("the leader cannot be reached ({cause})"))
            }
            ClientError::Closed { cause, .. } => {
                Self::Unanswered(format!("the leader has not answered ({cause})"))
            }
            other => Self::Unanswered(other.to_string()),
        }
    }
}
