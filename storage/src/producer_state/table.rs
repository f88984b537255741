//! A table of a partition's producers, sorted by id and stored in copy-on-write pages.
//!
//! A partition may have millions of producers. Cloning the table copies only one reference for each
//! page, and expiry visits only the pages that may hold an expired producer. So neither cloning nor
//! expiry blocks the partition's writer for long.

use std::sync::Arc;
use std::time::Duration;

use super::ProducerEntry;
use crate::ids::ProducerId;
use crate::time::WallMillis;

const PAGE_SLOTS_MAX: usize = 128;

/// The earliest and latest time at which this broker may have received a batch. The batch's
/// timestamp is clamped to this range, and the result is taken as the producer's last activity,
/// which determines when the producer expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArrivalTimeRange {
    pub(crate) earliest: WallMillis,
    pub(crate) latest: WallMillis,
}

impl ArrivalTimeRange {
    pub(crate) const UNKNOWN: Self = Self::no_later_than(WallMillis::MAX);

    pub(crate) const fn at(time: WallMillis) -> Self {
        Self {
            earliest: time,
            latest: time,
        }
    }

    pub(crate) const fn no_later_than(latest: WallMillis) -> Self {
        Self {
            earliest: WallMillis::from_millis(i64::MIN),
            latest,
        }
    }

    pub(super) fn clamp_timestamp(self, timestamp: WallMillis) -> WallMillis {
        timestamp.max(self.earliest).min(self.latest)
    }
}

#[derive(Clone, Debug)]
struct ProducerSlot {
    id: ProducerId,
    /// When the producer was last active. This is an estimate if the entry was restored from disk.
    last_seen: WallMillis,
    entry: ProducerEntry,
}

impl ProducerSlot {
    /// The time from which the producer's expiry counts. Returns `MAX` during an open transaction,
    /// so that the producer does not expire.
    fn idle_since(&self) -> WallMillis {
        match self.entry.txn_first_offset {
            Some(_) => WallMillis::MAX,
            None => self.last_seen,
        }
    }
}

#[derive(Clone, Debug)]
struct Page {
    /// A lower bound on the producer ids in this page. The bound is greater than all producer ids
    /// in the previous page.
    first: ProducerId,
    /// A lower bound on the `idle_since` of all producers in this page.
    idle_since: WallMillis,
    slots: Arc<Vec<ProducerSlot>>,
}

impl Page {
    fn empty(first: ProducerId) -> Self {
        Self {
            first,
            idle_since: WallMillis::MAX,
            slots: Arc::default(),
        }
    }

    /// If the page is full, moves its upper half into a new page and returns that page.
    fn split_if_full(&mut self) -> Option<Self> {
        debug_assert!(self.slots.len() <= PAGE_SLOTS_MAX);
        if self.slots.len() < PAGE_SLOTS_MAX {
            return None;
        }
        let lower = Arc::make_mut(&mut self.slots);
        let upper = lower.split_off(PAGE_SLOTS_MAX / 2);
        // Free the lower half's spare capacity. New producers mostly have higher ids, so this half
        // is unlikely to grow again.
        lower.shrink_to_fit();
        Some(Self {
            first: upper.first()?.id,
            idle_since: self.idle_since,
            slots: Arc::new(upper),
        })
    }

    /// Removes the producers for which `keeps` returns false, and returns how many were removed.
    fn retain(&mut self, keeps: impl FnMut(&mut ProducerSlot) -> bool) -> usize {
        let slots = Arc::make_mut(&mut self.slots);
        let before = slots.len();
        slots.retain_mut(keeps);
        slots.shrink_to_fit();
        let oldest = slots.iter().map(ProducerSlot::idle_since).min();
        self.idle_since = oldest.unwrap_or(WallMillis::MAX);
        before - slots.len()
    }
}

#[derive(Clone, Debug)]
pub(super) struct ProducerTable {
    pages: Vec<Page>,
    len: usize,
    /// The arrival time of the current batch, from which [`Self::update`] computes the producer's
    /// `last_seen`.
    pub(super) received: ArrivalTimeRange,
}

/// The comparison ignores when producers were last seen, because those times differ between
/// replicas.
impl PartialEq for ProducerTable {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for ProducerTable {}

impl ProducerTable {
    pub(super) const fn new() -> Self {
        Self {
            pages: Vec::new(),
            len: 0,
            received: ArrivalTimeRange::UNKNOWN,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        let slots = self.pages.iter().flat_map(|page| page.slots.iter());
        slots.map(|slot| (slot.id, &slot.entry))
    }

    fn page_index_for(&self, id: ProducerId) -> usize {
        let after = self.pages.partition_point(|page| page.first <= id);
        after.saturating_sub(1)
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        let slots = &self.pages.get(self.page_index_for(id))?.slots;
        let at = slots.binary_search_by_key(&id, |slot| slot.id).ok()?;
        Some(&slots[at].entry)
    }

    fn slot_mut(&mut self, id: ProducerId) -> Option<&mut ProducerSlot> {
        let page = self.page_index_for(id);
        let slots = &mut self.pages.get_mut(page)?.slots;
        let at = slots.binary_search_by_key(&id, |slot| slot.id).ok()?;
        Arc::make_mut(slots).get_mut(at)
    }

    /// Returns the producer's entry for modification, without refreshing `last_seen`.
    /// To open or end a transaction, use `update` instead. That changes when the producer can
    /// expire, so `Page::idle_since` must be updated.
    pub(super) fn get_mut(&mut self, id: ProducerId) -> Option<&mut ProducerEntry> {
        self.slot_mut(id).map(|slot| &mut slot.entry)
    }

    /// Raises the producer's last-seen time to at least `time`. Does nothing if the producer is
    /// unknown.
    pub(super) fn postpone_expiry(&mut self, id: ProducerId, time: WallMillis) {
        if let Some(slot) = self.slot_mut(id) {
            slot.last_seen = slot.last_seen.max(time);
        }
    }

    /// Applies `change` to a producer, adding the producer if necessary. Also updates the
    /// producer's last-seen time, based on when the current batch arrived ([`Self::received`]).
    pub(super) fn update<T>(
        &mut self,
        id: ProducerId,
        change: impl FnOnce(&mut ProducerEntry) -> T,
    ) -> T {
        if self.pages.is_empty() {
            self.pages.push(Page::empty(id));
        }
        let index = self.page_index_for(id);
        let page = &mut self.pages[index];
        let slots = Arc::make_mut(&mut page.slots);
        let at = match slots.binary_search_by_key(&id, |slot| slot.id) {
            Ok(at) => at,
            Err(at) => {
                let new = ProducerSlot {
                    id,
                    last_seen: WallMillis::NONE,
                    entry: ProducerEntry::default(),
                };
                slots.insert(at, new);
                page.first = page.first.min(id);
                self.len += 1;
                at
            }
        };
        let slot = &mut slots[at];
        let result = change(&mut slot.entry);
        slot.last_seen = self.received.clamp_timestamp(slot.entry.last_timestamp);
        page.idle_since = page.idle_since.min(slot.idle_since());
        if let Some(upper) = page.split_if_full() {
            self.pages.insert(index + 1, upper);
        }
        result
    }

    /// A lower bound on `ProducerSlot::idle_since` over all producers. It may be below the minimum,
    /// as an append does not recompute the minimum that each page caches.
    pub(super) fn idle_since_lower_bound(&self) -> WallMillis {
        let oldest = self.pages.iter().map(|page| page.idle_since).min();
        oldest.unwrap_or(WallMillis::MAX)
    }

    /// Removes the expired producers from up to `pages_max` pages, and returns how many producers
    /// were removed.
    pub(super) fn remove_expired(
        &mut self,
        now: WallMillis,
        expiration: Duration,
        pages_max: usize,
    ) -> usize {
        let is_expired = |idle_since: WallMillis| {
            idle_since != WallMillis::MAX && idle_since.saturating_add(expiration) <= now
        };
        let pages = self.pages.iter_mut();
        let due = pages.filter(|page| is_expired(page.idle_since));
        let expire = |page: &mut Page| page.retain(|slot| !is_expired(slot.idle_since()));
        let removed = due.take(pages_max).map(expire).sum();
        self.on_producers_removed(removed);
        removed
    }

    /// Calls `keeps` for each producer whose id is below `end`, and removes the producer if the
    /// result is false. `keeps` must not open or end a transaction.
    pub(super) fn retain_among_ids_below(
        &mut self,
        end: i64,
        mut keeps: impl FnMut(&mut ProducerEntry) -> bool,
    ) {
        let pages = self.pages.iter_mut();
        let below = pages.take_while(|page| page.first.get() < end);
        let removed = below
            .map(|page| page.retain(|slot| slot.id.get() >= end || keeps(&mut slot.entry)))
            .sum();
        self.on_producers_removed(removed);
    }

    /// Reduces the length by `removed`, and drops the empty pages.
    fn on_producers_removed(&mut self, removed: usize) {
        debug_assert!(removed <= self.len);
        if removed == 0 {
            return;
        }
        self.len -= removed;
        self.pages.retain(|page| !page.slots.is_empty());
        if self.pages.len() <= self.pages.capacity() / 4 {
            self.pages.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER_COUNT: i64 = 5000;

    fn producer_id(raw: i64) -> ProducerId {
        ProducerId::from_wire(raw).unwrap()
    }

    fn producer_ids(table: &ProducerTable) -> Vec<i64> {
        table.iter().map(|(id, _)| id.get()).collect()
    }

    /// Builds a table in which producer N was last seen at N milliseconds. The producers are added
    /// out of order.
    fn table_with_many_producers() -> ProducerTable {
        let mut table = ProducerTable::new();
        for raw in (1..=PRODUCER_COUNT).map(|step| step * 2999 % PRODUCER_COUNT) {
            table.received = ArrivalTimeRange::at(WallMillis::from_millis(raw));
            table.update(producer_id(raw), |_| ());
        }
        table
    }

    #[test]
    fn an_update_after_a_clone_copies_only_one_page() {
        let mut table = table_with_many_producers();
        let copy = table.clone();
        table.update(producer_id(7), |entry| entry.coordinator_epoch = 3);
        let pages = table.pages.iter().zip(&copy.pages);
        let copied = pages.filter(|(own, other)| !Arc::ptr_eq(&own.slots, &other.slots));
        assert_eq!(copied.count(), 1);
        assert_eq!(copy.get(producer_id(7)).unwrap().coordinator_epoch, -1);
        assert_eq!(
            producer_ids(&table),
            (0..PRODUCER_COUNT).collect::<Vec<_>>()
        );
        assert!((0..PRODUCER_COUNT).all(|raw| table.get(producer_id(raw)).is_some()));
    }

    #[test]
    fn expiry_works_in_bounded_steps_and_frees_empty_pages() {
        let mut table = table_with_many_producers();
        for last in [PRODUCER_COUNT / 2, PRODUCER_COUNT] {
            let now = WallMillis::from_millis(last);
            while table.idle_since_lower_bound() <= now {
                assert!(table.remove_expired(now, Duration::ZERO, 2) <= 2 * PAGE_SLOTS_MAX);
            }
            assert_eq!(
                producer_ids(&table),
                (last + 1..PRODUCER_COUNT).collect::<Vec<_>>()
            );
            assert_eq!(table.len(), table.iter().count());
        }
        assert_eq!(table.pages.capacity(), 0);
    }
}
