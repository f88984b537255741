//! Attributes a partition's producer ids to the clients that created them, and reports the counts
//! to `Holdings`, which tracks each client's use of resources.
//!
//! The log does not record which client created an id. This module therefore *charges* each new id
//! to its client when the id is created, and drops the charge after about
//! `producer.id.expiration.ms`.
//!
//! Both leaders and followers also report the total number of ids in the log's producer state. The
//! part of that total that is not charged to any client is reported under a placeholder, the
//! "unknown client".

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::time::WallMillis;
use ottla_telemetry::holdings::{Hold, Holder, Holdings, Kind, Refusal, Size};

/// The estimated memory use of one producer's state in one partition.
const ESTIMATED_BYTES_PER_PRODUCER: u64 = 200;
/// The producer ids that a client creates within one time interval are counted in one entry. An
/// interval lasts `producer.id.expiration.ms` divided by this number.
const INTERVALS_PER_EXPIRATION: u32 = 8;
/// New producer ids are counted in `charges`, in entries per client and time interval. To count an
/// id, `attribute_new_id_to_client` looks for a matching entry among this many recent entries, and
/// creates one if it finds none.
const RECENT_ENTRIES_SEARCHED_MAX: usize = 64;
/// The maximum number of entries that one call of `expire` removes from `charges`.
const ENTRIES_EXPIRED_PER_CALL_MAX: usize = 10_000;

/// Checks whether the client `holder` may add another producer id to a partition.
pub(crate) fn check_producer_id_limit(holder: &Holder) -> Result<(), Refusal> {
    holder.admit(Kind::ProducerIds, resource_use_of_ids(1))
}

fn resource_use_of_ids(count: u64) -> Size {
    Size {
        count,
        bytes: count * ESTIMATED_BYTES_PER_PRODUCER,
    }
}

/// The producer ids that one client has created during one interval.
#[derive(Debug)]
struct NewIdsOfClientInInterval {
    holder: Holder,
    hold: Hold,
    interval_end: WallMillis,
}

#[derive(Debug, Default)]
pub(crate) struct ProducerIdAccounting {
    /// The numbers of new producer ids per client and time interval, oldest first.
    charges: VecDeque<NewIdsOfClientInInterval>,
    /// The number of producer ids whose client is known, which is the total of `charges`.
    attributed_id_count: u64,
    unattributed: Option<Hold>,
}

impl ProducerIdAccounting {
    /// The number of this partition's producer ids that are included in the broker's accounting of
    /// client state (`Holdings`). This includes ids whose client is unknown.
    pub(crate) fn id_count(&self) -> u64 {
        self.attributed_id_count
            + self
                .unattributed
                .as_ref()
                .map_or(0, |unattributed| unattributed.size().count)
    }

    /// Charges a new producer id to the client `holder`.
    pub(crate) fn attribute_new_id_to_client(
        &mut self,
        holder: &Holder,
        now: WallMillis,
        expiration: Duration,
    ) {
        self.attributed_id_count += 1;
        let mut latest = self
            .charges
            .iter_mut()
            .rev()
            .take(RECENT_ENTRIES_SEARCHED_MAX);
        match latest.find(|charge| charge.holder == *holder && now < charge.interval_end) {
            Some(charge) => charge
                .hold
                .resize(resource_use_of_ids(charge.hold.size().count + 1)),
            None => self.charges.push_back(NewIdsOfClientInInterval {
                holder: holder.clone(),
                hold: holder.hold(Kind::ProducerIds, resource_use_of_ids(1)),
                interval_end: now.saturating_add(expiration / INTERVALS_PER_EXPIRATION),
            }),
        }
    }

    /// Stops charging clients for old producer ids. An entry of `charges` is dropped once
    /// `expiration` has passed since its `interval_end`. One call drops at most
    /// `ENTRIES_EXPIRED_PER_CALL_MAX` entries. Call [`Self::set_id_count`] afterwards, to account
    /// for the ids that are still in use.
    pub(crate) fn expire(&mut self, now: WallMillis, expiration: Duration) {
        let is_over = |charge: &&NewIdsOfClientInInterval| {
            charge.interval_end.saturating_add(expiration) <= now
        };
        let oldest = self.charges.iter().take(ENTRIES_EXPIRED_PER_CALL_MAX);
        let count = oldest.take_while(is_over).count();
        for charge in self.charges.drain(..count) {
            self.attributed_id_count -= charge.hold.size().count;
        }
    }

    /// Adjusts the memory accounting so that exactly `count` producer ids are charged. If clients
    /// are charged for more ids than that, the oldest charges are dropped, because the oldest ids
    /// expire first. If for fewer, the rest is charged to the account for unknown clients.
    pub(crate) fn set_id_count(&mut self, count: u64, holdings: &Arc<Holdings>) {
        while self.attributed_id_count > count
            && let Some(oldest) = self.charges.front_mut()
        {
            let held = oldest.hold.size().count;
            let gone = held.min(self.attributed_id_count - count);
            oldest.hold.resize(resource_use_of_ids(held - gone));
            self.attributed_id_count -= gone;
            if gone == held {
                self.charges.pop_front();
            }
        }
        if self.charges.len() < self.charges.capacity() / 4 || self.charges.is_empty() {
            self.charges.shrink_to_fit();
        }
        let unattributed = resource_use_of_ids(count - self.attributed_id_count);
        match &mut self.unattributed {
            Some(hold) => hold.resize(unattributed),
            None if unattributed == Size::ZERO => {}
            None => {
                self.unattributed = Some(holdings.unknown().hold(Kind::ProducerIds, unattributed));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER_ID_EXPIRATION: Duration = Duration::from_millis(80);

    #[test]
    fn producer_ids_count_against_their_client_until_they_expire() {
        let holdings = Arc::<Holdings>::default();
        let [a, b] = ["a", "b"].map(|name| holdings.holder("User:x", name, [127, 0, 0, 1].into()));
        let mut holds = ProducerIdAccounting::default();
        for (holder, now) in [(&a, 0), (&b, 1), (&a, 9), (&a, 10), (&a, 11)] {
            holds.attribute_new_id_to_client(
                holder,
                WallMillis::from_millis(now),
                PRODUCER_ID_EXPIRATION,
            );
        }
        let steps: [(i64, u64, &[u64]); 5] = [
            (11, 7, &[2, 1, 2]),
            (89, 4, &[1, 1, 2]),
            (90, 4, &[1, 2]),
            (100, 4, &[]),
            (100, 0, &[]),
        ];
        for (now, count, charges) in steps {
            holds.expire(WallMillis::from_millis(now), PRODUCER_ID_EXPIRATION);
            holds.set_id_count(count, &holdings);
            let held = holds.charges.iter().map(|charge| charge.hold.size().count);
            assert_eq!(held.collect::<Vec<_>>(), charges, "{now}");
            assert_eq!(
                holdings.total(Kind::ProducerIds),
                resource_use_of_ids(count)
            );
        }
    }
}
