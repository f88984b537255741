//! Logs warnings about a share group's failed records. Each kind of warning is logged at most once
//! per group in each one-minute period. The group's counters still count every record.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_coordinator::group::names::{GroupId, MemberId};
use ottla_coordinator::share::{Cause, DeadLetters};
use ottla_security::shortened;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

use super::partition::SharePartition;
use crate::Broker;

const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WarningKind {
    LockExpired,
    RecordDropped,
    LetterIncomplete,
}

/// The warnings that have been logged in the current period.
#[derive(Debug, Default)]
pub(super) struct RecentWarnings {
    since: Option<MonoMillis>,
    logged: BTreeSet<(GroupId, WarningKind)>,
}

/// Limits warnings to one per `kind` and share group in each `WARNING_INTERVAL`. If the caller may
/// log its warning, returns the names of the group and the partition for the message. Otherwise,
/// returns `None`.
fn admit_warning(
    broker: &Broker,
    share_partition: &SharePartition,
    kind: WarningKind,
) -> Option<(String, String)> {
    let mut recent = broker.shares.recent_warnings.lock();
    let now = clock::mono();
    if recent
        .since
        .is_none_or(|since| now.since(since) >= WARNING_INTERVAL)
    {
        recent.since = Some(now);
        recent.logged.clear();
    }
    let topic = share_partition.replica.topic();
    let index = share_partition.replica.key().partition.get();
    let names = || {
        (
            shortened(share_partition.group.as_str()).to_owned(),
            format!("{topic}-{index}"),
        )
    };
    recent
        .logged
        .insert((share_partition.group.clone(), kind))
        .then(names)
}

pub(super) fn warn_of_expired_lock(
    broker: &Broker,
    share_partition: &SharePartition,
    member: &MemberId,
    offset: i64,
) {
    if let Some((group, partition)) =
        admit_warning(broker, share_partition, WarningKind::LockExpired)
    {
        let name = (share_partition.group.clone(), member.clone());
        let session = broker.shares.sessions.lock().get(&name).cloned();
        tracing::warn!(
            group,
            partition,
            offset,
            member = member.as_str(),
            client_id = session.as_ref().map(|it| it.client_id.as_str()),
            peer = session.as_ref().map(|it| tracing::field::display(it.peer)),
            "a member of a share group did not acknowledge its records before their lock expired, so their delivery has failed. \
             Check whether the member hangs, let it fetch fewer records, or raise share.record.lock.duration.ms"
        );
    }
}

pub(super) fn warn_of_dropped_record(
    broker: &Broker,
    share_partition: &SharePartition,
    first: &DeadLetters,
) {
    if let Some((group, partition)) =
        admit_warning(broker, share_partition, WarningKind::RecordDropped)
    {
        let reason = match first.cause {
            Cause::Rejected => "a member rejected the record",
            Cause::DeliveryLimit => "the record reached share.delivery.count.limit",
        };
        tracing::warn!(
            group,
            partition,
            offset = first.offsets.start,
            reason,
            "a share group without a dead-letter topic has dropped records that no member accepted. \
             `ottla group describe` counts them. To keep such records, set errors.deadletterqueue.topic.name"
        );
    }
}

pub(super) fn warn_of_incomplete_dead_letter(
    broker: &Broker,
    share_partition: &SharePartition,
    offset: i64,
) {
    if let Some((group, partition)) =
        admit_warning(broker, share_partition, WarningKind::LetterIncomplete)
    {
        tracing::warn!(
            group,
            partition,
            offset,
            "a dead letter lacks the value of its record, because the record is too large for the dead-letter topic, was deleted, \
             or would be disclosed. Raise max.message.bytes of that topic, or see `ottla cluster health`. `ottla group redrive` \
             can send the record back while its own topic retains it"
        );
    }
}
