//! Writes dead letters for records that a member has rejected, or that have reached the delivery
//! limit (KIP-1191).
//!
//! Invariant C6: a record that needs a dead letter is archived only after that letter is
//! replicated. A failed write is retried for as long as the group has a dead-letter topic. After a
//! failover, a letter may be written twice.

mod compose;

use std::sync::Arc;
use std::time::Duration;

use ottla_config::TopicConfig;
use ottla_config::share::{DeadLetterConfig, TAKES_DEAD_LETTERS};
use ottla_coordinator::share::DeadLetters;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_platform::shell::command_for;
use ottla_security::authorizer::LetterRoute;
use ottla_security::shortened;
use ottla_storage::LeaderEpoch;
use ottla_storage::pace::Backoff;
use ottla_telemetry::clock;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::header::decode_response_header;
use ottla_wire::messages::create_topics::CreatableTopicConfig;
use ottla_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ottla_wire::reader::Reader;
use ottla_wire::records::Records;
use tokio::sync::Notify;

use super::partition::SharePartition;
use super::{log, warnings};
use crate::Broker;
use crate::handler::topics::create_topics::{request_auto_creation, topic_with_defaults};
use crate::request::context::{ConnectionContext, Context};
use crate::request::dispatch::Dispatcher;
use crate::request::partitions;
use compose::{Copying, DeadLetterBatch, DeadLetterBatchBuilder};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The timeout of a Produce request to the dead-letter topic. It must be shorter than the timeout
/// of requests between brokers.
const PRODUCE_TIMEOUT_MS: i32 = 5000;
/// The byte limit for reading the failed records from their partition, to copy them into one batch
/// of dead letters.
const ORIGINAL_RECORDS_READ_BYTES: u64 = 1 << 20;

/// Keeps writing one share group's undeliverable records of one partition to the dead-letter topic.
/// `letters_pending` is notified when more such records are waiting.
///
/// The loop ends once the cluster is read-only, because a standby cluster may be taking over, and
/// would miss anything written later.
pub(super) async fn run_writer(
    cx: &Context,
    share_partition: &SharePartition,
    letters_pending: &Notify,
) {
    let mut backoff = Backoff::new(RETRY_PAUSE, RETRY_PAUSE_MAX);
    loop {
        let (revision, letters) = share_partition
            .update_delivery_state(|window, _| window.dead_letters())
            .unwrap_or_default();
        if letters.is_empty() {
            *share_partition.dead_letter_error.lock() = None;
            letters_pending.notified().await;
            continue;
        }
        if share_partition
            .await_save(revision, super::state_save_deadline())
            .await
            .is_err()
        {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        if cx.broker.metadata.load().read_only().is_some() {
            return;
        }
        // Box the write's future. Otherwise it would be part of this task's future, and take memory
        // even in partitions without dead letters.
        match Box::pin(write_one_batch(cx, share_partition, letters)).await {
            Ok(DeadLetterWriteResult {
                letters,
                incomplete,
            }) => {
                backoff.reset();
                *share_partition.dead_letter_error.lock() = None;
                if let Some(offset) = incomplete.first() {
                    warnings::warn_of_incomplete_dead_letter(&cx.broker, share_partition, *offset);
                }
                share_partition.update_and_request_save(|window, _| {
                    window
                        .count_incomplete_letters(incomplete.len().try_into().unwrap_or(i64::MAX));
                    window.bury(&letters);
                });
            }
            Err(reason) => {
                if share_partition
                    .dead_letter_error
                    .lock()
                    .replace(reason.clone())
                    .as_ref()
                    != Some(&reason)
                {
                    let group = shortened(share_partition.group.as_str());
                    let topic = &**share_partition.replica.topic();
                    tracing::warn!(
                        group,
                        topic,
                        reason,
                        "a share group cannot write its dead letters, so it keeps their records. \
                         The partition stops its deliveries once it keeps \
                         share.partition.max.record.locks records"
                    );
                }
                tokio::time::sleep(backoff.fail()).await;
                // Save the group's progress to find out whether the group still exists. If it was
                // deleted, the save fails, and this writer is stopped.
                share_partition.request_save_even_if_unchanged();
            }
        }
    }
}

#[derive(Default)]
struct DeadLetterWriteResult {
    /// The records that can now be archived, because they have been written to the dead-letter
    /// topic or need no entry there.
    letters: Vec<DeadLetters>,
    /// The offsets of the records that were not copied in full into their dead letters, although
    /// the group's settings ask for a copy.
    incomplete: Vec<i64>,
}

/// Writes at most one batch to the share group's dead-letter topic, starting with the first entry
/// of `letters`.
async fn write_one_batch(
    cx: &Context,
    share_partition: &SharePartition,
    mut letters: Vec<DeadLetters>,
) -> Result<DeadLetterWriteResult, String> {
    let broker = &cx.broker;
    let replica = &share_partition.replica;
    let image = cx.broker.metadata.image();
    let config = dead_letter_config(broker, &image, share_partition.group.as_str());
    // Write no letter for a record of the dead-letter topic itself. Otherwise the group would
    // receive that letter as a new record.
    if config.topic.is_empty() || config.topic.as_str() == &**replica.topic() {
        return Ok(DeadLetterWriteResult {
            letters,
            ..DeadLetterWriteResult::default()
        });
    }
    let topic = find_or_create_topic(cx, &config).await?;
    let limits =
        TopicConfig::resolve(&broker.config_layers(&image, image.topic_overrides(topic.id())));
    let mut source = None;
    let group = share_partition.group.as_str();
    let copying = match reason_to_withhold_copies(broker, group, replica.topic(), &config) {
        Some(_) => Copying::Withheld,
        None if config.copies_record => Copying::On,
        None => Copying::Off,
    };
    if copying == Copying::On {
        let unreadable = |code| format!("their records cannot be read ({code})");
        let led = partitions::await_leader_view(cx, replica, LeaderEpoch::ZERO)
            .await
            .map_err(unreadable)?;
        let from = letters[0].offsets.start;
        let end = letters[letters.len() - 1].offsets.end;
        let mut covered = log::start_offset(broker, replica, &led);
        if from >= covered {
            let wanted = log::ReadRequest {
                from,
                end: led.log.log_end(),
                records: end - from,
                bytes: ORIGINAL_RECORDS_READ_BYTES,
                skips_aborted: false,
            };
            let Some(found) = log::read_batches(cx, replica, &led, wanted)
                .await
                .map_err(unreadable)?
            else {
                tokio::time::sleep(RETRY_PAUSE).await;
                return Ok(DeadLetterWriteResult::default());
            };
            covered = found.batches.last().map_or(end, |it| it.offsets.end);
            source = Some(found);
        }
        remove_letters_from_offset(&mut letters, covered);
    }
    let builder = DeadLetterBatchBuilder {
        group: share_partition.group.clone(),
        topic: replica.topic().clone(),
        partition: replica.key().partition.get(),
        letters: letters.clone(),
        copying,
        policy: ottla_replica::batch_policy(&limits),
        now: clock::wall(),
    };
    // If there are source records, build the batch only in the thread pool for long work, because
    // decompressing them may be slow. In that pool, `work_max` is `usize::MAX`. Anywhere else the
    // closure returns `None`, which makes `run_with_growing_budget` try again with a larger
    // `work_max`.
    let compose = move |work_max| {
        (source.is_none() || work_max == usize::MAX).then(|| {
            let bytes = source
                .as_ref()
                .map(log::FoundBatches::read_bytes)
                .transpose()?;
            builder.build_batch(&bytes.unwrap_or_default())
        })
    };
    let DeadLetterBatch {
        batch,
        end,
        incomplete,
    } = broker
        .worker_pools
        .run_with_growing_budget(compose)
        .await
        .map_err(|error| format!("their records cannot be copied ({error})"))?;
    let index = i32::try_from(replica.key().partition.position() % topic.partition_count().max(1))
        .unwrap_or(0);
    produce_letter_batch(cx, &topic, index, batch)
        .await
        .map_err(|reason| {
            format!(
                "partition {index} of topic {} does not accept them ({reason})",
                topic.name()
            )
        })?;
    remove_letters_from_offset(&mut letters, end);
    Ok(DeadLetterWriteResult {
        letters,
        incomplete,
    })
}

/// Says who would read a copy of the records of `source` in their letters, but may not read the
/// records themselves (invariant A1). `None` if nobody would, or if the group wants no copies.
pub(super) fn reason_to_withhold_copies(
    broker: &Broker,
    group: &str,
    source: &str,
    config: &DeadLetterConfig,
) -> Option<String> {
    if config.topic.is_empty() || !config.copies_record {
        return None;
    }
    let route = LetterRoute {
        group: group.to_owned(),
        source: source.to_owned(),
        letters: config.topic.clone(),
    };
    let eavesdropper = broker.security.access.dead_letter_eavesdropper(&route)?;
    Some(route.consequence(&eavesdropper))
}

/// Removes all offsets at or above `end` from `letters`.
fn remove_letters_from_offset(letters: &mut Vec<DeadLetters>, end: i64) {
    letters.retain_mut(|it| {
        it.offsets.end = it.offsets.end.min(end);
        !it.offsets.is_empty()
    });
}

pub(super) fn dead_letter_config(
    broker: &Broker,
    image: &MetadataImage,
    group: &str,
) -> DeadLetterConfig {
    DeadLetterConfig::resolve(
        &broker.config_layers(image, None),
        image.group_overrides(group),
    )
}

/// Returns the dead-letter topic. A missing topic is created first, if `config.creates_topic`
/// allows that.
async fn find_or_create_topic(
    cx: &Context,
    config: &DeadLetterConfig,
) -> Result<Arc<TopicImage>, String> {
    if let Some(topic) = find_and_check_topic(&cx.broker.metadata.load(), config)? {
        return Ok(topic);
    }
    let name = shortened(&config.topic);
    let mut topic = topic_with_defaults(&config.topic);
    topic.configs.push(CreatableTopicConfig {
        name: TAKES_DEAD_LETTERS.into(),
        value: Some("true".into()),
    });
    if let Some((_, code)) = request_auto_creation(cx, vec![topic]).await.pop_first() {
        return Err(format!("topic {name} cannot be created ({code})"));
    }
    find_and_check_topic(&cx.broker.metadata.load(), config)?
        .ok_or_else(|| format!("topic {name} does not exist yet"))
}

/// The dead-letter topic, or `None` if the broker still has to create it.
///
/// The broker writes letters with its own permissions. To keep a group from writing to arbitrary
/// topics, the topic must have the configured name prefix and must be set to accept dead letters.
pub(super) fn find_and_check_topic(
    image: &MetadataImage,
    config: &DeadLetterConfig,
) -> Result<Option<Arc<TopicImage>>, String> {
    let name = shortened(&config.topic);
    let prefix = &config.prefix;
    if !config.topic.starts_with(prefix) {
        return Err(format!(
            "the name of topic {name} does not start with '{prefix}'. Change the group's errors.deadletterqueue.topic.name"
        ));
    }
    let Some(topic) = image.topics().by_name(&config.topic) else {
        if config.creates_topic {
            return Ok(None);
        }
        let mut deletions = image.deletions().named(&config.topic.as_str().into());
        if deletions.any(|it| it.topic.is_some() && *it.name == *config.topic) {
            return Err(format!(
                "topic {name} does not exist, because it was deleted. Run \
                 `{}`, which also brings back its earlier letters",
                command_for("topic restore", name, "")
            ));
        }
        return Err(format!(
            "topic {name} does not exist. Run `{}`",
            command_for(
                "topic create",
                name,
                &format!("-c {TAKES_DEAD_LETTERS}=true")
            )
        ));
    };
    match image
        .topic_overrides(topic.id())
        .and_then(|it| it.get(TAKES_DEAD_LETTERS))
    {
        Some(value) if value == "true" => Ok(Some(topic.clone())),
        _ => Err(format!(
            "topic {name} does not allow them. Run `{}`",
            command_for(
                "topic alter",
                name,
                &format!("--set {TAKES_DEAD_LETTERS}=true")
            )
        )),
    }
}

async fn produce_letter_batch(
    cx: &Context,
    topic: &TopicImage,
    index: i32,
    batch: Vec<u8>,
) -> Result<(), String> {
    let partition_data = vec![PartitionProduceData {
        index,
        records: Some(Records::Shared(batch.into())),
    }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: "".into(),
            topic_id: topic.id().uuid(),
            partition_data,
        }],
    };
    let read = |response: ProduceResponse<'_>| match response
        .responses
        .first()
        .and_then(|it| it.partition_responses.first())
    {
        Some(it) if it.error_code == ErrorCode::None => Ok(()),
        Some(it) => Err(it
            .error_message
            .as_deref()
            .unwrap_or_else(|| it.error_code.name())
            .to_owned()),
        None => Err("the response is empty".to_owned()),
    };
    let leader_in = |image: &MetadataImage| {
        partitions::leader_of(image, topic.id(), index).map(|(leader, _)| leader)
    };
    let leader = leader_in(&cx.broker.metadata.load()).ok_or("it has no leader")?;
    if leader != cx.broker.id {
        return cx
            .broker
            .ask_peer(
                leader,
                request,
                |image| leader_in(image) == Some(leader),
                read,
            )
            .await?;
    }
    let dispatcher = Dispatcher::new(
        cx.broker.clone(),
        cx.core.clone(),
        ConnectionContext::clone(&cx.connection),
    );
    let answer = dispatcher.ask(&request).await.unwrap_or_default();
    let mut reader = Reader::new(&answer);
    let version = ApiKey::Produce.served().max;
    let response = decode_response_header(&mut reader, ApiKey::Produce, version)
        .and_then(|_| ProduceResponse::decode(&mut reader, version));
    read(response.map_err(|error| error.to_string())?)
}
