//! All groups of one partition of `__consumer_offsets`: which group is asked, and how far each has come.
//!
//! - A group is of one kind at a time. It is there as soon as somebody joins it or commits for it, and goes with a
//!   tombstone when it has neither members nor offsets.
//! - What is replayed is what was written: a group after a move is the group before it, with fresh sessions.

pub(crate) mod footprint;
mod restored;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ottla_metadata::{MetadataImage, TopicId};
use ottla_storage::ProducerId;
use ottla_storage::time::MonoMillis;

use super::classic::{ClassicGroup, Subscribed};
use super::consumer::{self, ConsumerGroup, MayCommit};
use super::effects::{Cx, Effects};
use super::error::GroupError;
use super::kept;
use super::names::GroupId;
use super::offsets::{Expiry, Offsets, Written};
use super::record::{Fact, OffsetValue, Record};
use super::request::{
    AskId, CommitOffsets, ConsumerHeartbeat, DeleteOffsets, FetchOffsets, FetchedOffsets,
    Heartbeat, Join, Leave, ListFilter, Listed, Request, Response, Surveyed, Sync, TopicPartition,
};
use super::share::{DescribeShare, FetchShareOffsets, ShareFact, ShareGroup, StoreShare};
use crate::core::deadlines::Deadlines;
use crate::share::Stored;

/// Groups whose offsets are looked through before something else may have its turn.
const SWEEP_COUNT: usize = 256;

/// A group's members, in the words of its protocol.
#[derive(Clone, Debug)]
enum Kind {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
}

impl Kind {
    fn none(id: &GroupId) -> Self {
        Self::Classic(Box::new(ClassicGroup::new(id.clone())))
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
            Self::Share(group) => group.next_deadline(),
        }
    }

    /// What the members are subscribed to.
    fn subscribed(&self) -> Subscribed {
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

    fn offsets_expire(&self) -> Expiry {
        match self {
            Self::Classic(group) => group.offsets_expire(),
            Self::Consumer(_) | Self::Share(_) => Expiry::SinceCommit,
        }
    }

    /// What makes the log forget the group.
    fn tombstones(&self) -> Vec<Fact> {
        match self {
            Self::Classic(group) if group.is_forgettable() => Vec::new(),
            Self::Classic(_) => vec![Fact::Classic(None)],
            Self::Consumer(group) => group.tombstones(),
            Self::Share(group) => group.tombstones(),
        }
    }

    fn listed(&self) -> Listed {
        match self {
            Self::Classic(group) => group.listed(),
            Self::Consumer(group) => group.listed(),
            Self::Share(group) => group.listed(),
        }
    }
}

#[derive(Clone, Debug)]
struct Group {
    kind: Kind,
    offsets: Offsets,
    /// Its offsets were deleted by hand, or with their topic: as in Kafka it is there until the next sweep, so that whoever
    /// deletes the offsets first and the group after finds it.
    is_kept: bool,
}

impl Group {
    fn new(id: &GroupId) -> Self {
        Self {
            kind: Kind::none(id),
            offsets: Offsets::default(),
            is_kept: false,
        }
    }

    fn surveyed(&self, image: &MetadataImage) -> Surveyed {
        let (member_count, epoch) = match &self.kind {
            Kind::Classic(group) => group.size_and_epoch(),
            Kind::Consumer(group) => group.size_and_epoch(),
            Kind::Share(group) => group.size_and_epoch(),
        };
        let offsets = self.offsets.all_shown(image);
        let offsets = offsets.map(|(of, value)| (of, value.offset));
        Surveyed {
            listed: self.kind.listed(),
            member_count,
            epoch,
            offsets: match &self.kind {
                Kind::Share(share) => share.start_offsets(image),
                _ => offsets.collect(),
            },
        }
    }

    /// Whether nothing is lost with it, here or in the log.
    fn is_nothing(&self) -> bool {
        let is_unwritten = match &self.kind {
            Kind::Classic(group) => group.is_forgettable(),
            Kind::Consumer(group) => group.is_nothing(),
            Kind::Share(_) => false,
        };
        is_unwritten && self.offsets.is_empty() && !self.is_kept
    }

    /// Forgets members and offsets; what is on its way comes before.
    fn delete(&mut self, id: &GroupId, fx: &mut Effects) {
        forget(id, self.offsets.all(), fx);
        write_all(id, self.kind.tombstones(), fx);
        self.kind = Kind::none(id);
        self.is_kept = false;
    }
}

fn write_all(group: &GroupId, facts: Vec<Fact>, fx: &mut Effects) {
    for fact in facts {
        fx.write(Record {
            group: group.clone(),
            fact,
        });
    }
}

fn forget(group: &GroupId, all: impl IntoIterator<Item = TopicPartition>, fx: &mut Effects) {
    let facts = all.into_iter().map(|of| Fact::Offset(of, None));
    write_all(group, facts.collect(), fx);
}

/// What came of an event, for each group that it concerned.
pub type Outcomes = Vec<(GroupId, Effects)>;

/// The groups of one partition.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    all: BTreeMap<GroupId, Group>,
    deadlines: Deadlines<GroupId>,
    sweep: Sweep,
    /// The groups whose footprint may have changed.
    touched: BTreeSet<GroupId>,
    /// The groups in which each open transaction has offsets.
    transactions: BTreeMap<ProducerId, BTreeSet<GroupId>>,
    /// Offsets of open transactions that may belong to a deleted topic, and move once their transaction has ended.
    unsettled: BTreeSet<(GroupId, TopicPartition)>,
}

/// When the offsets are looked through for what has aged too long.
#[derive(Clone, Debug, Default)]
struct Sweep {
    /// The next look, once there is one.
    next: Option<MonoMillis>,
    /// The last group that was looked at, if a look is under way.
    after: Option<GroupId>,
}

impl Groups {
    /// How many there are.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// A record of the log, in its order.
    pub fn replay(&mut self, record: Record) {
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
                // A release that skips the records of share groups has given the id to another group.
                if value.is_some() && matches!(kind, Kind::Share(_)) {
                    *kind = Kind::none(&id);
                }
                group.offsets.set(&of, value);
            }
            (Fact::Classic(Some(value)), kind) => {
                *kind = Kind::Classic(Box::new(ClassicGroup::restored(id.clone(), value)));
            }
            (Fact::Classic(None), kind @ Kind::Classic(_))
            | (Fact::Share(ShareFact::Group(None)), kind @ Kind::Share(_))
            | (Fact::ConsumerEpoch(None), kind @ Kind::Consumer(_)) => *kind = Kind::none(&id),
            (Fact::Classic(None), Kind::Consumer(_)) => {}
            (Fact::Share(fact), Kind::Share(share)) => share.replay(fact),
            (Fact::Share(fact), kind) => {
                if fact.is_set() {
                    let mut share = ShareGroup::new(id.clone());
                    share.replay(fact);
                    *kind = Kind::Share(Box::new(share));
                }
            }
            (fact, Kind::Consumer(consumer)) => consumer.replay(fact),
            (fact, kind) => {
                if fact.is_set() {
                    let mut consumer = ConsumerGroup::new(id.clone());
                    consumer.replay(fact);
                    *kind = Kind::Consumer(Box::new(consumer));
                }
            }
        }
        if group.is_nothing() {
            self.all.remove(&id);
        }
    }

    /// A committed record of a producer's transaction: of the log, or one that was written.
    pub fn add_pending(&mut self, producer: ProducerId, record: Record) {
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
        group.offsets.arrived(&of, true);
        group.offsets.set_pending(of, producer, value);
        self.touched.insert(id.clone());
        self.transactions.entry(producer).or_default().insert(id);
    }

    /// A committed marker.
    pub fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) {
        for id in self.transactions.remove(&producer).into_iter().flatten() {
            if let Some(group) = self.all.get_mut(&id) {
                group.offsets.end_transaction(producer, is_commit);
                self.looked_at(&id);
            }
        }
    }

    /// The log is replayed: sessions begin.
    pub fn start(&mut self, cx: &Cx<'_>) -> Outcomes {
        let interval = cx.settings.offsets_retention_check_interval;
        self.sweep.next = Some(cx.now.saturating_add(interval));
        let mut outcomes = Outcomes::new();
        for (id, group) in &mut self.all {
            let mut fx = Effects::default();
            forget(id, group.offsets.orphaned(cx.image), &mut fx);
            match &mut group.kind {
                Kind::Classic(classic) => classic.start(cx, &mut fx),
                Kind::Consumer(consumer) => consumer.start(cx),
                Kind::Share(share) => {
                    share.start(cx);
                    share.follow_level(cx.image, &mut outcomes);
                }
            }
            outcomes.push((id.clone(), fx));
        }
        // Under another policy some were left consumer groups.
        for (id, fx) in &mut outcomes {
            self.downgrade(cx, id, fx);
        }
        let mut outcomes = self.noted(outcomes);
        let groups = self.all.iter();
        let offsets = groups.flat_map(|(id, group)| {
            let all = group.offsets.all().into_iter();
            all.map(|of| (id.clone(), of, None))
        });
        outcomes.extend(self.relocate(cx.image, offsets.collect()));
        outcomes
    }

    /// Somebody asks. Listings and surveys are about no single group.
    pub fn ask(&mut self, cx: &Cx<'_>, ask: AskId, request: Request) -> Outcomes {
        let mut fx = Effects::default();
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
                let (id, is_in_transaction) = (commit.group.clone(), commit.transaction.is_some());
                let answer = self.commit(cx, commit, &mut fx);
                fx.answer(ask, Response::CommitOffsets(answer));
                return self.noted_as(vec![(id, fx)], is_in_transaction);
            }
            Request::FetchOffsets(fetch) => {
                fx.answer(ask, Response::FetchOffsets(self.fetch(cx.image, &fetch)));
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
                    Some(Kind::Classic(classic)) => Ok(classic.describe()),
                    Some(_) => Err(GroupError::NotOfKind("classic")),
                    None => Err(GroupError::GroupIdNotFound),
                };
                fx.answer(ask, Response::Describe(described));
                id
            }
            Request::DescribeConsumer(id) => {
                let described = match self.all.get(&id).map(|group| &group.kind) {
                    Some(Kind::Consumer(consumer)) => Ok(consumer.describe(cx.settings)),
                    Some(_) => Err(GroupError::NotOfKind("consumer")),
                    None => Err(GroupError::GroupIdNotFound),
                };
                fx.answer(ask, Response::DescribeConsumer(described));
                id
            }
            Request::ShareHeartbeat(heartbeat) => {
                let id = heartbeat.group.clone();
                let share = self.share(&id, heartbeat.epoch == 0);
                let answer = share.and_then(|share| share.heartbeat(cx, heartbeat, &mut fx));
                fx.answer(ask, Response::ShareHeartbeat(answer));
                id
            }
            Request::DescribeShare(DescribeShare(id)) => {
                let answer = self.share(&id, false).map(|share| share.describe());
                fx.answer(ask, Response::DescribeShare(answer));
                id
            }
            Request::FetchShareOffsets(FetchShareOffsets(id)) => {
                let offsets = self.share(&id, false).map(|share| share.offsets(cx.image));
                fx.answer(
                    ask,
                    Response::FetchShareOffsets(Ok(offsets.unwrap_or_default())),
                );
                id
            }
            Request::AlterShareOffsets(alter) => {
                let id = alter.group.clone();
                let share = self.share(&id, true);
                let answer = share.and_then(|share| share.alter(cx.image, alter, &mut fx));
                fx.answer(ask, Response::AlterShareOffsets(answer));
                id
            }
            Request::DeleteShareOffsets(delete) => {
                let answer = self.share(&delete.group, false).and_then(|share| {
                    share.check_empty()?;
                    Ok(share.forget(&|id| delete.topics.contains(&id), &mut fx))
                });
                fx.answer(ask, Response::DeleteShareOffsets(answer));
                delete.group
            }
            Request::StoreShare(store) => {
                let id = store.group.clone();
                let answer = self.store_share(cx.image, store, &mut fx);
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
                let all = self.all.values().map(|group| group.surveyed(cx.image));
                fx.answer(ask, Response::Survey(Ok(all.collect())));
                GroupId::from("")
            }
            Request::SurveyGroups(wanted) => {
                let found = wanted.0.iter().filter_map(|id| self.all.get(id));
                let surveyed = found.map(|group| group.surveyed(cx.image));
                fx.answer(ask, Response::SurveyGroups(Ok(surveyed.collect())));
                GroupId::from("")
            }
            Request::TakeCensus(_) => unreachable!("the machine ranks the groups"),
            Request::EndTransaction(_) => unreachable!("the shard writes markers"),
        };
        self.noted(vec![(id, fx)])
    }

    /// What is due in one group; `None`: in none.
    pub fn tick(&mut self, cx: &Cx<'_>) -> Option<(GroupId, Effects)> {
        let id = self.deadlines.pop_due(cx.now)?;
        let mut fx = Effects::default();
        match self.all.get_mut(&id).map(|group| &mut group.kind) {
            Some(Kind::Classic(classic)) => classic.tick(cx, &mut fx),
            Some(Kind::Consumer(consumer)) => consumer.tick(cx, &mut fx),
            Some(Kind::Share(share)) => share.tick(cx, &mut fx),
            None => {}
        }
        self.downgrade(cx, &id, &mut fx);
        self.noted(vec![(id, fx)]).pop()
    }

    /// When [`Groups::tick`] or [`Groups::sweep`] has something to do.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        let both = [self.deadlines.next(), self.sweep.next];
        both.into_iter().flatten().min()
    }

    /// The cluster's metadata have changed, and the topics that had these names in the offsets' keys no longer have them.
    pub fn metadata_changed(&mut self, image: &MetadataImage, deleted: &[Arc<str>]) -> Outcomes {
        let (mut outcomes, mut moving) = (Outcomes::new(), Vec::new());
        let deleted = deleted.iter();
        let deleted: Vec<_> = deleted
            .map(|topic| (topic, kept::last_deleted(image, topic)))
            .collect();
        for (id, group) in &mut self.all {
            match &mut group.kind {
                Kind::Classic(_) => {}
                Kind::Consumer(consumer) => consumer.metadata_changed(),
                Kind::Share(share) => {
                    share.metadata_changed();
                    share.follow_level(image, &mut outcomes);
                }
            }
            let mut fx = Effects::default();
            for (topic, last) in &deleted {
                let offsets = group.offsets.of_topic(topic);
                if last.is_some() || kept::is_name(topic) {
                    moving.extend(offsets.into_iter().map(|of| (id.clone(), of, *last)));
                } else {
                    forget(id, offsets, &mut fx);
                }
            }
            // Of many groups few are concerned.
            if !fx.records.is_empty() {
                group.is_kept = true;
                outcomes.push((id.clone(), fx));
            }
        }
        let mut outcomes = self.noted(outcomes);
        outcomes.extend(self.relocate(image, moving));
        outcomes
    }

    /// Removes all members of all groups. A group's removals may not fit in one batch, so they are several outcomes.
    pub(super) fn dismiss_members(&mut self, cx: &Cx<'_>) -> Outcomes {
        let mut outcomes = Outcomes::new();
        for (id, group) in &mut self.all {
            while group.kind.has_members() {
                let mut fx = Effects::default();
                match &mut group.kind {
                    Kind::Classic(classic) => classic.dismiss_all(cx, &mut fx),
                    Kind::Consumer(consumer) => consumer.dismiss_one(cx, &mut fx),
                    Kind::Share(share) => share.dismiss_one(&mut fx),
                }
                if !group.kind.has_members() {
                    fx.note(format_args!(
                        "all members were removed, because the cluster is read-only"
                    ));
                }
                outcomes.push((id.clone(), fx));
            }
        }
        self.noted(outcomes)
    }

    /// Moves the offsets that had to wait for their transaction.
    pub(super) fn relocate_unsettled(&mut self, image: &MetadataImage) -> Outcomes {
        let unsettled = std::mem::take(&mut self.unsettled).into_iter();
        self.relocate(image, unsettled.map(|(id, of)| (id, of, None)).collect())
    }

    /// Moves offsets to where they belong. Each move is an outcome of its own, so that its records share a batch.
    fn relocate(
        &mut self,
        image: &MetadataImage,
        mut offsets: Vec<(GroupId, TopicPartition, Option<TopicId>)>,
    ) -> Outcomes {
        // The offsets of a kept topic leave its name before those of a restored topic take it.
        offsets.sort_by_cached_key(|(id, of, assumed)| {
            let group = self.all.get(id);
            !group.is_some_and(|group| group.offsets.is_of_kept_topic(image, of, *assumed))
        });
        let mut outcomes = Outcomes::new();
        for (id, of, assumed) in offsets {
            let Some(group) = self.all.get_mut(&id) else {
                continue;
            };
            let facts = group.offsets.relocation(image, &of, assumed);
            if group.offsets.is_in_transaction(&of) {
                self.unsettled.insert((id.clone(), of));
            }
            if !facts.is_empty() {
                group.is_kept = true;
                let mut fx = Effects::default();
                write_all(&id, facts, &mut fx);
                outcomes.extend(self.noted(vec![(id, fx)]));
            }
        }
        outcomes
    }

    /// A record about an offset that was written outside of a transaction is committed.
    pub fn committed(&mut self, record: Record) {
        let Record { group: id, fact } = record;
        if let (Fact::Offset(of, value), Some(group)) = (fact, self.all.get_mut(&id)) {
            group.offsets.arrived(&of, false);
            group.offsets.set(&of, value);
            self.looked_at(&id);
        }
    }

    /// A record about an offset that was written will never be in the log.
    pub fn refused(&mut self, record: &Record) {
        if let (Fact::Offset(of, _), Some(group)) = (&record.fact, self.all.get_mut(&record.group))
        {
            group.offsets.arrived(of, true);
            self.looked_at(&record.group);
        }
    }

    /// Whether offsets of the group are on their way.
    pub fn is_committing(&self, group: &GroupId) -> bool {
        self.all
            .get(group)
            .is_some_and(|group| group.offsets.is_on_the_way())
    }

    /// Takes note of what was written about offsets (it counts once it is committed), and of when each group is due next.
    fn noted(&mut self, outcomes: Outcomes) -> Outcomes {
        self.noted_as(outcomes, false)
    }

    fn noted_as(&mut self, outcomes: Outcomes, is_in_transaction: bool) -> Outcomes {
        for record in outcomes.iter().flat_map(|(_, fx)| &fx.records) {
            if let (Fact::Offset(of, value), Some(group)) =
                (&record.fact, self.all.get_mut(&record.group))
            {
                let written = if is_in_transaction {
                    Written::InTransaction
                } else {
                    Written::Plain(value.clone())
                };
                group.offsets.wrote(of, written);
            }
        }
        for (id, _) in &outcomes {
            self.looked_at(id);
        }
        outcomes
    }

    /// Sets the group's next moment; or forgets it, if it is nothing.
    fn looked_at(&mut self, id: &GroupId) {
        self.touched.insert(id.clone());
        let Some(group) = self.all.get(id) else {
            return self.deadlines.cancel(id);
        };
        if group.is_nothing() {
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
        if let Kind::Consumer(consumer) = &group.kind
            && consumer.is_empty()
        {
            write_all(id, consumer.tombstones(), fx);
            group.kind = Kind::none(id);
        }
        match &mut group.kind {
            Kind::Classic(classic) => classic.join(cx, ask, join, fx),
            Kind::Consumer(consumer) => consumer.join(cx, ask, join, fx),
            Kind::Share(_) => {
                let error =
                    GroupError::NotAdmitted(Box::new(GroupError::InconsistentGroupProtocol));
                fx.answer(ask, Response::Join(Err(error)));
            }
        }
        // It may have taken the place of the last member of the new protocol.
        self.downgrade(cx, id, fx);
    }

    fn sync(&mut self, cx: &Cx<'_>, ask: AskId, sync: Sync, fx: &mut Effects) -> GroupId {
        match self.all.get_mut(&sync.group).map(|group| &mut group.kind) {
            Some(Kind::Classic(classic)) => classic.sync(cx, ask, &sync, fx),
            Some(Kind::Consumer(consumer)) => consumer.sync(cx, ask, &sync, fx),
            Some(Kind::Share(_)) | None => {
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
            Some(Kind::Classic(classic)) => classic.heartbeat(cx, ask, &heartbeat, fx),
            Some(Kind::Consumer(consumer)) => consumer.classic_heartbeat(cx, ask, &heartbeat, fx),
            Some(Kind::Share(_)) | None => {
                fx.answer(ask, Response::Heartbeat(Err(GroupError::UnknownMemberId)));
            }
        }
        heartbeat.group
    }

    fn leave(&mut self, cx: &Cx<'_>, ask: AskId, leave: Leave, fx: &mut Effects) -> GroupId {
        match self.all.get_mut(&leave.group).map(|group| &mut group.kind) {
            Some(Kind::Classic(classic)) => classic.leave(cx, ask, &leave, fx),
            Some(Kind::Consumer(consumer)) => consumer.classic_leave(cx, ask, &leave, fx),
            Some(Kind::Share(_)) | None => {
                let unknown = leave.members.iter();
                let unknown = unknown.map(|_| Err(GroupError::UnknownMemberId));
                fx.answer(ask, Response::Leave(Ok(unknown.collect())));
            }
        }
        self.downgrade(cx, &leave.group, fx);
        leave.group
    }

    fn consumer_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: ConsumerHeartbeat,
        fx: &mut Effects,
    ) -> GroupId {
        match self.consumer_for(cx, &heartbeat, fx) {
            Ok(consumer) => consumer.heartbeat(cx, ask, &heartbeat, fx),
            Err(error) => fx.answer(ask, Response::ConsumerHeartbeat(Err(error))),
        }
        self.downgrade(cx, &heartbeat.group, fx);
        heartbeat.group
    }

    /// The consumer group that is asked: made if somebody joins, out of a classic one if that may be.
    fn consumer_for(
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
        if let Kind::Classic(classic) = &group.kind {
            if heartbeat.epoch != 0 {
                return Err(GroupError::NotOfKind("consumer"));
            }
            consumer::check_upgrade(&classic.value(), heartbeat, cx)?;
        }
        let upgraded = match std::mem::replace(&mut group.kind, Kind::none(id)) {
            Kind::Consumer(consumer) => consumer,
            share @ Kind::Share(_) => {
                group.kind = share;
                return Err(GroupError::NotOfKind("consumer"));
            }
            // One whose members have just gone may not have written that: its generation goes on.
            Kind::Classic(classic) if !classic.is_empty() => {
                Box::new(ConsumerGroup::of_classic(cx, id.clone(), *classic, fx))
            }
            empty @ Kind::Classic(_) => {
                write_all(id, empty.tombstones(), fx);
                Box::new(ConsumerGroup::create(id.clone(), fx))
            }
        };
        group.kind = Kind::Consumer(upgraded);
        match &mut group.kind {
            Kind::Consumer(consumer) => Ok(consumer),
            Kind::Classic(_) | Kind::Share(_) => Err(GroupError::NotOfKind("consumer")),
        }
    }

    /// The share group with this id. A group of another kind never becomes one.
    fn share(&mut self, id: &GroupId, may_create: bool) -> Result<&mut ShareGroup, GroupError> {
        if may_create && !self.all.contains_key(id) {
            let kind = Kind::Share(Box::new(ShareGroup::new(id.clone())));
            self.all.insert(
                id.clone(),
                Group {
                    kind,
                    ..Group::new(id)
                },
            );
        }
        match self.all.get_mut(id).map(|group| &mut group.kind) {
            Some(Kind::Share(share)) => Ok(share),
            Some(_) => Err(GroupError::NotOfKind("share")),
            None => Err(GroupError::GroupIdNotFound),
        }
    }

    fn store_share(
        &mut self,
        image: &MetadataImage,
        store: StoreShare,
        fx: &mut Effects,
    ) -> Result<Stored, GroupError> {
        let StoreShare { group, of, state } = store;
        let is_save = state.progress.is_some();
        let answer = self
            .share(&group, false)
            .and_then(|share| share.store(image, of, state, fx));
        // A leader drops its locks when a save is refused. Repeating the stored fact keeps a deposed coordinator from causing that.
        if is_save && answer.is_err() {
            if let Ok(share) = self.share(&group, false)
                && let Some(stored) = share.written(of)
            {
                share.write_state(image, of, &stored, fx);
            } else {
                write_all(
                    &group,
                    vec![Fact::Share(ShareFact::Partition(of, None))],
                    fx,
                );
            }
        }
        answer
    }

    /// A consumer group whose last member of the new protocol is gone becomes a classic one again.
    fn downgrade(&mut self, cx: &Cx<'_>, id: &GroupId, fx: &mut Effects) {
        let Some(group) = self.all.get_mut(id) else {
            return;
        };
        let is_due = match &group.kind {
            Kind::Consumer(consumer) => consumer.is_to_be_classic(cx.settings),
            Kind::Classic(_) | Kind::Share(_) => false,
        };
        if is_due
            && let Kind::Consumer(consumer) = std::mem::replace(&mut group.kind, Kind::none(id))
        {
            group.kind = Kind::Classic(Box::new(consumer.into_classic(cx, fx)));
        }
    }

    fn commit(
        &mut self,
        cx: &Cx<'_>,
        commit: CommitOffsets,
        fx: &mut Effects,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let id = commit.group;
        if !self.all.contains_key(&id) && commit.by.generation >= 0 {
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
            Kind::Share(_) => return Err(GroupError::NotOfKind("consumer")),
            // Producers from before KIP-447 name no member. Their epoch alone fences them.
            _ if is_in_transaction && commit.by.is_anonymous() => MayCommit::All,
            Kind::Classic(classic) if is_in_transaction => {
                classic.check_generation(&commit.by)?;
                MayCommit::All
            }
            Kind::Classic(classic) => {
                classic.check_commit(cx, &commit.by)?;
                MayCommit::All
            }
            Kind::Consumer(consumer) => {
                let knows_epochs = commit.knows_unknown_group || is_in_transaction;
                consumer.check_commit(&commit.by, knows_epochs)?
            }
        };
        let expires_at = commit.retention.map(|wait| cx.wall.saturating_add(wait));
        let noted = commit.offsets.into_iter().map(|new| {
            if is_longer(&new.metadata, cx.settings.offset_metadata_bytes_max) {
                return Err(GroupError::OffsetMetadataTooLarge);
            }
            let topic = cx.image.topics().by_name(&new.of.topic).map(|t| t.id());
            // The handler saw a topic that this image lacks, so it is not known which of two topics the offset belongs to.
            if topic.is_none() && kept::last_deleted(cx.image, &new.of.topic).is_some() {
                return Err(GroupError::NotAvailable);
            }
            may_commit.check(topic, new.of.partition)?;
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

    fn fetch(
        &self,
        image: &MetadataImage,
        fetch: &FetchOffsets,
    ) -> Result<FetchedOffsets, GroupError> {
        let group = self.all.get(&fetch.group);
        if let (Some(by), Some(Kind::Consumer(consumer))) = (&fetch.by, group.map(|it| &it.kind)) {
            consumer.check_fetch(by)?;
        }
        let none = Offsets::default();
        let known = group.map_or(&none, |it| &it.offsets);
        let mut offsets = known.fetch(image, fetch.of.as_deref(), fetch.require_stable);
        // Only tools ask for all offsets.
        if fetch.of.is_some() {
            restored::hold_awaited(image, &mut offsets, fetch.require_stable)?;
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
            Kind::Classic(classic) => classic.check_delete_offsets()?,
            Kind::Consumer(_) => {}
            Kind::Share(_) => return Err(GroupError::NotOfKind("consumer")),
        }
        let subscribed = group.kind.subscribed();
        let mut forgotten = BTreeSet::new();
        let deleted = delete.of.iter().map(|of| {
            if subscribed.contains(&of.topic) {
                return Err(GroupError::GroupSubscribedToTopic);
            }
            if group.offsets.knows(of) {
                forgotten.insert(of.clone());
            }
            Ok(())
        });
        let deleted = deleted.collect();
        group.is_kept |= !forgotten.is_empty();
        forget(&delete.group, forgotten, fx);
        Ok(deleted)
    }

    fn delete(&mut self, id: &GroupId, fx: &mut Effects) -> Result<(), GroupError> {
        let group = self.all.get_mut(id).ok_or(GroupError::GroupIdNotFound)?;
        group.kind.check_delete()?;
        group.delete(id, fx);
        Ok(())
    }

    /// The groups that pass the filter.
    pub(super) fn list(&self, filter: &ListFilter) -> Vec<Listed> {
        let is_in = |set: &BTreeSet<String>, name: &str| {
            set.is_empty() || set.contains(&name.to_ascii_lowercase())
        };
        let all = self.all.values().map(|group| group.kind.listed());
        all.filter(|one| is_in(&filter.states, one.state) && is_in(&filter.types, one.kind))
            .collect()
    }

    /// If it is time, looks through the offsets of some groups, and of the next ones the next time.
    pub fn sweep(&mut self, cx: &Cx<'_>) -> Outcomes {
        if self.sweep.next.is_none_or(|next| next > cx.now) {
            return Outcomes::new();
        }
        let after = self.sweep.after.take();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut outcomes = Outcomes::new();
        let mut last = None;
        for (id, group) in self
            .all
            .range_mut((from, Bound::Unbounded))
            .take(SWEEP_COUNT)
        {
            let mut fx = Effects::default();
            expire(cx, id, group, &mut fx);
            outcomes.push((id.clone(), fx));
            last = Some(id.clone());
        }
        if outcomes.len() < SWEEP_COUNT {
            let interval = cx.settings.offsets_retention_check_interval;
            self.sweep.next = Some(cx.now.saturating_add(interval));
        } else {
            self.sweep.after = last;
        }
        self.noted(outcomes)
    }
}

/// Whether a text is longer than so many of the units that Kafka counts, those of UTF-16.
fn is_longer(text: &str, max: usize) -> bool {
    text.len() > max && text.encode_utf16().count() > max
}

/// Lets offsets go that have aged too long, and the group if it has nothing more.
fn expire(cx: &Cx<'_>, id: &GroupId, group: &mut Group, fx: &mut Effects) {
    if let Kind::Share(share) = &mut group.kind {
        return share.sweep(cx.image, fx);
    }
    let (expiry, retention) = (group.kind.offsets_expire(), cx.settings.offsets_retention);
    let mut expired = group.offsets.expired(cx.expiry, expiry, retention);
    if group.kind.has_members() && !expired.is_empty() {
        let renewed = group.kind.subscribed();
        expired.retain(|of| !renewed.contains(&of.topic));
    }
    if !group.kind.has_members() && group.offsets.are_all(&expired) {
        group.delete(id, fx);
    } else {
        forget(id, expired, fx);
    }
}
