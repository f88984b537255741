//! Moves replicas from brokers that have more to those that have fewer.
//!
//! The partitions of a topic have similar sizes and traffic. If the sizes alone chose them, a topic
//! would move or stay as a whole. So each move takes the topic that is most uneven between its two
//! brokers, and the size only breaks ties.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use super::Loads;
use super::shares::Shares;

/// How much a topic gains from a move between two brokers. More is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Gain {
    /// Whether the broker that gives the replica is above its limit for the topic.
    relieves: bool,
    /// By how many thousandths of their replicas the two brokers get closer.
    evenness: i16,
}

/// The topics that one broker could give to another, each with its gain and the size of its smallest
/// log. Gains only fall while the first broker gives and the second takes, so each is corrected when
/// its turn comes.
type Offers = BTreeSet<(Gain, u64, usize)>;

/// The state of one call of [`Loads::even_out_counts`].
#[derive(Default)]
struct Pass {
    shares: Option<Shares>,
    offers: BTreeMap<(BrokerId, BrokerId), Offers>,
    /// The brokers that no move can relieve any further.
    relieved: BTreeSet<BrokerId>,
}

impl Loads<'_> {
    /// Makes the numbers of replicas more even, and returns whether any replica has moved. One move
    /// can permit another that was impossible earlier in the call, so repeat it until it returns
    /// false.
    pub(crate) fn even_out_counts(&mut self) -> bool {
        let mut pass = Pass::default();
        let mut has_moved = false;
        while self.moves_left > 0
            && let Some((position, from, to)) = self.next_move(&mut pass)
        {
            self.replace(position, from, to);
            has_moved = true;
        }
        has_moved
    }

    /// Goes from the fullest broker to the emptiest that can take a replica. A broker that is above
    /// its limit for a topic first gives those replicas to any broker that has fewer in all.
    fn next_move(&self, pass: &mut Pass) -> Option<(usize, BrokerId, BrokerId)> {
        let brokers = self.open_brokers().into_iter();
        let mut by_count: Vec<_> = brokers
            .map(|id| (self.count(id), self.bytes(id), id))
            .collect();
        by_count.sort_unstable();
        by_count.iter().rev().find_map(|&(most, _, from)| {
            let mut first = None;
            for &(_, _, to) in by_count.iter().take_while(|(count, ..)| count + 1 < most) {
                let Some((gain, position)) = self.best_offer(pass, from, to) else {
                    continue;
                };
                if gain.relieves || pass.relieved.contains(&from) {
                    return Some((position, from, to));
                }
                first.get_or_insert((position, from, to));
            }
            pass.relieved.insert(from);
            first
        })
    }

    /// The partition whose topic gains most, and among those the one that makes the bytes most even.
    fn best_offer(&self, pass: &mut Pass, from: BrokerId, to: BrokerId) -> Option<(Gain, usize)> {
        if !pass.offers.contains_key(&(from, to))
            && !self
                .held_by(from)
                .any(|(_, it)| self.can_move(it, from, to))
        {
            pass.offers.insert((from, to), Offers::new());
            return None;
        }
        let shares = pass.shares.get_or_insert_with(|| self.shares());
        let offers = pass.offers.entry((from, to)).or_insert_with(|| {
            let topics = self.topics().on(from);
            let offers = topics.filter_map(|(topic, bytes)| {
                Some((self.gain(shares, topic, from, to)?, bytes, topic))
            });
            offers.collect()
        });
        let half = self.bytes(from).saturating_sub(self.bytes(to)) / 2;
        loop {
            let (best, ..) = *offers.last()?;
            let limit = (best, half, usize::MAX);
            let smaller = offers.range((best, 0, 0)..limit).next_back();
            let offer = *smaller.or_else(|| offers.range(limit..).next())?;
            let (_, bytes, topic) = offer;
            let gain = self.gain(shares, topic, from, to);
            if gain != Some(best) {
                offers.remove(&offer);
                offers.extend(gain.map(|gain| (gain, bytes, topic)));
            } else if let Some(position) = self.nearest_follower(topic, from, to, half) {
                return Some((best, position));
            } else {
                offers.remove(&offer);
            }
        }
    }

    /// `None` if the move would take `to` above its limit for the topic. Such a move is allowed only
    /// if `from` is above its own limit, and has more replicas of the topic than `to`.
    fn gain(&self, shares: &Shares, topic: usize, from: BrokerId, to: BrokerId) -> Option<Gain> {
        let topic = self.topics().all.get(topic)?;
        let (given, taken) = (topic.count(from), topic.count(to));
        let is_above_limit = given > shares.limit(topic, from);
        let has_room = taken < shares.limit(topic, to);
        let closer = given.cast_signed() - taken.cast_signed() - 1;
        let evenness = 1000 * closer / (given + taken).max(1).cast_signed();
        (has_room || (is_above_limit && closer >= 0)).then(|| Gain {
            relieves: is_above_limit && has_room,
            evenness: i16::try_from(evenness).unwrap_or(i16::MIN),
        })
    }
}
