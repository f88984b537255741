//! How fast replicas that are not in sync are copied (KIP-73), so that moves leave room for clients.
//!
//! - Each broker has one rate for what it sends as a leader and one for what it fetches as a follower. Topics say which of
//!   their replicas these are for. With `balance.enable` they are for every move: nobody names those of the controller.
//! - A replica in sync is never held back: producers wait for it.
//! - An answer is never cut for it. What it took beyond the rate is waited for afterwards, so the mean holds however large
//!   answers are.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_config::topic_keys;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId};
use ottla_platform::sync::Mutex;
use ottla_storage::pace::TokenBucket;
use ottla_storage::time::MonoMillis;

/// What may have been saved up while nothing was copied.
const SAVED_MAX: Duration = Duration::from_secs(1);

/// The side of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Who sends.
    Leader,
    /// Who fetches.
    Follower,
}

impl Side {
    /// The topic's config that names replicas on this side.
    const fn replicas_key(self) -> &'static str {
        match self {
            Self::Leader => topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.key.name,
            Self::Follower => topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.key.name,
        }
    }
}

/// One rate, and what it leaves at this moment.
#[derive(Debug)]
pub struct Throttle {
    /// Bytes a second; the largest number is no limit.
    rate: AtomicU64,
    covers_all_moves: AtomicBool,
    bucket: Mutex<TokenBucket>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            rate: AtomicU64::new(u64::MAX),
            covers_all_moves: AtomicBool::new(false),
            bucket: Mutex::new(TokenBucket::new(
                Duration::ZERO,
                0.0,
                SAVED_MAX,
                f64::INFINITY,
            )),
        }
    }
}

impl Throttle {
    /// Sets the rate; `None`: there is none.
    pub fn set(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.unwrap_or(u64::MAX);
        self.rate.store(rate, Ordering::Relaxed);
    }

    fn rate(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate < u64::MAX)
    }

    /// Whether there is a rate at all.
    pub fn is_set(&self) -> bool {
        self.rate().is_some()
    }

    /// How long nothing may pass from now on; `None`: something may.
    pub fn closed_for(&self, now: MonoMillis) -> Option<Duration> {
        let rate = self.rate()?;
        let mut bucket = self.bucket.lock();
        bucket.take_bytes(now, rate, 0);
        // A copy of the bucket shows how long the next byte would wait.
        let wait = bucket.clone().take_bytes(now, rate, 1);
        // The caller asks again within a second, because an operator may raise the rate.
        (!wait.is_zero()).then(|| wait.clamp(Duration::from_millis(1), SAVED_MAX))
    }

    /// So many bytes have passed.
    pub fn passed(&self, now: MonoMillis, bytes: u64) {
        if let Some(rate) = self.rate() {
            self.bucket.lock().take_bytes(now, rate, bytes);
        }
    }

    /// Says whether the rate is also for replicas that are being added and that no topic names.
    pub fn cover_all_moves(&self, covers: bool) {
        self.covers_all_moves.store(covers, Ordering::Relaxed);
    }

    /// Whether the rate is for the copy to a follower, on the side of `me`.
    pub fn covers(
        &self,
        image: &MetadataImage,
        (topic, partition): (TopicId, PartitionIndex),
        (side, me, follower): (Side, BrokerId, BrokerId),
    ) -> bool {
        let known = image
            .topics()
            .by_id(topic)
            .and_then(|topic| topic.partition(partition));
        let Some(known) = known.filter(|known| !known.isr.contains(&follower)) else {
            return false;
        };
        if self.covers_all_moves.load(Ordering::Relaxed)
            && known.adding_replicas.contains(&follower)
        {
            return true;
        }
        let named = image
            .topic_overrides(topic)
            .and_then(|set| set.get(side.replicas_key()));
        let mine = format!("{}:{}", partition.get(), me.get());
        named.is_some_and(|named| named.split(',').any(|item| item == "*" || item == mine))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> MonoMillis {
        MonoMillis::ZERO.saturating_add(Duration::from_millis(millis))
    }

    #[test]
    fn what_passes_is_the_rate_in_the_mean_however_large_each_piece_is() {
        for piece in [100, 5_000, 70_000] {
            let throttle = Throttle::default();
            throttle.set(Some(10_000));
            throttle.passed(at(0), 0);
            let (mut now, mut bytes) = (0, 0);
            while now < 100_000 {
                if let Some(wait) = throttle.closed_for(at(now)) {
                    now += u64::try_from(wait.as_millis()).unwrap();
                } else {
                    throttle.passed(at(now), piece);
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
    fn a_long_rest_saves_one_second() {
        let throttle = Throttle::default();
        throttle.set(Some(1000));
        assert_eq!(throttle.closed_for(at(3_600_000)), None);
        throttle.passed(at(3_600_000), 1000);
        assert!(throttle.closed_for(at(3_600_000)).is_some());
    }

    #[test]
    fn without_a_rate_everything_passes_and_with_none_nothing() {
        let throttle = Throttle::default();
        throttle.passed(at(1), u64::MAX);
        assert_eq!(
            (throttle.is_set(), throttle.closed_for(at(1))),
            (false, None)
        );
        throttle.set(Some(0));
        for now in [1, 5_000, 500_000] {
            assert_eq!(throttle.closed_for(at(now)), Some(SAVED_MAX));
        }
        throttle.set(None);
        assert_eq!(throttle.closed_for(at(9)), None);
    }
}
