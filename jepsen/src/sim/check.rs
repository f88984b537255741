//! The checks after every step: the invariants R and S of the replicas, M of the metadata, and Q3
//! (docs/internals/invariants.md). Some rules that follow from them are reported by name:
//!
//! - `loss`: a leader that was elected cleanly has every record that was committed or acknowledged
//!   with `acks=all`.
//! - R14: a leader that replaces a running one also has every record that the latter acknowledged
//!   with `acks=1`.
//! - `divergence`: below their high watermarks the logs of a partition's replicas are the same.
//! - `log matching`: two logs that have a batch of the same leader epoch and offset are the same up
//!   to it.
//! - `decision`: each record of the metadata log passes the checks of
//!   [`decisions`](crate::decisions).
//! - `move`: the replicas that count are either those from before a move, or a target that was
//!   requested.
//! - `orderly stop`: a node that stopped cleanly still knows its high watermarks after the restart.
//! - `refused`: a batch that was refused as not written is in no log, and never will be.
//! - `wrong record`: a consumer gets whole batches with the right CRC, from the offset that it
//!   asked for and without a gap.
//! - `compaction`, `producer`: a compacted log has the latest record of each key, and knows its
//!   producer's last batch.
//! - `stopped`: no replica stops because of a broken invariant.
//!
//! How it is checked:
//!
//! - Each partition has one committed history, which consists of the batches that any leader's high
//!   watermark has passed. No replica may ever show a different history. Every cleanly elected
//!   leader starts with all of it, and every replica in the ISR has it (R4).
//! - Only an unclean election that the topic's setting or an operator chose may truncate that
//!   history. The loss of acknowledged records is excused from that offset on. An election by the
//!   most complete log must lose nothing.
//! - The reversal of a mirror cuts it at the end that both clusters share. `policy_rules` has the
//!   rules of mirrors and tiers.
//! - The logs of a node with damaged files are not read until the node is whole again, because a
//!   read would find the damage on the node's behalf. Their offsets are still checked, and so is
//!   whatever consumers and other replicas get from them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use ottla::metadata::record::Entry;
use ottla::metadata::{
    BrokerId, ImageVersion, MetadataDelta, MetadataImage, PartitionImage, RecoveryState, TopicId,
};
use ottla::replica::view::View;
use ottla::replica::{Replica, ReplicaKey, Replicas};
use ottla_storage::{LeaderEpoch, LogView, Offset};

use super::count::Counts;
use super::handovers::Handovers;
use super::history::{History, false_refusal};
use super::log_content::{Batch, batches, raw};
use super::mark::{Content, Left, Mark};
use super::node::{Node, broker, position};
use super::policy_rules::{Outside, SOURCE_EPOCH};
use super::rules::{
    check_members, check_minimum, check_move, check_order, check_recovered, check_recovered_length,
    count_move, describe_replica, eligible, is_refilling, is_removed_in, may_elect_newcomer,
};
use super::table::Writer;
use crate::decisions::{changes_phase, state};

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) rule: &'static str,
    pub(super) text: String,
}

impl Violation {
    pub(super) fn new(rule: &'static str, text: String) -> Self {
        Self { rule, text }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.text)
    }
}

/// The checker's record of everything that has happened so far.
#[derive(Debug, Default)]
pub(super) struct Oracle {
    histories: BTreeMap<ReplicaKey, History>,
    /// The leader of each leader epoch, as its node and its `boot`.
    leaders: BTreeMap<(ReplicaKey, LeaderEpoch), (usize, u64)>,
    marks: BTreeMap<(usize, u64, ReplicaKey), Mark>,
    contents: BTreeMap<(usize, u64, ReplicaKey), Content>,
    left: BTreeMap<(usize, ReplicaKey), Left>,
    /// Each log's high watermark when its node last stopped cleanly.
    known_at_stop: BTreeMap<(usize, ReplicaKey), u64>,
    /// The replicas that the metadata have removed from a node, each with the version that did so.
    /// The node may not know it yet.
    moved_away: BTreeMap<(usize, ReplicaKey), ImageVersion>,
    /// Every target that a move of each partition has ever requested.
    pub(super) targets: BTreeSet<(ReplicaKey, BTreeSet<i32>)>,
    /// The highest offset below which a deletion of records was requested.
    deleted_below: BTreeMap<ReplicaKey, u64>,
    /// The compacted topic, whose replicas' logs may differ. `writer` knows what they must hold.
    pub(super) table: Option<TopicId>,
    pub(super) writer: Writer,
    /// Even a chosen unclean election must lose nothing, because an operator asks for one only when
    /// all nodes are back.
    pub(super) excuses_nothing: bool,
    pub(super) outside: Outside,
    pub(super) handovers: Handovers,
}

/// The current state of the cluster, which the checks compare with the oracle.
pub(super) struct Scene<'a> {
    pub(super) nodes: &'a [Node],
    pub(super) truth: &'a MetadataImage,
    pub(super) min_insync: usize,
}

impl Scene<'_> {
    pub(super) fn partition(&self, key: ReplicaKey) -> Option<&Arc<PartitionImage>> {
        self.truth
            .topics()
            .by_id(key.topic)?
            .partition(key.partition)
    }

    fn is_injured(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(Node::is_injured)
    }

    /// The logs of the ISR's members according to the metadata. A member is left out unless its
    /// running process is the registered one.
    fn in_sync(&self, key: ReplicaKey) -> Vec<(usize, Arc<LogView>)> {
        let Some(partition) = self.partition(key) else {
            return Vec::new();
        };
        let members = partition.isr.iter().filter_map(|id| {
            let process = self.nodes.get(position(*id))?.process.as_ref()?;
            let registered = self.truth.brokers().find(*id)?.epoch;
            if process.epoch != Some(registered) {
                return None;
            }
            let log = log_of(&process.replica(key)?.view())?;
            Some((position(*id), log))
        });
        members.collect()
    }
}

impl Scene<'_> {
    /// Checks that only `leader` leads, and that every replica's high watermark is at its log end.
    fn check_level(&self, key: ReplicaKey, leader: BrokerId) -> Result<(), Violation> {
        for (node, machine) in self.nodes.iter().enumerate() {
            let process = machine.process.as_ref();
            let Some(replica) = process.and_then(|process| process.replica(key)) else {
                continue;
            };
            let view = replica.view();
            let (is_led, high_watermark, end) = match &**view {
                View::Led(led) => (true, led.high_watermark(), led.log.log_end()),
                View::Followed(one) => (false, one.high_watermark, one.log.log_end()),
                View::Closed | View::Refused(_) => continue,
            };
            if is_led != (machine.id == leader) || high_watermark != end {
                let what = format!("all is healed, and it {}", describe_replica(&view));
                return Err(broken("liveness", node, key, &what));
            }
        }
        Ok(())
    }
}

pub(super) fn log_of(view: &View) -> Option<Arc<LogView>> {
    match view {
        View::Led(led) => Some(led.log.clone()),
        View::Followed(followed) => Some(followed.log.clone()),
        View::Closed | View::Refused(_) => None,
    }
}

pub(super) fn broken(rule: &'static str, node: usize, key: ReplicaKey, what: &str) -> Violation {
    Violation::new(
        rule,
        format!(
            "node {} partition {}: {what}",
            node + 1,
            key.partition.get()
        ),
    )
}

impl Oracle {
    /// Checks all replicas of a node.
    pub(super) fn check_node(
        &mut self,
        scene: &Scene<'_>,
        node: usize,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let Some(machine) = scene.nodes.get(node) else {
            return Ok(());
        };
        let Some(process) = &machine.process else {
            return Ok(());
        };
        if let Some((replica, breach)) = process.replicas.broken_invariants().pop() {
            return Err(broken("stopped", node, replica.key(), &breach));
        }
        let replicas = process.all_replicas();
        self.forget_moved(node, process.applied(), &replicas);
        for (key, replica) in replicas {
            if Some(key.topic) == self.table {
                continue;
            }
            let view = replica.view_owned();
            let (mut mark, log) = match &*view {
                View::Led(led) => (
                    Mark {
                        epoch: led.state.leader_epoch,
                        is_led: true,
                        high_watermark: raw(led.state.high_watermark),
                        log_start: raw(led.log.log_start()),
                        log_end: raw(led.log.log_end()),
                    },
                    &led.log,
                ),
                View::Followed(followed) => (
                    Mark {
                        epoch: followed.leader_epoch,
                        is_led: false,
                        high_watermark: raw(followed.high_watermark),
                        log_start: raw(followed.log.log_start()),
                        log_end: raw(followed.log.log_end()),
                    },
                    &followed.log,
                ),
                View::Closed | View::Refused(_) => continue,
            };
            let source = self.outside.sources.get(&key);
            if let Some(source) =
                source.filter(|it| it.is_forked_from(log) && mark.epoch.get() > SOURCE_EPOCH)
            {
                // The records that a reversal has discarded do not count as committed, even before
                // they are set aside.
                mark.high_watermark = mark
                    .high_watermark
                    .min(source.shared_end)
                    .max(mark.log_start);
                self.known_at_stop.remove(&(node, key));
            }
            let state = process.directory.log(Replicas::log_key(key));
            if let Some(state) = state.filter(|state| raw(state.recovery_point) > mark.log_end) {
                let text = format!(
                    "recovery point {} of a log up to {}",
                    state.recovery_point, mark.log_end
                );
                return Err(broken("S1", node, key, &text));
            }
            let name = (node, machine.boot, key);
            if is_refilling(&self.deleted_below, key, log) && !machine.is_injured() {
                // The whole log is compared again once it has its records back.
                if self.marks.remove(&name).is_some() {
                    counts.add("deleted records copied again");
                }
                self.contents.remove(&name);
                self.left.remove(&(node, key));
                self.check_replica(scene, node, key, None, mark, log, counts)?;
                continue;
            }
            let before = self.marks.insert(name, mark);
            let known = self.known_at_stop.remove(&(node, key));
            if let Some(known) = known.filter(|known| *known > mark.high_watermark)
                && before.is_none()
                && !machine.is_injured()
                && mark.log_end >= known
            {
                let text = format!(
                    "it was committed up to {known} when its node stopped in order, and now up to {}",
                    mark.high_watermark
                );
                return Err(broken("orderly stop", node, key, &text));
            }
            let left = self.left.remove(&(node, key));
            if let Some(left) = left.filter(|it| !self.is_set_aside(scene, key, it.start, &view)) {
                if machine.is_injured() {
                    check_recovered_length(&left, mark, node, key)?;
                } else {
                    check_recovered(&left, self.histories.get(&key), log, mark, node, key)?;
                }
            }
            if before.is_some_and(|before| {
                before.epoch == mark.epoch
                    && before.is_led == mark.is_led
                    && before.high_watermark == mark.high_watermark
                    && before.log_start == mark.log_start
                    && before.log_end == mark.log_end
            }) {
                continue;
            }
            let is_readable = !machine.is_injured() && !machine.has_lost_power();
            self.outside
                .check(scene, node, key, mark, log, is_readable)?;
            let is_set_aside = before.is_some_and(|it| {
                it.epoch < mark.epoch && self.is_set_aside(scene, key, it.log_start, &view)
            });
            if is_set_aside {
                counts.add("leader's log set aside for the remote log");
            }
            let before = before.filter(|_| !is_set_aside);
            self.check_replica(scene, node, key, before, mark, log, counts)?;
        }
        Ok(())
    }

    /// T4: whether a new leader, whose log started at `old_start`, has begun its epoch with an
    /// empty log after an unclean election.
    fn is_set_aside(
        &self,
        scene: &Scene<'_>,
        key: ReplicaKey,
        old_start: u64,
        view: &View,
    ) -> bool {
        let View::Led(led) = view else {
            return false;
        };
        let start = led.log.log_start();
        let is_anew = led.state.epoch_start == start && raw(start) > old_start;
        is_anew && scene.truth.is_tiered(key.topic) && self.has_lost(key)
    }

    pub(super) fn committed_total(&self) -> u64 {
        self.histories.values().map(|it| it.end).sum()
    }

    /// Where the committed history ends without its last `count` batches.
    pub(super) fn committed_without(&self, key: ReplicaKey, count: usize) -> u64 {
        let last = self
            .histories
            .get(&key)
            .and_then(|it| it.committed.values().nth_back(count));
        last.map_or(0, |batch| batch.last + 1)
    }

    /// Records that a reversal has discarded the records from `shared_end` on.
    pub(super) fn reverse(&mut self, key: ReplicaKey, shared_end: u64) {
        self.histories.entry(key).or_default().cut_at(shared_end);
    }

    fn check_replica(
        &mut self,
        scene: &Scene<'_>,
        node: usize,
        key: ReplicaKey,
        before: Option<Mark>,
        now: Mark,
        log: &LogView,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let bad = |rule, what: &str| Err(broken(rule, node, key, what));
        if !(raw(log.log_start()) <= now.high_watermark && now.high_watermark <= now.log_end) {
            let text = format!(
                "R1: {} <= {} <= {}",
                log.log_start(),
                now.high_watermark,
                now.log_end
            );
            return bad("R1", &text);
        }
        if now.log_start > self.deleted_below.get(&key).copied().unwrap_or(0) {
            let text = format!(
                "its log begins at {}, and nobody deleted that much",
                now.log_start
            );
            return bad("loss", &text);
        }
        if before.is_some_and(|before| before.epoch > now.epoch) {
            return bad("R5", "it acts under an older leader epoch than before");
        }
        let source = self.outside.sources.get(&key);
        // A mirrored log that restarts at its source's log start moves its high watermark without
        // committing anything.
        let is_skipped_to = source.is_some() && now.high_watermark == now.log_start;
        if let Some(before) = before.filter(|before| before.log_end > now.log_end) {
            counts.add("truncation of a batch or more");
            if now.is_led && source.is_none_or(|it| it.shared_end != now.log_end) {
                return bad(
                    "R6",
                    &format!(
                        "a leader's log was cut from {} to {}",
                        before.log_end, now.log_end
                    ),
                );
            }
        }
        let boot = scene.nodes.get(node).map_or(0, |machine| machine.boot);
        // Nobody can read the files of a disk without power.
        let is_injured = scene.is_injured(node)
            || is_refilling(&self.deleted_below, key, log)
            || scene.nodes.get(node).is_some_and(Node::has_lost_power);
        if !is_injured {
            self.check_content(node, boot, key, before, now, log, counts)?;
        }
        if !now.is_led {
            return Ok(());
        }
        let leader = self.leaders.entry((key, now.epoch)).or_insert((node, boot));
        if *leader != (node, boot) {
            return bad(
                "R5",
                &format!(
                    "a second leader, or a second process, in leader epoch {}",
                    now.epoch
                ),
            );
        }
        let is_new = before.is_none_or(|before| !before.is_led || before.epoch != now.epoch);
        if let Some(before) = before.filter(|_| !is_new) {
            if before.high_watermark > now.high_watermark {
                return bad(
                    "R2",
                    &format!(
                        "its high watermark went from {} to {}",
                        before.high_watermark, now.high_watermark
                    ),
                );
            }
            if !is_skipped_to {
                check_minimum(scene, node, key, before, now)?;
            }
        }
        let history = self.histories.entry(key).or_default();
        if history
            .unclean
            .range(now.epoch..)
            .any(|unclean| *unclean > now.epoch)
        {
            // This leader's history was superseded by a later unclean election.
            return Ok(());
        }
        // A leader that learns of its election late, after others have led, may lack the records
        // that they committed.
        let is_late = history.latest > Some(now.epoch);
        history.latest = history.latest.max(Some(now.epoch));
        if is_new && !is_late {
            // A mirrored log that has begun anew has no epoch, so an election by logs prefers an
            // older log. That log may lack only records that the source has deleted.
            let is_deleted = Some(&history.end) <= self.deleted_below.get(&key);
            if self.outside.sources.contains_key(&key) && is_deleted && now.log_end < history.end {
                history.cut_at(now.log_end);
            }
            history.begin_epoch(node, key, now, log, is_injured)?;
        }
        if is_new && !is_late && !is_injured {
            self.handovers.check_successor(node, key, now, counts)?;
        }
        if now.high_watermark > history.end && !is_skipped_to {
            let fresh = match batches(log, history.end, now.high_watermark) {
                Ok(fresh) => fresh,
                Err(error) if !is_injured => return Err(broken("S5", node, key, &error)),
                Err(_) => {
                    history.unread.push(history.end..now.high_watermark);
                    Vec::new()
                }
            };
            for batch in fresh {
                let others = history.committed.range(..=batch.last).next_back();
                if let Some((_, other)) = others
                    && other.last >= batch.base
                    && *other != batch
                {
                    return bad(
                        "R7",
                        &format!("{batch:?} lies over {other:?}, which was committed"),
                    );
                }
                history.end = batch.last + 1;
                history.committed.insert(batch.base, batch);
            }
            // The last committed records may already be deleted, so the batches alone may not reach
            // the high watermark.
            history.end = history.end.max(now.high_watermark);
            let epoch = now.epoch;
            let end = history.end;
            self.check_in_sync(scene, node, key, epoch, end)?;
        }
        Ok(())
    }

    /// Compares a log's new batches with all other logs and with the committed history.
    fn check_content(
        &mut self,
        node: usize,
        boot: u64,
        key: ReplicaKey,
        before: Option<Mark>,
        now: Mark,
        log: &LogView,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let known = before.map_or(0, |before| before.log_end.min(now.log_end));
        let history = self.histories.entry(key).or_default();
        let found = history.match_logs(node, key, log, known)?;
        if before.is_none()
            && found
                .first()
                .is_some_and(|first| first.base < now.log_start)
        {
            counts.add("first batch with the log start inside");
        }
        let content = self.contents.entry((node, boot, key)).or_default();
        content.start = now.log_start;
        let is_longer = before.is_some_and(|before| {
            before.log_end <= now.log_end && before.log_start == now.log_start
        });
        if is_longer {
            let end = content.batches.last().map_or(0, |batch| batch.last + 1);
            let fresh = found.into_iter().filter(|batch| batch.base >= end);
            content.batches.extend(fresh);
        } else {
            content.batches =
                batches(log, 0, u64::MAX).map_err(|error| broken("S5", node, key, &error))?;
        }
        // After an unclean election, a replica keeps the superseded history until its leader
        // corrects it.
        if history.unclean.is_empty() {
            let from = before.filter(|_| is_longer);
            let from = from.map_or(0, |before| before.high_watermark);
            let to = now.high_watermark.min(history.end);
            history.check_range(node, key, "divergence", log, from, to)?;
        }
        Ok(())
    }

    /// R4: every member of the ISR in the metadata has all records that the leader considers
    /// committed.
    fn check_in_sync(
        &self,
        scene: &Scene<'_>,
        node: usize,
        key: ReplicaKey,
        epoch: LeaderEpoch,
        end: u64,
    ) -> Result<(), Violation> {
        let Some(history) = self.histories.get(&key) else {
            return Ok(());
        };
        let is_current = scene
            .partition(key)
            .is_some_and(|partition| partition.leader_epoch == epoch);
        if !is_current {
            return Ok(());
        }
        for (member, log) in scene.in_sync(key) {
            if raw(log.log_end()) < end {
                let text = format!(
                    "the leader, node {}, committed up to {end}, and this member of the ISR ends at {}",
                    node + 1,
                    log.log_end()
                );
                return Err(broken("R4", member, key, &text));
            }
            if !scene.is_injured(member) && !is_refilling(&self.deleted_below, key, &log) {
                history.check_prefix(member, key, "R4", &log, end)?;
            }
        }
        Ok(())
    }

    /// Records and checks a batch that was acknowledged with `acks=all`.
    pub(super) fn acknowledged(
        &mut self,
        scene: &Scene<'_>,
        node: usize,
        key: ReplicaKey,
        batch: Batch,
    ) -> Result<(), Violation> {
        let history = self.histories.entry(key).or_default();
        let epoch = LeaderEpoch::from_wire(batch.epoch);
        if epoch.is_some_and(|epoch| history.unclean.iter().any(|unclean| *unclean > epoch)) {
            return Ok(());
        }
        if let Some(other) = history
            .committed
            .get(&batch.base)
            .filter(|other| **other != batch)
        {
            let text = format!("acknowledged {batch:?} where {other:?} was committed");
            return Err(broken("R4", node, key, &text));
        }
        history.acked.insert(batch.base, batch);
        let members = scene.in_sync(key).into_iter();
        for (member, log) in members.filter(|(member, _)| !scene.is_injured(*member)) {
            let is_current = scene
                .partition(key)
                .is_some_and(|now| now.leader_epoch.get() == batch.epoch);
            let found = batches(&log, batch.base, batch.last + 1);
            let is_there = found.is_ok_and(|found| found.first() == Some(&batch));
            if is_current && !is_there && raw(log.log_start()) <= batch.last {
                let text = format!(
                    "{batch:?} was acknowledged by node {} without this member of the ISR",
                    node + 1
                );
                return Err(broken("R4", member, key, &text));
            }
        }
        Ok(())
    }

    /// Records and checks a batch that was refused as not written. It must never be in any log.
    pub(super) fn refused(
        &mut self,
        node: usize,
        key: ReplicaKey,
        crc: u32,
    ) -> Result<(), Violation> {
        let history = self.histories.entry(key).or_default();
        history.refused.insert(crc);
        let mut all = history.places.values();
        match all.find(|(batch, _)| batch.crc == crc) {
            None => Ok(()),
            Some((batch, _)) => Err(false_refusal(node, key, batch)),
        }
    }

    /// Whether an unclean election may have cost this partition records.
    pub(super) fn has_lost(&self, key: ReplicaKey) -> bool {
        let history = self.histories.get(&key);
        history.is_some_and(|history| !history.unclean.is_empty())
    }

    /// R4: a replica that joins the ISR has all committed records.
    fn check_joined(
        &self,
        scene: &Scene<'_>,
        images: [&MetadataImage; 2],
        delta: &MetadataDelta,
    ) -> Result<(), Violation> {
        for ((topic, partition), change) in &delta.partitions {
            let key = ReplicaKey {
                topic: *topic,
                partition: *partition,
            };
            let Some(old) = change.old.as_ref().filter(|_| Some(*topic) != self.table) else {
                continue;
            };
            let Some(history) = self.histories.get(&key).filter(|_| !self.has_lost(key)) else {
                continue;
            };
            // An elected replica was in sync before, unless the same change added it to the ISR.
            if old.leader_epoch != change.new.leader_epoch
                && !may_elect_newcomer(images, old, &change.new)
            {
                continue;
            }
            let is_new = |node: &usize| !old.isr.contains(&broker(*node));
            for (member, log) in scene
                .in_sync(key)
                .into_iter()
                .filter(|(node, _)| is_new(node))
            {
                if raw(log.log_end()) < history.end {
                    let text = format!(
                        "it was let in with a log up to {}, committed is {}",
                        log.log_end(),
                        history.end
                    );
                    return Err(broken("R4", member, key, &text));
                }
                if !scene.is_injured(member) {
                    history.check_prefix(member, key, "R4", &log, history.end)?;
                }
            }
        }
        Ok(())
    }

    /// R7: a consumer receives only committed batches.
    pub(super) fn consumed(
        &self,
        node: usize,
        key: ReplicaKey,
        epoch: LeaderEpoch,
        read: &[Batch],
    ) -> Result<(), Violation> {
        let Some(history) = self.histories.get(&key) else {
            return Ok(());
        };
        if history.unclean.iter().any(|unclean| *unclean > epoch) {
            return Ok(());
        }
        let is_known = |batch: &&Batch| !history.unread.iter().any(|it| it.contains(&batch.base));
        for batch in read.iter().filter(is_known) {
            let is_given_up = self
                .outside
                .sources
                .get(&key)
                .is_some_and(|it| it.has_given_up(batch));
            if history.committed.get(&batch.base) != Some(batch) && !is_given_up {
                let text = format!(
                    "a consumer read {batch:?}, committed is {:?}",
                    history.committed.get(&batch.base)
                );
                return Err(broken("R7", node, key, &text));
            }
        }
        Ok(())
    }

    /// Records the contents of a node's logs just before its process dies or stops. This covers
    /// only the logs that the process has opened.
    pub(super) fn leave(&mut self, machine: &Node, node: usize, is_whole: bool) {
        let Some(process) = &machine.process else {
            return;
        };
        if !is_whole {
            // The state that a clean stop recorded is guaranteed only to the next process, which
            // may not have opened every log.
            self.known_at_stop.retain(|(at, _), _| *at != node);
        }
        let own = self.contents.iter();
        let own = own.filter(|((at, boot, _), _)| (*at, *boot) == (node, machine.boot));
        for ((_, _, key), content) in own {
            let state = process.directory.log(Replicas::log_key(*key));
            let left = Left {
                batches: content.batches.clone(),
                start: content.start,
                synced: state.map_or(0, |state| raw(state.recovery_point)),
                is_whole,
            };
            self.left.insert((node, *key), left);
        }
    }

    /// Records a clean stop. The next process must know every high watermark that this one knew.
    pub(super) fn stopped_in_order(&mut self, node: usize, boot: u64) {
        let own = self.marks.iter();
        let own = own.filter(|((at, of, _), _)| (*at, *of) == (node, boot));
        let known = own.map(|((_, _, key), mark)| ((node, *key), mark.high_watermark));
        self.known_at_stop.extend(known);
    }

    /// Records a request to delete the records below `before`.
    pub(super) fn delete_below(&mut self, key: ReplicaKey, before: u64) {
        let known = self.deleted_below.entry(key).or_default();
        *known = before.max(*known);
    }

    /// Records that the data that a dead process left in the page cache have been lost after all.
    pub(super) fn lose_page_cache(&mut self, node: usize) {
        for ((at, _), left) in &mut self.left {
            left.is_whole &= *at != node;
        }
    }

    /// The disk of a node was replaced.
    pub(super) fn forget_disk(&mut self, node: usize) {
        self.forget_contents(node, true);
    }

    /// A node's files were damaged. Damage that spares the segments must not shorten the logs that
    /// its last process left.
    pub(super) fn forget_contents(&mut self, node: usize, loses_records: bool) {
        if loses_records {
            self.left.retain(|(at, _), _| *at != node);
        }
        self.known_at_stop.retain(|(at, _), _| *at != node);
        self.contents.retain(|(at, _, _), _| *at != node);
    }

    /// A node is whole again, so the next check reads its logs from their start.
    pub(super) fn forget_marks(&mut self, node: usize) {
        self.marks.retain(|(at, _, _), _| *at != node);
    }

    /// Records that an operator has skipped the offsets of a hole, so that other batches take their
    /// place.
    ///
    /// Only the loss of deleted records is excused: the deletion may have reached every replica but
    /// the damaged one.
    pub(super) fn give_up(&mut self, key: ReplicaKey, hole: &Range<Offset>) {
        let from = raw(hole.start);
        let history = self.histories.entry(key).or_default();
        history.places.retain(|(_, base), _| *base < from);
        if let Some(deleted_below) = self.deleted_below.get(&key) {
            let excused = from..raw(hole.end).min(*deleted_below);
            for batches in [&mut history.committed, &mut history.acked] {
                batches.retain(|_, batch| !excused.contains(&batch.last));
            }
        }
    }

    /// Forgets the replicas that were moved off a node. A replica that returns later starts from
    /// scratch.
    fn forget_moved(
        &mut self,
        node: usize,
        applied: ImageVersion,
        held: &BTreeMap<ReplicaKey, Arc<Replica>>,
    ) {
        let moved = self.moved_away.keys().copied();
        let gone = moved.filter(|(at, key)| *at == node && !held.contains_key(key));
        for gone in gone.collect::<Vec<_>>() {
            // A process that is behind may open the log once more.
            self.moved_away
                .retain(|moved, version| *moved != gone || *version > applied);
            self.left.remove(&gone);
            self.known_at_stop.remove(&gone);
            self.marks.retain(|(at, _, key), _| (*at, *key) != gone);
            self.contents.retain(|(at, _, key), _| (*at, *key) != gone);
        }
    }

    /// Checks the changes that one entry made to the metadata.
    pub(super) fn check_entry(
        &mut self,
        before: &MetadataImage,
        scene: &Scene<'_>,
        entry: &Entry,
        fenced: &BTreeSet<BrokerId>,
        may_lose: bool,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let after = scene.truth;
        let delta = MetadataDelta::between(before, after);
        // Finds a replica that could have been elected cleanly, both before and after the entry.
        let alive = |key, (old, new): (&PartitionImage, &PartitionImage)| {
            let both = |id: &BrokerId| before.brokers().find(*id).zip(after.brokers().find(*id));
            let lives = |id: &BrokerId| {
                both(id).is_some_and(|(was, is)| {
                    let has_home = new.directory_of(*id).is_some_and(|home| {
                        was.directories.contains(&home) && is.directories.contains(&home)
                    });
                    was.epoch == is.epoch && was.is_active() && is.is_active() && has_home
                })
            };
            // A broker that was fenced may be readmitted by the same entry.
            let eligible = eligible(old).iter().copied();
            let kept = eligible.filter(|id| !is_removed_in(entry, key, *id));
            kept.filter(|id| !fenced.contains(id)).find(lives)
        };
        for ((topic, index), change) in &delta.partitions {
            let key = ReplicaKey {
                topic: *topic,
                partition: *index,
            };
            if let Some(old) = &change.old {
                let lost = old
                    .replicas
                    .iter()
                    .filter(|id| !change.new.has_replica(**id));
                self.moved_away
                    .extend(lost.map(|id| ((position(*id), key), after.version())));
                count_move(old, &change.new, counts);
                self.handovers
                    .note_change(before, after, key, old, &change.new, fenced);
                check_move(old, &change.new, |ids| self.targets.contains(&(key, ids)))?;
                self.check_change(
                    [before, after],
                    key,
                    old,
                    &change.new,
                    may_lose || changes_phase(before, after, *topic),
                    |both| alive(key, both),
                    counts,
                )?;
            }
        }
        for topic in after.topics().iter() {
            self.follow_policy(before, after, topic, counts)?;
            for (index, partition) in topic.partitions() {
                check_members(after, index.get(), partition)?;
            }
        }
        for change in delta.brokers.values() {
            let (Some(old), Some(new)) = (&change.old, &change.new) else {
                continue;
            };
            if !old.is_fenced && new.is_fenced {
                counts.add("broker fenced");
            }
            if !old.in_controlled_shutdown && new.in_controlled_shutdown {
                counts.add("controlled shutdown");
            }
        }
        self.check_joined(scene, [before, after], &delta)
    }

    /// Checks the election in a partition's change, if there is one, and counts the kind of change.
    fn check_change(
        &mut self,
        images: [&MetadataImage; 2],
        key: ReplicaKey,
        old: &PartitionImage,
        new: &PartitionImage,
        may_lose: bool,
        alive: impl Fn((&PartitionImage, &PartitionImage)) -> Option<BrokerId>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let bad = |what: &str| {
            Violation::new(
                "M2",
                format!(
                    "partition {}: {what}: {} -> {}",
                    key.partition.get(),
                    state(old),
                    state(new)
                ),
            )
        };
        let is_one = old.partition_epoch.next() == Some(new.partition_epoch);
        if new.isr.len() < old.isr.len() {
            counts.add("ISR shrink");
        }
        if new.isr.len() > old.isr.len() {
            counts.add("ISR expansion");
        }
        if new
            .replicas
            .iter()
            .any(|id| new.is_damaged(*id) && !old.is_damaged(*id))
        {
            counts.add("replica reported as damaged");
        }
        let has_handed_over = |id| new.is_damaged(id) && new.leader.is_some_and(|it| it != id);
        if old.leader.is_some_and(has_handed_over) {
            counts.add("damaged leader replaced");
        }
        // A leader from outside both the ISR and the ELR may lack records. The recovery state does
        // not identify such an election, because it may last longer.
        let winner = new.leader.filter(|_| new.leader_epoch > old.leader_epoch);
        let winner = winner.filter(|id| !old.isr.contains(id) && !old.elr.contains(id));
        // The last replica to catch up may complete a move or replace a damaged leader, and lead at
        // once. The check of R4 ensures that it has all records.
        let is_let_in =
            may_elect_newcomer(images, old, new) && new.recovery_state == RecoveryState::Recovered;
        let winner = winner.filter(|_| !is_let_in);
        // If one entry has several changes, only their result is visible. The winner may have
        // joined the ISR or the ELR in between.
        let winner = winner.filter(|_| is_one || new.recovery_state == RecoveryState::Recovering);
        let is_unclean = winner.is_some();
        if new.unclean_epoch != old.unclean_epoch {
            if !may_lose {
                return Err(bad("an unclean election is recorded that nobody chose"));
            }
            let history = self.histories.entry(key).or_default();
            history
                .unclean
                .extend(new.unclean_epoch.filter(|_| !self.excuses_nothing));
            counts.add("election, unclean by choice");
        }
        if let Some(winner) = winner {
            counts.add("election, unclean");
            if new.recovery_state != RecoveryState::Recovering {
                return Err(bad("an election out of ISR and ELR is not called one"));
            }
            if let Some(better) = alive((old, new)) {
                return Err(bad(&format!(
                    "{winner} was elected although {better} lives"
                )));
            }
        }
        match new.leader.filter(|_| new.leader != old.leader) {
            Some(leader) => {
                counts.add("election");
                if !is_unclean && !old.isr.contains(&leader) {
                    counts.add("election from the ELR");
                }
                if old
                    .leader
                    .is_some_and(|before| old.isr.contains(&before) && new.isr.contains(&before))
                {
                    counts.add("election of the preferred");
                }
            }
            None if old.leader.is_some() && new.leader.is_none() => {
                counts.add("partition without a leader");
            }
            None => {}
        }
        Ok(())
    }

    /// Checks, once all faults are healed, that all replicas are equal and have every record.
    pub(super) fn check_end(&mut self, scene: &Scene<'_>) -> Result<(), Violation> {
        for topic in scene.truth.topics().iter() {
            for (partition, image) in topic.partitions() {
                let key = ReplicaKey {
                    topic: topic.id(),
                    partition,
                };
                let Some(leader) = image.leader else {
                    let text = format!(
                        "partition {} has no leader although all is healed: {}",
                        partition.get(),
                        state(image)
                    );
                    return Err(Violation::new("liveness", text));
                };
                if image.is_reassigning() {
                    let text = format!(
                        "partition {} still moves although all is healed: {}",
                        partition.get(),
                        state(image)
                    );
                    return Err(Violation::new("liveness", text));
                }
                if image.isr.len() < image.replicas.len() {
                    let text = format!(
                        "partition {} is not in sync although all is healed: {}",
                        partition.get(),
                        state(image)
                    );
                    return Err(Violation::new("liveness", text));
                }
                let history = self.histories.entry(key).or_default();
                let mut first: Option<Vec<Batch>> = None;
                let logs = scene.in_sync(key);
                if logs.len() < image.replicas.len() {
                    let text = format!(
                        "partition {} is not served by all: {}",
                        partition.get(),
                        state(image)
                    );
                    return Err(Violation::new("liveness", text));
                }
                scene.check_level(key, leader)?;
                if Some(key.topic) == self.table {
                    for (node, log) in logs.iter().filter(|_| history.unclean.is_empty()) {
                        self.writer.check(*node, key, log)?;
                    }
                    continue;
                }
                let start = logs.iter().map(|(_, log)| raw(log.log_start())).max();
                for (node, log) in logs {
                    history.check_prefix(node, key, "loss", &log, history.end)?;
                    history.check_acked(node, key, &log)?;
                    let all = batches(&log, start.unwrap_or(0), u64::MAX)
                        .map_err(|error| broken("S4", node, key, &error))?;
                    check_order(node, key, &all)?;
                    if first.as_ref().is_some_and(|first| *first != all) {
                        let text = format!("its log is not the one of {leader}");
                        return Err(broken("divergence", node, key, &text));
                    }
                    first = Some(all);
                }
            }
        }
        Ok(())
    }
}
