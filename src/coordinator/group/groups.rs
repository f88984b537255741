//! Holds all groups of one partition of `__consumer_offsets` with their offsets, and routes each
//! request to its group.
//!
//! - At any time, a group is either a classic, a consumer or a share group. The first join or
//!   commit creates it. A classic or consumer group with neither members nor offsets is deleted by
//!   the next expiry check.
//! - Replaying the log rebuilds the groups as they were written, so a failover only restarts the
//!   members' sessions.

pub(crate) mod footprint;
mod restored;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_config::group::ADDED_PARTITIONS_MEMBER;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_storage::ProducerId;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::classic::{ClassicGroup, Subscribed};
use super::consumer::{self, ConsumerGroup, MayCommit};
use super::effects::{Cx, Effects};
use super::error::GroupError;
use super::kept::{self, TopicIdHint, TopicResolver};
use super::names::GroupId;
use super::offsets::{Expiry, InFlightRecord, Offsets};
use super::record::{Fact, OffsetValue, Record};
use super::request::{
    AskId, CommitOffsets, ConsumerHeartbeat, DeleteOffsets, FetchOffsets, FetchedOffsets,
    Heartbeat, Join, Leave, ListFilter, Listed, Request, Response, Surveyed, Sync, TopicPartition,
};
use super::share::{DescribeShare, FetchShareOffsets, ShareFact, ShareGroup, StoreShare};
use crate::core::deadlines::Deadlines;
use crate::share::Stored;
use scan::BackgroundScan;

/// The maximum number of offsets that one step of a group's deletion removes. A group with more
/// offsets is deleted in several steps.
const OFFSETS_PER_DELETION_STEP: usize = 4096;

/// The part of a group's state that depends on its protocol.
#[derive(Clone, Debug)]
enum GroupKind {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
}

impl GroupKind {
    fn empty_classic(id: &GroupId) -> Self {
        Self::Classic(Box::new(ClassicGroup::new(id.clone())))
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
            Self::Share(group) => group.next_deadline(),
        }
    }

    /// The topics that the members subscribe to, whose committed offsets must be kept. Empty for a
    /// share group, which commits no offsets.
    fn subscribed_topics(&self) -> Subscribed {
        match self {
            Self::Classic(group) => group.subscribed(),
            Self::Share(_) => Subscribed::To(BTreeSet::new()),
            Self::Consumer(group) => {
                let topics = group.subscribed_topics().into_iter();
                Subscribed::To(topics.map(ToString::to_string).collect())
            }
        }
    }

    fn check_delete(&self) -> Result<(), GroupError> {
        match self {
            Self::Classic(group) => group.check_delete(),
            Self::Consumer(group) => group.check_delete(),
            Self::Share(group) => group.check_empty(),
        }
    }

    fn has_members(&self) -> bool {
        self.check_delete().is_err()
    }

    fn offset_expiry_rule(&self) -> Expiry {
        match self {
            Self::Classic(group) => group.offsets_expire(),
            Self::Consumer(group) if group.is_empty() => Expiry::SinceEmpty(None),
            Self::Consumer(_) | Self::Share(_) => Expiry::SinceCommit,
        }
    }

    /// The tombstones that delete the group, apart from its committed offsets.
    fn tombstones(&self) -> Vec<Fact> {
        match self {
            Self::Classic(group) if group.is_forgettable() => Vec::new(),
            Self::Classic(_) => vec![Fact::Classic(None)],
            Self::Consumer(group) => group.tombstones(),
            Self::Share(group) => group.tombstones(),
        }
    }

    fn to_list_groups_entry(&self) -> Listed {
        match self {
            Self::Classic(group) => group.listed(),
            Self::Consumer(group) => group.listed(),
            Self::Share(group) => group.listed(),
        }
    }
}

#[derive(Clone, Debug)]
struct Group {
    kind: GroupKind,
    offsets: Offsets,
    /// Keeps an otherwise empty group until the next expiry check, as Kafka does. Set when the
    /// group's offsets are deleted, by an operator or along with their topic. An operator can thus
    /// delete first the offsets and then the group without an error.
    is_kept_until_expiry_check: bool,
    /// When the group's membership last changed. For an empty consumer group, this is when the last
    /// member left.
    ///
    /// The time comes from the group's last record about its members. It survives a reload, because
    /// compaction keeps the group's last epoch record. If there is no such record, the time at
    /// which the coordinator loaded the group is used.
    members_changed_at: Option<WallMillis>,
    /// The value of `Groups::metadata_changes` when this group was last notified of a change in the
    /// cluster metadata.
    metadata_changes: u64,
    /// The group refuses requests such as joins, heartbeats and offset commits until this time. It
    /// is set during the deletion of a large group, which takes several steps.
    closed_until: MonoMillis,
    /// Set if an offset of a deleted or restored topic must be moved to another record key or
    /// removed, but an open transaction prevents that. The coordinator tries again when a
    /// transaction with offsets in this group ends.
    awaits_transaction: bool,
}

impl Group {
    fn new(id: &GroupId) -> Self {
        Self {
            kind: GroupKind::empty_classic(id),
            offsets: Offsets::default(),
            is_kept_until_expiry_check: false,
            members_changed_at: None,
            metadata_changes: 0,
            closed_until: MonoMillis::ZERO,
            awaits_transaction: false,
        }
    }

    /// Notifies the group if the cluster metadata has changed since the last call. `changes` is the
    /// number of metadata changes so far.
    fn notify_if_metadata_changed(&mut self, changes: u64) {
        if std::mem::replace(&mut self.metadata_changes, changes) == changes {
            return;
        }
        match &mut self.kind {
            GroupKind::Classic(_) => {}
            GroupKind::Consumer(consumer) => consumer.metadata_changed(),
            GroupKind::Share(share) => share.metadata_changed(),
        }
    }

    fn to_group_summary(&self, resolver: TopicResolver<'_>) -> Surveyed {
        let (member_count, epoch) = match &self.kind {
            GroupKind::Classic(group) => group.size_and_epoch(),
            GroupKind::Consumer(group) => group.size_and_epoch(),
            GroupKind::Share(group) => group.size_and_epoch(),
        };
        let offsets = self.offsets.visible_offsets(resolver);
        let offsets = offsets.map(|(of, value)| (of, value.offset));
        Surveyed {
            listed: self.kind.to_list_groups_entry(),
            member_count,
            epoch,
            offsets: match &self.kind {
                GroupKind::Share(share) => share.start_offsets(resolver.image),
                _ => offsets.collect(),
            },
        }
    }

    /// Whether the group can be dropped, because it has no state in memory or in the log. Never
    /// true for a share group.
    fn can_be_dropped(&self) -> bool {
        let is_unwritten = match &self.kind {
            GroupKind::Classic(group) => group.is_forgettable(),
            GroupKind::Consumer(group) => group.is_nothing(),
            GroupKind::Share(_) => false,
        };
        is_unwritten && self.offsets.is_empty() && !self.is_kept_until_expiry_check
    }

    /// Writes tombstones for the group and all its offsets. That includes offsets that are still
    /// being replicated or belong to an open transaction, because their records are already in the
    /// log.
    fn delete(&mut self, id: &GroupId, fx: &mut Effects) {
        write_offset_tombstones(id, self.offsets.all_keys(), fx);
        write_records(id, self.kind.tombstones(), fx);
        self.kind = GroupKind::empty_classic(id);
        self.is_kept_until_expiry_check = false;
        self.closed_until = MonoMillis::ZERO;
    }
}

fn write_records(group: &GroupId, facts: Vec<Fact>, fx: &mut Effects) {
    for fact in facts {
        fx.write(Record {
            group: group.clone(),
            fact,
        });
    }
}

fn write_offset_tombstones(
    group: &GroupId,
    all: impl IntoIterator<Item = TopicPartition>,
    fx: &mut Effects,
) {
    let facts = all.into_iter().map(|of| Fact::Offset(of, None));
    write_records(group, facts.collect(), fx);
}

/// Returns the group id of a membership request, or of a request to commit, fetch or restore
/// offsets. `None` for other requests.
fn requested_group(request: &Request) -> Option<&GroupId> {
    match request {
        Request::Join(it) => Some(&it.group),
        Request::Sync(it) => Some(&it.group),
        Request::Heartbeat(it) => Some(&it.group),
        Request::Leave(it) => Some(&it.group),
        Request::ConsumerHeartbeat(it) => Some(&it.group),
        Request::ShareHeartbeat(it) => Some(&it.group),
        Request::CommitOffsets(it) => Some(&it.group),
        Request::FetchOffsets(it) => Some(&it.group),
        Request::RestorePositions(it) => Some(&it.group),
        _ => None,
    }
}

/// The effects of an event on each group that it concerned.
pub(crate) type Outcomes = Vec<(GroupId, Effects)>;

/// The groups that are stored in one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Groups {
    all: BTreeMap<GroupId, Group>,
    deadlines: Deadlines<GroupId>,
    scan: BackgroundScan,
    /// The number of changes of the cluster metadata so far. Each group remembers the last number
    /// that it has seen, and catches up when it is next used. The coordinator therefore need not
    /// visit every group on each change.
    metadata_changes: u64,
    /// The groups whose size or state may have changed since the last call of
    /// `take_changed_group_ids`.
    touched: BTreeSet<GroupId>,
    /// The groups in which each open transaction has offsets.
    transactions: BTreeMap<ProducerId, BTreeSet<GroupId>>,
}

impl Groups {
    /// The number of groups.
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Applies the next record of the log during a load.
    pub(crate) fn replay(&mut self, record: Record) {
        let Record { group: id, fact } = record;
        self.touched.insert(id.clone());
        let is_gone = matches!(
            fact,
            Fact::Offset(_, None) | Fact::Classic(None) | Fact::ConsumerEpoch(None)
        );
        if is_gone && !self.all.contains_key(&id) {
            return;
        }
        let group = self
            .all
            .entry(id.clone())
            .or_insert_with(|| Group::new(&id));
        match (fact, &mut group.kind) {
            (Fact::Offset(of, value), kind) => {
                // A share group never commits offsets. So this offset was written by an older
                // release, which did not know the share group and let another kind of group use the
                // same id. Discard the share group.
                if value.is_some() && matches!(kind, GroupKind::Share(_)) {
                    *kind = GroupKind::empty_classic(&id);
                }
                group.offsets.apply_non_transactional_record(&of, value);
            }
            (Fact::Classic(Some(value)), kind) => {
                *kind = GroupKind::Classic(Box::new(ClassicGroup::restored(id.clone(), value)));
            }
            (Fact::Classic(None), kind @ GroupKind::Classic(_))
            | (Fact::Share(ShareFact::Group(None)), kind @ GroupKind::Share(_))
            | (Fact::ConsumerEpoch(None), kind @ GroupKind::Consumer(_)) => {
                *kind = GroupKind::empty_classic(&id);
            }
            (Fact::Classic(None), GroupKind::Consumer(_)) => {}
            (Fact::Share(fact), GroupKind::Share(share)) => share.replay(fact),
            (Fact::Share(fact), kind) => {
                if fact.is_set() {
                    let mut share = ShareGroup::new(id.clone());
                    share.replay(fact);
                    *kind = GroupKind::Share(Box::new(share));
                }
            }
            (fact, GroupKind::Consumer(consumer)) => consumer.replay(fact),
            (fact, kind) => {
                if fact.is_set() {
                    let mut consumer = ConsumerGroup::new(id.clone());
                    consumer.replay(fact);
                    *kind = GroupKind::Consumer(Box::new(consumer));
                }
            }
        }
        if group.can_be_dropped() {
            self.all.remove(&id);
        }
    }

    /// Records when the group's membership last changed. `at` is the timestamp of the log record
    /// that holds the change. Called when that record is written or replayed.
    pub(super) fn set_members_changed_at(&mut self, id: &GroupId, at: WallMillis) {
        if let Some(group) = self.all.get_mut(id) {
            group.members_changed_at = Some(at);
        }
    }

    /// Applies an offset that `producer` has committed inside a transaction. Called when the
    /// offset's record is replayed, or has just been committed in the log. The offset stays pending
    /// until the transaction's commit or abort marker is applied.
    pub(crate) fn add_pending(&mut self, producer: ProducerId, record: Record) {
        let Record {
            group: id,
            fact: Fact::Offset(of, Some(value)),
        } = record
        else {
            return;
        };
        let group = self
            .all
            .entry(id.clone())
            .or_insert_with(|| Group::new(&id));
        group.offsets.remove_in_flight(&of, true);
        group.offsets.set_pending_txn_offset(of, producer, value);
        self.touched.insert(id.clone());
        self.transactions.entry(producer).or_default().insert(id);
    }

    /// Commits or aborts the producer's pending offsets, once the transaction's marker is
    /// replicated.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) {
        for id in self.transactions.remove(&producer).into_iter().flatten() {
            if let Some(group) = self.all.get_mut(&id) {
                group.offsets.end_transaction(producer, is_commit);
                self.scan.is_wanted |= std::mem::take(&mut group.awaits_transaction);
                self.on_group_changed(&id);
            }
        }
    }

    /// Starts the members' sessions and the expiry checks, once the log is replayed.
    pub(crate) fn start(&mut self, cx: &Cx<'_>) -> Outcomes {
        let interval = cx.settings.offsets_retention_check_interval;
        self.scan.next_sweep = Some(cx.now.saturating_add(interval));
        self.scan.is_wanted = true;
        let mut outcomes = Outcomes::new();
        for (id, group) in &mut self.all {
            let mut fx = Effects::default();
            group.members_changed_at.get_or_insert(cx.wall);
            match &mut group.kind {
                GroupKind::Classic(classic) => classic.start(cx, &mut fx),
                GroupKind::Consumer(consumer) => consumer.start(cx),
                GroupKind::Share(share) => share.start(cx),
            }
            if group.kind.has_members() || !fx.records.is_empty() {
                outcomes.push((id.clone(), fx));
            }
        }
        // If all members of a consumer group use the classic protocol, downgrade it to a classic
        // group. The previous coordinator may have left such a group behind, because its migration
        // policy forbade the downgrade.
        for (id, fx) in &mut outcomes {
            self.downgrade_if_eligible(cx, id, fx);
        }
        self.track_outcomes(outcomes)
    }

    /// Handles a request. For `List`, `Survey` and `SurveyGroups`, which concern several groups,
    /// the returned group id is empty.
    pub(crate) fn ask(&mut self, cx: &Cx<'_>, ask: AskId, request: Request) -> Outcomes {
        let mut fx = Effects::default();
        if let Some(id) = requested_group(&request)
            && let Some(group) = self.all.get_mut(id)
        {
            if cx.now < group.closed_until {
                fx.answer(ask, request.refused(GroupError::NotAvailable));
                return vec![(id.clone(), fx)];
            }
            group.notify_if_metadata_changed(self.metadata_changes);
        }
        let id = match request {
            Request::Join(join) => {
                self.join(cx, ask, &join, &mut fx);
                join.group
            }
            Request::Sync(sync) => self.sync(cx, ask, sync, &mut fx),
            Request::Heartbeat(heartbeat) => self.heartbeat(cx, ask, heartbeat, &mut fx),
            Request::Leave(leave) => self.leave(cx, ask, leave, &mut fx),
            Request::ConsumerHeartbeat(heartbeat) => {
                self.consumer_heartbeat(cx, ask, heartbeat, &mut fx)
            }
            Request::CommitOffsets(commit) => {
                let id = commit.group.clone();
                let is_in_transaction = commit.transaction.is_some();
                let answer = self.commit_offsets(cx, commit, &mut fx);
                fx.answer(ask, Response::CommitOffsets(answer));
                return self.track_outcomes_with(vec![(id, fx)], is_in_transaction);
            }
            Request::FetchOffsets(fetch) => {
                fx.answer(
                    ask,
                    Response::FetchOffsets(self.fetch_offsets(cx.image, &fetch)),
                );
                fetch.group
            }
            Request::DeleteOffsets(delete) => {
                let answer = self.delete_offsets(&delete, &mut fx);
                fx.answer(ask, Response::DeleteOffsets(answer));
                delete.group
            }
            Request::DeleteGroup(id) => {
                let answer = self.delete(&id, &mut fx);
                fx.answer(ask, Response::DeleteGroup(answer));
                id
            }
            Request::Describe(id) => {
                let described = match self.all.get(&id).map(|group| &group.kind) {
                    Some(GroupKind::Classic(classic)) => Ok(classic.describe()),
                    Some(_) => Err(GroupError::NotOfKind("classic")),
                    None => Err(GroupError::GroupIdNotFound),
                };
                fx.answer(ask, Response::Describe(described));
                id
            }
            Request::DescribeConsumer(id) => {
                let described = match self.all.get(&id).map(|group| &group.kind) {
                    Some(GroupKind::Consumer(consumer)) => Ok(consumer.describe(cx.settings)),
                    Some(_) => Err(GroupError::NotOfKind("consumer")),
                    None => Err(GroupError::GroupIdNotFound),
                };
                fx.answer(ask, Response::DescribeConsumer(described));
                id
            }
            Request::ShareHeartbeat(heartbeat) => {
                let id = heartbeat.group.clone();
                let share = self.share_group_mut(&id, heartbeat.epoch == 0);
                let answer = share.and_then(|share| share.heartbeat(cx, heartbeat, &mut fx));
                fx.answer(ask, Response::ShareHeartbeat(answer));
                id
            }
            Request::DescribeShare(DescribeShare(id)) => {
                let answer = self
                    .share_group_mut(&id, false)
                    .map(|share| share.describe());
                fx.answer(ask, Response::DescribeShare(answer));
                id
            }
            Request::FetchShareOffsets(FetchShareOffsets(id)) => {
                let offsets = self
                    .share_group_mut(&id, false)
                    .map(|share| share.offsets(cx.image));
                fx.answer(
                    ask,
                    Response::FetchShareOffsets(Ok(offsets.unwrap_or_default())),
                );
                id
            }
            Request::AlterShareOffsets(alter) => {
                let id = alter.group.clone();
                let share = self.share_group_mut(&id, true);
                let answer = share.and_then(|share| share.alter(cx.image, alter, &mut fx));
                fx.answer(ask, Response::AlterShareOffsets(answer));
                id
            }
            Request::DeleteShareOffsets(delete) => {
                let answer = self
                    .share_group_mut(&delete.group, false)
                    .and_then(|share| {
                        share.check_empty()?;
                        Ok(share.delete_progress(&|id| delete.topics.contains(&id), &mut fx))
                    });
                fx.answer(ask, Response::DeleteShareOffsets(answer));
                delete.group
            }
            Request::StoreShare(store) => {
                let id = store.group.clone();
                let answer = self.handle_share_progress(cx.image, store, &mut fx);
                fx.answer(ask, Response::StoreShare(answer));
                id
            }
            Request::RestorePositions(restore) => {
                let answer = self.restore_positions(cx, &restore, &mut fx);
                fx.answer(ask, Response::RestorePositions(answer));
                restore.group
            }
            Request::List(filter) => {
                fx.answer(ask, Response::List(Ok(self.list(&filter))));
                GroupId::from("")
            }
            Request::Survey(_) => {
                let all = self
                    .all
                    .values()
                    .map(|group| group.to_group_summary(self.topic_resolver(cx.image)));
                fx.answer(ask, Response::Survey(Ok(all.collect())));
                GroupId::from("")
            }
            Request::SurveyGroups(wanted) => {
                let found = wanted.0.iter().filter_map(|id| self.all.get(id));
                let surveyed =
                    found.map(|group| group.to_group_summary(self.topic_resolver(cx.image)));
                fx.answer(ask, Response::SurveyGroups(Ok(surveyed.collect())));
                GroupId::from("")
            }
            Request::TakeCensus(_) => unreachable!("the machine ranks the groups"),
            Request::EndTransaction(_) => unreachable!("the shard writes markers"),
        };
        self.track_outcomes(vec![(id, fx)])
    }

    /// Handles the due timers of one group. Returns `None` if no group has a due timer.
    pub(crate) fn tick(&mut self, cx: &Cx<'_>) -> Option<(GroupId, Effects)> {
        let id = self.deadlines.pop_due(cx.now)?;
        if let Some(group) = self.all.get_mut(&id) {
            group.notify_if_metadata_changed(self.metadata_changes);
        }
        let mut fx = Effects::default();
        match self.all.get_mut(&id).map(|group| &mut group.kind) {
            Some(GroupKind::Classic(classic)) => classic.tick(cx, &mut fx),
            Some(GroupKind::Consumer(consumer)) => consumer.tick(cx, &mut fx),
            Some(GroupKind::Share(share)) => share.tick(cx, &mut fx),
            None => {}
        }
        self.downgrade_if_eligible(cx, &id, &mut fx);
        self.track_outcomes(vec![(id, fx)]).pop()
    }

    /// When [`Groups::tick`] or [`Groups::sweep`] has something to do.
    pub(crate) fn next_deadline(&self) -> Option<MonoMillis> {
        let both = [self.next_group_deadline(), self.scan.next_deadline()];
        both.into_iter().flatten().min()
    }

    /// The next time at which [`Groups::tick`] has work to do for a group.
    pub(super) fn next_group_deadline(&self) -> Option<MonoMillis> {
        self.deadlines.next()
    }

    /// Records a change of the cluster's metadata. `deleted` lists the topics that the change
    /// deleted. It has names rather than ids, because committed offsets are keyed by topic name.
    ///
    /// This visits no group and returns no outcomes. [`Groups::sweep`] later moves or removes the
    /// affected offsets.
    pub(crate) fn metadata_changed(
        &mut self,
        image: &MetadataImage,
        deleted: &[Arc<str>],
    ) -> Outcomes {
        self.metadata_changes += 1;
        let is_traceless = |name: &&Arc<str>| kept::last_deleted_topic_named(image, name).is_none();
        let dropped = deleted
            .iter()
            .filter(|name| !kept::is_deleted_topic_placeholder(name));
        self.scan
            .dropped
            .extend(dropped.filter(is_traceless).cloned());
        self.scan.is_wanted |= !deleted.is_empty()
            || image.mirrors().standby().is_some()
            || image.needs_upgrade_for(Feature::ShareRetries);
        Outcomes::new()
    }

    fn topic_resolver<'a>(&'a self, image: &'a MetadataImage) -> TopicResolver<'a> {
        let dropped = &self.scan.dropped;
        TopicResolver { image, dropped }
    }

    /// Applies a non-transactional offset record that has just been committed in the log.
    pub(crate) fn committed(&mut self, record: Record) {
        let Record { group: id, fact } = record;
        if let (Fact::Offset(of, value), Some(group)) = (fact, self.all.get_mut(&id)) {
            group.offsets.remove_in_flight(&of, false);
            group.offsets.apply_non_transactional_record(&of, value);
            self.on_group_changed(&id);
        }
    }

    /// Discards a transactional offset record that the log has refused.
    pub(crate) fn refused(&mut self, record: &Record) {
        if let (Fact::Offset(of, _), Some(group)) = (&record.fact, self.all.get_mut(&record.group))
        {
            group.offsets.remove_in_flight(of, true);
            self.on_group_changed(&record.group);
        }
    }

    /// Whether the group has offset records that are not committed in the log yet.
    pub(crate) fn is_committing(&self, group: &GroupId) -> bool {
        self.all
            .get(group)
            .is_some_and(|group| group.offsets.has_in_flight_records())
    }

    /// Tracks the offset records in `outcomes` as in flight until they are committed, and updates
    /// each group's deadline.
    fn track_outcomes(&mut self, outcomes: Outcomes) -> Outcomes {
        self.track_outcomes_with(outcomes, false)
    }

    /// Like `track_outcomes`, for offset records that may be part of a transaction.
    fn track_outcomes_with(&mut self, outcomes: Outcomes, is_in_transaction: bool) -> Outcomes {
        for record in outcomes.iter().flat_map(|(_, fx)| &fx.records) {
            if let (Fact::Offset(of, value), Some(group)) =
                (&record.fact, self.all.get_mut(&record.group))
            {
                let written = if is_in_transaction {
                    InFlightRecord::InTransaction(
                        value.as_ref().map_or(TopicIdHint::Unknown, TopicIdHint::of),
                    )
                } else {
                    InFlightRecord::Plain(value.clone())
                };
                group.offsets.add_in_flight(of, written);
            }
        }
        for (id, _) in &outcomes {
            self.on_group_changed(id);
        }
        outcomes
    }

    /// Updates the group's deadline after a change, or drops the group if it has no state left.
    fn on_group_changed(&mut self, id: &GroupId) {
        self.touched.insert(id.clone());
        let Some(group) = self.all.get(id) else {
            return self.deadlines.cancel(id);
        };
        if group.can_be_dropped() {
            self.all.remove(id);
            self.deadlines.cancel(id);
        } else {
            let next = group.kind.next_deadline();
            self.deadlines.put(id.clone(), next);
        }
    }

    fn join(&mut self, cx: &Cx<'_>, ask: AskId, join: &Join, fx: &mut Effects) {
        let id = &join.group;
        let bounds = cx.settings.session_timeout_min..=cx.settings.session_timeout_max;
        if !bounds.contains(&join.session_timeout) {
            return fx.answer(ask, Response::Join(Err(GroupError::InvalidSessionTimeout)));
        }
        if !self.all.contains_key(id) && !join.member.is_empty() {
            return fx.answer(ask, Response::Join(Err(GroupError::UnknownMemberId)));
        }
        let group = self.all.entry(id.clone()).or_insert_with(|| Group::new(id));
        if let GroupKind::Consumer(consumer) = &group.kind
            && consumer.is_empty()
        {
            write_records(id, consumer.tombstones(), fx);
            group.kind = GroupKind::empty_classic(id);
            // The empty consumer group has just been deleted. Write the record of an empty classic
            // group in its place, in case the join never completes. Without a group record, the
            // offsets' retention period would run from their commit, not from when the group became
            // empty.
            if !group.offsets.is_empty() {
                let members = Vec::new();
                let empty =
                    ClassicGroup::of_members(cx, id.clone(), 0, members, |_, _| Bytes::new(), fx);
                group.kind = GroupKind::Classic(Box::new(empty));
            }
        }
        match &mut group.kind {
            GroupKind::Classic(classic) => classic.join(cx, ask, join, fx),
            GroupKind::Consumer(consumer) => consumer.join(cx, ask, join, fx),
            GroupKind::Share(_) => {
                let error =
                    GroupError::NotAdmitted(Box::new(GroupError::InconsistentGroupProtocol));
                fx.answer(ask, Response::Join(Err(error)));
            }
        }
        // The joining classic member may have replaced the last member that used the consumer
        // protocol (KIP-848).
        self.downgrade_if_eligible(cx, id, fx);
    }

    fn sync(&mut self, cx: &Cx<'_>, ask: AskId, sync: Sync, fx: &mut Effects) -> GroupId {
        match self.all.get_mut(&sync.group).map(|group| &mut group.kind) {
            Some(GroupKind::Classic(classic)) => classic.sync(cx, ask, &sync, fx),
            Some(GroupKind::Consumer(consumer)) => consumer.sync(cx, ask, &sync, fx),
            Some(GroupKind::Share(_)) | None => {
                fx.answer(ask, Response::Sync(Err(GroupError::UnknownMemberId)));
            }
        }
        sync.group
    }

    fn heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: Heartbeat,
        fx: &mut Effects,
    ) -> GroupId {
        let group = self.all.get_mut(&heartbeat.group);
        match group.map(|group| &mut group.kind) {
            Some(GroupKind::Classic(classic)) => classic.heartbeat(cx, ask, &heartbeat, fx),
            Some(GroupKind::Consumer(consumer)) => {
                consumer.classic_heartbeat(cx, ask, &heartbeat, fx);
            }
            Some(GroupKind::Share(_)) | None => {
                fx.answer(ask, Response::Heartbeat(Err(GroupError::UnknownMemberId)));
            }
        }
        heartbeat.group
    }

    fn leave(&mut self, cx: &Cx<'_>, ask: AskId, leave: Leave, fx: &mut Effects) -> GroupId {
        match self.all.get_mut(&leave.group).map(|group| &mut group.kind) {
            Some(GroupKind::Classic(classic)) => classic.leave(cx, ask, &leave, fx),
            Some(GroupKind::Consumer(consumer)) => consumer.classic_leave(cx, ask, &leave, fx),
            Some(GroupKind::Share(_)) | None => {
                let unknown = leave.members.iter();
                let unknown = unknown.map(|_| Err(GroupError::UnknownMemberId));
                fx.answer(ask, Response::Leave(Ok(unknown.collect())));
            }
        }
        self.downgrade_if_eligible(cx, &leave.group, fx);
        leave.group
    }

    fn consumer_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: ConsumerHeartbeat,
        fx: &mut Effects,
    ) -> GroupId {
        match self.consumer_group_for_heartbeat(cx, &heartbeat, fx) {
            Ok(consumer) => consumer.heartbeat(cx, ask, &heartbeat, fx),
            Err(error) => fx.answer(ask, Response::ConsumerHeartbeat(Err(error))),
        }
        self.downgrade_if_eligible(cx, &heartbeat.group, fx);
        heartbeat.group
    }

    /// Returns the consumer group for a heartbeat. For a joining member, this creates the group or
    /// upgrades a classic group if necessary.
    fn consumer_group_for_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        heartbeat: &ConsumerHeartbeat,
        fx: &mut Effects,
    ) -> Result<&mut ConsumerGroup, GroupError> {
        consumer::check(heartbeat, cx.settings)?;
        let id = &heartbeat.group;
        if heartbeat.epoch != 0 && !self.all.contains_key(id) {
            return Err(GroupError::GroupIdNotFound);
        }
        let group = self.all.entry(id.clone()).or_insert_with(|| Group::new(id));
        if let GroupKind::Classic(classic) = &group.kind {
            if heartbeat.epoch != 0 {
                return Err(GroupError::NotOfKind("consumer"));
            }
            classic.check_upgrade_size(cx)?;
            consumer::check_upgrade(&classic.value(), heartbeat, cx)?;
        }
        let upgraded = match std::mem::replace(&mut group.kind, GroupKind::empty_classic(id)) {
            GroupKind::Consumer(consumer) => consumer,
            share @ GroupKind::Share(_) => {
                group.kind = share;
                return Err(GroupError::NotOfKind("consumer"));
            }
            // Upgrade the classic group. Its generation becomes the group epoch. This arm also
            // matches a group that has lost its last member but has not reached the state `Empty`
            // yet.
            GroupKind::Classic(classic) if !classic.is_empty() => {
                Box::new(ConsumerGroup::of_classic(cx, id.clone(), *classic, fx))
            }
            empty @ GroupKind::Classic(_) => {
                write_records(id, empty.tombstones(), fx);
                Box::new(ConsumerGroup::create(id.clone(), fx))
            }
        };
        group.kind = GroupKind::Consumer(upgraded);
        match &mut group.kind {
            GroupKind::Consumer(consumer) => Ok(consumer),
            GroupKind::Classic(_) | GroupKind::Share(_) => Err(GroupError::NotOfKind("consumer")),
        }
    }

    /// Returns the share group with this id, and creates it if the id is unused and `may_create` is
    /// set. Fails for another kind of group.
    fn share_group_mut(
        &mut self,
        id: &GroupId,
        may_create: bool,
    ) -> Result<&mut ShareGroup, GroupError> {
        if may_create && !self.all.contains_key(id) {
            let kind = GroupKind::Share(Box::new(ShareGroup::new(id.clone())));
            self.all.insert(
                id.clone(),
                Group {
                    kind,
                    ..Group::new(id)
                },
            );
        }
        match self.all.get_mut(id).map(|group| &mut group.kind) {
            Some(GroupKind::Share(share)) => Ok(share),
            Some(_) => Err(GroupError::NotOfKind("share")),
            None => Err(GroupError::GroupIdNotFound),
        }
    }

    /// Loads or saves a share group's progress in one partition.
    fn handle_share_progress(
        &mut self,
        image: &MetadataImage,
        store: StoreShare,
        fx: &mut Effects,
    ) -> Result<Stored, GroupError> {
        let StoreShare { group, of, state } = store;
        let is_save = state.progress.is_some();
        let answer = self
            .share_group_mut(&group, false)
            .and_then(|share| share.store(image, of, state, fx));
        // If a request to save progress is refused, write a record that changes nothing. The
        // response waits for that record to be committed, so only the current coordinator can send
        // the refusal. A deposed coordinator must not send it, because it makes the partition
        // leader drop its record locks.
        if is_save && answer.is_err() {
            if let Ok(share) = self.share_group_mut(&group, false)
                && let Some(stored) = share.last_written_state(of)
            {
                share.write_state(image, of, &stored, fx);
            } else {
                write_records(
                    &group,
                    vec![Fact::Share(ShareFact::Partition(of, None))],
                    fx,
                );
            }
        }
        answer
    }

    /// Converts a consumer group to a classic group if only classic members remain and the settings
    /// allow it.
    fn downgrade_if_eligible(&mut self, cx: &Cx<'_>, id: &GroupId, fx: &mut Effects) {
        let Some(group) = self.all.get_mut(id) else {
            return;
        };
        let is_due = match &group.kind {
            GroupKind::Consumer(consumer) => consumer.is_to_be_classic(cx.settings),
            GroupKind::Classic(_) | GroupKind::Share(_) => false,
        };
        if is_due
            && let GroupKind::Consumer(consumer) =
                std::mem::replace(&mut group.kind, GroupKind::empty_classic(id))
        {
            group.kind = GroupKind::Classic(Box::new(consumer.into_classic(cx, fx)));
        }
    }

    fn commit_offsets(
        &mut self,
        cx: &Cx<'_>,
        commit: CommitOffsets,
        fx: &mut Effects,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let id = commit.group;
        let starts_added =
            commit.by.member.as_str() == ADDED_PARTITIONS_MEMBER && commit.by.generation < 0;
        if !self.all.contains_key(&id) && (commit.by.generation >= 0 || starts_added) {
            return Err(if commit.knows_unknown_group {
                GroupError::GroupIdNotFound
            } else {
                GroupError::IllegalGeneration
            });
        }
        let group = self
            .all
            .entry(id.clone())
            .or_insert_with(|| Group::new(&id));
        let is_in_transaction = commit.transaction.is_some();
        let may_commit = match &mut group.kind {
            GroupKind::Share(_) => return Err(GroupError::NotOfKind("consumer")),
            _ if starts_added && !is_in_transaction => MayCommit::All,
            // A producer from before KIP-447 sends no member id or generation, so there is nothing
            // to check here. Only its producer epoch can fence it.
            _ if is_in_transaction && commit.by.is_anonymous() => MayCommit::All,
            GroupKind::Classic(classic) if is_in_transaction => {
                classic.check_generation(&commit.by)?;
                MayCommit::All
            }
            GroupKind::Classic(classic) => {
                classic.check_commit(cx, &commit.by)?;
                MayCommit::All
            }
            GroupKind::Consumer(consumer) => {
                let knows_epochs = commit.knows_unknown_group || is_in_transaction;
                consumer.check_commit(&commit.by, knows_epochs)?
            }
        };
        let expires_at = commit.retention.map(|wait| cx.wall.saturating_add(wait));
        let resolver = TopicResolver {
            image: cx.image,
            dropped: &self.scan.dropped,
        };
        let noted = commit.offsets.into_iter().map(|new| {
            if exceeds_utf16_length(&new.metadata, cx.settings.offset_metadata_bytes_max)
                && id.as_str() != ottla_metadata::schedules::GROUP
            {
                return Err(GroupError::OffsetMetadataTooLarge);
            }
            let topic = cx.image.topics().by_name(&new.of.topic).map(|t| t.id());
            // The topic existed when the request handler checked it, but is deleted in the
            // coordinator's metadata. Make the client retry, because the offset could belong either
            // to the deleted topic or to a new topic with the same name.
            if topic.is_none() && resolver.was_deleted(&new.of.topic) {
                return Err(GroupError::NotAvailable);
            }
            may_commit.check(topic, new.of.partition)?;
            if starts_added && new.offset != 0 {
                return Err(GroupError::InvalidRequest(
                    "an added partition starts at offset 0",
                ));
            }
            // `starts_added` marks a commit that only sets the initial offset, 0, for a partition
            // that was added to its topic. Skip it if a member may already have committed an
            // offset.
            if starts_added && group.offsets.may_have_offset(&new.of) {
                return Ok(());
            }
            let value = OffsetValue {
                offset: new.offset,
                leader_epoch: new.leader_epoch,
                metadata: new.metadata,
                committed_at: cx.wall,
                expires_at,
                topic,
            };
            fx.write(Record {
                group: id.clone(),
                fact: Fact::Offset(new.of, Some(value)),
            });
            Ok(())
        });
        Ok(noted.collect())
    }

    fn fetch_offsets(
        &self,
        image: &MetadataImage,
        fetch: &FetchOffsets,
    ) -> Result<FetchedOffsets, GroupError> {
        let group = self.all.get(&fetch.group);
        if let (Some(by), Some(GroupKind::Consumer(consumer))) =
            (&fetch.by, group.map(|it| &it.kind))
        {
            consumer.check_fetch(by)?;
        }
        let none = Offsets::default();
        let known = group.map_or(&none, |it| &it.offsets);
        let mut offsets = known.fetch(
            self.topic_resolver(image),
            fetch.of.as_deref(),
            fetch.require_stable,
        );
        // While a topic is being restored from a backup, make consumers retry. Consumers list the
        // partitions whose offsets they want. A request for all offsets comes from an admin tool,
        // and is answered at once.
        if fetch.of.is_some() {
            restored::defer_fetch_during_restore(image, &mut offsets, fetch.require_stable)?;
        }
        Ok(FetchedOffsets { offsets })
    }

    fn delete_offsets(
        &mut self,
        delete: &DeleteOffsets,
        fx: &mut Effects,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let group = self.all.get_mut(&delete.group);
        let group = group.ok_or(GroupError::GroupIdNotFound)?;
        match &group.kind {
            GroupKind::Classic(classic) => classic.check_delete_offsets()?,
            GroupKind::Consumer(_) => {}
            GroupKind::Share(_) => return Err(GroupError::NotOfKind("consumer")),
        }
        let subscribed = group.kind.subscribed_topics();
        let mut forgotten = BTreeSet::new();
        let deleted = delete.of.iter().map(|of| {
            if subscribed.contains(&of.topic) {
                return Err(GroupError::GroupSubscribedToTopic);
            }
            if group.offsets.contains_partition(of) {
                forgotten.insert(of.clone());
            }
            Ok(())
        });
        let deleted = deleted.collect();
        group.is_kept_until_expiry_check |= !forgotten.is_empty();
        write_offset_tombstones(&delete.group, forgotten, fx);
        Ok(deleted)
    }

    fn delete(&mut self, id: &GroupId, fx: &mut Effects) -> Result<(), GroupError> {
        let group = self.all.get_mut(id).ok_or(GroupError::GroupIdNotFound)?;
        group.kind.check_delete()?;
        group.delete(id, fx);
        Ok(())
    }

    /// Runs one step of deleting a large group: deletes `OFFSETS_PER_DELETION_STEP` offsets.
    /// Returns `None` if the group does not exist, has members, or is small enough to delete in one
    /// step. [`Self::delete`] handles those cases.
    pub(super) fn run_deletion_step(&mut self, cx: &Cx<'_>, id: &GroupId) -> Option<Outcomes> {
        let group = self.all.get_mut(id)?;
        if group.kind.has_members() || group.offsets.committed_count() <= OFFSETS_PER_DELETION_STEP
        {
            return None;
        }
        let mut fx = Effects::default();
        let part = group
            .offsets
            .committed_entries_after_key(None)
            .take(OFFSETS_PER_DELETION_STEP);
        write_offset_tombstones(id, part.map(|it| it.key()), &mut fx);
        // Refuse joins, commits and fetches during the deletion. If these tombstones are not
        // committed in time, the deletion is abandoned and the group reopens.
        group.closed_until = cx.now.saturating_add(cx.settings.commit_timeout);
        Some(self.track_outcomes(vec![(id.clone(), fx)]))
    }

    /// The groups that pass the filter.
    pub(super) fn list(&self, filter: &ListFilter) -> Vec<Listed> {
        let is_in = |set: &BTreeSet<String>, name: &str| {
            set.is_empty() || set.contains(&name.to_ascii_lowercase())
        };
        let all = self
            .all
            .values()
            .map(|group| group.kind.to_list_groups_entry());
        all.filter(|one| is_in(&filter.states, one.state) && is_in(&filter.types, one.kind))
            .collect()
    }
}

/// Whether the text is longer than `max` UTF-16 code units, which is how Kafka measures it.
fn exceeds_utf16_length(text: &str, max: usize) -> bool {
    text.len() > max && text.encode_utf16().count() > max
}
