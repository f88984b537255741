//! The partitions of one mirror that this broker leads, and the task that finds their leaders at
//! the source.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ottla_broker::{Broker, apply};
use ottla_client::{At, HostPort, Metadata, Said, Topic};
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::{Mirror, MirrorState};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::throttle::Throttle;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::LeaderEpoch;
use ottla_storage::pace::Backoff;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::contradiction::{self, Contradiction};
use super::feed::{self, Feed};
use super::lane::{Assignment, Lane, Route};
use super::progress::{Fork, Rules};
use crate::local::topics_of;
use crate::source::Source;
use crate::sync::settings::tombstone_retention;
use crate::sync::topics::is_same_topic;
use crate::task;

/// The minimum and maximum delay between two requests for the source's metadata while a partition
/// is not being fetched.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// How often the routes are checked while all partitions are being fetched. The check is needed
/// because a source leader that is cut off from its controller reports no error.
const CHECK_EVERY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Copier {
    lanes: RefCell<BTreeMap<ReplicaKey, Rc<Lane>>>,
    /// Notified when a lane needs a route.
    pub(crate) unrouted: Notify,
    pub(crate) throttle: Throttle,
    /// The bytes of records that the source has sent.
    pub(crate) bytes: Cell<u64>,
}

impl Copier {
    pub(crate) fn lane(&self, key: ReplicaKey) -> Option<Rc<Lane>> {
        self.lanes.borrow().get(&key).cloned()
    }

    pub(crate) fn lanes(&self) -> Vec<Rc<Lane>> {
        self.lanes.borrow().values().cloned().collect()
    }

    /// Keeps one lane for each unpromoted partition that this broker leads.
    pub(crate) fn follow(
        &self,
        broker: &Arc<Broker>,
        image: &MetadataImage,
        name: &str,
        mirror: &Mirror,
    ) {
        let mut old = self.lanes.take();
        let mut new = BTreeMap::new();
        let halt: Option<Arc<str>> = contradiction::halt(image, name).map(Arc::from);
        for (topic, _) in topics_of(image, name).into_values() {
            let Some(state) = image
                .mirrors()
                .topic(topic.id())
                .filter(|it| it.is_read_only())
            else {
                continue;
            };
            let mut config = None;
            for (index, partition) in topic
                .partitions()
                .filter(|(_, it)| it.leader == Some(broker.id))
            {
                let Some(replica) = broker.replicas.find(topic.id(), index) else {
                    continue;
                };
                let known = old
                    .get(&replica.key())
                    .filter(|lane| Arc::ptr_eq(&lane.replica, &replica));
                let known = known
                    .is_some()
                    .then(|| old.remove(&replica.key()))
                    .flatten();
                let assignment = || Assignment {
                    topic: state.clone(),
                    leader_epoch: partition.leader_epoch,
                    is_paused: mirror.state == MirrorState::Paused,
                    halt: halt.clone(),
                };
                let lane = known
                    .unwrap_or_else(|| Rc::new(Lane::new(broker.clone(), replica, assignment())));
                let config = config
                    .get_or_insert_with(|| apply::topic_config(broker.here(), image, topic.id()));
                let rules = Rules {
                    tombstone_retention: config.cleanup.compact.then_some(config.delete_retention),
                    allows_missed_deletes: mirror.options.allow_missed_deletes,
                    is_standby: image.mirrors().is_standby(name),
                    fork: state.reversal.as_ref().and_then(|it| Fork::of(it, index)),
                };
                lane.follow(assignment(), rules, config);
                if lane.route().is_none() {
                    self.unrouted.notify_one();
                }
                new.insert(lane.replica.key(), lane);
            }
        }
        self.lanes.replace(new);
        for lane in old.values() {
            lane.set_route(None);
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self: Rc<Self>, broker: Arc<Broker>, mirror: Arc<Mirror>) {
        self.throttle.set(mirror.options.throttle);
        for lane in self.lanes() {
            lane.set_route(None);
        }
        let mut router = Router {
            broker,
            copier: self.clone(),
            mirror,
            source: None,
            feeds: BTreeMap::new(),
        };
        let mut backoff = BACKOFF;
        loop {
            if let Err(error) = router.route_all().await {
                for lane in self.lanes().iter().filter(|it| it.route().is_none()) {
                    lane.wait(error.to_string());
                }
            }
            sleep(backoff.fail()).await;
            if self.lanes().iter().all(|it| it.route().is_some()) {
                backoff.reset();
                let _ = timeout(CHECK_EVERY, self.unrouted.notified()).await;
            }
        }
    }
}

struct Router {
    broker: Arc<Broker>,
    copier: Rc<Copier>,
    mirror: Arc<Mirror>,
    source: Option<Source>,
    feeds: BTreeMap<HostPort, (Rc<Feed>, JoinSet<()>)>,
}

impl Router {
    async fn route_all(&mut self) -> Result<()> {
        let names: BTreeSet<_> = self
            .copier
            .lanes()
            .iter()
            .map(|it| it.name().topic)
            .collect_tree();
        if names.is_empty() {
            self.feeds.clear();
            return Ok(());
        }
        let source = match &mut self.source {
            Some(source) => source,
            none => none.insert(Source::of(&self.broker, &self.mirror)?),
        };
        let metadata = source.metadata(Some(&Vec::from_iter(names))).await?;
        let lanes = self.copier.lanes().into_iter();
        let starting: BTreeSet<_> = lanes
            .filter(|it| it.is_active() && it.route().is_none())
            .map(|it| it.name().topic)
            .collect_tree();
        let described = source.settings(&Vec::from_iter(starting)).await?;
        let mut source = source.clone();
        let mut used = BTreeSet::new();
        let mut resting = Vec::new();
        for lane in self.copier.lanes() {
            let Some(topic) = metadata.topics.get(&**lane.replica.topic()) else {
                continue;
            };
            match described.get(&**lane.replica.topic()) {
                Some(answer) => {
                    let progress = &mut lane.state().progress;
                    if let Ok(settings) = answer {
                        progress.source_tombstone_retention = tombstone_retention(settings);
                    }
                    progress.retention_requested_at = Some(clock::wall());
                }
                None if lane.is_active() && lane.route().is_none() => continue,
                None => {}
            }
            let is_other =
                !topic.error.is_error() && !is_same_topic(&lane.state().assignment.topic, topic);
            if is_other {
                if lane.state().progress.rules.is_standby {
                    lane.wait("the source has created the topic anew, and the next sync replaces this copy".to_owned());
                } else if lane.state().is_due() {
                    lane.contradict(Contradiction::Recreated, "");
                }
            } else if lane.is_active() {
                match self.route(&source, &metadata, &lane) {
                    Ok(address) => used.extend([address]),
                    Err(reason) => lane.wait(reason),
                }
            } else {
                resting.push(lane);
            }
        }
        self.feeds.retain(|address, _| used.contains(address));
        // A paused partition is not fetched, so ask for its offsets to measure its lag.
        let at = clock::wall();
        let names: Vec<_> = resting.iter().map(|it| it.name()).collect();
        let (ends, _) = source.offsets(&names, At::Latest).await;
        let (starts, _) = source.offsets(&names, At::Earliest).await;
        for lane in resting {
            let [start, end] = [&starts, &ends].map(|all| all.get(&lane.name()).copied());
            if let Some(end) = end {
                lane.saw(at, start, end);
            }
        }
        Ok(())
    }

    /// Assigns a lane to the feed for its leader at the source, and returns that leader's address.
    fn route<'m>(
        &mut self,
        source: &Source,
        metadata: &'m Metadata,
        lane: &Lane,
    ) -> Result<&'m HostPort, String> {
        let (topic, address, leader_epoch) = leader_of(metadata, &lane.replica)?;
        if leader_epoch >= lane.leader_epoch() {
            return Err("the source's leader epoch has jumped, and the next sync raises the local one above it".to_owned());
        }
        let (feed, _) = self.feeds.entry(address.clone()).or_insert_with(|| {
            let feed = Rc::new(Feed::new());
            // Use a dedicated connection, because a waiting fetch would block the other requests on
            // a shared one.
            let link = source.client.own_link(address.clone());
            let work = feed::run(
                self.copier.clone(),
                feed.clone(),
                source.clone(),
                link,
                self.mirror.options.throttle,
            );
            (feed, task(work))
        });
        if lane
            .route()
            .is_none_or(|old| !Rc::ptr_eq(&old.feed, feed) || old.leader_epoch != leader_epoch)
        {
            lane.set_route(Some(Route {
                feed: feed.clone(),
                topic_id: topic.id,
                leader_epoch,
            }));
        }
        Ok(address)
    }
}

/// The source's topic for a replica, and the address and the epoch of the partition's leader there.
pub(crate) fn leader_of<'m>(
    metadata: &'m Metadata,
    replica: &Replica,
) -> Result<(&'m Topic, &'m HostPort, LeaderEpoch), String> {
    let topic = metadata.topics.get(&**replica.topic());
    let topic = topic.ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?;
    if topic.error.is_error() {
        return Err(refusal(topic.error));
    }
    let leader = topic
        .partitions
        .get(&replica.key().partition.get())
        .and_then(|it| {
            Some((
                topic,
                &metadata.brokers.get(&it.leader?)?.address,
                LeaderEpoch::from_wire(it.leader_epoch)?,
            ))
        });
    leader.ok_or_else(|| "the partition has no leader at the source".to_owned())
}

/// Why a partition waits after the source has answered with this error.
pub(crate) fn refusal(code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed => {
            "the source does not allow the mirror's user to read the topic: grant it Read"
                .to_owned()
        }
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "the source does not know the topic, and may have deleted it".to_owned()
        }
        code => format!("the source answered: {}", Said(code)),
    }
}
