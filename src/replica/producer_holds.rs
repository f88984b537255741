//! What a partition's producer ids count for in the ledger of clients' state.
//!
//! - The total is measured: it is the number of producers that the log knows, on a leader and on a follower.
//! - The log does not remember who brought an id. An id counts for its client until it would expire if it were never used again.
//!   All others count for the unknown client.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::time::WallMillis;
use ottla_telemetry::holdings::{Hold, Holder, Holdings, Kind, Refusal, Size};

/// The memory of one producer in one partition.
const PRODUCER_BYTES: u64 = 200;
/// A share takes new ids for this fraction of the time in which an id expires.
const SLICE_COUNT: u32 = 8;
/// How many of the latest shares a new id may join.
const SEARCH_MAX: usize = 64;
/// How many shares one call may end because of their age.
const EXPIRY_MAX: usize = 10_000;

/// Whether `holder` may make a partition remember one more producer.
pub(crate) fn admit(holder: &Holder) -> Result<(), Refusal> {
    holder.admit(Kind::ProducerIds, size_of_ids(1))
}

fn size_of_ids(count: u64) -> Size {
    Size {
        count,
        bytes: count * PRODUCER_BYTES,
    }
}

/// The ids that one client has brought in one slice of time.
#[derive(Debug)]
struct Share {
    holder: Holder,
    hold: Hold,
    slice_end: WallMillis,
}

#[derive(Debug, Default)]
pub(crate) struct ProducerHolds {
    /// Oldest first.
    shares: VecDeque<Share>,
    /// The ids in all shares.
    attributed: u64,
    rest: Option<Hold>,
}

impl ProducerHolds {
    /// The ids that the ledger knows of.
    pub(crate) fn total(&self) -> u64 {
        self.attributed + self.rest.as_ref().map_or(0, |rest| rest.size().count)
    }

    /// Counts an id that `holder` has brought.
    pub(crate) fn add(&mut self, holder: &Holder, now: WallMillis, expiration: Duration) {
        self.attributed += 1;
        let mut latest = self.shares.iter_mut().rev().take(SEARCH_MAX);
        match latest.find(|share| share.holder == *holder && now < share.slice_end) {
            Some(share) => share.hold.resize(size_of_ids(share.hold.size().count + 1)),
            None => self.shares.push_back(Share {
                holder: holder.clone(),
                hold: holder.hold(Kind::ProducerIds, size_of_ids(1)),
                slice_end: now.saturating_add(expiration / SLICE_COUNT),
            }),
        }
    }

    /// Ends the shares whose ids have all expired, unless they were used again. [`Self::measure`] must follow.
    pub(crate) fn expire(&mut self, now: WallMillis, expiration: Duration) {
        let is_over = |share: &&Share| share.slice_end.saturating_add(expiration) <= now;
        let oldest = self.shares.iter().take(EXPIRY_MAX);
        let count = oldest.take_while(is_over).count();
        for share in self.shares.drain(..count) {
            self.attributed -= share.hold.size().count;
        }
    }

    /// Makes the total `count`. If the shares have more, the oldest lose theirs, because those ids expire first.
    pub(crate) fn measure(&mut self, count: u64, holdings: &Arc<Holdings>) {
        while self.attributed > count
            && let Some(oldest) = self.shares.front_mut()
        {
            let held = oldest.hold.size().count;
            let gone = held.min(self.attributed - count);
            oldest.hold.resize(size_of_ids(held - gone));
            self.attributed -= gone;
            if gone == held {
                self.shares.pop_front();
            }
        }
        if self.shares.len() < self.shares.capacity() / 4 || self.shares.is_empty() {
            self.shares.shrink_to_fit();
        }
        let rest = size_of_ids(count - self.attributed);
        match &mut self.rest {
            Some(hold) => hold.resize(rest),
            None if rest == Size::ZERO => {}
            None => self.rest = Some(holdings.unknown().hold(Kind::ProducerIds, rest)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPIRATION: Duration = Duration::from_millis(80);

    #[test]
    fn ids_count_for_their_client_until_they_expire_and_the_total_is_measured() {
        let holdings = Arc::<Holdings>::default();
        let [a, b] = ["a", "b"].map(|name| holdings.holder("User:x", name, [127, 0, 0, 1].into()));
        let mut holds = ProducerHolds::default();
        for (holder, now) in [(&a, 0), (&b, 1), (&a, 9), (&a, 10), (&a, 11)] {
            holds.add(holder, WallMillis::from_millis(now), EXPIRATION);
        }
        let steps: [(i64, u64, &[u64]); 5] = [
            (11, 7, &[2, 1, 2]),
            (89, 4, &[1, 1, 2]),
            (90, 4, &[1, 2]),
            (100, 4, &[]),
            (100, 0, &[]),
        ];
        for (now, count, shares) in steps {
            holds.expire(WallMillis::from_millis(now), EXPIRATION);
            holds.measure(count, &holdings);
            let held = holds.shares.iter().map(|share| share.hold.size().count);
            assert_eq!(held.collect::<Vec<_>>(), shares, "{now}");
            assert_eq!(holdings.total(Kind::ProducerIds), size_of_ids(count));
        }
    }
}
