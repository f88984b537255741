//! Background work on all groups of a partition, divided into short *steps* so that it does not
//! block requests.
//!
//! A *pass* visits every group and does the following:
//!
//! - If the cluster is a standby, it removes the group's members.
//! - It removes the offsets of deleted topics. If a topic can still be restored, it moves the
//!   offsets to a placeholder topic name instead, and moves them back after a restore.
//! - Once in each `offsets.retention.check.interval.ms`, it also expires offsets.
//!
//! Responses do not depend on how many offsets the pass has moved. An offset fetch finds an offset
//! under either name, and a write first moves the few offsets that it would conflict with.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ottla_config::pattern::Pattern;
use ottla_storage::time::MonoMillis;

use super::{Group, GroupKind, Groups, Outcomes, write_records};
use crate::group::classic::Subscribed;
use crate::group::effects::{Cx, Effects};
use crate::group::expiry::{self, ExpiryLogBuffer, ExpiryReason};
use crate::group::kept::{self, TopicResolver};
use crate::group::names::GroupId;
use crate::group::offsets::{CommittedOffsetEntry, InFlightRecord};
use crate::group::record::Fact;
use crate::group::request::{Request, TopicPartition};

/// How many committed offsets one step of the background scan may visit. A group without offsets
/// counts as one offset.
const OFFSETS_PER_SCAN_STEP: usize = 256;
/// How many offsets one step of the background scan may visit right after an event such as a
/// partition load or a metadata change. This is less than `OFFSETS_PER_SCAN_STEP`, because all
/// partitions of the coordinator may then scan at the same moment.
const OFFSETS_PER_SHORT_SCAN_STEP: usize = 32;
/// In the work budget of the background scan, removing one member counts as visiting this many
/// offsets.
const MEMBER_REMOVAL_COST: usize = 8;

/// The progress and the schedule of the background passes over all groups, which move and expire
/// offsets.
#[derive(Clone, Debug, Default)]
pub(super) struct BackgroundScan {
    /// When the next pass that expires offsets is due.
    pub(super) next_sweep: Option<MonoMillis>,
    /// Whether another pass over the groups is needed. If a pass is running, the new one starts
    /// after it. Restarting the running pass instead could keep the last groups from ever being
    /// visited.
    pub(super) is_wanted: bool,
    /// The names of deleted topics whose deletion is not recorded in the metadata. The scan must
    /// still remove their committed offsets.
    pub(super) dropped: BTreeSet<Arc<str>>,
    pass: Option<ScanPass>,
    expiry_log: ExpiryLogBuffer,
}

#[derive(Clone, Debug)]
struct ScanPass {
    expires_offsets: bool,
    /// The names of deleted topics that were in `BackgroundScan::dropped` when this pass began.
    /// When the pass ends, only these names are removed from that set.
    dropped: BTreeSet<Arc<str>>,
    /// The last group that the pass has finished.
    last_finished: Option<GroupId>,
    /// If the pass has stopped in the middle of a group's offsets, this is the position at which it
    /// resumes.
    unfinished_group: Option<OffsetScanCursor>,
}

/// How far the background scan has got in one group's offsets.
#[derive(Clone, Debug)]
struct OffsetScanCursor {
    id: GroupId,
    /// The key of the last offset that was visited.
    after: Option<TopicPartition>,
    /// The group's subscriptions, cached from an earlier step of the scan because they are costly
    /// to compute. The cache may be stale, so the subscriptions must be computed again before an
    /// offset is expired.
    cached_subscriptions: Option<Subscriptions>,
}

/// The topics that a group's members subscribe to. A topic that matches one of `patterns` counts as
/// subscribed, even if the group has not discovered that topic yet.
#[derive(Clone, Debug)]
struct Subscriptions {
    subscribed: Subscribed,
    patterns: Vec<Pattern>,
}

/// The context for one short step of a background pass over the groups. `budget` is the number of
/// offsets that it may still visit.
struct ScanStep<'a> {
    cx: &'a Cx<'a>,
    resolver: TopicResolver<'a>,
    expires_offsets: bool,
    budget: &'a mut usize,
    outcomes: &'a mut Outcomes,
    expiry_log: &'a mut ExpiryLogBuffer,
}

impl BackgroundScan {
    pub(super) fn next_deadline(&self) -> Option<MonoMillis> {
        let has_work = self.pass.is_some() || self.is_wanted;
        has_work.then_some(MonoMillis::ZERO).or(self.next_sweep)
    }

    /// Removes the unfinished pass over the groups from `self` and returns it. If there is none,
    /// returns a new pass if one is due.
    fn take_pass(&mut self, now: MonoMillis) -> Option<ScanPass> {
        if self.pass.is_some() {
            return self.pass.take();
        }
        let expires_offsets = self.next_sweep.is_some_and(|at| at <= now);
        let is_wanted = std::mem::take(&mut self.is_wanted);
        (expires_offsets || is_wanted).then(|| ScanPass {
            expires_offsets,
            dropped: self.dropped.clone(),
            last_finished: None,
            unfinished_group: None,
        })
    }

    fn finish_pass(&mut self, cx: &Cx<'_>, pass: &ScanPass) {
        self.dropped.retain(|name| !pass.dropped.contains(name));
        if pass.expires_offsets {
            let interval = cx.settings.offsets_retention_check_interval;
            self.next_sweep = Some(cx.now.saturating_add(interval));
        }
    }
}

impl Subscriptions {
    fn of(kind: &GroupKind) -> Self {
        let patterns = match kind {
            GroupKind::Consumer(consumer) => consumer.compiled_patterns(),
            GroupKind::Classic(_) | GroupKind::Share(_) => Vec::new(),
        };
        Self {
            subscribed: kind.subscribed_topics(),
            patterns,
        }
    }

    fn contains(&self, topic: &str) -> bool {
        self.subscribed.contains(topic) || self.patterns.iter().any(|it| it.matches(topic))
    }
}

impl Groups {
    /// Runs one bounded step of the background scan over the groups' committed offsets. The scan
    /// removes expired offsets, and moves the offsets of deleted or restored topics to other record
    /// keys. Does nothing if no scan is running or due.
    pub(crate) fn sweep(&mut self, cx: &Cx<'_>) -> Outcomes {
        self.run_scan_step(cx, OFFSETS_PER_SCAN_STEP)
    }

    /// Runs one step of the background scan that moves and expires offsets. The step is shorter
    /// than that of `sweep`.
    pub(in crate::group) fn sweep_briefly(&mut self, cx: &Cx<'_>) -> Outcomes {
        self.run_scan_step(cx, OFFSETS_PER_SHORT_SCAN_STEP)
    }

    /// Whether a background pass over all groups has been requested and has not started yet.
    pub(in crate::group) const fn wants_pass(&self) -> bool {
        self.scan.is_wanted
    }

    /// Takes the collected report of expired offsets as a log message. While a pass over the groups
    /// is running, returns `None` until the report is full, unless `is_last_call` is set.
    pub(crate) fn take_expiry_log_message(&mut self, is_last_call: bool) -> Option<String> {
        let is_time = is_last_call || self.scan.pass.is_none() || self.scan.expiry_log.is_full();
        is_time.then(|| self.scan.expiry_log.take_message())?
    }

    /// When a topic is deleted or restored, a background pass moves its offsets to different record
    /// keys. This method immediately moves the offsets that `request` affects. Otherwise the
    /// request could overwrite or miss an offset that the pass has not reached yet.
    pub(in crate::group) fn relocate_for_request(
        &mut self,
        cx: &Cx<'_>,
        request: &Request,
    ) -> Outcomes {
        let mut outcomes = Outcomes::new();
        let resolver = TopicResolver {
            image: cx.image,
            dropped: &self.scan.dropped,
        };
        if cx.image.deletions().is_empty() && resolver.dropped.is_empty() {
            return outcomes;
        }
        let Some((id, keys)) = offset_keys_written_by(cx, request) else {
            return outcomes;
        };
        let Some(group) = self.all.get_mut(id) else {
            return outcomes;
        };
        for run in keys.chunk_by(|a, b| a.topic == b.topic) {
            let Some(name) = run.first().map(|it| &it.topic) else {
                continue;
            };
            let own = resolver.was_deleted(name).then(|| name.clone());
            for topic in own.into_iter().chain(resolver.former_names(name)) {
                for of in run {
                    let topic = topic.clone();
                    group.move_offset_to_correct_key(
                        id,
                        resolver,
                        &TopicPartition { topic, ..*of },
                        &mut outcomes,
                    );
                }
            }
        }
        outcomes
    }

    fn run_scan_step(&mut self, cx: &Cx<'_>, mut budget: usize) -> Outcomes {
        let mut outcomes = Outcomes::new();
        while budget > 0
            && let Some(mut pass) = self.scan.take_pass(cx.now)
        {
            if self.visit_next_group(cx, &mut pass, &mut budget, &mut outcomes) {
                self.scan.pass = Some(pass);
            } else {
                self.scan.finish_pass(cx, &pass);
                budget -= 1;
            }
        }
        outcomes
    }

    /// Runs one step of the background pass over all groups. The step resumes the unfinished group
    /// if there is one, and otherwise starts the next group. Returns `false` if no group is left.
    fn visit_next_group(
        &mut self,
        cx: &Cx<'_>,
        pass: &mut ScanPass,
        budget: &mut usize,
        outcomes: &mut Outcomes,
    ) -> bool {
        debug_assert!(*budget > 0);
        let first = match (&pass.unfinished_group, &pass.last_finished) {
            (Some(cursor), _) => Bound::Included(&cursor.id),
            (None, Some(id)) => Bound::Excluded(id),
            (None, None) => Bound::Unbounded,
        };
        let mut rest = self.all.range_mut::<GroupId, _>((first, Bound::Unbounded));
        let Some((id, group)) = rest.next() else {
            return false;
        };
        let id = id.clone();
        let unfinished_group = pass
            .unfinished_group
            .take()
            .filter(|cursor| cursor.id == id);
        let mut cursor = unfinished_group.unwrap_or_else(|| OffsetScanCursor {
            id: id.clone(),
            after: None,
            cached_subscriptions: None,
        });
        let outcome_count = outcomes.len();
        let was_kept = group.is_kept_until_expiry_check;
        let mut step = ScanStep {
            cx,
            resolver: TopicResolver {
                image: cx.image,
                dropped: &self.scan.dropped,
            },
            expires_offsets: pass.expires_offsets,
            budget,
            outcomes,
            expiry_log: &mut self.scan.expiry_log,
        };
        if step.remove_members_if_standby(&id, group) && step.scan_offsets(&mut cursor, group) {
            pass.last_finished = Some(id.clone());
        } else {
            pass.unfinished_group = Some(cursor);
        }
        if outcomes.len() > outcome_count || was_kept || group.can_be_dropped() {
            self.on_group_changed(&id);
        }
        true
    }
}

impl ScanStep<'_> {
    fn spend_budget(&mut self, cost: usize) {
        *self.budget = self.budget.saturating_sub(cost.max(1));
    }

    /// If the cluster is a standby, removes as many of the group's members as the work budget
    /// allows. Returns whether budget is left.
    fn remove_members_if_standby(&mut self, id: &GroupId, group: &mut Group) -> bool {
        let is_standby = self.cx.image.mirrors().standby().is_some();
        while is_standby && group.kind.has_members() && *self.budget > 0 {
            let mut fx = Effects::default();
            match &mut group.kind {
                GroupKind::Classic(classic) => classic.remove_all_members(self.cx, &mut fx),
                GroupKind::Consumer(consumer) => consumer.remove_first_member(self.cx, &mut fx),
                GroupKind::Share(share) => share.remove_first_member(&mut fx),
            }
            if !group.kind.has_members() {
                fx.note(format_args!(
                    "all members were removed, because the cluster is a standby"
                ));
            }
            // Set `members_changed_at` now, because the expiry check that follows needs it. The
            // shard would set it only later, when it writes the records.
            group.members_changed_at = Some(self.cx.wall);
            self.outcomes.push((id.clone(), fx));
            self.spend_budget(MEMBER_REMOVAL_COST);
        }
        *self.budget > 0
    }

    /// Scans as many of the group's offsets as the work budget allows, and returns whether it has
    /// reached the last one.
    ///
    /// An offset whose topic was deleted or restored is moved to a new key, or removed. If
    /// `expires_offsets` is set, expired offsets are deleted, and so is a classic or consumer group
    /// that is left without members and offsets.
    fn scan_offsets(&mut self, cursor: &mut OffsetScanCursor, group: &mut Group) -> bool {
        debug_assert!(*self.budget > 0);
        let id = cursor.id.clone();
        if let GroupKind::Share(share) = &mut group.kind {
            let outcome_count = self.outcomes.len();
            share.snapshot_after_downgrade(self.cx.image, self.outcomes);
            let mut fx = Effects::default();
            if self.expires_offsets {
                share.sweep(self.cx.image, &mut fx);
            }
            self.spend_budget(self.outcomes.len() - outcome_count + fx.records.len());
            if !fx.records.is_empty() {
                self.outcomes.push((id, fx));
            }
            return true;
        }
        let after = cursor.after.take();
        let rest = group.offsets.committed_entries_after_key(after.as_ref());
        let mut part: Vec<_> = rest.take(*self.budget + 1).collect();
        let is_done = part.len() <= *self.budget;
        part.truncate(*self.budget);
        cursor.after = part
            .last()
            .filter(|_| !is_done)
            .map(CommittedOffsetEntry::key);
        let last = cursor.after.as_ref();
        let mut to_move = group
            .offsets
            .in_flight_or_pending_between(after.as_ref(), last);
        self.spend_budget(part.len() + to_move.len());
        // A schedule topic that has lost its progress would deliver its finished records again.
        let can_expire = self.expires_offsets && id.as_str() != ottla_metadata::schedules::GROUP;
        let mut in_place = Vec::new();
        for run in part.chunk_by(CommittedOffsetEntry::has_same_topic) {
            let Some(first) = run.first() else {
                continue;
            };
            if !self.has_correct_topic_name_in_key(first) {
                to_move.extend(run.iter().map(CommittedOffsetEntry::key));
            } else if can_expire && !kept::is_deleted_topic_placeholder(first.topic) {
                in_place.extend_from_slice(run);
            }
        }
        let mut expired =
            self.find_expired_offsets(group, &in_place, &mut cursor.cached_subscriptions);
        for of in &to_move {
            group.move_offset_to_correct_key(&id, self.resolver, of, self.outcomes);
        }
        expired.retain(|(of, _)| !group.offsets.is_in_flight_or_pending(of));
        let is_unused = self.expires_offsets && is_done && !group.kind.has_members();
        let is_spent = is_unused && group.offsets.would_be_empty_after_removing(expired.len());
        self.delete_expired_offsets(&id, group, expired);
        if is_spent {
            let tombstones = group.kind.tombstones();
            group.write_records_in_one_batch(&id, tombstones, self.outcomes);
            group.kind = GroupKind::empty_classic(&id);
            group.is_kept_until_expiry_check = false;
        }
        is_done
    }

    fn has_correct_topic_name_in_key(&self, entry: &CommittedOffsetEntry<'_>) -> bool {
        self.resolver
            .correct_topic_name_for_key(entry.topic, entry.topic_hint())
            .as_ref()
            == Some(entry.topic)
    }

    /// Returns the entries of `offsets` that expire now, each with the reason.
    fn find_expired_offsets(
        &self,
        group: &Group,
        offsets: &[CommittedOffsetEntry<'_>],
        cached_subscriptions: &mut Option<Subscriptions>,
    ) -> Vec<(TopicPartition, ExpiryReason)> {
        let context = expiry::OffsetExpiryContext {
            now: self.cx.expiry,
            retention: self.cx.settings.offsets_retention,
            grace: self.cx.settings.offsets_retention_check_interval,
            expiry: group.kind.offset_expiry_rule(),
            has_members: group.kind.has_members(),
            members_changed_at: group.members_changed_at,
        };
        let judged = |cached_subscriptions: Option<&Subscriptions>| -> Vec<_> {
            let verdicts = offsets.iter().filter_map(|entry| {
                let is_subscribed = cached_subscriptions.is_some_and(|it| it.contains(entry.topic));
                let reason = context.expiry_reason(entry.value, is_subscribed)?;
                Some((entry.key(), reason))
            });
            verdicts.collect()
        };
        let suspects = judged(cached_subscriptions.as_ref());
        if suspects.is_empty() || !context.has_members {
            return suspects;
        }
        judged(Some(
            &*cached_subscriptions.insert(Subscriptions::of(&group.kind)),
        ))
    }

    fn delete_expired_offsets(
        &mut self,
        id: &GroupId,
        group: &mut Group,
        expired: Vec<(TopicPartition, ExpiryReason)>,
    ) {
        let mut topics = BTreeMap::<ExpiryReason, BTreeSet<Arc<str>>>::new();
        for (of, reason) in expired {
            topics.entry(reason).or_default().insert(of.topic.clone());
            group.write_records_in_one_batch(id, vec![Fact::Offset(of, None)], self.outcomes);
        }
        for (reason, topics) in topics {
            self.expiry_log.add(id, reason, topics);
        }
    }
}

impl Group {
    /// A committed offset's record key contains a topic name, which can change when the topic is
    /// deleted or restored. If the key `of` is outdated, moves its offset to the correct key.
    /// Removes the offset if the topic is permanently deleted.
    fn move_offset_to_correct_key(
        &mut self,
        id: &GroupId,
        resolver: TopicResolver<'_>,
        of: &TopicPartition,
        outcomes: &mut Outcomes,
    ) {
        let facts = self.offsets.records_to_move_offset(resolver, of);
        self.is_kept_until_expiry_check |= !facts.is_empty();
        self.awaits_transaction |= self.offsets.must_move_offset_after_txn_ends(resolver, of);
        self.write_records_in_one_batch(id, facts, outcomes);
    }

    /// Adds the records for `facts` to `outcomes` as one entry, so that they are appended in the
    /// same batch. Offset records are marked as in flight at once, so that the code that expires
    /// offsets or moves them to another record key sees them before they are committed.
    fn write_records_in_one_batch(
        &mut self,
        id: &GroupId,
        facts: Vec<Fact>,
        outcomes: &mut Outcomes,
    ) {
        if facts.is_empty() {
            return;
        }
        for fact in &facts {
            if let Fact::Offset(of, value) = fact {
                self.offsets
                    .add_in_flight(of, InFlightRecord::Plain(value.clone()));
            }
        }
        let mut fx = Effects::default();
        write_records(id, facts, &mut fx);
        outcomes.push((id.clone(), fx));
    }
}

/// The group and the offset keys of a request to commit, delete or restore individual offsets.
fn offset_keys_written_by<'a>(
    cx: &Cx<'_>,
    request: &'a Request,
) -> Option<(&'a GroupId, Vec<TopicPartition>)> {
    match request {
        Request::CommitOffsets(commit) => {
            let keys = commit.offsets.iter().map(|it| it.of.clone());
            Some((&commit.group, keys.collect()))
        }
        Request::DeleteOffsets(delete) => Some((&delete.group, delete.of.clone())),
        Request::RestorePositions(restore) => {
            let name = cx.image.topics().by_id(restore.topic)?.name();
            let keys = restore.positions.keys().map(|index| TopicPartition {
                topic: name.clone(),
                partition: index.get(),
            });
            Some((&restore.group, keys.collect()))
        }
        _ => None,
    }
}
