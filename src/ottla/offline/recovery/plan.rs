//! Decides which nodes are lost and which logs are adopted, and works out what a recovery costs.
//! Pure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::offline::recovery::{
    Inventory, ListedLog, Plan, RecoveryRequest, TopicPartitions, UnknownLogs,
};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::LeaderEpoch;
use ottla_storage::time::WallMillis;

use super::error::RecoveryError;
use crate::controller::decide::check_name;
use crate::controller::decide::{Settings, first_records};
use crate::metadata::feature::Feature;
use crate::metadata::image::{KEEPING_SETTINGS, QuorumRecovery, SurvivingLog};
use crate::metadata::record::{FEATURE, FEATURE_MAX, Record};
use crate::metadata::remote::RemoteStore;
use crate::metadata::{
    BrokerId, GROUP_TOPIC, MetadataImage, PartitionIndex, TRANSACTION_TOPIC, TopicId, is_internal,
};
use crate::offline::mirrors;

/// Adopting a partition creates all lower ones, so a wrong number in a report must not be believed.
const PARTITION_MAX: u32 = 1_000_000;

/// The recovered image, and its consequences.
pub(super) fn decide(
    request: &RecoveryRequest,
    own: &Inventory,
    old: &MetadataImage,
    voters: &BTreeSet<BrokerId>,
    now: WallMillis,
) -> Result<(MetadataImage, Plan), RecoveryError> {
    let config = &request.config;
    let mut lost: BTreeSet<_> = voters
        .iter()
        .copied()
        .chain(old.lost_brokers())
        .collect_tree();
    lost.extend(request.lost.iter().copied().filter_map(BrokerId::from_wire));
    let mut logs = Vec::new();
    let mut seen = BTreeSet::new();
    let mut unknown: BTreeMap<(TopicId, i32), UnknownLogs> = BTreeMap::new();
    for inventory in [own].into_iter().chain(&request.survivors) {
        let node = inventory.node;
        let refused = |problem| RecoveryError::Survivor { node, problem };
        if inventory.cluster_id != own.cluster_id {
            return Err(refused("its report is from another cluster"));
        } else if request.lost.contains(&node) {
            return Err(refused("--lost names it too"));
        } else if !seen.insert(node) {
            return Err(refused("it is this node, or --survivor names it twice"));
        }
        lost.retain(|id| id.get() != node);
        for listed in &inventory.logs {
            let log = parse(node, listed).ok_or_else(|| RecoveryError::Log {
                node,
                name: format!("{}-{}", listed.topic, listed.partition),
            })?;
            if !is_replica(old, &log) && !old.is_purged(log.topic) {
                let found = unknown
                    .entry((log.topic, node))
                    .or_insert_with(|| UnknownLogs {
                        topic: listed.topic.clone(),
                        topic_id: listed.topic_id.clone(),
                        node,
                        partitions: Vec::new(),
                        bytes: 0,
                        displaced: false,
                        adopted_as: None,
                    });
                found.partitions.push(log.partition.get());
                found.displaced |= listed.displaced;
                found.bytes = found.bytes.saturating_add(listed.bytes);
            }
            logs.push(log);
        }
    }
    let adopted = adopted(request, old, &unknown)?;
    logs.retain(|log| is_replica(old, log) || adopted.contains(&log.topic));
    let recovery = QuorumRecovery {
        node: config.node_id,
        lost,
        logs,
        internal_topics: vec![
            (GROUP_TOPIC, config.group.topic.partitions),
            (TRANSACTION_TOPIC, config.transaction.topic.partitions),
        ],
        generation: next_generation(request, own),
        keeps_records: request.keeps_records,
        now,
    };
    let mut new = old.recovered(&recovery).map_err(RecoveryError::Image)?;
    if request.survivors.is_empty() {
        // A single node that has lost all its metadata gets the settings of a new cluster.
        new.apply_records(&first_records(&Settings::new(config), old))
            .map_err(RecoveryError::Image)?;
    }
    if request.keeps_records {
        new.apply_records(&mirrors::pauses(&new))
            .map_err(RecoveryError::Image)?;
    }
    let mut plan = losses(old, &new, &recovery, &seen);
    for ((id, _), mut found) in unknown {
        let topic = new.existing_or_kept(id).filter(|_| adopted.contains(&id));
        found.adopted_as = topic.map(|topic| topic.name().to_string());
        found.partitions.sort_unstable();
        found.partitions.dedup();
        plan.unknown.push(found);
    }
    Ok((new, plan))
}

/// Keeps a cluster that has forgotten its prefix in the object store from taking a new one. Returns
/// the warning for the operator.
pub(super) fn hold_store(
    old: &MetadataImage,
    new: &mut MetadataImage,
) -> Result<String, RecoveryError> {
    if old.remote().store().is_some() || old.needs_upgrade_for(Feature::Stamps) {
        return Ok(
            "the object store may have records and backups that this metadata does not know. After \
             the start, follow `ottla remote status`.".to_owned(),
        );
    }
    let level = Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: new.feature_level().max(Feature::Stamps.level()),
    };
    new.apply_records(&[
        level,
        Record::of_store(RemoteStore {
            is_held: true,
            ..RemoteStore::default()
        }),
    ])
    .map_err(RecoveryError::Image)?;
    Ok(format!(
        "this metadata does not know the cluster's prefix in the object store. After the start, \
         the cluster looks for it and tiers its topics again: see `ottla remote status`. This \
         needs feature level {}, so install this release on every node.",
        Feature::Stamps.level()
    ))
}

/// What becomes of the mirrors, and of the feature level that they need.
pub(super) fn mirror_warnings(old: &MetadataImage, new: &MetadataImage) -> Vec<String> {
    let mut warnings: Vec<_> = mirrors::warnings(new, "--keep-records").collect();
    if old.feature_level() == 0 {
        warnings.push(
            "if this cluster had mirrors, they are lost. Their adopted topics become writable and \
             no longer follow the source; see docs/recovery.md."
                .to_owned(),
        );
        let level = new.feature_level();
        if level < FEATURE_MAX {
            warnings.push(format!(
                "the feature level is lost, and the cluster starts at level {level} of \
                 {FEATURE_MAX}. Mirrors, for example, need at least level {}. Run \
                 `ottla cluster upgrade` after the start.",
                Feature::Mirrors.level()
            ));
        }
    }
    warnings
}

/// A generation above those of all known survivors.
pub(super) fn next_generation(request: &RecoveryRequest, own: &Inventory) -> u16 {
    let others = request.survivors.iter().map(|other| other.generation);
    others.fold(own.generation, u16::max).saturating_add(1)
}

fn parse(node: i32, listed: &ListedLog) -> Option<SurvivingLog> {
    let partition = Some(listed.partition).filter(|index| *index <= PARTITION_MAX)?;
    check_name(&listed.topic).ok()?;
    Some(SurvivingLog {
        node: BrokerId::from_wire(node)?,
        directory: listed.directory_id.parse().ok()?,
        name: listed.topic.clone(),
        topic: listed.topic_id.parse().ok()?,
        partition: PartitionIndex::from_wire(partition.cast_signed())?,
        last_epoch: listed.last_epoch.and_then(LeaderEpoch::from_wire),
        is_displaced: listed.displaced,
    })
}

fn is_replica(image: &MetadataImage, log: &SurvivingLog) -> bool {
    has_replica(image, log.topic, log.partition, log.node)
}

pub(super) fn has_replica(
    image: &MetadataImage,
    topic: TopicId,
    index: PartitionIndex,
    node: BrokerId,
) -> bool {
    let partition = image
        .existing_or_kept(topic)
        .and_then(|topic| topic.partition(index));
    partition.is_some_and(|partition| partition.has_replica(node))
}

/// The topics whose unknown logs the operator wants.
fn adopted(
    request: &RecoveryRequest,
    old: &MetadataImage,
    unknown: &BTreeMap<(TopicId, i32), UnknownLogs>,
) -> Result<BTreeSet<TopicId>, RecoveryError> {
    let is_named =
        |logs: &UnknownLogs, name: &String| logs.topic == *name || logs.topic_id == *name;
    for name in &request.adopt {
        // A command that is repeated after a crash may have adopted the topic already.
        let by_id = || old.topics().by_id(name.parse().ok()?);
        let is_known = old.topics().by_name(name).or_else(by_id).is_some();
        if !is_known && !unknown.values().any(|logs| is_named(logs, name)) {
            return Err(RecoveryError::NothingToAdopt(name.clone()));
        }
    }
    let wanted = unknown.iter().filter(|(_, logs)| {
        request.adopts_all || request.adopt.iter().any(|name| is_named(logs, name))
    });
    Ok(wanted.map(|((id, _), _)| *id).collect_tree())
}

fn losses(
    old: &MetadataImage,
    new: &MetadataImage,
    recovery: &QuorumRecovery,
    reported: &BTreeSet<i32>,
) -> Plan {
    let found: BTreeSet<_> = recovery
        .logs
        .iter()
        .map(|log| (log.topic, log.partition))
        .collect_tree();
    let survives = |id: &BrokerId| !recovery.lost.contains(id);
    let holders = new.topics().loads().map(|(id, _)| id);
    let awaited = holders.filter(|id| survives(id) && *id != recovery.node);
    let mut plan = Plan {
        lost_nodes: recovery.lost.iter().map(|id| id.get()).collect(),
        awaited_nodes: awaited.map(BrokerId::get).collect(),
        ..Plan::default()
    };
    for topic in new.topics().iter_by_name() {
        let known = old.topics().by_id(topic.id());
        for (index, partition) in topic.partitions() {
            let before = known.and_then(|known| known.partition(index));
            let is_unseen = |id: &BrokerId| survives(id) && !reported.contains(&id.get());
            let list = if !partition.replicas.iter().any(survives) {
                &mut plan.lost
            } else if !found.contains(&(topic.id(), index))
                && !partition.replicas.iter().any(is_unseen)
            {
                &mut plan.empty
            } else if before.is_some_and(|it| it.isr.iter().chain(&it.elr).any(survives)) {
                &mut plan.in_sync
            } else {
                &mut plan.behind
            };
            match list.last_mut().filter(|last| *last.topic == **topic.name()) {
                Some(last) => last.partitions.push(index.get()),
                None => list.push(TopicPartitions {
                    topic: topic.name().to_string(),
                    partitions: vec![index.get()],
                }),
            }
        }
    }
    plan
}

/// What the operator should know before agreeing to the plan.
pub(super) fn warnings(
    request: &RecoveryRequest,
    own: &Inventory,
    old: &MetadataImage,
    plan: &Plan,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let newest = request.survivors.iter().max_by_key(|other| other.metadata);
    if let Some(Inventory { node, .. }) = newest.filter(|other| other.metadata > own.metadata) {
        warnings.push(format!(
            "node {node} has newer metadata. You lose less if you recover there, or first replace \
             this node's directory `raft` with a copy of that node's."
        ));
    }
    let is_reported = |node: &i32| request.survivors.iter().any(|other| other.node == *node);
    if !plan.awaited_nodes.iter().all(is_reported) {
        warnings.push(
            "some nodes that must rejoin were not given with --survivor, so their unknown logs are \
             neither listed nor adopted."
                .to_owned(),
        );
    }
    match old.feature_level() {
        0 => warnings.push(
            "all users, ACLs, quotas and dynamic settings are lost, and the first users get their \
             initial passwords again. Keep clients away until you have restored them."
                .to_owned(),
        ),
        level if !Feature::Nodes.exists_at(level) => warnings.push(format!(
            "the feature level rises from {level} to {} permanently. Install this \
             release on every node before you start it; see docs/upgrade.md.",
            Feature::Nodes.level()
        )),
        _ => {}
    }
    if request.keeps_records {
        for topic in old
            .topics()
            .iter_by_name()
            .filter(|it| !is_internal(it.name()))
        {
            for (key, new) in KEEPING_SETTINGS {
                let value = old
                    .topic_overrides(topic.id())
                    .and_then(|all| all.get(*key));
                if let Some(value) = value.filter(|value| value.as_str() != *new) {
                    warnings.push(format!(
                        "--keep-records replaces {key}={value} of {}.",
                        topic.name()
                    ));
                }
            }
        }
    } else if old.topics().count() > 0 {
        warnings.push(
            "retention and compaction resume with the settings in this metadata. If you changed \
             them later, recover with --keep-records before you start the node, or it may delete \
             records that you meant to keep."
                .to_owned(),
        );
    }
    if plan.unknown.iter().any(|logs| logs.adopted_as.is_some()) {
        warnings.push(
            "an adopted topic keeps its records for ever, and may have fewer partitions and \
             replicas than it had. Check it with `ottla topic describe` before producers use it."
                .to_owned(),
        );
    }
    warnings.extend(name_warnings(plan));
    for deletion in old.deletions().iter().filter(|it| it.topic.is_some()) {
        warnings.push(format!(
            "{} with the id {} is a deleted topic in this metadata. If you had restored it, run `ottla topic restore` again.",
            deletion.name, deletion.id
        ));
    }
    warnings
}

/// A warning for each name that an adopted topic does not get.
fn name_warnings(plan: &Plan) -> Vec<String> {
    let is_renamed = |logs: &&UnknownLogs| {
        let name = logs.adopted_as.as_ref();
        name.is_some_and(|name| *name != logs.topic && name.ends_with(&logs.topic_id))
    };
    let renamed = plan.unknown.iter().filter(is_renamed);
    let names: BTreeSet<_> = renamed.map(|logs| &logs.topic).collect_tree();
    let warning = |name| {
        format!(
            "several topics have had the name {name}, and the logs do not prove which one was in \
             use. Check the names under which they are adopted before clients use them; \
             docs/recovery.md says how to choose another topic."
        )
    };
    names.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests;
