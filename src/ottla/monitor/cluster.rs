//! Metrics of the quorum and of the cluster as a whole.

use std::sync::Arc;

use ottla_quorum::node_id;

use super::catalog::Metric;
use super::page::Page;
use crate::broker::Broker;
use crate::config::Bracketed;

/// Whether this node leads the quorum and a majority confirms it.
pub(super) fn is_controller(broker: &Broker) -> bool {
    broker.confirmed_quorum_leader() == Some(node_id(broker.id))
}

pub(super) fn of_node(page: &mut Page, broker: &Broker) {
    let quorum = broker.admin.quorum.metrics();
    let image = broker.metadata.image();
    page.set(Metric::FeatureLevel, image.feature_level());
    if let Some(registry) = broker.registry_summary() {
        page.set(Metric::SchemaSubjects, registry.subjects);
        page.set(Metric::SchemaVersions, registry.versions);
    }
    page.set(
        Metric::QuorumLeader,
        broker
            .confirmed_quorum_leader()
            .map_or(-1, |leader| leader.0.cast_signed()),
    );
    page.set(Metric::QuorumTerm, quorum.term.0);
    page.set(Metric::QuorumVoters, quorum.voters.len());
    page.set(Metric::QuorumEnd, quorum.log_end.0);
    page.set(Metric::QuorumCommitted, quorum.high_watermark.0);
    for (member, replica) in &quorum.replicas {
        let end = replica.log_end.map_or(0, |end| end.0);
        page.add(
            Metric::QuorumLag,
            &[&member.0],
            quorum.log_end.0.saturating_sub(end),
        );
    }

    let is_controller = is_controller(broker);
    page.set(Metric::Controller, is_controller);
    // The others report zeros, so that both `sum` and `max` are right.
    let image = if is_controller { image } else { Arc::default() };
    let (fenced, active): (Vec<_>, Vec<_>) = image.brokers().iter().partition(|one| one.is_fenced);
    page.set(Metric::ActiveBrokers, active.len());
    page.set(Metric::FencedBrokers, fenced.len());
    if is_controller {
        page.set(Metric::Brokers, active.len());
        for outage in broker.outages().iter() {
            let kind = outage.loss.kind();
            let name = outage.loss.name();
            page.add(
                Metric::LossStopsQuorum,
                &[&kind, &name],
                outage.stops_quorum,
            );
            page.add(
                Metric::LossStopsPartitions,
                &[&kind, &name],
                outage.partitions.len(),
            );
        }
    }
    for (id, endpoint) in active
        .iter()
        .filter_map(|one| Some((one.id, one.endpoints.first()?)))
    {
        let address = format!("{}:{}", Bracketed(&endpoint.host), endpoint.port);
        page.add(Metric::BrokerInfo, &[&id, &address], 1);
    }
    let mut offline = 0;
    let mut imbalanced = 0;
    for (_, partition) in image.topics().iter().flat_map(|topic| topic.partitions()) {
        offline += u64::from(partition.leader.is_none());
        imbalanced += u64::from(partition.leader.as_ref() != partition.replicas.first());
    }
    page.set(Metric::Topics, image.topics().count());
    page.set(Metric::Partitions, image.topics().partition_count());
    page.set(Metric::OfflinePartitions, offline);
    page.set(Metric::Imbalanced, imbalanced);
}

pub(super) fn of_topics(page: &mut Page, broker: &Broker) {
    if is_controller(broker) {
        for topic in broker.metadata.image().topics().iter() {
            page.add(
                Metric::TopicPartitions,
                &[topic.name()],
                topic.partition_count(),
            );
        }
    }
}
