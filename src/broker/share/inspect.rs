//! Asks the leaders of a share group's partitions for what the coordinator does not know, such as
//! the log start offset, the high watermark and the number of locked records.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_coordinator::group::names::GroupId;
use ottla_metadata::TopicId;
use ottla_storage::LeaderEpoch;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::inspect_share_partitions::{
    InspectSharePartitionsRequest, InspectSharePartitionsResponse, InspectedPartition,
    WantedPartition,
};

use super::partition::SharePartition;
use super::{TopicIdPartition, downloads, log, problems};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

/// The timeout for a leader's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends `InspectSharePartitions` to the leaders of `keys` in parallel. The result omits partitions
/// with an error or without an answer.
///
/// - `was_reset` makes the leaders drop the delivery state that an offset reset has made obsolete.
/// - `has_work` selects the partitions whose leaders should load the group's progress even if no
///   member is fetching.
pub(crate) async fn ask_leaders_for_partition_state(
    cx: &Context,
    group: &GroupId,
    keys: Vec<TopicIdPartition>,
    was_reset: bool,
    has_work: &dyn Fn(TopicIdPartition) -> bool,
) -> BTreeMap<TopicIdPartition, InspectedPartition<'static>> {
    let image = cx.broker.metadata.image();
    let mut by_leader = BTreeMap::<_, Vec<TopicIdPartition>>::new();
    for key in keys {
        if let Some((leader, _)) = partitions::leader_of(&image, TopicId::new(key.0), key.1) {
            by_leader.entry(leader).or_default().push(key);
        }
    }
    let mut calls = Vec::new();
    for (leader, keys) in by_leader {
        let partitions = keys
            .iter()
            .map(|&(topic_id, partition)| WantedPartition {
                topic_id,
                partition,
                has_work: has_work((topic_id, partition)),
            })
            .collect();
        let request = InspectSharePartitionsRequest {
            group_id: group.to_string().into(),
            was_reset,
            partitions,
        };
        let cx = cx.clone();
        let call = async move {
            if leader == cx.broker.id {
                return inspect_local_partitions(&cx, &request).await;
            }
            let read = |response: InspectSharePartitionsResponse<'_>| {
                response
                    .partitions
                    .into_iter()
                    .map(into_owned_partition)
                    .collect()
            };
            cx.broker
                .ask_peer(leader, request, |_| true, read)
                .await
                .unwrap_or_default()
        };
        calls.push((
            keys,
            tokio::task::spawn_local(tokio::time::timeout(ANSWER_TIMEOUT, call)),
        ));
    }
    let mut inspected = BTreeMap::new();
    for (keys, call) in calls {
        if let Ok(Ok(answers)) = call.await {
            inspected.extend(
                keys.into_iter()
                    .zip(answers)
                    .filter(|(_, it)| !it.error_code.is_error()),
            );
        }
    }
    inspected
}

fn into_owned_partition(partition: InspectedPartition<'_>) -> InspectedPartition<'static> {
    let InspectedPartition {
        error_code,
        log_start_offset,
        high_watermark,
        lent,
        trouble,
    } = partition;
    InspectedPartition {
        error_code,
        log_start_offset,
        high_watermark,
        lent,
        trouble: trouble.map(|it| it.into_owned().into()),
    }
}

/// Answers `InspectSharePartitions` on this broker. The results are in the order of the request's
/// partitions.
pub(crate) async fn inspect_local_partitions(
    cx: &Context,
    request: &InspectSharePartitionsRequest<'_>,
) -> Vec<InspectedPartition<'static>> {
    let group = GroupId::from(&*request.group_id);
    let mut answers = Vec::new();
    for wanted in &request.partitions {
        let answer = inspect_local_partition(cx, &group, wanted, request.was_reset).await;
        answers.push(answer.unwrap_or_else(|error_code| InspectedPartition {
            error_code,
            ..InspectedPartition::default()
        }));
    }
    answers
}

async fn inspect_local_partition(
    cx: &Context,
    group: &GroupId,
    wanted: &WantedPartition,
    was_reset: bool,
) -> Result<InspectedPartition<'static>, ErrorCode> {
    let replica = partitions::await_local_leader(
        &cx.broker,
        TopicNameOrId::Id(wanted.topic_id),
        wanted.partition,
    )
    .await?;
    let mut answer = InspectedPartition::default();
    if let Some(share_partition) = cx.broker.shares.find_share_partition(group, replica.key()) {
        if was_reset && let Some(revision) = share_partition.request_save_even_if_unchanged() {
            // This save is meant to fail. The group's offsets were reset, so the coordinator
            // refuses it, and the refusal makes the background task drop the obsolete delivery
            // state.
            let _ = share_partition
                .await_save(revision, clock::mono().saturating_add(ANSWER_TIMEOUT))
                .await;
        }
        answer.lent = share_partition
            .update_delivery_state(|window, _| window.lent_count())
            .unwrap_or(0);
        answer.trouble = share_partition
            .dead_letter_error
            .lock()
            .as_ref()
            .map(|reason| problems::dead_letter_failure_message(reason).into());
        if wanted.has_work {
            // Wake the partition's background task, because the group's settings may have changed.
            share_partition.driver_wakeup.notify_one();
        }
    } else if wanted.has_work && !is_mirrored_or_read_only(cx, wanted) {
        SharePartition::attach_session(cx, group, &replica).detach_session();
    }
    let led = partitions::await_leader_view(cx, &replica, LeaderEpoch::ZERO).await?;
    answer.log_start_offset = log::start_offset(&cx.broker, &replica, &led);
    answer.high_watermark = led.high_watermark().get();
    if was_reset {
        downloads::forget_cache_misses(&cx.broker, group, replica.key());
    } else if answer.trouble.is_none() {
        answer.trouble =
            downloads::check_overdue_download(&cx.broker, group, &replica, &led).map(Into::into);
    }
    Ok(answer)
}

/// Whether the topic is mirrored or the cluster is read-only. If so, inspecting a share group must
/// not start the partition's background task, which would change the group's progress by writing
/// dead letters and expiring retry delays.
fn is_mirrored_or_read_only(cx: &Context, wanted: &WantedPartition) -> bool {
    let image = cx.broker.metadata.load();
    let writer = image.mirrors().writer_of(TopicId::new(wanted.topic_id));
    writer.is_some() || image.read_only().is_some()
}
