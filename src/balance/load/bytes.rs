//! Exchanges large replicas for small ones, so that the disks fill evenly. No exchange takes a
//! broker above its limit for a topic.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use ottla_metadata::BrokerId;

use super::Loads;
use super::shares::Shares;

/// Brokers whose disks differ by less than this, or by less than a fifth of what one has on
/// average, exchange nothing.
const GAP_BYTES_MIN: u64 = 1 << 30;

/// The partition that the fuller broker gives, and the one that it takes.
type Exchange = (usize, usize);

/// The result of the search for a broker's next exchange.
enum Found {
    With(BrokerId, Exchange),
    /// Every exchange that would help exceeds a limit.
    OnlyAboveLimits,
    Nothing,
}

impl Loads<'_> {
    /// Lets the fullest broker exchange replicas until that no longer helps, and returns whether it
    /// did. A broker that only the limits hold back is passed over. One exchange can permit another
    /// that was impossible earlier in the call, so repeat it until it returns false.
    pub(crate) fn even_out_bytes(&mut self) -> bool {
        let mut brokers = self.open_brokers();
        let total: u64 = brokers.iter().map(|id| self.bytes(*id)).sum();
        let gap_min = GAP_BYTES_MIN.max(total / (brokers.len().max(1) as u64) / 5);
        let shares = OnceCell::new();
        let mut held_back = BTreeSet::new();
        let mut has_exchanged = false;
        while self.moves_left >= 2 {
            brokers.sort_by_cached_key(|id| (self.bytes(*id), *id));
            let Some(&full) = brokers.iter().rfind(|id| !held_back.contains(*id)) else {
                break;
            };
            let emptier =
                brokers.partition_point(|id| self.bytes(*id) + gap_min <= self.bytes(full));
            match self.next_exchange(&shares, full, brokers.split_at(emptier).0) {
                Found::With(other, (given, taken)) => {
                    self.replace(given, full, other);
                    self.replace(taken, other, full);
                    has_exchanged = true;
                }
                Found::OnlyAboveLimits => drop(held_back.insert(full)),
                Found::Nothing => break,
            }
        }
        has_exchanged
    }

    /// Looks at the topics only once an exchange would help, because a cluster at rest has none.
    fn next_exchange(
        &self,
        shares: &OnceCell<Shares>,
        full: BrokerId,
        others: &[BrokerId],
    ) -> Found {
        let mut found = Found::Nothing;
        for &other in others {
            let Some((given, taken)) = self.best_exchange(full, other, None) else {
                continue;
            };
            let shares = shares.get_or_init(|| self.shares());
            let is_within_limits = self.topics().of(given) == self.topics().of(taken)
                || (self.has_room(shares, given, other) && self.has_room(shares, taken, full));
            let allowed = is_within_limits.then_some((given, taken));
            match allowed.or_else(|| self.best_exchange(full, other, Some(shares))) {
                Some(exchange) => return Found::With(other, exchange),
                None => found = Found::OnlyAboveLimits,
            }
        }
        found
    }

    /// Whether a broker is below its limit for the topic of a partition.
    fn has_room(&self, shares: &Shares, position: usize, id: BrokerId) -> bool {
        let topic = self.topics().all.get(self.topics().of(position));
        topic.is_some_and(|it| it.count(id) < shares.limit(it, id))
    }

    /// The exchange that brings two brokers nearest to each other, within the `limits` if there are
    /// any. At most four bytes are copied for each that the gap shrinks by.
    fn best_exchange(
        &self,
        full: BrokerId,
        other: BrokerId,
        limits: Option<&Shares>,
    ) -> Option<Exchange> {
        let gap = self.bytes(full) - self.bytes(other);
        let has_room = |position, id| limits.is_none_or(|it| self.has_room(it, position, id));
        let mut takeable: Vec<_> = self.held_by(other).collect();
        takeable.retain(|(_, it)| self.can_move(*it, other, full));
        if takeable.is_empty() {
            return None;
        }
        takeable.retain(|(_, it)| has_room(*it, full));
        let givable = self
            .held_by(full)
            .filter(|(_, it)| self.can_move(*it, full, other));
        let pairs = givable.flat_map(|(size, given)| {
            // At best the one is larger by half of the gap.
            let ideal = size.saturating_sub(gap / 2);
            let larger = takeable.partition_point(|(size, _)| *size <= ideal);
            let of_any_topic = takeable.get(larger.saturating_sub(1)).map(|(_, it)| *it);
            let of_any_topic = of_any_topic.filter(|_| has_room(given, other));
            // An exchange within a topic changes none of its numbers.
            let of_same_topic = limits
                .and_then(|_| self.nearest_in_topic(self.topics().of(given), other, full, ideal));
            of_any_topic
                .into_iter()
                .chain(of_same_topic)
                .map(move |taken| (size, given, taken))
        });
        let helpful = pairs.filter_map(|(size, given, taken)| {
            let smaller = self.size(taken);
            let copied = size + smaller;
            let left = gap.abs_diff(2 * size.checked_sub(smaller)?);
            (left < gap && copied <= 4 * (gap - left)).then_some((left, copied, given, taken))
        });
        helpful.min().map(|(_, _, given, taken)| (given, taken))
    }
}
