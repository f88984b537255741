//! Finds, by the metadata, the replica that answers for each partition of a fetch, and what this reader may do there.

use std::sync::Arc;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId, TopicImage};
use ottla_replica::Replica;
use ottla_replica::throttle::{Side, Throttle};
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;

use super::{Admitted, Follower};
use crate::authorize::{Operation, find_allowed_topic};
use crate::context::Context;
use crate::fetch_session::{PartitionAsk, PartitionKey, Place, TopicKey};
use crate::partitions::{self, Missing, Named};

/// One partition to be read.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) place: Place,
    pub(super) key: PartitionKey,
    pub(super) ask: PartitionAsk,
    /// The topic's id if it is known, for hints at its leader.
    pub(super) topic: Option<TopicId>,
    /// Whether the metadata lets the follower that asks be in sync.
    pub(super) is_eligible: bool,
    pub(super) replica: Result<Arc<Replica>, ErrorCode>,
    /// The metadata have nothing that this client could wait for.
    pub(super) is_unknown: bool,
    /// Another broker leads, and this consumer may read here all the same.
    pub(super) is_followed: bool,
    /// The replica in the consumer's rack, if that does not lead.
    pub(super) nearby: Option<BrokerId>,
    /// What holds the follower's copy back, if anything does.
    pub(super) throttle: Option<Arc<Throttle>>,
}

impl Admitted {
    /// Takes the news and finds the targets. Returns whether this broker is behind what the metadata say.
    pub(super) fn begin(&mut self, cx: &Context) -> bool {
        if let Some(mut session) = self.visit.open() {
            session.partitions.begin();
        }
        self.find_targets(cx)
    }

    /// Whether a later fetch has changed the session since the targets were found.
    pub(super) fn is_overtaken(&self) -> bool {
        self.fetch.session.grant.is_some()
            && self
                .visit
                .open()
                .is_some_and(|it| it.partitions.begun_count() != self.begun_count)
    }

    /// Finds the replicas of the partitions that are awake. Returns whether this broker is behind what the metadata say.
    pub(super) fn find_targets(&mut self, cx: &Context) -> bool {
        let Some(mut session) = self.visit.open() else {
            // A later fetch speaks for the client now.
            self.targets.clear();
            return false;
        };
        let image = &**cx.broker.metadata.load();
        self.judged_by = image.version();
        if self.remote.is_none()
            && (cx.broker.config.remote.url.is_some() || image.remote().store().is_some())
        {
            self.remote = Some(cx.broker.remote.clone());
        }
        self.fetch.viewpoint.rules = image.brokers_and_acls_version();
        let viewpoint = &self.fetch.viewpoint;
        let mut is_behind = false;
        let (follower, is_refused) = (viewpoint.follower, viewpoint.is_refused);
        let (reads_anywhere, rack) = (viewpoint.reads_anywhere, viewpoint.rack.as_str());
        // Older releases send consumers back from a follower.
        let sends_nearby = cx.broker.config.broker.reads_nearby
            && !rack.is_empty()
            && image.supports(Feature::Reassignments);
        let find = |place: Place, key: &PartitionKey, ask: &PartitionAsk| {
            let named = match &key.topic {
                TopicKey::Name(name) => Named::Name(name),
                TopicKey::Id(id) => Named::Id(Uuid::from_bytes(id.to_bytes())),
            };
            let topic = match follower {
                Some(_) => partitions::find_topic(image, named),
                None if is_refused => Err(Missing::Unknown(ErrorCode::TopicAuthorizationFailed)),
                None => find_allowed_topic(cx, image, Operation::Read, named),
            };
            let leader = topic
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|topic| partitions::find_leader(&cx.broker, topic, key.partition));
            let here = topic.as_ref().ok().filter(|_| reads_anywhere);
            let followed = here
                .filter(|_| matches!(leader, Err(Missing::Elsewhere)))
                .and_then(|topic| partitions::find_follower(&cx.broker, topic, key.partition));
            let is_followed = followed.is_some();
            let leader = followed.map_or(leader, Ok);
            let nearby = here
                .filter(|_| !is_followed && sends_nearby)
                .and_then(|topic| partitions::find_nearby(cx, image, topic, key.partition, rack));
            is_behind |= matches!(leader, Err(Missing::NotApplied));
            let is_unknown =
                follower.is_none() && !is_refused && matches!(leader, Err(Missing::Unknown(_)));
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
            let throttle = Some(&cx.broker.leader_throttle).filter(|throttle| {
                throttle.is_set() && is_throttled(cx, image, topic, key.partition, follower)
            });
            Target {
                throttle: throttle.cloned(),
                is_eligible: standing.unwrap_or(false),
                place,
                key: key.clone(),
                ask: *ask,
                topic,
                replica,
                is_unknown,
                is_followed,
                nearby,
            }
        };
        let partitions = &mut session.partitions;
        self.targets = partitions.find(viewpoint, find, |target| target.replica.as_ref().ok());
        self.begun_count = partitions.begun_count();
        self.resting_count = partitions.count() - self.targets.len();
        is_behind
    }
}

fn is_throttled(
    cx: &Context,
    image: &MetadataImage,
    topic: Option<TopicId>,
    partition: i32,
    follower: Option<Follower>,
) -> bool {
    let partition = topic.zip(PartitionIndex::from_wire(partition));
    let is_it = |(partition, follower): (_, Follower)| {
        let side = (Side::Leader, cx.broker.id, follower.id);
        cx.broker.leader_throttle.covers(image, partition, side)
    };
    partition.zip(follower).is_some_and(is_it)
}

/// Whether a follower may be in sync, or why its fetch does not count as one.
///
/// # Errors
/// The code that its fetch of the partition is answered with.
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
        // This broker may be behind: the follower tries again.
        return Err(if ask.current_leader_epoch >= 0 {
            ErrorCode::UnknownLeaderEpoch
        } else {
            ErrorCode::NotLeaderOrFollower
        });
    };
    let Some(registration) = image.brokers().find(follower.id) else {
        return Ok(false);
    };
    // An earlier process of that broker, whose log may be another one by now.
    let is_older = |epoch| epoch < registration.epoch;
    if follower.epoch.is_some_and(is_older) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if found.is_some_and(|(_, partition)| image.is_kept_out(topic.id(), partition, follower.id)) {
        return Ok(false);
    }
    // A follower that names no broker epoch may read, but is never in sync (KIP-903); nor is one whose data directory is offline.
    let is_that_process = follower.epoch == Some(registration.epoch);
    Ok(registration.is_active() && is_that_process && registration.is_online(directory))
}
