//! What a replica shows of its damage, and the steps by which replicas repair each other.
//!
//! - R8: a damaged replica tells the controller so, and stays out of the ISR until it is whole.
//! - Records pass only between replicas that are *aligned* in the same leader epoch: the leader, and the followers whose logs
//!   it has found to be a prefix of its own. So a patch never mixes two histories.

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
use super::driver::{Event, Order};
use super::view::View;
use super::{Replica, ReplicaKey, Replicas};

/// A [`Condition`] lists at most this many leader epochs.
const EPOCHS_MAX: usize = 16;

/// The state of an open replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The leader epoch in which the replica leads or follows.
    pub leader_epoch: LeaderEpoch,
    /// The last epoch in its log.
    pub last_epoch: Option<LeaderEpoch>,
    /// Where its latest epochs begin, in ascending order.
    pub epochs: Vec<EpochEntry>,
    /// The first offset that may be read.
    pub log_start: Offset,
    /// How far it knows the partition to be committed.
    pub high_watermark: Offset,
    /// The offset after its last record.
    pub log_end: Offset,
    /// The offsets whose records it has lost, in ascending order.
    pub holes: Vec<Range<Offset>>,
    /// Whether a segment has failed a check and is not salvaged yet.
    pub is_suspect: bool,
    /// Whether it may lack synced records at its end.
    pub is_in_doubt: bool,
    /// The offset at which the leader wants it to cut off committed records, which it refuses.
    pub conflict: Option<Offset>,
}

/// Records that a replica asks the others for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// The leader epoch in which the replica is aligned.
    pub leader_epoch: LeaderEpoch,
    /// A hole, or a part of one.
    pub offsets: Range<Offset>,
}

/// Another replica's answer to a [`Need`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lent {
    /// The front of what is needed.
    Records {
        /// All batches that exist below `end`.
        records: Bytes,
        /// The offset up to which they fill the hole.
        end: Offset,
    },
    /// Retention or a client has deleted the front of what is needed.
    Deleted {
        /// Where the other replica's log starts.
        log_start: Offset,
    },
    /// The other replica does not have the front of what is needed either.
    Lacks {
        /// Where its records resume, or the end of what is needed.
        until: Offset,
    },
}

/// What a replica's driver has last published about its damage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trouble {
    /// Whether the log has been opened. Until then the rest is not known.
    pub(crate) is_known: bool,
    pub(crate) is_suspect: bool,
    pub(crate) holes: Vec<Range<Offset>>,
    pub(crate) conflict: Option<Offset>,
    /// The leader epoch in which this follower is aligned.
    pub(crate) aligned: Option<LeaderEpoch>,
    /// Where the log ended before a hole at its end was cut off.
    pub(crate) former_end: Offset,
    /// Set until the records of that hole are back.
    pub(crate) refetch: Option<Refetch>,
}

/// A follower fetches records again that it has cut off. Until it has them, a delayed fetch from before the cut could make the
/// leader add it to the ISR, so it still counts as damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refetch {
    /// The leader epoch of the cut. A leader refuses fetches from earlier epochs.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Whether the leader is known to have all that was cut off. Otherwise its high watermark has to suffice.
    pub(crate) was_aligned: bool,
}

impl Trouble {
    pub(crate) fn is_damage(&self) -> bool {
        self.is_suspect
            || !self.holes.is_empty()
            || self.conflict.is_some()
            || self.refetch.is_some()
    }
}

/// The replicas of this broker that are damaged.
#[derive(Debug, Default)]
pub(crate) struct Damaged {
    keys: Mutex<BTreeSet<ReplicaKey>>,
    changed: Notify,
}

impl Damaged {
    pub(crate) fn set(&self, key: ReplicaKey, is_damaged: bool) {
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
    pub(crate) fn trouble(&self) -> MutexGuard<'_, Trouble> {
        self.trouble.lock()
    }

    /// The state of the log, or `None` while it is closed, recovering or offline.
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
        let trouble = self.trouble().clone();
        let epochs = log.epoch_starts().rchunks(EPOCHS_MAX).next();
        Some(Condition {
            leader_epoch,
            last_epoch: log.last_epoch(),
            epochs: epochs.unwrap_or_default().to_vec(),
            log_start: log.log_start(),
            high_watermark,
            log_end: log.log_end(),
            holes: merged(trouble.holes),
            is_suspect: trouble.is_suspect,
            is_in_doubt: self.is_in_doubt.load(std::sync::atomic::Ordering::Relaxed)
                || log.log_end() < trouble.former_end,
            conflict: trouble.conflict,
        })
    }

    /// Whether this follower has heard from the leader of `leader_epoch` that its log is a prefix of the leader's.
    pub fn is_aligned_in(&self, leader_epoch: LeaderEpoch) -> bool {
        self.trouble().aligned == Some(leader_epoch)
    }

    /// The leader epoch in which this replica is aligned, and its log.
    fn aligned(&self) -> Option<(LeaderEpoch, Arc<LogView>)> {
        match &**self.view() {
            View::Led(led) => Some((led.state.leader_epoch, led.log.clone())),
            View::Followed(followed) if self.trouble().aligned == Some(followed.leader_epoch) => {
                // The view is loaded again, because the first one may be from before the truncation that aligned the log.
                let View::Followed(now) = &**self.view() else {
                    return None;
                };
                (now.leader_epoch == followed.leader_epoch)
                    .then(|| (now.leader_epoch, now.log.clone()))
            }
            _ => None,
        }
    }

    /// The holes that can be patched now. Asking also restarts a salvage that had to wait.
    pub fn needs(&self) -> Vec<Need> {
        let Trouble {
            is_suspect, holes, ..
        } = self.trouble().clone();
        if is_suspect {
            self.post(Event::Tick);
        }
        let Some((leader_epoch, _)) = self.aligned().filter(|_| !is_suspect) else {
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

    /// Reads about `bytes_max` bytes of what another replica needs, and may wait for the disk. `None` means that it cannot say now.
    pub fn lend(&self, need: &Need, bytes_max: u64) -> Option<Lent> {
        let (_, log) = self
            .aligned()
            .filter(|(epoch, _)| *epoch == need.leader_epoch)?;
        // Whatever is lent is about to become another replica's only copy.
        log.distrust();
        lend_from(&log, &need.offsets, bytes_max)
    }

    /// Fills the front of `need` with what another replica has lent. The answer says whether that was done.
    pub fn patch(&self, need: Need, lent: Lent) -> oneshot::Receiver<bool> {
        let (done, answer) = oneshot::channel();
        self.post(Event::Repair(Box::new(Order::Patch { need, lent, done })));
        answer
    }

    /// Gives up the lost records, if this replica leads and `holes` are exactly its holes. The answer lists what was given up.
    pub fn skip(&self, holes: Vec<Range<Offset>>) -> oneshot::Receiver<Vec<Range<Offset>>> {
        let (done, answer) = oneshot::channel();
        self.post(Event::Repair(Box::new(Order::Skip { holes, done })));
        answer
    }
}

/// What `log` has of `offsets`, or `None` if it cannot be read.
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
    // The next batch reaches beyond what is needed. That is right only if compaction or a skip has left no record before it.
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

/// Joins ascending ranges that touch.
pub(crate) fn merged(ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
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
    /// The replicas that are suspect, have holes or have a conflict.
    pub fn damaged(&self) -> Vec<Arc<Replica>> {
        let keys = self.homes().damaged.keys.lock().clone();
        keys.into_iter()
            .filter_map(|key| self.find(key.topic, key.partition))
            .collect()
    }

    /// Returns once the damage of some replica has changed since it last returned. Only one task may wait for it.
    pub async fn damage_changed(&self) {
        self.homes().damaged.changed.notified().await;
    }

    /// The offset below which the cleaner has cleaned a replica's log. It does not open the log.
    pub fn cleaned_to(&self, replica: &Replica) -> Offset {
        let home = self.home_of(replica);
        let cleaned_to = home
            .map(|dir| dir.cleaned_to(log_key(replica.key())))
            .unwrap_or_default();
        // A patch makes the cleaner go over the log again from the hole on.
        replica
            .trouble()
            .holes
            .first()
            .map_or(cleaned_to, |hole| cleaned_to.min(hole.start))
    }
}
