//! `DescribeShareGroupOffsets`: reports the start offsets and the lag of share groups. On request,
//! the response adds each partition's delivery statistics, such as the number of redeliveries, and
//! its complete delivery state (`Progress`).
//!
//! Some values, such as the lag, need information from the partition's leader. They are -1 if the
//! leader does not answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::group::share::{FetchShareOffsets, ShareOffsets};
use ottla_coordinator::share::{Fate, Progress, Stored};
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};
use ottla_wire::Uuid;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestTopic as Wanted,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use ottla_wire::messages::inspect_share_partitions::InspectedPartition;

use crate::Broker;
use crate::handler::share;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;
use crate::share::{
    Refusal, TopicIdPartition, check_group_access, inspect, problems, session, store,
};

/// The ottla-specific fields that the request asks for.
#[derive(Clone, Copy)]
struct RequestedOptionalFields {
    with_counts: bool,
    with_progress: bool,
}

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeShareGroupOffsetsRequest<'r>,
) -> DescribeShareGroupOffsetsResponse<'r> {
    let optional_fields = RequestedOptionalFields {
        with_counts: request.with_counts,
        with_progress: request.with_progress,
    };
    let mut groups = Vec::new();
    let mut seen = BTreeSet::new();
    for group in request
        .groups
        .into_iter()
        .filter(|it| seen.insert(it.group_id.clone()))
    {
        let (topics, refusal) = match describe_group_offsets(
            cx,
            &group.group_id,
            group.topics,
            optional_fields,
        )
        .await
        {
            Ok(topics) => (topics, Refusal::default()),
            Err(refusal) => (Vec::new(), refusal),
        };
        groups.push(Group {
            group_id: group.group_id,
            topics,
            error_code: refusal.code,
            error_message: refusal.message,
        });
    }
    DescribeShareGroupOffsetsResponse {
        groups,
        ..DescribeShareGroupOffsetsResponse::default()
    }
}

impl Broker {
    /// Returns a share group's offsets, lag and delivery statistics by partition, for the broker's
    /// metrics. Returns `None` on failure, for example if this broker is not the group's
    /// coordinator.
    pub async fn share_group_offsets(
        self: &Arc<Self>,
        group: String,
    ) -> Option<Vec<Topic<'static>>> {
        let broker = self.clone();
        let work = move |core| async move {
            let cx = Context::for_internal_request(broker, core, ApiKey::DescribeShareGroupOffsets);
            let optional_fields = RequestedOptionalFields {
                with_counts: true,
                with_progress: false,
            };
            describe_group_offsets(&cx, &group, None, optional_fields)
                .await
                .ok()
        };
        self.long_requests.run_job(work).await.flatten()
    }
}

async fn describe_group_offsets<'r>(
    cx: &Context,
    id: &str,
    wanted: Option<Vec<Wanted<'r>>>,
    optional_fields: RequestedOptionalFields,
) -> Result<Vec<Topic<'r>>, Refusal> {
    let group = check_group_access(cx, Operation::Describe, id)?;
    session::check_partition_count(
        cx,
        wanted.iter().flatten().map(|it| it.partitions.len()).sum(),
    )?;
    let offsets = share::ask_coordinator(cx, id, FetchShareOffsets(group.clone())).await?;
    let image = cx.broker.metadata.image();
    let wanted = wanted.unwrap_or_else(|| authorized_topics_with_offsets(cx, &image, &offsets));
    let mut topics: Vec<_> = wanted
        .into_iter()
        .map(|it| topic_response_without_offsets(cx, &image, it))
        .collect();
    let progress = |(topic, index): TopicIdPartition| {
        offsets
            .get(&(TopicId::new(topic), PartitionIndex::from_wire(index)?))?
            .progress
            .as_ref()
    };
    let keys = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| (topic.topic_id, it.partition_index))
    });
    let inspected = inspect::ask_leaders_for_partition_state(
        cx,
        &group,
        keys.filter(|key| progress(*key).is_some()).collect(),
        false,
        &|key| progress(key).is_some_and(Progress::has_work),
    )
    .await;
    let mistake = problems::dead_letter_config_error(&cx.broker, &image, id);
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            let key = (topic.topic_id, partition.partition_index);
            let Some(progress) = progress(key) else {
                continue;
            };
            partition.start_offset = progress.start;
            partition.leader_epoch = progress.log_epoch.max(0);
            let log = inspected.get(&key);
            if let Some(log) = log {
                partition.start_offset = progress.start.max(log.log_start_offset);
                partition.lag = progress.lag(log.log_start_offset, log.high_watermark);
            }
            if optional_fields.with_progress {
                let state = Stored {
                    progress: Some(progress.clone()),
                    ..Stored::default()
                };
                partition.progress = Some(store::encode_state(&cx.broker, &state)?.into());
            }
            if optional_fields.with_counts {
                fill_delivery_statistics(
                    partition,
                    progress,
                    log,
                    store::cluster_can_store_record_counts(&cx.broker),
                );
                // Report why records are stuck on their way to the dead-letter topic. An error in
                // the group's settings takes precedence over the partition leader's report, because
                // a restarted leader knows of no problem until one of its writes has failed.
                let is_dying = progress
                    .spans
                    .iter()
                    .any(|it| matches!(it.fate, Fate::Dying(_)));
                partition.error_message = match &mistake {
                    Some(reason) if is_dying => {
                        Some(problems::dead_letter_failure_message(reason).into())
                    }
                    _ => log.and_then(|it| it.trouble.clone()),
                };
            }
        }
    }
    Ok(topics)
}

fn fill_delivery_statistics(
    partition: &mut Partition<'_>,
    progress: &Progress,
    log: Option<&InspectedPartition<'_>>,
    has_tally: bool,
) {
    partition.dead = progress.dead;
    if has_tally {
        partition.redelivered = progress.tally.redelivered;
        partition.timed_out = progress.tally.timed_out;
        partition.incomplete_letters = progress.tally.incomplete_letters;
    }
    let Some(log) = log else { return };
    partition.end_offset = log.high_watermark;
    partition.lent = log.lent.min(partition.lag);
    partition.delayed = progress.count(log.log_start_offset..log.high_watermark, |fate| {
        fate == Fate::Delayed
    });
    if has_tally {
        // A record has expired if it was deleted from the log before it was processed. The leader
        // adds such records to the tally only at the next fetch, so add the missing ones here.
        //
        // A deleted record that a member has locked may yet be accepted. Only the number of locked
        // records (`log.lent`) is known here, so if there are any, add only the records that were
        // never delivered.
        let uncertain = progress.spans.last().filter(|_| log.lent > 0);
        let deleted = uncertain.map_or(0, |it| it.end)..log.log_start_offset;
        partition.expired = progress
            .tally
            .expired
            .saturating_add(progress.count(deleted, |fate| fate == Fate::Open));
    }
}

fn authorized_topics_with_offsets(
    cx: &Context,
    image: &MetadataImage,
    offsets: &ShareOffsets,
) -> Vec<Wanted<'static>> {
    let keys: Vec<_> = offsets.keys().collect();
    let topics = keys.chunk_by(|a, b| a.0 == b.0).filter_map(|keys| {
        let name = image.topics().by_id(keys[0].0)?.name();
        permits(cx, Operation::Describe, Resource::Topic(name)).then(|| Wanted {
            topic_name: name.to_string().into(),
            partitions: keys.iter().map(|it| it.1.get()).collect(),
        })
    });
    topics.collect()
}

/// Builds a topic's response, leaving offsets and record counts for the caller to fill in. If the
/// topic is unknown or the client may not describe it, the response has the nil topic id, for which
/// the caller finds no offsets.
fn topic_response_without_offsets<'r>(
    cx: &Context,
    image: &MetadataImage,
    wanted: Wanted<'r>,
) -> Topic<'r> {
    let (topic, refusal) =
        if authorize(cx, Operation::Describe, Resource::Topic(&wanted.topic_name)) {
            (
                image.topics().by_name(&wanted.topic_name),
                Refusal::default(),
            )
        } else {
            (
                None,
                Refusal::from(ErrorCode::TopicAuthorizationFailed).with_default_message(),
            )
        };
    let partitions = wanted
        .partitions
        .into_iter()
        .map(|partition_index| Partition {
            partition_index,
            start_offset: -1,
            error_code: refusal.code,
            error_message: refusal.message.clone(),
            ..Partition::default()
        });
    Topic {
        topic_name: wanted.topic_name,
        topic_id: topic.map_or_else(Uuid::nil, |it| it.id().uuid()),
        partitions: partitions.collect(),
    }
}
