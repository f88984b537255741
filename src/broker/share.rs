//! The partition leader's side of share groups (decision 0041).
//!
//! - For each group and partition, the leader keeps a *window*, which tracks the records that each
//!   member has acquired.
//! - A share [`partition`] owns one window. It is removed once no session uses it and its pending
//!   work is done.
//! - Each share partition has a [`driver`] task, which sends the window's *progress* to the group's
//!   coordinator to be stored.
//! - A [`session`] connects a member with the share partitions that it reads.
//!
//! Mutexes are locked in this order: the map of sessions, one session, the map of share partitions,
//! one share partition, a session's inbox. No mutex is held during I/O.

pub(crate) mod acknowledge;
mod dead_letters;
mod downloads;
mod driver;
pub(crate) mod gather;
mod inbox;
pub(crate) mod inspect;
mod log;
mod partition;
mod permission;
pub(crate) mod permission_requests;
pub(crate) mod problems;
pub(crate) mod session;
pub(crate) mod store;
mod unattended;
mod warnings;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use ottla_config::share::ShareRules;
use ottla_coordinator::group::names::GroupId;
use ottla_metadata::BrokerId;
use ottla_metadata::feature::Feature;
use ottla_platform::sync::Mutex;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;

use crate::Broker;
use crate::request::authorize::{Operation, authorize_group, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{self, PartitionLookupError, TopicNameOrId};
use crate::request::read_only;
use partition::SharePartition;

/// How long a request waits for the group's coordinator to save the request's changes. This must
/// stay below 5 seconds, because the franz-go client gives up 5 seconds after a fetch's maximum
/// wait.
const SAVE_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum length of a member id. It fits a UUID with hyphens.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// A topic id and a partition index from a request. The partition may not exist.
pub(crate) type TopicIdPartition = (Uuid, i32);

/// A broker's share sessions, and its delivery state for each group and partition (a
/// `SharePartition`).
#[derive(Debug, Default)]
pub(crate) struct ShareGroupsState {
    sessions: Arc<session::Sessions>,
    share_partitions: Mutex<BTreeMap<(GroupId, ReplicaKey), Arc<SharePartition>>>,
    /// The source of serial numbers for this broker's requests to load a share group's progress.
    /// The coordinator uses the numbers to tell which request is newer.
    load_serial: AtomicI64,
    recent_warnings: Mutex<warnings::RecentWarnings>,
    /// When a `TakeShareTurn` request to each broker last timed out. Such a broker is not asked
    /// again for a while.
    silent_brokers: Mutex<BTreeMap<BrokerId, MonoMillis>>,
    downloads: Mutex<downloads::AwaitedDownloads>,
}

impl ShareGroupsState {
    fn find_share_partition(
        &self,
        group: &GroupId,
        key: ReplicaKey,
    ) -> Option<Arc<SharePartition>> {
        self.share_partitions
            .lock()
            .get(&(group.clone(), key))
            .cloned()
    }
}

/// An error code for a client, with an explanation where the code does not say enough.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<Cow<'static, str>>,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: Some(message.into()),
        }
    }

    /// Adds the error code's standard message, unless there is a message already or the code is
    /// `NONE`.
    pub(crate) fn with_default_message(self) -> Self {
        let Self { code, message } = self;
        Self {
            code,
            message: message.or_else(|| match code {
                ErrorCode::None => None,
                // Kafka's tools print this message, and scripts look for it.
                ErrorCode::UnknownTopicOrPartition => {
                    Some("This server does not host this topic-partition.".into())
                }
                _ => Some(code.message().into()),
            }),
        }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }
}

/// Checks that the cluster supports share groups, and that the client may perform `operation` on
/// the group. On a read-only cluster, also refuses the APIs that such a cluster does not allow.
pub(crate) fn check_group_access(
    cx: &Context,
    operation: Operation,
    group: &str,
) -> Result<GroupId, Refusal> {
    // A new cluster has no feature level until its first nodes have registered. Such a cluster
    // passes this check, which is harmless because it has no group coordinators yet.
    let level = cx.broker.metadata.load().feature_level();
    if Feature::ShareGroups.needs_upgrade_from(level) {
        let message = Feature::ShareGroups.refusal().to_string();
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    if !authorize_group(cx, operation, group) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    let image = cx.broker.metadata.load();
    if let Some(reason) = image.read_only()
        && let Some(code) = read_only::arrival_error(cx, &image)
    {
        return Err(Refusal::new(code, reason.to_string()));
    }
    Ok(group.into())
}

/// Like [`check_group_access`], for a member's request. It also validates the group id and the
/// member id.
pub(crate) fn check_member_access(
    cx: &Context,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<session::SessionKey, Refusal> {
    let invalid = |message| Refusal::new(ErrorCode::InvalidRequest, message);
    let group = check_group_access(
        cx,
        Operation::Read,
        group.ok_or_else(|| invalid("The group id must not be null."))?,
    )?;
    let member = member.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
    Ok((
        group,
        member
            .ok_or_else(|| invalid("The member id must have 1 to 36 characters."))?
            .into(),
    ))
}

/// The time until which a request may wait for the coordinator to save its changes, if the wait
/// starts now.
pub(crate) fn state_save_deadline() -> MonoMillis {
    clock::mono().saturating_add(SAVE_TIMEOUT)
}

fn rules_of_group(broker: &Broker, group: &GroupId) -> ShareRules {
    broker
        .config
        .group
        .share
        .rules(broker.metadata.load().group_overrides(group.as_str()))
}

/// This broker's replica of a partition, if it is the leader and the client may read the topic.
fn find_readable_leader(
    cx: &Context,
    key: TopicIdPartition,
) -> Result<Arc<Replica>, PartitionLookupError> {
    let (topic, index) = key;
    let image = cx.broker.metadata.load();
    let topic = find_allowed_topic(cx, &image, Operation::Read, TopicNameOrId::Id(topic))?;
    let is_applied = partitions::is_metadata_applied(&cx.broker, &image);
    partitions::find_local_leader(&cx.broker, topic, index).map_err(|missing| match missing {
        // The leader has been deposed, so there is nothing to wait for.
        PartitionLookupError::NotApplied if is_applied => PartitionLookupError::Elsewhere,
        other => other,
    })
}
