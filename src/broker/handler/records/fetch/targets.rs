//! Looks up each partition of a fetch in the metadata, to find its local replica and check that the
//! client may read it.

use std::sync::Arc;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, TopicId, TopicImage};
use ottla_replica::Replica;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;

use super::throttled::Throttled;
use super::{AdmittedFetch, Follower};
use crate::fetch_session::{PartitionAsk, PartitionKey, Place, TopicKey};
use crate::request::authorize::{Operation, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{self, FollowerState, PartitionLookupError, TopicNameOrId};

/// One partition that a fetch must read, with the results of its metadata lookup and access checks.
#[derive(Clone, Debug)]
pub(super) struct PartitionToRead {
    pub(super) place: Place,
    pub(super) key: PartitionKey,
    pub(super) ask: PartitionAsk,
    /// The topic's id, if it is known. The response needs it to look up the partition's current
    /// leader.
    pub(super) topic: Option<TopicId>,
    /// Whether the metadata allow the fetching follower to be in the ISR.
    pub(super) is_eligible: bool,
    pub(super) replica: Result<Arc<Replica>, ErrorCode>,
    /// Whether the partition is unknown, or the consumer may not read it. Always false if the
    /// client claims to be a follower.
    pub(super) is_unknown: bool,
    /// Set if the local replica is a follower from which this consumer may read.
    pub(super) follower_state: Option<FollowerState>,
    /// The follower in the consumer's rack to which the consumer should be redirected, if any.
    pub(super) nearby: Option<BrokerId>,
    /// The leader to which a consumer with a rack should return if this broker refuses it.
    pub(super) fallback: Option<BrokerId>,
    /// The replication throttle that applies to this follower and partition, if any.
    pub(super) throttle: Option<Box<Throttled>>,
}

impl AdmittedFetch {
    /// Tells the session that a new fetch has started, and fills `targets` with the partitions to
    /// read. Returns `true` if a partition's lookup failed because this broker has not yet applied
    /// the metadata to its replica.
    pub(super) fn begin_fetch(&mut self, cx: &Context) -> bool {
        if let Some(mut session) = self.visit.open() {
            session.partitions.begin();
        }
        self.select_partitions_to_read(cx)
    }

    /// Whether `targets`, the list of partitions to read, is out of date. That is so if the
    /// follower has begun another fetch in the same session since `select_partitions_to_read` built
    /// the list.
    pub(super) fn is_partition_selection_outdated(&self) -> bool {
        self.fetch.session.grant.is_some()
            && self
                .visit
                .open()
                .is_some_and(|it| it.partitions.started_fetch_count() != self.started_fetch_count)
    }

    /// Fills `targets` with the partitions to read. Returns `true` if some partition could not be
    /// looked up because this broker's replicas do not reflect the latest metadata yet.
    pub(super) fn select_partitions_to_read(&mut self, cx: &Context) -> bool {
        let Some(mut session) = self.visit.open() else {
            // A later fetch of the same client has superseded this fetch.
            self.targets.clear();
            return false;
        };
        let image = &**cx.broker.metadata.load();
        self.metadata_version = image.version();
        if self.remote.is_none()
            && (cx.broker.config.remote.url.is_some() || image.remote().store().is_some())
        {
            self.remote = Some(cx.broker.remote.clone());
        }
        self.fetch.viewpoint.rules = image.brokers_and_acls_version();
        self.fetch.viewpoint.groups = cx.connection.groups();
        let contact = &cx.broker.contact;
        self.fetch.viewpoint.is_metadata_current = self.fetch.viewpoint.reads_anywhere
            && contact.has_controller(clock::mono())
            && !contact.has_outdated_metadata();
        let viewpoint = &self.fetch.viewpoint;
        let mut is_behind = false;
        let follower = viewpoint.follower;
        let is_refused = viewpoint.is_refused;
        let reads_anywhere = viewpoint.reads_anywhere;
        let is_metadata_current = viewpoint.is_metadata_current;
        let rack = viewpoint.rack.as_str();
        // Redirect consumers to a follower in their rack only from the feature level of
        // `Reassignments` on. At a lower level, the follower may run an older release, which would
        // send the consumers back to the leader.
        let sends_nearby = cx.broker.config.broker.reads_nearby
            && !rack.is_empty()
            && image.supports(Feature::Reassignments);
        let find = |place: Place, key: &PartitionKey, ask: &PartitionAsk| {
            let named = match &key.topic {
                TopicKey::Name(name) => TopicNameOrId::Name(name),
                TopicKey::Id(id) => TopicNameOrId::Id(Uuid::from_bytes(id.to_bytes())),
            };
            let topic = match follower {
                Some(_) => partitions::find_topic(image, named),
                None if is_refused => Err(PartitionLookupError::Unknown(
                    ErrorCode::TopicAuthorizationFailed,
                )),
                None => find_allowed_topic(cx, image, Operation::Read, named),
            };
            let leader = topic
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|topic| partitions::find_local_leader(&cx.broker, topic, key.partition));
            let here = topic.as_ref().ok().filter(|_| reads_anywhere);
            let followed = here
                .filter(|_| matches!(leader, Err(PartitionLookupError::Elsewhere)))
                .and_then(|topic| {
                    partitions::find_readable_follower(
                        &cx.broker,
                        topic,
                        key.partition,
                        is_metadata_current,
                    )
                });
            let (followed, follower_state) = followed.unzip();
            let leader = followed.map_or(leader, Ok);
            let nearby = here
                .filter(|_| follower_state.is_none() && sends_nearby)
                .and_then(|topic| {
                    partitions::find_replica_in_rack(cx, image, topic, key.partition, rack)
                });
            let fallback = here
                .filter(|_| sends_nearby)
                .and_then(|topic| find_fallback(cx, image, topic.id(), key.partition, ask));
            is_behind |= matches!(leader, Err(PartitionLookupError::NotApplied));
            let is_unknown = follower.is_none()
                && !is_refused
                && matches!(leader, Err(PartitionLookupError::Unknown(_)));
            let standing = match (follower, &topic) {
                (Some(follower), Ok(topic)) => standing(image, topic, key.partition, follower, ask),
                _ => Ok(false),
            };
            let replica = match (leader, standing) {
                (Err(missing), _) => Err(missing.error_code()),
                (Ok(_), Err(code)) => Err(code),
                (Ok(replica), Ok(_)) => Ok(replica),
            };
            let topic = topic.ok().map(|topic| topic.id());
            let throttle = replica
                .as_ref()
                .ok()
                .zip(follower)
                .and_then(|(replica, follower)| {
                    Throttled::find(&cx.broker, image, replica, follower.id)
                });
            PartitionToRead {
                throttle,
                is_eligible: standing.unwrap_or(false),
                place,
                key: key.clone(),
                ask: *ask,
                topic,
                replica,
                is_unknown,
                follower_state,
                nearby,
                fallback,
            }
        };
        let partitions = &mut session.partitions;
        self.targets = partitions.find(viewpoint, find, |target| target.replica.as_ref().ok());
        self.started_fetch_count = partitions.started_fetch_count();
        self.resting_count = partitions.count() - self.targets.len();
        is_behind
    }
}

/// The partition's leader on another broker, unless the consumer is known to have missed its
/// election. That consumer needs the new leader epoch, which a preferred read replica does not have.
fn find_fallback(
    cx: &Context,
    image: &MetadataImage,
    topic: TopicId,
    partition: i32,
    ask: &PartitionAsk,
) -> Option<BrokerId> {
    let (leader, leader_epoch) = partitions::leader_hint(cx, image, topic, partition)?;
    (ask.current_leader_epoch < 0 || ask.current_leader_epoch == leader_epoch).then_some(leader)
}

/// Validates a follower's fetch of one partition, and returns whether the follower may be in the
/// ISR.
///
/// # Errors
/// Returns the error code for the response if the follower holds no replica of the partition, or if
/// its broker epoch is stale.
pub fn standing(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: i32,
    follower: Follower,
    ask: &PartitionAsk,
) -> Result<bool, ErrorCode> {
    let found = partitions::find_partition(topic, partition).ok();
    let directory = found.and_then(|(_, partition)| partition.directory_of(follower.id));
    let Some(directory) = directory else {
        // According to this broker's metadata, the follower has no replica of the partition. The
        // metadata may be out of date, so return an error that makes the follower retry.
        return Err(if ask.current_leader_epoch >= 0 {
            ErrorCode::UnknownLeaderEpoch
        } else {
            ErrorCode::NotLeaderOrFollower
        });
    };
    let Some(registration) = image.brokers().find(follower.id) else {
        return Ok(false);
    };
    // Refuse a fetch with a stale broker epoch. The follower sent it before registering again, and
    // may have lost records in a restart.
    let is_older = |epoch| epoch < registration.epoch;
    if follower.epoch.is_some_and(is_older) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if found.is_some_and(|(_, partition)| image.is_kept_out(topic.id(), partition, follower.id)) {
        return Ok(false);
    }
    // To be in the ISR, a follower must be active, send its current broker epoch (KIP-903), and
    // have its data directory online. Otherwise the result is `Ok(false)`: the follower may fetch,
    // but may not join the ISR.
    let is_that_process = follower.epoch == Some(registration.epoch);
    Ok(registration.is_active() && is_that_process && registration.is_online(directory))
}
