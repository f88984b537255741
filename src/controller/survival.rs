//! Says which nodes and racks the cluster of a metadata image depends on.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::survival::{self, Loss, Members, REDUNDANCY_MIN};
use ottla_config::{Layers, MinInsyncReplicas, StaticConfig};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::Assignments;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};

use crate::decide::spread::situation::final_replicas;

pub use ottla_balance::survival::Outage;

type Racks = BTreeMap<BrokerId, Option<String>>;

fn racks(image: &MetadataImage) -> Racks {
    image.racks().map(|(id, rack)| (id, rack.clone())).collect()
}

pub(crate) fn minimum_of(
    fixed: &StaticConfig,
    image: &MetadataImage,
    topic: &ottla_metadata::TopicImage,
) -> MinInsyncReplicas {
    ottla_config::min_insync_replicas(&Layers {
        topic: image.topic_overrides(topic.id()),
        cluster: image.cluster_overrides(),
        ..Layers::of_static(fixed)
    })
}

fn partitions<'a>(
    fixed: &'a StaticConfig,
    image: &'a MetadataImage,
) -> impl Iterator<Item = (&'a PartitionImage, MinInsyncReplicas)> {
    image.topics().iter().flat_map(|topic| {
        let minimum = minimum_of(fixed, image, topic);
        topic.partitions().map(move |(_, it)| (&**it, minimum))
    })
}

/// What each loss would stop now, when only the in-sync replicas and the `working` voters count.
pub fn outages(
    fixed: &StaticConfig,
    image: &MetadataImage,
    working: Vec<BrokerId>,
    voter_count: usize,
) -> Vec<Outage> {
    let partitions = partitions(fixed, image).map(|(partition, minimum)| {
        let factor = partition.settled_count();
        Members::of_partition(partition.isr.clone(), factor, minimum.of(factor))
    });
    let partitions: Vec<_> = partitions.collect();
    survival::outages(
        &racks(image),
        &Members::of_quorum(working, voter_count),
        &partitions,
    )
}

/// Warns of each rack that the cluster depends on even when all nodes run and all moves have
/// finished. A node that is down has its own problems, so a restart raises no such warning.
pub fn problems(fixed: &StaticConfig, image: &MetadataImage, voters: &[BrokerId]) -> Vec<Problem> {
    let racks = racks(image);
    if racks.values().flatten().collect::<BTreeSet<_>>().len() < REDUNDANCY_MIN {
        return Vec::new();
    }
    let mut rack_sizes: BTreeMap<_, usize> = BTreeMap::new();
    for broker in image
        .brokers()
        .iter()
        .filter(|it| image.assignments(it.id) != Assignments::Nothing)
    {
        *rack_sizes.entry(&broker.rack).or_default() += 1;
    }
    let mut members = Vec::new();
    let mut curable = BTreeSet::new();
    for (partition, minimum) in partitions(fixed, image) {
        let replicas: Vec<_> = final_replicas(partition).collect();
        let factor = replicas.len();
        if factor >= REDUNDANCY_MIN {
            let spare = factor.saturating_sub(minimum.of(factor));
            if rack_sizes
                .values()
                .map(|size| spare.min(*size))
                .sum::<usize>()
                >= factor
            {
                curable.insert(members.len());
            }
            members.push(Members::of_partition(replicas, factor, minimum.of(factor)));
        }
    }
    let unlabelled = racks.iter().filter(|(_, rack)| rack.is_none());
    let first_step = match listed(unlabelled.map(|(id, _)| id)) {
        ids if ids.is_empty() => ids,
        ids => format!("set broker.rack on node {ids}, and then "),
    };
    let quorum = Members::of_quorum(voters.to_vec(), voters.len());
    let mut found = Vec::new();
    for outage in survival::outages(&racks, &quorum, &members) {
        let Loss::Rack(rack) = &outage.loss else {
            continue;
        };
        let mut warn = |effect: &str, cure: &str| {
            let problem =
                Problem::new(Code::RackCritical, format!("without rack {rack}, {effect}"));
            found.push(problem.with_cure(cure).affecting("rack", [rack]));
        };
        if outage.stops_quorum {
            warn(
                "the quorum would have no majority",
                &cure_of_quorum(image, &racks, voters, rack),
            );
        }
        let stopped = outage.partitions.iter();
        let misplaced = stopped.filter(|it| curable.contains(it)).count();
        if misplaced > 0 {
            let cure = "run `ottla reassign plan --balance --out plan.json` and `ottla reassign apply plan.json`; \
                        the plan needs running brokers with free space in the other racks";
            warn(
                &format!("{misplaced} of the partitions would refuse writes"),
                &format!("{first_step}{cure}"),
            );
        }
        let others = outage.partitions.len() - misplaced;
        if others > 0 {
            warn(
                &format!(
                    "{others} of the partitions would refuse writes, and no placement in these racks avoids that"
                ),
                "add brokers in other racks, raise the replication factor, or lower min.insync.replicas",
            );
        }
    }
    found
}

fn cure_of_quorum(
    image: &MetadataImage,
    racks: &Racks,
    voters: &[BrokerId],
    critical: &str,
) -> String {
    let is_inside = |id: &&BrokerId| {
        racks
            .get(id)
            .is_some_and(|it| it.as_deref() == Some(critical))
    };
    let inside = listed(voters.iter().filter(is_inside));
    let cure = format!(
        "use `ottla quorum add` and then `ottla quorum remove` until each rack has fewer than half of the voters; \
         that needs running nodes with the controller role in three racks; rack {critical} has the voters {inside}"
    );
    if image.supports(Feature::SpreadVotes) {
        format!("{cure}; docs/zones.md says when the leader does this by itself")
    } else {
        format!("{cure}; after `ottla cluster upgrade`, the leader usually does this by itself")
    }
}
