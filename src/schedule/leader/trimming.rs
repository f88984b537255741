//! Decides when the finished records at the start of the log are deleted.
//!
//! They stay for an hour after the commit that has passed them, so that people can still look at them.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

const KEPT_FOR: Duration = Duration::from_hours(1);
/// The commits of this period lead to one deletion, which bounds the queue.
const GRAIN: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct Trimming {
    /// When to delete the records below which offset.
    planned: VecDeque<(MonoMillis, Offset)>,
    highest: Offset,
}

impl Trimming {
    pub(super) fn on_commit(&mut self, now: MonoMillis, offset: Offset) {
        if offset <= self.highest {
            return;
        }
        self.highest = offset;
        let earliest = now.saturating_add(KEPT_FOR);
        match self.planned.back_mut() {
            Some((at, below)) if *at >= earliest => *below = offset,
            _ => self
                .planned
                .push_back((earliest.saturating_add(GRAIN), offset)),
        }
    }

    pub(super) fn next_at(&self) -> Option<MonoMillis> {
        self.planned.front().map(|(at, _)| *at)
    }

    pub(super) fn take_due(&mut self, now: MonoMillis) -> Option<Offset> {
        let (_, below) = self.planned.pop_front_if(|(at, _)| *at <= now)?;
        Some(below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_stay_for_at_least_an_hour_after_their_commit() {
        let second = |count: u64| MonoMillis::from_millis(count * 1000);
        let mut trimming = Trimming::default();
        for (at, offset) in [(0, 5), (60, 7), (61, 9), (500, 9)] {
            trimming.on_commit(second(at), Offset::from_wire(offset).unwrap());
        }
        for (at, below) in [
            (3659, None),
            (3660, Some(7)),
            (3720, None),
            (3721, Some(9)),
            (9000, None),
        ] {
            assert_eq!(
                trimming.take_due(second(at)).map(Offset::get),
                below,
                "{at}"
            );
        }
    }
}
