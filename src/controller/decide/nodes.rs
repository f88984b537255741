//! Updates the nodes' roles and voting status. A `NodeRecord` that equals the default is not
//! stored.

use ottla_metadata::feature::Feature;
use ottla_metadata::node::{NodeRecord, Seat};
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage};

use crate::command::{AlterNodes, NodeError};
use crate::decide::{Decision, Settings, features};

/// Automatically assigned node ids are higher than this, as in Kafka, so that they do not collide
/// with ids that operators choose later.
const MANUAL_NODE_ID_MAX: i32 = 1000;

/// Handles an `AlterNodes` command. For `AlterNodes::Reserve`, the outcome holds the reserved node
/// id.
pub(super) fn alter_nodes(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterNodes,
) -> Decision<Result<Option<BrokerId>, NodeError>> {
    match records_for_command(settings, image, command) {
        Ok((records, id)) => Decision::last_step(records, Ok(id)),
        Err(error) => Decision::last_step(Vec::new(), Err(error)),
    }
}

fn records_for_command(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterNodes,
) -> Result<(Vec<Record>, Option<BrokerId>), NodeError> {
    let records = match command {
        AlterNodes::Begin(founders) => Vec::from_iter(features::initial_level_record(
            settings,
            image,
            founders.clone(),
        )),
        _ if image.feature_level() == 0 => return Err(NodeError::NotBegun),
        _ if !image.supports(Feature::Nodes) => return Err(NodeError::Level),
        AlterNodes::Describe(node, value) => node_description_records(image, *node, value)?,
        AlterNodes::Reserve(above, value) => {
            let node = next_unused_node_id(image, *above).ok_or(NodeError::NoIdLeft)?;
            return Ok((node_description_records(image, node, value)?, Some(node)));
        }
        AlterNodes::Seats(seats) => {
            let seats = seats.iter();
            seats
                .filter_map(|&(node, mut seat)| {
                    if seat == Seat::Pinned && !image.supports(Feature::SpreadVotes) {
                        seat = Seat::Promised;
                    }
                    node_record_if_changed(
                        image,
                        node,
                        NodeRecord {
                            seat,
                            ..node_record_or_default(image, node)
                        },
                    )
                })
                .collect()
        }
        AlterNodes::Forget(node) => {
            Vec::from_iter(node_record_if_changed(image, *node, NodeRecord::default()))
        }
    };
    Ok((records, None))
}

fn node_description_records(
    image: &MetadataImage,
    node: BrokerId,
    value: &NodeRecord,
) -> Result<Vec<Record>, NodeError> {
    let mut records = Vec::new();
    if !value.is_broker {
        let level = image.feature_level();
        if !(value.feature_min..=value.feature_max).contains(&level) {
            return Err(NodeError::Feature(level));
        }
        let kept = image.deletions().iter().filter_map(|it| it.topic.as_ref());
        let mut kept = kept.flat_map(|topic| topic.partitions());
        let registration = image.brokers().find(node);
        if image.has_any_replica(node)
            || (registration.is_some() && kept.any(|(_, it)| it.has_replica(node)))
        {
            return Err(NodeError::HasReplicas(node));
        }
        // The node is now only a controller. Remove any broker registration, or the node would be
        // listed as a broker that is down.
        records.extend(registration.map(|old| Record::BrokerRemoval {
            broker: node.get(),
            epoch: old.epoch.get(),
        }));
    }
    let seat = node_record_or_default(image, node).seat;
    records.extend(node_record_if_changed(
        image,
        node,
        NodeRecord {
            seat,
            ..value.clone()
        },
    ));
    Ok(records)
}

/// Returns a node id higher than `above`, `MANUAL_NODE_ID_MAX` and the id of every known node,
/// including decommissioned nodes.
fn next_unused_node_id(image: &MetadataImage, above: BrokerId) -> Option<BrokerId> {
    let brokers = image.brokers().iter().map(|broker| broker.id);
    let known = brokers
        .chain(image.nodes().map(|(id, _)| id))
        .chain(image.configs().brokers());
    let highest = known
        .fold(above, BrokerId::max)
        .get()
        .max(MANUAL_NODE_ID_MAX);
    BrokerId::from_wire(highest.checked_add(1)?)
}

fn node_record_or_default(image: &MetadataImage, node: BrokerId) -> NodeRecord {
    image.node(node).cloned().unwrap_or_default()
}

fn node_record_if_changed(
    image: &MetadataImage,
    node: BrokerId,
    value: NodeRecord,
) -> Option<Record> {
    let value = Some(value).filter(|value| *value != NodeRecord::default());
    (image.node(node) != value.as_ref()).then(|| Record::Node {
        node: node.get(),
        value,
    })
}
