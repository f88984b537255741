//! Checks the records that are written to a schedule topic: their times, the rules of the target,
//! and the memory that they would take while they wait.

use std::sync::Arc;

use ottla_config::schedule;
use ottla_metadata::{MetadataImage, Overrides, TopicImage, schedules};
use ottla_schedule::{Refusal, Settings, TargetLimits, Written};
use ottla_storage::batch::Record;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use ottla_telemetry::holdings::{Kind, Size};
use ottla_wire::error_code::ErrorCode;

use super::contents::ContentRefusal;
use crate::request::context::Context;

#[derive(Debug)]
pub(super) struct ScheduleRules {
    name: Arc<str>,
    settings: Settings,
    /// `None` while the target does not exist. The records then wait for it.
    pub(super) target: Option<(Arc<TopicImage>, TargetLimits)>,
    /// `None` while the clock is in doubt.
    now: Option<WallMillis>,
}

impl ScheduleRules {
    /// `None` unless `own`, the settings of the topic `name`, make it a schedule topic.
    pub(super) fn of(
        cx: &Context,
        image: &MetadataImage,
        name: &Arc<str>,
        own: &Overrides,
    ) -> Option<Arc<Self>> {
        let target = image.topics().by_name(schedules::target_in(own)?);
        let with_limits = |target: &Arc<TopicImage>| {
            let layers = cx
                .broker
                .config_layers(image, image.topic_overrides(target.id()));
            (target.clone(), schedule::target_limits(&layers))
        };
        Some(Arc::new(Self {
            name: name.clone(),
            settings: schedule::settings(own)?,
            target: target.map(with_limits),
            now: clock::is_trusted().then(clock::wall),
        }))
    }

    /// Checks the record at `index` of its batch. Returns whether it will wait, which a cancellation
    /// does not.
    pub(super) fn admit(&self, record: &Record<'_>, index: i32) -> Result<bool, ContentRefusal> {
        let refuse = |refusal: Refusal| match refusal {
            Refusal::ClockInDoubt => ContentRefusal::retriable(refusal.to_string()),
            _ => ContentRefusal::invalid(Some(index), refusal.to_string()),
        };
        let written = Written::of(record);
        self.settings.admit(&written, self.now).map_err(refuse)?;
        if self.settings.is_cancellation(&written) {
            return Ok(false);
        }
        if let Some((_, limits)) = &self.target {
            limits.admit(&self.name, record).map_err(refuse)?;
        }
        Ok(true)
    }

    /// Checks that the leader has the memory for `count` more waiting records.
    pub(super) fn admit_count(&self, cx: &Context, count: u64) -> Result<(), ContentRefusal> {
        if count == 0 {
            return Ok(());
        }
        let bytes = count * self.settings.index_bytes_per_record();
        let holder = cx
            .broker
            .replicas
            .counters()
            .holdings
            .of_schedule(&self.name);
        let admitted = holder.admit(Kind::ScheduledRecords, Size { count, bytes });
        admitted.map_err(|refusal| ContentRefusal {
            code: ErrorCode::PolicyViolation,
            record: None,
            reason: format!("It is full: {refusal}."),
        })
    }
}

/// Logs a refusal, because librdkafka shows its user only the error code. Returns the message for
/// the client.
pub(super) fn announce(cx: &Context, topic: &str, reason: &str) -> String {
    tracing::warn!(
        peer = %cx.connection.peer,
        client_id = cx.client_id.as_deref(),
        topic,
        reason,
        "rejected a batch for a schedule"
    );
    format!("The schedule {topic} has refused the batch. {reason}")
}
