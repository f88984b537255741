//! A share session with one leader. It holds no records when it fetches, so it simply starts again
//! after a failure or a new assignment.

use std::mem;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_client::{Answer, Link, told};
use ottla_wire::messages::share_acknowledge::{AcknowledgeTopic, ShareAcknowledgeRequest};
use ottla_wire::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};

use super::membership::Membership;
use crate::consume::fetch::ANSWER_SIZE_MAX;
use crate::consume::member::TopicIdPartition;

/// The session epochs that open and close a session.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;
/// The acquire mode in which the leader does not round `max_records` up to whole batches.
const RECORD_LIMIT: i8 = 1;

pub(super) struct Session {
    group: String,
    member: String,
    /// The epoch of the next request. It is `OPEN` while a request is in flight, and stays so if
    /// that fails.
    epoch: i32,
    id_partitions: Vec<TopicIdPartition>,
}

impl Session {
    pub(super) fn new(membership: &Membership) -> Self {
        Self {
            group: membership.group().to_owned(),
            member: membership.id().to_owned(),
            epoch: OPEN,
            id_partitions: Vec::new(),
        }
    }

    /// `id_partitions` must be sorted.
    pub(super) async fn fetch(
        &mut self,
        link: &Link,
        id_partitions: Vec<TopicIdPartition>,
        records: u16,
        wait: Duration,
    ) -> Result<Answer<ShareFetchRequest<'static>>> {
        if id_partitions != self.id_partitions {
            (self.epoch, self.id_partitions) = (OPEN, id_partitions);
        }
        let epoch = mem::replace(&mut self.epoch, OPEN);
        let topics = self
            .id_partitions
            .chunk_by(|one, next| one.0 == next.0)
            .filter_map(|id_partitions| {
                let partitions = id_partitions
                    .iter()
                    .map(|&(_, partition_index)| FetchPartition {
                        partition_index,
                        ..FetchPartition::default()
                    });
                Some(FetchTopic {
                    topic_id: id_partitions.first()?.0,
                    partitions: partitions.collect(),
                })
            });
        let request = ShareFetchRequest {
            group_id: Some(self.group.clone().into()),
            member_id: Some(self.member.clone().into()),
            share_session_epoch: epoch,
            max_wait_ms: wait.as_millis().try_into()?,
            min_bytes: 1,
            max_bytes: ANSWER_SIZE_MAX,
            max_records: records.into(),
            batch_size: records.into(),
            share_acquire_mode: RECORD_LIMIT,
            topics: topics.collect(),
            ..ShareFetchRequest::default()
        };
        let answer = link.call_waiting(&request, wait).await?;
        let response = answer.decode()?;
        told(response.error_code, response.error_message.as_deref())?;
        drop(response);
        self.epoch = next(epoch);
        Ok(answer)
    }

    /// Succeeds only if the leader confirms the acknowledgements of every partition.
    pub(super) async fn acknowledge(
        &mut self,
        link: &Link,
        topics: Vec<AcknowledgeTopic>,
    ) -> Result<()> {
        let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let epoch = mem::replace(&mut self.epoch, OPEN);
        let answer = link.call(&self.request(epoch, topics)).await?;
        let response = answer.decode()?;
        told(response.error_code, response.error_message.as_deref())?;
        self.epoch = next(epoch);
        let mut outcomes = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        for _ in 0..count {
            let outcome = outcomes
                .next()
                .context("a partition is missing from the leader's response")?;
            told(outcome.error_code, outcome.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Releases the records that were not printed. If this fails, the end of the connection has the
    /// same effect.
    pub(super) async fn close(&self, link: &Link) {
        if self.epoch != OPEN {
            let _ = link.call(&self.request(CLOSE, Vec::new())).await;
        }
    }

    fn request(
        &self,
        share_session_epoch: i32,
        topics: Vec<AcknowledgeTopic>,
    ) -> ShareAcknowledgeRequest<'static> {
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone().into()),
            member_id: Some(self.member.clone().into()),
            share_session_epoch,
            is_renew_ack: false,
            topics,
        }
    }
}

fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
