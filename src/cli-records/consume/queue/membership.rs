//! The heartbeats that keep `ottla consume --queue` in its share group. Each one repeats the
//! subscription, so a lost answer does no harm.

use std::time::Duration;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_cli_base::share;
use ottla_client::{Client, ClientError, told};
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use tokio::time::Instant;

use crate::consume::calls::{Verdict, verdict};
use crate::consume::member::TopicIdPartition;

/// The member epochs that join and leave a group.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

pub(super) struct Membership {
    group: String,
    id: String,
    epoch: i32,
    assignment: Vec<TopicIdPartition>,
    next_heartbeat: Instant,
}

impl Membership {
    pub(super) fn new(group: &str) -> Self {
        Self {
            group: group.to_owned(),
            id: BASE64_URL_SAFE_NO_PAD.encode(Uuid::new_v4()),
            epoch: JOIN,
            assignment: Vec::new(),
            next_heartbeat: Instant::now(),
        }
    }

    pub(super) fn group(&self) -> &str {
        &self.group
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn assignment(&self) -> &[TopicIdPartition] {
        &self.assignment
    }

    /// Sends a heartbeat if one is due, or if the member is still waiting for partitions.
    pub(super) async fn keep(&mut self, client: &mut Client, topics: &[String]) -> Result<()> {
        if !self.assignment.is_empty() && Instant::now() < self.next_heartbeat {
            return Ok(());
        }
        let request = ShareGroupHeartbeatRequest {
            subscribed_topic_names: Some(topics.iter().map(|name| name.clone().into()).collect()),
            ..self.heartbeat(self.epoch)
        };
        let answer = client.call_coordinator(&self.group, &request).await?;
        let response = answer.decode()?;
        match response.error_code {
            ErrorCode::GroupIdNotFound if self.epoch == JOIN => {
                return Err(share::of_another_type(&self.group));
            }
            code if is_no_member(code) => {
                self.epoch = JOIN;
                self.assignment.clear();
                return Ok(());
            }
            code => told(code, response.error_message.as_deref())
                .with_context(|| format!("group {}", self.group))?,
        }
        self.epoch = response.member_epoch;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        self.next_heartbeat = Instant::now() + Duration::from_millis(interval);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            let id_partitions = topics.flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|index| (topic.topic_id, *index))
            });
            self.assignment = id_partitions.collect();
            self.assignment.sort_unstable();
        }
        Ok(())
    }

    pub(super) async fn leave(&self, client: &mut Client) -> Result<(), ClientError> {
        if self.epoch == JOIN {
            return Ok(());
        }
        let answer = client
            .call_coordinator(&self.group, &self.heartbeat(LEAVE))
            .await?;
        match answer.decode()?.error_code {
            code if is_no_member(code) => Ok(()),
            code => answer.check(code),
        }
    }

    fn heartbeat(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest<'static> {
        ShareGroupHeartbeatRequest {
            group_id: self.group.clone().into(),
            member_id: self.id.clone().into(),
            member_epoch,
            ..ShareGroupHeartbeatRequest::default()
        }
    }
}

fn is_no_member(code: ErrorCode) -> bool {
    verdict(code) == Verdict::Fenced
}
