//! Share sessions. A session holds the partitions that a member reads from this broker, and the
//! epoch that orders the member's requests.
//!
//! When the member closes its session, or the connection that opened the session closes, the
//! member's record locks are released.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use ottla_config::share::ShareRules;
use ottla_coordinator::group::names::{GroupId, MemberId};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_replica::Replica;
use ottla_security::shortened;
use ottla_telemetry::holdings::{Hold, Holder, Kind, Size};
use ottla_wire::error_code::ErrorCode;

use super::inbox::ReadyPartitionInbox;
use super::partition::SharePartition;
use super::permission::{
    DeliveryPermissionRequest, DeliveryPermissionState, LockedRecordsKind, PermissionAnswer,
};
use super::{Refusal, TopicIdPartition};
use crate::request::context::Context;

/// The session epochs with which a request opens and closes a session.
pub(crate) const OPENING_EPOCH: i32 = 0;
pub(crate) const CLOSING_EPOCH: i32 = -1;
/// A session may list this many partitions more than the cluster has, because a member may learn of
/// new topics before this broker does.
const UNKNOWN_PARTITIONS_MAX: usize = 1000;

/// The approximate memory of a session, without its partitions.
const MEMORY_BYTES_PER_SESSION: u64 = 1024;
const MEMORY_BYTES_PER_PARTITION: u64 = 256;
/// The words for the share session limit, as they appear in the node's problem report when it
/// refuses a new session.
const SESSION_LIMIT_DESCRIPTION: &str =
    "its limit of share sessions (group.share.max.share.sessions)";

pub(crate) type SessionKey = (GroupId, MemberId);
pub(super) type Sessions = Mutex<BTreeMap<SessionKey, Arc<Session>>>;

#[derive(Debug)]
pub(crate) struct Session {
    pub(super) group: GroupId,
    pub(super) member: MemberId,
    pub(super) client_id: String,
    pub(super) peer: SocketAddr,
    pub(super) inbox: Arc<ReadyPartitionInbox>,
    sessions: Weak<Sessions>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The epoch of the next request; `None` once the session has ended.
    epoch: Option<i32>,
    /// The group's settings at the last `update_partitions`. When they change, the next fetch
    /// checks all of the session's partitions again.
    rules: Option<ShareRules>,
    fetched: BTreeSet<TopicIdPartition>,
    /// The delivery state of each partition that the session uses. An entry stays when the member
    /// stops fetching the partition, because the member may still have records locked there.
    share_partitions: BTreeMap<TopicIdPartition, Arc<SharePartition>>,
    /// The partitions in which the member may have records locked.
    with_locks: BTreeSet<TopicIdPartition>,
    permission: DeliveryPermissionState,
    /// The charge for the session's memory against `client.state.max.bytes`. `None` once the
    /// session has ended.
    hold: Option<Hold>,
}

impl State {
    /// Returns what the member has locked: nothing, ordinary records, or one record that had to be
    /// delivered alone (`LoneRecord`). Checking the first partition with locks is enough, because a
    /// member that holds a lone record holds no other records.
    fn locked_records_kind(&mut self, member: &MemberId) -> LockedRecordsKind {
        while let Some(key) = self.with_locks.first().copied() {
            let is_alone = self.share_partitions.get(&key).and_then(|share_partition| {
                share_partition.read_delivery_state(|window, rules| {
                    window
                        .has_lent_to(member)
                        .then(|| window.isolates(member, rules))
                })
            });
            match is_alone.flatten() {
                Some(true) => return LockedRecordsKind::LoneRecord,
                Some(false) => return LockedRecordsKind::Records,
                None => self.with_locks.remove(&key),
            };
        }
        LockedRecordsKind::Nothing
    }
}

/// Stored with the connection that opened the session, so that the session is closed when that
/// connection ends.
#[derive(Debug)]
pub(crate) struct CloseSessionOnDrop(Weak<Session>);

impl Drop for CloseSessionOnDrop {
    fn drop(&mut self) {
        if let Some(session) = self.0.upgrade() {
            session.close();
        }
    }
}

impl Session {
    /// Opens a session, which replaces the member's previous session. As in Kafka, the member keeps
    /// its record locks.
    pub(crate) fn open(cx: &Context, name: SessionKey) -> Result<Arc<Self>, Refusal> {
        let all = &cx.broker.shares.sessions;
        let holder = cx.memory_account();
        let mut sessions = all.lock();
        let share_partitions = if let Some(previous) = sessions.get(&name) {
            previous.end_without_releasing_records()
        } else {
            let max = cx.broker.config.group.share.sessions_max;
            check_session_limits(sessions.len(), max, &holder)?;
            BTreeMap::new()
        };
        let (group, member) = name.clone();
        let state = Mutex::new(State {
            epoch: Some(1),
            with_locks: share_partitions.keys().copied().collect_tree(),
            share_partitions,
            hold: Some(holder.hold(Kind::Sessions, Size::one(MEMORY_BYTES_PER_SESSION))),
            ..State::default()
        });
        let session = Arc::new(Self {
            group,
            member,
            client_id: shortened(cx.client_id.as_deref().unwrap_or_default()).to_owned(),
            peer: cx.connection.peer,
            inbox: Arc::default(),
            sessions: Arc::downgrade(all),
            state,
        });
        sessions.insert(name, session.clone());
        drop(sessions);
        let mut close_guards = cx.connection.learned.share_sessions.borrow_mut();
        close_guards.retain(|guard| guard.0.strong_count() > 0);
        close_guards.push(Arc::new(CloseSessionOnDrop(Arc::downgrade(&session))));
        Ok(session)
    }

    /// Finds the existing session for a request. Unless `epoch` is `CLOSING_EPOCH`, checks `epoch`
    /// and then advances the session's epoch.
    pub(crate) fn find_and_advance_epoch(
        cx: &Context,
        name: &SessionKey,
        epoch: i32,
    ) -> Result<Arc<Self>, ErrorCode> {
        if epoch == OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = cx.broker.shares.sessions.lock().get(name).cloned();
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        match &mut session.state.lock().epoch {
            None => return Err(ErrorCode::ShareSessionNotFound),
            Some(_) if epoch == CLOSING_EPOCH => {}
            Some(next) if *next == epoch => *next = epoch.checked_add(1).unwrap_or(1),
            Some(_) => return Err(ErrorCode::InvalidShareSessionEpoch),
        }
        Ok(session)
    }

    /// Adds the `named` partitions to the session and removes the `forgotten` partitions. Returns
    /// the partitions that were newly added. If the session then exceeds `partitions_max`, it is
    /// closed and the call fails.
    pub(crate) fn update_partitions(
        &self,
        cx: &Context,
        named: &mut dyn Iterator<Item = TopicIdPartition>,
        forgotten: &mut dyn Iterator<Item = TopicIdPartition>,
    ) -> Result<Vec<TopicIdPartition>, Refusal> {
        let max = partitions_max(cx);
        let mut state = self.state.lock();
        let added: Vec<_> = named.filter(|key| state.fetched.insert(*key)).collect();
        for key in &added {
            self.inbox.mark_ready(*key, Weak::new());
            if let Some(share_partition) = state.share_partitions.get(key) {
                share_partition.request_save_even_if_unchanged();
            }
        }
        for key in forgotten {
            state.fetched.remove(&key);
            self.inbox.remove_partition(key);
        }
        if state.fetched.len().max(state.share_partitions.len()) > max {
            drop(state);
            self.close();
            let message = "The share session was closed because it names too many partitions that do not exist.";
            return Err(Refusal::new(ErrorCode::ShareSessionNotFound, message));
        }
        let bytes =
            MEMORY_BYTES_PER_SESSION + MEMORY_BYTES_PER_PARTITION * state.fetched.len() as u64;
        if let Some(hold) = &mut state.hold {
            hold.resize(Size::one(bytes));
        }
        let rules = super::rules_of_group(&cx.broker, &self.group);
        if state
            .rules
            .replace(rules)
            .is_some_and(|before| before != rules)
        {
            for key in &state.fetched {
                self.inbox.mark_ready(*key, Weak::new());
            }
        }
        Ok(added)
    }

    pub(crate) fn close(&self) {
        if let Some(sessions) = self.sessions.upgrade() {
            let mut sessions = sessions.lock();
            let name = (self.group.clone(), self.member.clone());
            if sessions
                .get(&name)
                .is_some_and(|it| std::ptr::eq(Arc::as_ptr(it), self))
            {
                sessions.remove(&name);
            }
        }
        for share_partition in self.end_without_releasing_records().into_values() {
            share_partition
                .update_and_request_save(|window, rules| window.release(&self.member, rules));
            share_partition.detach_session();
        }
    }

    fn end_without_releasing_records(&self) -> BTreeMap<TopicIdPartition, Arc<SharePartition>> {
        let state = std::mem::take(&mut *self.state.lock());
        for share_partition in state.share_partitions.values() {
            share_partition.dequeue_session(&self.inbox);
        }
        self.inbox.wake_fetch();
        state.share_partitions
    }

    /// How long the group's acquisition locks last, in milliseconds, as reported to the client.
    pub(crate) fn lock_duration_millis(&self, cx: &Context) -> i32 {
        i32::try_from(
            super::rules_of_group(&cx.broker, &self.group)
                .lock_duration
                .as_millis(),
        )
        .unwrap_or(i32::MAX)
    }

    /// How many partitions the member fetches. A session that has ended has none.
    pub(super) fn partition_count(&self) -> usize {
        self.state.lock().fetched.len()
    }

    /// The next partition that may have records available. Skips partitions that the member no
    /// longer fetches.
    pub(super) fn next_ready_partition(&self) -> Option<TopicIdPartition> {
        let state = self.state.lock();
        state.epoch?;
        loop {
            let key = self.inbox.next_partition()?;
            if state.fetched.contains(&key) {
                return Some(key);
            }
            self.inbox.remove_partition(key);
        }
    }

    /// Returns the group's delivery state for a partition, and attaches this session to it on first
    /// use. `None` if the session has ended.
    pub(super) fn attach_to_partition(
        &self,
        cx: &Context,
        key: TopicIdPartition,
        replica: &Arc<Replica>,
    ) -> Option<Arc<SharePartition>> {
        let mut state = self.state.lock();
        state.epoch?;
        Some(
            state
                .share_partitions
                .entry(key)
                .or_insert_with(|| SharePartition::attach_session(cx, &self.group, replica))
                .clone(),
        )
    }

    /// Does nothing if the session is not attached to the partition.
    pub(super) fn detach_from_partition(&self, key: TopicIdPartition) {
        if let Some(share_partition) = self.state.lock().share_partitions.remove(&key) {
            share_partition.dequeue_session(&self.inbox);
            share_partition.detach_session();
        }
    }

    pub(super) fn note_locked_records(&self, key: TopicIdPartition) {
        self.state.lock().with_locks.insert(key);
    }

    /// Which kind of records the member has locked on this broker: none, ordinary records, or a
    /// record that had to be delivered alone.
    pub(super) fn locked_records_kind(&self) -> LockedRecordsKind {
        self.state.lock().locked_records_kind(&self.member)
    }

    pub(super) fn with_permission_state<T>(
        &self,
        act: impl FnOnce(&mut DeliveryPermissionState) -> T,
    ) -> T {
        act(&mut self.state.lock().permission)
    }

    /// Handles `request`, in which another broker asks for permission to deliver records to this
    /// session's member. Returns `true` if the permission is refused, so that the other broker must
    /// wait.
    pub(super) fn answer_whether_peer_must_wait(&self, request: DeliveryPermissionRequest) -> bool {
        let mut state = self.state.lock();
        let holding = state.locked_records_kind(&self.member);
        let answer = state.permission.answer_permission_request(request, holding);
        if answer == PermissionAnswer::Outranked {
            self.inbox.wake_fetch();
        }
        answer != PermissionAnswer::Agreed
    }

    /// Runs `act` unless the session has ended. The session cannot end while `act` runs.
    pub(super) fn run_if_open<T>(&self, act: impl FnOnce() -> Option<T>) -> Option<T> {
        self.state.lock().epoch.and_then(|_| act())
    }
}

/// Checks that the client may open another session on a broker that already has `count` sessions.
fn check_session_limits(count: usize, max: usize, holder: &Holder) -> Result<(), Refusal> {
    let refused = |message: String| Refusal::new(ErrorCode::ShareSessionLimitReached, message);
    if count >= max {
        holder.report_refusal(Kind::Sessions, SESSION_LIMIT_DESCRIPTION);
        return Err(refused(format!(
            "This broker already has {max} share sessions. Stop some members, or raise group.share.max.share.sessions."
        )));
    }
    let admitted = holder.admit(Kind::Sessions, Size::one(MEMORY_BYTES_PER_SESSION));
    admitted.map_err(|refusal| refused(refusal.to_string()))
}

fn partitions_max(cx: &Context) -> usize {
    cx.broker.metadata.load().topics().partition_count() + UNKNOWN_PARTITIONS_MAX
}

/// Refuses a request that names more partitions than a session can have.
pub(crate) fn check_partition_count(cx: &Context, partition_count: usize) -> Result<(), Refusal> {
    if partition_count <= partitions_max(cx) {
        return Ok(());
    }
    Err(Refusal::new(
        ErrorCode::InvalidRequest,
        "The request names far more partitions than the cluster has.",
    ))
}
