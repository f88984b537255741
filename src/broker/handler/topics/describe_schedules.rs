//! `DescribeSchedules`: returns the settings of schedule topics, and the state of the partitions
//! that this broker leads.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_config::schedule;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_schedules::{
    DescribeSchedulesRequest, DescribeSchedulesResponse, DescribedSchedule, ScheduledPartition,
    WaitingRecord,
};

use crate::request::authorize::{Operation, Resource, find_allowed_topic, permits};
use crate::request::context::Context;
use crate::request::partitions::TopicNameOrId;
use crate::schedules::Call;

/// The most waiting records that are listed for one partition.
const RECORDS_MAX: usize = 1000;

pub(crate) async fn handle(
    cx: &Context,
    request: DescribeSchedulesRequest<'_>,
) -> DescribeSchedulesResponse<'static> {
    let image = cx.broker.metadata.image();
    let names: BTreeSet<&str> = match &request.topics {
        Some(names) => names.iter().map(|it| &**it).collect(),
        None => image
            .schedules()
            .map(|it| &**it.name())
            .filter(|name| permits(cx, Operation::Describe, Resource::Topic(name)))
            .collect(),
    };
    let mut schedules = Vec::with_capacity(names.len());
    for name in names {
        let described = describe(cx, &image, name, &request).await;
        schedules.push(DescribedSchedule {
            name: name.to_owned().into(),
            ..described.unwrap_or_else(|error_code| DescribedSchedule {
                error_code,
                ..DescribedSchedule::default()
            })
        });
    }
    DescribeSchedulesResponse {
        throttle_time_ms: 0,
        metadata_version: version_if_caught_up(cx, &image).unwrap_or(-1),
        schedules,
    }
}

/// A process that has just started may have older metadata than its predecessor had. It has caught
/// up once its own registration is unfenced.
fn version_if_caught_up(cx: &Context, image: &MetadataImage) -> Option<i64> {
    let own = image.brokers().find(cx.broker.id)?;
    let has_caught_up = !own.is_fenced && Some(own.epoch) == cx.broker.epoch();
    has_caught_up.then_some(i64::try_from(image.version().0).ok()?)
}

/// A topic that is no schedule topic has no target in the answer.
async fn describe(
    cx: &Context,
    image: &MetadataImage,
    name: &str,
    request: &DescribeSchedulesRequest<'_>,
) -> Result<DescribedSchedule<'static>, ErrorCode> {
    let operation = if request.records_max > 0 {
        Operation::Read
    } else {
        Operation::Describe
    };
    let topic = find_allowed_topic(cx, image, operation, TopicNameOrId::Name(name))
        .map_err(|missing| missing.error_code())?;
    let Some(settings) = image
        .topic_overrides(topic.id())
        .and_then(schedule::settings)
    else {
        return Ok(DescribedSchedule::default());
    };
    Ok(DescribedSchedule {
        target: image
            .schedule_target(topic.id())
            .map(|it| it.to_owned().into()),
        delay_ms: millis(settings.delay),
        delay_max_ms: millis(settings.delay_max),
        replaces: settings.replaces,
        is_paused: settings.is_paused,
        partitions: describe_led_partitions(cx, topic, request).await,
        ..DescribedSchedule::default()
    })
}

async fn describe_led_partitions(
    cx: &Context,
    topic: &TopicImage,
    request: &DescribeSchedulesRequest<'_>,
) -> Vec<ScheduledPartition<'static>> {
    let board = &cx.broker.schedules;
    let count = usize::try_from(request.records_max).map_or(0, |it| it.min(RECORDS_MAX));
    let mut described = Vec::new();
    for (partition, state) in topic.partitions() {
        let key = ReplicaKey {
            topic: topic.id(),
            partition,
        };
        let is_led = state.leader == Some(cx.broker.id);
        let Some(mut status) = board.status(key).filter(|_| is_led) else {
            continue;
        };
        let mut turns = Vec::new();
        if count > 0 && status.waiting.is_some() {
            let list = |answer| Call::List {
                count,
                key: request.key.as_deref().map(Vec::from),
                answer,
            };
            match board.ask(key, list).await {
                Some(listed) => turns = listed,
                None => status.waiting = None,
            }
        }
        let records = turns.into_iter().map(|it| WaitingRecord {
            offset: it.offset.get(),
            due_ms: it.due.as_millis(),
        });
        described.push(ScheduledPartition {
            partition: partition.get(),
            waiting: status.waiting.map_or(-1, u64::cast_signed),
            unread: status.unread.cast_signed(),
            next_due_ms: status.next_due.map_or(-1, WallMillis::as_millis),
            late_ms: millis(status.lateness(clock::wall())),
            refused_offset: Offset::to_wire(status.refused),
            obstacle: status.hindrance.map(|it| it.to_string().into()),
            records: records.collect(),
        });
    }
    described
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
