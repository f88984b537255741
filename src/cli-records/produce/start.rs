//! The requests that a producer makes before its first record: the topic's metadata and a producer
//! id.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use ottla_client::{Client, ClientError, Metadata, RETRY_BACKOFF, Topics};
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::init_producer_id::InitProducerIdRequest;

use ottla_cli_base::{power, say};

/// A topic that the broker is about to create appears within this time.
const CREATION_WAIT: Duration = Duration::from_secs(5);

/// Looks up the topic. If it does not exist, the broker may create it, and this reports that to the
/// user.
pub(super) async fn find_topic(
    client: &mut Client,
    name: &String,
    is_quiet: bool,
) -> Result<Metadata> {
    let patience = clock::mono().saturating_add(CREATION_WAIT.min(client.timeout()));
    let mut may_create = false;
    loop {
        let metadata = client
            .first_metadata(Topics::Named {
                names: std::slice::from_ref(name),
                may_create,
            })
            .await?;
        match metadata.existing(name) {
            Ok(topic) if !topic.partitions.is_empty() => {
                if may_create && !is_quiet {
                    let count = topic.partitions.len();
                    say(&format!(
                        "topic {name} did not exist, so the broker has created it (partitions: {count})"
                    ));
                    power::review_new_topic(client, name, topic).await;
                }
                return Ok(metadata);
            }
            Err(ClientError::Topic {
                code: ErrorCode::UnknownTopicOrPartition,
                ..
            }) if !may_create => {
                may_create = true;
                continue;
            }
            Err(ClientError::Topic { code, .. })
                if code.is_retriable() && clock::mono() < patience => {}
            Err(error) => return Err(error.into()),
            Ok(_) => bail!("topic {name} has no partitions"),
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Requests the producer id and epoch with which the broker recognises duplicate batches.
pub(super) async fn init_producer(
    client: &mut Client,
    patience: Duration,
) -> Result<(ProducerId, ProducerEpoch)> {
    let deadline = clock::mono().saturating_add(patience);
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..InitProducerIdRequest::default()
    };
    loop {
        let answer = match client.call_any(&request).await {
            // The cluster has just returned the topic's metadata, so it is likely to be back soon.
            Err(error) if error.is_transient() && clock::mono() < deadline => {
                tokio::time::sleep(RETRY_BACKOFF).await;
                continue;
            }
            outcome => outcome?,
        };
        let response = answer.decode()?;
        if response.error_code.is_retriable() && clock::mono() < deadline {
            tokio::time::sleep(RETRY_BACKOFF).await;
            continue;
        }
        let checked = answer.check(response.error_code);
        if response.error_code == ErrorCode::ClusterAuthorizationFailed {
            checked.context("this user is not authorized to write to any topic")?;
        } else {
            checked?;
        }
        let id = ProducerId::from_wire(response.producer_id);
        let epoch = ProducerEpoch::from_wire(response.producer_epoch);
        return id.zip(epoch).ok_or_else(|| {
            anyhow!(
                "the broker returned an invalid producer id or epoch (producer id {})",
                response.producer_id
            )
        });
    }
}
