//! The interface through which replicas report their damage and repair each other.
//!
//! A damaged replica describes each *hole* (range of missing offsets) as a `Need`. Another replica,
//! the *donor*, reads the missing records, and the damaged replica patches its log with them.
//!
//! - Invariant R8: a damaged replica reports its damage to the controller, and cannot rejoin the
//!   ISR until it is repaired.
//! - Records pass only between replicas that are *aligned* in the same leader epoch. The leader is
//!   always aligned. A follower is aligned once the leader has confirmed that the follower's log is
//!   a prefix of its own. A patch therefore never mixes two histories.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use ottla_platform::sync::Mutex;
use ottla_storage::batch::{BatchView, Batches};
use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::{LeaderEpoch, LogView, Offset, ReadError, ReadLimits};
use tokio::sync::{Notify, oneshot};

use super::directories::log_key;
use super::driver::{Event, RepairRequest};
use super::view::View;
use super::{Replica, ReplicaKey, Replicas};

/// A [`Condition`] lists at most this many leader epochs.
const REPORTED_EPOCHS_MAX: usize = 16;

/// The state of an open replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The leader epoch in which the replica leads or follows.
    pub leader_epoch: LeaderEpoch,
    /// The last leader epoch in the log.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log's latest epochs with their start offsets, in ascending order.
    pub epochs: Vec<EpochEntry>,
    /// The first offset that may be read.
    pub log_start: Offset,
    /// The high watermark that the replica knows.
    pub high_watermark: Offset,
    /// The offset after the log's last record.
    pub log_end: Offset,
    /// The ranges of offsets that the replica lacks because of damage, in ascending order.
    pub holes: Vec<Range<Offset>>,
    /// Whether a segment has failed an integrity check, and its intact batches have not been copied
    /// to new segments yet.
    pub is_suspect: bool,
    /// Whether synced records may be missing at the end of the log.
    pub is_in_doubt: bool,
    /// Set if following the leader would truncate committed records. The value is the offset at
    /// which the replica refuses to truncate.
    pub conflict: Option<Offset>,
}

/// A range of missing records that a replica requests from the other replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// The leader epoch in which the requesting replica's log is known to match the leader's log.
    /// Either the replica is the leader itself, or its log was confirmed to be a prefix of the
    /// leader's.
    pub leader_epoch: LeaderEpoch,
    /// The offsets that the replica lacks because of damage, or a part of them.
    pub offsets: Range<Offset>,
}

/// Another replica's answer to a request for missing records (a [`Need`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lent {
    /// The records for the first part of the requested range, or for all of it.
    Records {
        /// All batches between the start of the requested range and `end`.
        records: Bytes,
        /// The end (exclusive) of the offset range that this answer supplies.
        end: Offset,
    },
    /// Retention or a client has deleted the first part of the requested range.
    Deleted {
        /// Where the other replica's log starts.
        log_start: Offset,
    },
    /// The other replica also lacks the first part of the requested range.
    Lacks {
        /// The end of the missing part: the next offset that the other replica has, or the end of
        /// the requested range if it has none.
        until: Offset,
    },
}

/// What is known about the damage to a replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DamageState {
    /// Whether the other fields are valid. Becomes true when the log is opened or turns out to have
    /// no files, and false again when the replica stops.
    pub(crate) is_known: bool,
    pub(crate) is_suspect: bool,
    pub(crate) holes: Vec<Range<Offset>>,
    pub(crate) conflict: Option<Offset>,
    /// The leader epoch in which the leader has confirmed that this follower's log is a prefix of
    /// the leader's log.
    pub(crate) aligned: Option<LeaderEpoch>,
    /// If the log was truncated because its last records were damaged, the log end offset before
    /// that truncation. The log counts as possibly missing records until it reaches this offset
    /// again.
    pub(crate) former_end: Offset,
    /// Set while this follower fetches records again after truncating a damaged range at the end of
    /// its log.
    pub(crate) refetch: Option<TailRefetchState>,
}

/// The state of a follower that has truncated a damaged range and is fetching those records again.
/// Meanwhile the follower counts as damaged. Otherwise a delayed fetch from before the truncation
/// could make the leader add the follower to the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TailRefetchState {
    /// The leader epoch in which the follower truncated its log. In a later epoch this state is no
    /// longer needed, because the leader then refuses any delayed fetch from before the truncation.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Whether the leader is known to have all the truncated records. If so, the follower must
    /// fetch up to its former log end. If not, reaching the leader's high watermark is enough.
    pub(crate) was_aligned: bool,
}

impl DamageState {
    pub(crate) fn has_damage(&self) -> bool {
        self.is_suspect
            || !self.holes.is_empty()
            || self.conflict.is_some()
            || self.refetch.is_some()
    }
}

/// The replicas of this broker that are damaged.
#[derive(Debug, Default)]
pub(crate) struct DamagedReplicas {
    keys: Mutex<BTreeSet<ReplicaKey>>,
    changed: Notify,
}

impl DamagedReplicas {
    pub(crate) fn set_damaged(&self, key: ReplicaKey, is_damaged: bool) {
        let mut keys = self.keys.lock();
        if is_damaged {
            keys.insert(key);
        } else if !keys.remove(&key) {
            return;
        }
        self.changed.notify_one();
    }
}

impl Replica {
    pub(crate) fn lock_damage_state(&self) -> MutexGuard<'_, DamageState> {
        self.damage_state.lock()
    }

    /// The state of the log, or `None` if the replica neither leads nor follows, for example
    /// because its log is closed.
    pub fn condition(&self) -> Option<Condition> {
        let view = self.view();
        let (leader_epoch, high_watermark, log) = match &**view {
            View::Led(led) => (led.state.leader_epoch, led.high_watermark(), &led.log),
            View::Followed(followed) => (
                followed.leader_epoch,
                followed.high_watermark,
                &followed.log,
            ),
            View::Closed | View::Refused(_) => return None,
        };
        let damage_state = self.lock_damage_state().clone();
        let epochs = log.epoch_starts().rchunks(REPORTED_EPOCHS_MAX).next();
        Some(Condition {
            leader_epoch,
            last_epoch: log.last_epoch(),
            epochs: epochs.unwrap_or_default().to_vec(),
            log_start: log.log_start(),
            high_watermark,
            log_end: log.log_end(),
            holes: merge_adjacent_ranges(damage_state.holes),
            is_suspect: damage_state.is_suspect,
            is_in_doubt: self.is_in_doubt.load(std::sync::atomic::Ordering::Relaxed)
                || log.log_end() < damage_state.former_end,
            conflict: damage_state.conflict,
        })
    }

    /// Whether the leader of `leader_epoch` has confirmed that this follower's log is a prefix of
    /// the leader's log.
    pub fn is_aligned_in(&self, leader_epoch: LeaderEpoch) -> bool {
        self.lock_damage_state().aligned == Some(leader_epoch)
    }

    /// Returns the leader epoch and a view of this replica's log. Returns `None` unless this
    /// replica is the leader, or the current leader has confirmed that this log agrees with its
    /// own.
    fn aligned_view(&self) -> Option<(LeaderEpoch, Arc<LogView>)> {
        match &**self.view() {
            View::Led(led) => Some((led.state.leader_epoch, led.log.clone())),
            View::Followed(followed)
                if self.lock_damage_state().aligned == Some(followed.leader_epoch) =>
            {
                // Load the view again. `followed` may date from before the truncation that made
                // this log agree with the leader's log.
                let View::Followed(now) = &**self.view() else {
                    return None;
                };
                (now.leader_epoch == followed.leader_epoch)
                    .then(|| (now.leader_epoch, now.log.clone()))
            }
            _ => None,
        }
    }

    /// Returns the missing ranges to request from other replicas now. Also makes the driver retry a
    /// postponed rewrite of a damaged segment.
    pub fn needs(&self) -> Vec<Need> {
        let DamageState {
            is_suspect, holes, ..
        } = self.lock_damage_state().clone();
        if is_suspect {
            self.post_event(Event::Tick);
        }
        let Some((leader_epoch, _)) = self.aligned_view().filter(|_| !is_suspect) else {
            return Vec::new();
        };
        holes
            .into_iter()
            .map(|offsets| Need {
                leader_epoch,
                offsets,
            })
            .collect()
    }

    /// Reads about `bytes_max` bytes to repair another replica. This may block on the disk. Returns
    /// `None` if the read fails, or if this log is not known to match the leader's log in
    /// `need.leader_epoch`.
    pub fn lend(&self, need: &Need, bytes_max: u64) -> Option<Lent> {
        let (_, log) = self
            .aligned_view()
            .filter(|(epoch, _)| *epoch == need.leader_epoch)?;
        // Make the read verify the records even if they were verified before, so that the repair
        // does not copy damaged bytes.
        log.distrust();
        lend_from(&log, &need.offsets, bytes_max)
    }

    /// Fills the first part of the missing range `need` with another replica's records. The
    /// returned channel reports whether this worked.
    pub fn patch(&self, need: Need, lent: Lent) -> oneshot::Receiver<bool> {
        let (done, answer) = oneshot::channel();
        self.post_event(Event::Repair(Box::new(RepairRequest::Patch {
            need,
            lent,
            done,
        })));
        answer
    }

    /// Accepts the permanent loss of the offset ranges in `holes`, if this replica leads and lacks
    /// exactly those ranges. The returned channel reports the skipped ranges, or an empty list on
    /// failure.
    pub fn skip(&self, holes: Vec<Range<Offset>>) -> oneshot::Receiver<Vec<Range<Offset>>> {
        let (done, answer) = oneshot::channel();
        self.post_event(Event::Repair(Box::new(RepairRequest::Skip { holes, done })));
        answer
    }
}

/// Reads the records at `offsets` from `log` for another replica. Returns `None` if the log cannot
/// be read.
pub fn lend_from(log: &LogView, offsets: &Range<Offset>, bytes_max: u64) -> Option<Lent> {
    if offsets.start < log.log_start() {
        return Some(Lent::Deleted {
            log_start: log.log_start(),
        });
    }
    let lacks = Lent::Lacks { until: offsets.end };
    if offsets.start >= log.log_end() {
        return Some(lacks);
    }
    let read = |bytes_max, upper_bound| {
        log.read(
            offsets.start,
            ReadLimits {
                bytes_max,
                upper_bound,
                is_one_batch_due: true,
            },
        )
    };
    let records = match read(bytes_max, offsets.end) {
        Ok(range) => range.read_to_vec().ok()?,
        Err(ReadError::Lost { last, .. }) => {
            return Some(Lent::Lacks {
                until: last.next().min(offsets.end),
            });
        }
        Err(_) => return None,
    };
    if let Some(last) = Batches::new(&records).last() {
        let end = last.ok()?.header().next_offset();
        return Some(Lent::Records {
            records: records.into(),
            end,
        });
    }
    // The read was empty, so the next batch ends beyond the requested range. There are two cases:
    //
    // - The batch has no records, or it also starts beyond the range, as it can after compaction.
    //   Answer that the range holds no records.
    // - Otherwise the batch straddles the range's end, and cannot be used for the repair. Answer
    //   that this replica lacks the range.
    let next = read(0, Offset::MAX).ok()?.read_to_vec().ok()?;
    let next = *BatchView::parse(&next).ok()?.header();
    let is_empty = next.base_offset() >= offsets.end || next.record_count() == 0;
    Some(if is_empty {
        Lent::Records {
            records: Bytes::new(),
            end: offsets.end,
        }
    } else {
        lacks
    })
}

/// Merges adjacent ranges. The input must be in ascending order.
pub(crate) fn merge_adjacent_ranges(ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    let mut all: Vec<Range<Offset>> = Vec::new();
    for range in ranges {
        match all.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => all.push(range),
        }
    }
    all
}

impl Replicas {
    /// The replicas that have a corrupt segment, lack records because of damage, or have committed
    /// records that their leader lacks.
    pub fn damaged(&self) -> Vec<Arc<Replica>> {
        let keys = self.directory_manager().damaged.keys.lock().clone();
        keys.into_iter()
            .filter_map(|key| self.find(key.topic, key.partition))
            .collect()
    }

    /// Waits until the damage state of some replica changes. Returns at once if it has changed
    /// since the previous call returned. Only one task may call this method.
    pub async fn damage_changed(&self) {
        self.directory_manager().damaged.changed.notified().await;
    }

    /// The offset below which the cleaner has compacted the replica's log. This call does not open
    /// the log.
    pub fn cleaned_to(&self, replica: &Replica) -> Offset {
        let home = self.home_of(replica);
        let cleaned_to = home.map_or_default(|dir| dir.cleaned_to(log_key(replica.key())));
        // Cap the result at the first offset that is missing because of damage. After the repair,
        // compaction restarts from that offset.
        replica
            .lock_damage_state()
            .holes
            .first()
            .map_or(cleaned_to, |hole| cleaned_to.min(hole.start))
    }
}
