//! Metrics of in-sync sets and followers. A partition is reported by its leader, or by the
//! controller while it has none.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::catalog::Metric;
use super::cluster::is_controller;
use super::page::{Labels, Page};
use crate::broker::Broker;
use crate::config::{MinInsyncReplicas, min_insync_replicas};
use crate::metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicImage};
use crate::replica::view::View;

/// A partition of the metadata, with what its in-sync set is judged by.
struct Partition<'a> {
    topic: &'a TopicImage,
    index: PartitionIndex,
    state: &'a PartitionImage,
    minimum: MinInsyncReplicas,
}

impl Partition<'_> {
    fn against_minimum(&self) -> Ordering {
        self.minimum.compare_isr(self.state)
    }

    /// Calls `each` with every follower and the records that it lacks, if this broker leads.
    fn followers(&self, broker: &Broker, mut each: impl FnMut(BrokerId, u64)) {
        if self.state.replicas.len() > 1
            && let Some(replica) = broker.replicas.find(self.topic.id(), self.index)
            && let View::Led(led) = &**replica.view()
        {
            for follower in self.state.replicas.iter().filter(|id| **id != broker.id) {
                each(*follower, replica.follower_lag(led, *follower));
            }
        }
    }
}

fn partitions<'a>(
    broker: &'a Broker,
    image: &'a MetadataImage,
) -> impl Iterator<Item = Partition<'a>> {
    let minimum = |overrides| min_insync_replicas(&broker.config_layers(image, overrides));
    let usual = minimum(None);
    image.topics().iter().flat_map(move |topic| {
        let minimum = image
            .topic_overrides(topic.id())
            .map_or(usual, |own| minimum(Some(own)));
        topic.partitions().map(move |(index, state)| Partition {
            topic,
            index,
            state,
            minimum,
        })
    })
}

pub(super) fn of_node(page: &mut Page, broker: &Broker) {
    let image = broker.metadata.image();
    let mut held: Vec<_> = partitions(broker, &image)
        .filter(|one| one.state.has_replica(broker.id))
        .collect();
    let registration = image.brokers().find(broker.id);
    let directories = held
        .iter()
        .filter_map(|one| one.state.directory_of(broker.id));
    let offline =
        directories.filter(|directory| registration.is_some_and(|own| !own.is_online(*directory)));
    page.set(Metric::Replicas, held.len());
    page.set(Metric::OfflineReplicas, offline.count());

    held.retain(|one| one.state.leader == Some(broker.id));
    let mut count = |metric, counts: fn(&Partition<'_>) -> bool| {
        page.set(metric, held.iter().filter(|one| counts(one)).count());
    };
    count(Metric::Leaders, |_| true);
    count(Metric::UnderReplicated, |one| {
        one.state.is_under_replicated()
    });
    count(Metric::AtMinIsr, |one| one.against_minimum().is_eq());
    count(Metric::UnderMinIsr, |one| one.against_minimum().is_lt());
    count(Metric::Reassigning, |one| one.state.is_reassigning());

    let mut by_follower = BTreeMap::<_, u64>::new();
    let mut largest = 0;
    for partition in &held {
        partition.followers(broker, |follower, lag| {
            *by_follower.entry(follower).or_default() += lag;
            largest = lag.max(largest);
        });
    }
    for (follower, lag) in by_follower {
        page.add(Metric::FollowerLag, &[&follower], lag);
    }
    page.add(Metric::MaxLag, &[&"Replica"], largest);
}

pub(super) fn of_partitions(page: &mut Page, broker: &Broker) {
    let image = broker.metadata.image();
    let is_controller = is_controller(broker);
    let is_mine = |one: &Partition<'_>| {
        one.state
            .leader
            .map_or(is_controller, |leader| leader == broker.id)
    };
    for partition in partitions(broker, &image).filter(is_mine) {
        let Partition {
            topic,
            index,
            state,
            ..
        } = partition;
        let labels: Labels<'_> = &[topic.name(), &index];
        page.add(Metric::ReplicaCount, labels, state.replicas.len());
        page.add(Metric::IsrCount, labels, state.isr.len());
        page.add(
            Metric::IsPreferred,
            labels,
            state.leader.as_ref() == state.replicas.first(),
        );
        page.add(
            Metric::IsUnderReplicated,
            labels,
            state.is_under_replicated(),
        );
        page.add(
            Metric::IsAtMinIsr,
            labels,
            partition.against_minimum().is_eq(),
        );
        page.add(
            Metric::IsUnderMinIsr,
            labels,
            partition.against_minimum().is_lt(),
        );
        let Some(leader) = state.leader else { continue };
        page.add(Metric::Leader, labels, leader.get());
        partition.followers(broker, |follower, lag| {
            page.add(Metric::ReplicaLag, &[topic.name(), &index, &follower], lag);
        });
        let remote = image.remote().log(topic.id(), index);
        if let Some(log) = remote {
            page.add(Metric::RemoteLogSize, labels, log.bytes);
            page.add(Metric::RemoteLogEnd, labels, log.end);
        }
        let replica = broker.replicas.find(topic.id(), index);
        if let Some(extent) = replica.and_then(|replica| broker.replicas.extent(&replica, &image)) {
            page.add(Metric::HighWatermark, labels, extent.high_watermark);
            page.add(
                Metric::Oldest,
                labels,
                image
                    .remote()
                    .visible_start(topic.id(), index, extent.start),
            );
            if remote.is_some() {
                page.add(Metric::LocalLogStart, labels, extent.start);
            }
        }
    }
}
