//! Throttles the replication to replicas that are not in sync (KIP-73), so that reassignments leave
//! bandwidth for clients.
//!
//! Each broker has one rate for sending as a leader, and one for fetching as a follower. A topic's
//! settings list the throttled replicas. The automatic balancer does not update those lists, so
//! with `balance.enable` every reassignment is throttled, listed or not.
//!
//! - An in-sync replica is never throttled, because producers wait for it.
//! - A throttle that belongs to moves slows only the replicas that they add. Any other replica that
//!   lags leaves its partition short of a copy.
//! - Such a throttle charges a new replica only its [`Backlog`], so the copy gains on its producers.
//!   A list that another tool has set charges every byte, as in Kafka.
//! - The throttle never shortens a response. It delays later responses instead, so the average rate
//!   holds for responses of any size.
//! - The follower also paces the copies of healing that no throttle covers. They get its rate once
//!   more if one is set, and otherwise a default rate.

mod backlog;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_config::healing;
use ottla_config::keys::topic_keys;
use ottla_metadata::image::MoveThrottle;
use ottla_metadata::{BrokerId, ConfigResource, MetadataImage, PartitionImage};
use ottla_platform::sync::Mutex;
use ottla_storage::pace::TokenBucket;
use ottla_storage::time::MonoMillis;

use crate::ReplicaKey;
pub use backlog::Backlog;

/// An idle throttle saves up its unused bandwidth for a later burst, but at most this much time's
/// worth.
const BURST_WINDOW: Duration = Duration::from_secs(1);

/// This is short, because each burst delays the clients' requests.
const HEALING_BURST_WINDOW: Duration = Duration::from_millis(100);

/// The side of replication to which a throttle applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The broker that sends the records.
    Leader,
    /// The broker that fetches the records.
    Follower,
}

impl Side {
    /// The name of the topic setting that lists the throttled replicas for this side.
    const fn throttled_replicas_setting(self) -> &'static str {
        match self {
            Self::Leader => topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.key.name,
            Self::Follower => topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.key.name,
        }
    }
}

/// Which bytes of a throttled replica count towards the rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    Everything,
    Backlog,
}

/// A new replica, as its partition and its broker.
pub type CopyKey = (ReplicaKey, BrokerId);

/// A limit on bytes per second, enforced by a token bucket.
#[derive(Debug)]
pub struct Throttle {
    /// The limit in bytes per second. `u64::MAX` means no limit.
    rate: AtomicU64,
    covers_all_moves: AtomicBool,
    bucket: Mutex<TokenBucket>,
    /// The copies that this broker sends as a leader. They outlast the followers' fetch sessions,
    /// which a paused partition leaves.
    backlogs: Mutex<BTreeMap<CopyKey, Backlog>>,
    paces_healing: AtomicBool,
    healing_bucket: Mutex<TokenBucket>,
    urgent_bucket: Mutex<TokenBucket>,
}

impl Default for Throttle {
    fn default() -> Self {
        let bucket =
            |burst| Mutex::new(TokenBucket::new(Duration::ZERO, 0.0, burst, f64::INFINITY));
        Self {
            rate: AtomicU64::new(u64::MAX),
            covers_all_moves: AtomicBool::new(false),
            bucket: bucket(BURST_WINDOW),
            backlogs: Mutex::default(),
            paces_healing: AtomicBool::new(false),
            healing_bucket: bucket(HEALING_BURST_WINDOW),
            urgent_bucket: bucket(HEALING_BURST_WINDOW),
        }
    }
}

impl Throttle {
    /// Sets the rate. `None` removes the limit.
    pub fn set(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.unwrap_or(u64::MAX);
        self.rate.store(rate, Ordering::Relaxed);
    }

    fn rate(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate < u64::MAX)
    }

    /// Whether a limit is set.
    pub fn is_set(&self) -> bool {
        self.rate().is_some()
    }

    /// Returns how long the caller must wait before it checks again, or `None` if it may transfer
    /// bytes now.
    pub fn closed_for(&self, now: MonoMillis) -> Option<Duration> {
        let rate = self.rate()?;
        let mut bucket = self.bucket.lock();
        bucket.take_bytes(now, rate, 0);
        // Take one byte from a clone of the bucket, to learn the waiting time without consuming a
        // token.
        let wait = bucket.clone().take_bytes(now, rate, 1);
        // Cap the wait at one second, so that the caller soon notices if an operator raises the
        // rate.
        (!wait.is_zero()).then(|| wait.clamp(Duration::from_millis(1), BURST_WINDOW))
    }

    /// Charges transferred bytes to the throttle.
    pub fn passed(&self, now: MonoMillis, bytes: u64) {
        if let Some(rate) = self.rate() {
            self.bucket.lock().take_bytes(now, rate, bytes);
        }
    }

    /// Works on the backlog of a copy whose leader has `written` this many bytes.
    pub fn with_backlog<T>(
        &self,
        copy: CopyKey,
        written: u64,
        work: impl FnOnce(&mut Backlog) -> T,
    ) -> T {
        let mut backlogs = self.backlogs.lock();
        work(
            backlogs
                .entry(copy)
                .or_insert_with(|| Backlog::new(written)),
        )
    }

    /// Forgets the copies that the leader `me` no longer sends.
    pub fn forget_ended_copies(&self, image: &MetadataImage, me: BrokerId) {
        self.backlogs.lock().retain(|(key, follower), _| {
            let topic = image.topics().by_id(key.topic);
            let partition = topic.and_then(|it| it.partition(key.partition));
            partition
                .is_some_and(|it| it.leader == Some(me) && it.adding_replicas.contains(follower))
        });
    }

    /// Sets whether the throttle also applies to reassignments whose replicas are not listed in
    /// `*.replication.throttled.replicas`.
    pub fn cover_all_moves(&self, covers: bool) {
        self.covers_all_moves.store(covers, Ordering::Relaxed);
    }

    /// Sets whether healing is on, and its rate applies.
    pub fn pace_healing(&self, is_on: bool) {
        self.paces_healing.store(is_on, Ordering::Relaxed);
    }

    /// Whether the rate of healing applies to the replica on `follower`.
    pub fn paces(
        &self,
        image: &MetadataImage,
        partition: &PartitionImage,
        follower: BrokerId,
    ) -> bool {
        self.paces_healing.load(Ordering::Relaxed)
            && partition.adding_replicas.contains(&follower)
            && !partition.isr.contains(&follower)
            && image.is_being_healed(partition)
    }

    /// Charges bytes to the rate of healing, and returns how long their partition must pause.
    pub fn healed(&self, now: MonoMillis, bytes: u64) -> Duration {
        let rate = self.rate().unwrap_or(healing::RATE_DEFAULT);
        self.healing_bucket.lock().take_bytes(now, rate, bytes)
    }

    /// Like [`Self::healed`], for a partition that refuses writes until it is repaired. A set rate
    /// can only make that faster.
    pub fn healed_urgently(&self, now: MonoMillis, bytes: u64) -> Duration {
        if self.rate().is_some_and(|it| it < healing::RATE_DEFAULT) {
            self.urgent_bucket
                .lock()
                .take_bytes(now, healing::RATE_DEFAULT, bytes)
        } else {
            self.healed(now, bytes)
        }
    }

    /// How replicating the partition to `follower` is throttled on this broker, `me`, if at all.
    /// `side` says whether this broker is the leader or the follower.
    pub fn charge_for(
        &self,
        image: &MetadataImage,
        key: ReplicaKey,
        (side, me, follower): (Side, BrokerId, BrokerId),
    ) -> Option<Charge> {
        let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
        if partition.isr.contains(&follower) {
            return None;
        }
        let is_new = partition.adding_replicas.contains(&follower);
        if is_new && self.covers_all_moves.load(Ordering::Relaxed) {
            return Some(Charge::Backlog);
        }
        let setting = side.throttled_replicas_setting();
        let list = image.topic_overrides(key.topic)?.get(setting)?;
        let of_moves = image.move_throttle(&ConfigResource::Topic(key.topic), setting);
        let entry = format!("{}:{}", key.partition.get(), me.get());
        charge_by_list(list, of_moves, &entry, is_new)
    }
}

/// How a topic's `list` of throttled replicas applies to `entry`, which is `partition:broker`. What
/// moves have put into the list counts only if the follower is a new replica.
///
/// This runs for each lagging partition of a fetch, where [`MoveThrottle::undone`] costs too much.
fn charge_by_list(
    list: &str,
    of_moves: Option<&MoveThrottle>,
    entry: &str,
    is_new: bool,
) -> Option<Charge> {
    let is_match = |item: &str| item == "*" || item == entry;
    let mut matches = list.split(',').filter(|item| is_match(item));
    let Some(moves) = of_moves else {
        return matches.next().map(|_| Charge::Everything);
    };
    if is_new && moves.value.split(',').any(is_match) {
        return matches.next().map(|_| Charge::Backlog);
    }
    let mut previous = moves.previous.iter().flat_map(|list| list.split(','));
    let was_covered = previous.any(is_match);
    let is_covered =
        matches.any(|item| was_covered || moves.value.split(',').all(|set| set != item));
    is_covered.then_some(Charge::Everything)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_millis(millis: u64) -> MonoMillis {
        MonoMillis::ZERO.saturating_add(Duration::from_millis(millis))
    }

    #[test]
    fn the_entries_of_moves_cover_only_the_backlog_of_new_replicas() {
        let (all, backlog) = (Some(Charge::Everything), Some(Charge::Backlog));
        // The list before the moves, as they set it, and now; what an old and a new replica are
        // charged.
        for (previous, value, list, expected) in [
            (None, None, "*", [all, all]),
            (None, None, "0:2,0:1", [all, all]),
            (None, None, "0:11", [None, None]),
            (None, Some("*"), "*", [None, backlog]),
            (None, Some("0:1"), "0:1", [None, backlog]),
            (None, Some("0:2"), "0:2", [None, None]),
            (Some("*"), Some("*"), "*", [all, backlog]),
            (Some("0:1"), Some("*"), "*", [all, backlog]),
            (Some("0:2"), Some("*"), "*", [None, backlog]),
            (None, Some("0:2"), "0:2,0:1", [all, all]),
            (None, Some("0:1"), "0:2,0:1", [None, backlog]),
            (None, Some("*"), "0:1", [all, backlog]),
            (Some("0:1"), Some("0:1,0:2"), "0:2", [None, None]),
        ] {
            let of_moves = value.map(|value: &str| MoveThrottle {
                previous: previous.map(str::to_owned),
                value: value.to_owned(),
            });
            let charge = |is_new| charge_by_list(list, of_moves.as_ref(), "0:1", is_new);
            assert_eq!([false, true].map(charge), expected, "{list} {of_moves:?}");
        }
    }

    #[test]
    fn the_average_rate_holds_for_any_transfer_size() {
        for piece in [100, 5_000, 70_000] {
            let throttle = Throttle::default();
            throttle.set(Some(10_000));
            throttle.passed(at_millis(0), 0);
            let mut now = 0;
            let mut bytes = 0;
            while now < 100_000 {
                if let Some(wait) = throttle.closed_for(at_millis(now)) {
                    now += u64::try_from(wait.as_millis()).unwrap();
                } else {
                    throttle.passed(at_millis(now), piece);
                    bytes += piece;
                }
            }
            assert!(
                (1_000_000..=1_000_000 + piece + 10_000).contains(&bytes),
                "{piece}: {bytes}"
            );
        }
    }

    #[test]
    fn a_set_rate_replaces_that_of_healing_but_slows_no_urgent_repair() {
        // The rate in MiB/s, and the seconds that 64 MiB take in a usual and in an urgent repair.
        for (rate, expected) in [(None, [2, 2]), (Some(4), [16, 2]), (Some(64), [1, 1])] {
            let pauses = [Throttle::healed, Throttle::healed_urgently].map(|charge| {
                let throttle = Throttle::default();
                throttle.set(rate.map(|it: u64| it << 20));
                charge(&throttle, at_millis(0), 64 << 20).as_secs()
            });
            assert_eq!(pauses, expected, "{rate:?}");
        }
    }

    #[test]
    fn an_idle_throttle_allows_a_burst_of_one_second() {
        let throttle = Throttle::default();
        throttle.set(Some(1000));
        assert_eq!(throttle.closed_for(at_millis(3_600_000)), None);
        throttle.passed(at_millis(3_600_000), 1000);
        assert!(throttle.closed_for(at_millis(3_600_000)).is_some());
    }

    #[test]
    fn an_unset_rate_allows_everything_and_a_zero_rate_nothing() {
        let throttle = Throttle::default();
        throttle.passed(at_millis(1), u64::MAX);
        assert_eq!(
            (throttle.is_set(), throttle.closed_for(at_millis(1))),
            (false, None)
        );
        throttle.set(Some(0));
        for now in [1, 5_000, 500_000] {
            assert_eq!(throttle.closed_for(at_millis(now)), Some(BURST_WINDOW));
        }
        throttle.set(None);
        assert_eq!(throttle.closed_for(at_millis(9)), None);
    }
}
