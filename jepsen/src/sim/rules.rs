//! The rules that need no state beyond their arguments, and the formatting of violations.

use std::collections::BTreeSet;

use ottla::controller::command::{AlterPartition, AlteredPartitions};
use ottla::metadata::record::{Entry, Record};
use ottla::metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex};
use ottla::replica::ReplicaKey;
use ottla::replica::view::View;
use ottla_storage::{LeaderEpoch, LogView};

use super::check::{Scene, Violation, broken};
use super::count::Counts;
use super::history::History;
use super::log_content::{Batch, batches, raw};
use super::mark::{Left, Mark};
use crate::decisions::state;

/// R3: the high watermark does not advance while the ISR is below its minimum size.
pub(super) fn check_minimum(
    scene: &Scene<'_>,
    node: usize,
    key: ReplicaKey,
    before: Mark,
    now: Mark,
) -> Result<(), Violation> {
    let Some(partition) = scene.partition(key) else {
        return Ok(());
    };
    let process = scene
        .nodes
        .get(node)
        .and_then(|machine| machine.process.as_ref());
    let knows_all = process.is_some_and(|process| process.applied() == scene.truth.version());
    let minimum = scene.min_insync.min(partition.settled_count());
    if before.high_watermark < now.high_watermark
        && knows_all
        && partition.leader_epoch == now.epoch
        && partition.isr.len() < minimum
    {
        let text = format!(
            "its high watermark moved from {} to {} with {} in sync",
            before.high_watermark,
            now.high_watermark,
            partition.isr.len()
        );
        return Err(broken("R3", node, key, &text));
    }
    Ok(())
}

/// KIP-903: the members of an in-sync set that was just accepted are the processes that the leader
/// has seen.
pub(super) fn check_seen(
    image: &MetadataImage,
    change: &AlterPartition,
    altered: &AlteredPartitions,
) -> Result<(), Violation> {
    for ((topic, asked), (_, answered)) in change.topics.iter().zip(altered) {
        for (asked, (index, answer)) in asked.iter().zip(answered) {
            let found = image
                .topics()
                .by_id(*topic)
                .zip(PartitionIndex::from_wire(*index));
            let now = found.and_then(|(topic, index)| topic.partition(index));
            let Some(now) = now.filter(|now| {
                answer
                    .as_ref()
                    .is_ok_and(|then| then.partition_epoch == now.partition_epoch)
            }) else {
                continue;
            };
            // A leader consents to a handover by leaving itself out, but stays in the ISR if the
            // handover is no longer needed.
            let others = now.isr.iter().filter(|id| **id != change.broker);
            let mut members = others.filter_map(|id| image.brokers().find(*id));
            let unseen = members.find(|member| {
                ![member.epoch.get(), -1]
                    .iter()
                    .any(|epoch| asked.isr.contains(&(member.id.get(), *epoch)))
            });
            if let Some(member) = unseen {
                let text = format!(
                    "broker {} was let in for what an earlier process had: {}",
                    member.id,
                    state(now)
                );
                return Err(Violation::new("R4", text));
            }
        }
    }
    Ok(())
}

/// A move ends at its target or where it began, and nowhere in between.
pub(super) fn check_move(
    old: &PartitionImage,
    new: &PartitionImage,
    is_target: impl Fn(BTreeSet<i32>) -> bool,
) -> Result<(), Violation> {
    let settled = |partition: &PartitionImage| -> BTreeSet<i32> {
        partition
            .replicas
            .iter()
            .filter(|id| partition.is_settled(**id))
            .map(|id| id.get())
            .collect()
    };
    if settled(new) == settled(old) || is_target(settled(new)) {
        return Ok(());
    }
    Err(Violation::new(
        "move",
        format!("nobody asked for this: {} -> {}", state(old), state(new)),
    ))
}

/// Counts how a move to other brokers has progressed.
pub(super) fn count_move(old: &PartitionImage, new: &PartitionImage, counts: &mut Counts) {
    let ids = |partition: &PartitionImage| -> BTreeSet<BrokerId> {
        partition.replicas.iter().copied().collect()
    };
    let stays_or_goes = |id: &BrokerId| old.removing_replicas.contains(id) != new.has_replica(*id);
    let kind = match (old.is_reassigning(), new.is_reassigning()) {
        (false, true) => "move begun",
        (true, true) if old.removing_replicas != new.removing_replicas => "move to another target",
        (true, false) if old.replicas.iter().all(stays_or_goes) => "move ended",
        (true, false) => "move cancelled",
        (false, false) if ids(old) != ids(new) => "replicas changed without a copy",
        _ => return,
    };
    counts.add(kind);
}

/// Whether one change may have let a replica into the ISR and elected it: at the end of a move, or
/// in place of a damaged or sidelined leader.
pub(super) fn may_elect_newcomer(
    images: [&MetadataImage; 2],
    old: &PartitionImage,
    new: &PartitionImage,
) -> bool {
    (old.is_reassigning() && !new.is_reassigning())
        || old.leader.is_some_and(|leader| {
            new.is_damaged(leader) || images.iter().any(|it| it.ailment(leader).is_some())
        })
}

/// R12: whether a log's holes are only records that one leader was asked to delete, and that a
/// later leader still has.
pub(super) fn is_refilling(
    deleted_below: &std::collections::BTreeMap<ReplicaKey, u64>,
    key: ReplicaKey,
    log: &LogView,
) -> bool {
    log.holes()
        .last()
        .is_some_and(|hole| Some(&raw(hole.end)) <= deleted_below.get(&key))
}

/// The replicas that may be elected cleanly if they are alive: the ISR, or the ELR if the ISR is
/// empty.
pub(super) fn eligible(partition: &PartitionImage) -> &[BrokerId] {
    if partition.isr.is_empty() {
        &partition.elr
    } else {
        &partition.isr
    }
}

/// Describes a replica's role and offsets in a few words.
pub(super) fn describe_replica(view: &View) -> String {
    let (role, epoch, high_watermark, log) = match view {
        View::Led(led) => (
            "leads",
            led.state.leader_epoch,
            led.state.high_watermark,
            &led.log,
        ),
        View::Followed(followed) => {
            let epoch = followed.leader_epoch;
            let high_watermark = followed.high_watermark;
            ("follows", epoch, high_watermark, &followed.log)
        }
        View::Closed => return "closed".to_owned(),
        View::Refused(refusal) => return format!("refuses: {refusal}"),
    };
    format!(
        "{role} in epoch {epoch}, log {}..{}, committed {high_watermark}, last epoch {}",
        log.log_start(),
        log.log_end(),
        LeaderEpoch::to_wire(log.last_epoch()),
    )
}

/// S2, S3: offsets and epochs rise.
pub(super) fn check_order(node: usize, key: ReplicaKey, all: &[Batch]) -> Result<(), Violation> {
    let pairs = all.iter().zip(all.iter().skip(1));
    for (one, next) in pairs {
        if next.base != one.last + 1 {
            return Err(broken(
                "S2",
                node,
                key,
                &format!("{next:?} follows {one:?}"),
            ));
        }
        if next.epoch < one.epoch {
            return Err(broken(
                "S3",
                node,
                key,
                &format!("{next:?} follows {one:?}"),
            ));
        }
    }
    Ok(())
}

/// S6: a recovered log is a prefix of the appended batches that includes all synced ones. It has
/// every batch if only the process died.
pub(super) fn check_recovered(
    left: &Left,
    history: Option<&History>,
    log: &LogView,
    mark: Mark,
    node: usize,
    key: ReplicaKey,
) -> Result<(), Violation> {
    // The log start is persisted with a delay, so it may have moved back.
    let start = raw(log.log_start()).max(left.start);
    let mut now = batches(log, start, u64::MAX).map_err(|error| broken("S4", node, key, &error))?;
    now.retain(|batch| batch.last >= start);
    let was: Vec<Batch> = left
        .batches
        .iter()
        .copied()
        .filter(|batch| batch.last >= start)
        .collect();
    let same = was.iter().zip(&now).take_while(|(a, b)| a == b).count();
    let kept_to = same
        .checked_sub(1)
        .and_then(|last| now.get(last))
        .map_or(start, |batch| batch.last + 1);
    let is_safe = |batch: &&Batch| left.is_whole || batch.last < left.synced;
    let must = was.iter().take_while(is_safe).last();
    let must = must.map_or(start, |batch| batch.last + 1);
    if kept_to < must {
        let text = format!(
            "of a log up to {:?}, {} synced, page cache kept: {}, it kept what lies below {kept_to}",
            left.batches.last(),
            left.synced,
            left.is_whole
        );
        return Err(broken("S6", node, key, &text));
    }
    // Truncated batches may reappear after a crash. The follower's next fetch compares epochs and
    // truncates them again.
    let strange = now.iter().skip(same).find(|batch| {
        left.is_whole
            && batch.epoch != mark.epoch.get()
            && !history.is_some_and(|history| history.has_seen(batch))
    });
    if let Some(batch) = strange {
        let text = format!("{batch:?} was never in this log");
        return Err(broken("S6", node, key, &text));
    }
    Ok(())
}

/// S6 for a node with damage that spared its segments. Its logs are not read, so that the node has
/// to find the damage itself.
pub(super) fn check_recovered_length(
    left: &Left,
    mark: Mark,
    node: usize,
    key: ReplicaKey,
) -> Result<(), Violation> {
    let is_safe = |batch: &&Batch| left.is_whole || batch.last < left.synced;
    match left.batches.iter().take_while(is_safe).last() {
        Some(batch) if batch.last >= mark.log_end => {
            let text = format!("it had {batch:?}, and now ends at {}", mark.log_end);
            Err(broken("S6", node, key, &text))
        }
        _ => Ok(()),
    }
}

/// M3: every member of the ISR is a replica and is not fenced, and the leader is in the ISR.
pub(super) fn check_members(
    image: &MetadataImage,
    index: i32,
    partition: &PartitionImage,
) -> Result<(), Violation> {
    let bad = |what: &str| {
        Violation::new(
            "M3",
            format!("partition {index}: {what}: {}", state(partition)),
        )
    };
    let is_replica = |id: &BrokerId| partition.replicas.contains(id);
    if !partition.isr.iter().all(is_replica) || !partition.elr.iter().all(is_replica) {
        return Err(bad("a member is no replica"));
    }
    if partition.isr.iter().any(|id| partition.elr.contains(id)) {
        return Err(bad("ISR and ELR overlap"));
    }
    if partition
        .leader
        .is_some_and(|leader| !partition.isr.contains(&leader))
    {
        return Err(bad("the leader is not in sync"));
    }
    let is_fenced = |id: &BrokerId| {
        image
            .brokers()
            .find(*id)
            .is_none_or(|found| found.is_fenced)
    };
    if partition.isr.iter().any(is_fenced) {
        return Err(bad("a fenced broker is in sync"));
    }
    Ok(())
}

/// Whether a record of the entry takes this replica away. If a later one adds it again, that is a
/// new and empty replica.
pub(super) fn is_removed_in(entry: &Entry, key: ReplicaKey, id: BrokerId) -> bool {
    entry.records.iter().any(|record| {
        let Record::PartitionChange(change) = record else {
            return false;
        };
        (change.topic, change.partition) == (key.topic.to_bytes(), key.partition.get())
            && change
                .replicas
                .as_ref()
                .is_some_and(|ids| !ids.contains(&id.get()))
    })
}
