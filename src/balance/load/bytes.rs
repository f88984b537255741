//! Exchanges large replicas for small ones, so that the disks fill evenly. No exchange takes a
//! broker above its limit for a topic.

use std::collections::BTreeSet;

use ottla_metadata::BrokerId;

use super::Loads;
use super::shares::Shares;

/// Brokers whose disks differ by less than this, or by less than a fifth of what one has on
/// average, exchange nothing.
const GAP_BYTES_MIN: u64 = 1 << 30;

impl Loads<'_> {
    /// Lets the brokers exchange replicas, beginning with the fullest, and returns whether any did.
    /// One exchange can permit another that was impossible earlier in the call, so repeat it until
    /// it returns false.
    pub(crate) fn even_out_bytes(&mut self) -> bool {
        let mut brokers = self.open_brokers();
        let total: u64 = brokers.iter().map(|id| self.bytes(*id)).sum();
        let gap_min = GAP_BYTES_MIN.max(total / (brokers.len().max(1) as u64) / 5);
        let mut shares = None;
        let mut futile = BTreeSet::new();
        let mut has_exchanged = false;
        while self.moves_left >= 2 {
            brokers.sort_by_cached_key(|id| (self.bytes(*id), *id));
            let mut pairs = brokers.iter().rev().flat_map(|full| {
                let others = brokers.iter().map(|other| (*full, *other));
                others.take_while(|(full, other)| self.bytes(*other) + gap_min <= self.bytes(*full))
            });
            let Some((full, other)) = pairs.find(|pair| !futile.contains(pair)) else {
                break;
            };
            drop(pairs);
            let shares = shares.get_or_insert_with(|| self.shares());
            if let Some((given, taken)) = self.find_exchange(shares, full, other) {
                self.replace(given, full, other);
                self.replace(taken, other, full);
                has_exchanged = true;
            } else {
                futile.insert((full, other));
            }
        }
        has_exchanged
    }

    /// Two partitions whose exchange brings the brokers nearest to each other. At most four bytes are
    /// copied for each that the gap shrinks by.
    fn find_exchange(
        &self,
        shares: &Shares,
        full: BrokerId,
        other: BrokerId,
    ) -> Option<(usize, usize)> {
        let gap = self.bytes(full) - self.bytes(other);
        let has_room = |position: usize, id: BrokerId| {
            let topic = self.topics().all.get(self.topics().of(position));
            topic.is_some_and(|it| it.count(id) < shares.limit(it, id))
        };
        let mut takeable: Vec<_> = self.held_by(other).collect();
        takeable.retain(|(_, it)| self.can_move(*it, other, full));
        if takeable.is_empty() {
            return None;
        }
        takeable.retain(|(_, it)| has_room(*it, full));
        let mut best = None;
        for (size, given) in self
            .held_by(full)
            .filter(|(_, it)| self.can_move(*it, full, other))
        {
            // At best the one is larger by half of the gap.
            let ideal = size.saturating_sub(gap / 2);
            let larger = takeable.partition_point(|(size, _)| *size <= ideal);
            let of_any_topic = takeable.get(larger.saturating_sub(1)).map(|(_, it)| *it);
            let of_any_topic = of_any_topic.filter(|_| has_room(given, other));
            // An exchange within a topic changes none of its numbers.
            let of_same_topic = self.nearest_in_topic(self.topics().of(given), other, full, ideal);
            let exchanges = of_any_topic
                .into_iter()
                .chain(of_same_topic)
                .filter_map(|taken| {
                    let smaller = self.size(taken);
                    let copied = size + smaller;
                    let left = gap.abs_diff(2 * size.checked_sub(smaller)?);
                    (left < gap && copied <= 4 * (gap - left))
                        .then_some((left, copied, given, taken))
                });
            best = exchanges.chain(best).min();
        }
        best.map(|(_, _, given, taken)| (given, taken))
    }
}
