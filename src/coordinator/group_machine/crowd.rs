//! Answers to many who waited for one thing: the members of a large group.
//!
//! Each of them asks again at once, on cores that others use, too. All at once they would hold those up for as long as it takes to
//! serve all of them, so they get their answers in parts, with a pause after each.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_storage::time::MonoMillis;

/// A part. Fewer answers than this never wait.
const AT_ONCE: usize = 25;
/// Longer than a part keeps the cores busy.
const PAUSE: Duration = Duration::from_millis(4);

/// What waits for its turn.
#[derive(Debug)]
pub(super) struct Crowd<T> {
    waiting: VecDeque<T>,
    next: MonoMillis,
}

impl<T> Default for Crowd<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            next: MonoMillis::ZERO,
        }
    }
}

impl<T> Crowd<T> {
    /// Takes answers that belong together, and gives those whose turn it is.
    pub(super) fn pass(&mut self, now: MonoMillis, mut together: Vec<T>) -> Vec<T> {
        if together.len() > AT_ONCE {
            self.waiting.extend(together.drain(..));
        }
        if now >= self.next && !self.waiting.is_empty() {
            let count = self.waiting.len().min(AT_ONCE);
            together.extend(self.waiting.drain(..count));
            self.next = now.saturating_add(PAUSE);
        }
        together
    }

    /// When the next part has its turn.
    pub(super) fn next(&self) -> Option<MonoMillis> {
        (!self.waiting.is_empty()).then_some(self.next)
    }

    /// All that waits.
    pub(super) fn rest(self) -> VecDeque<T> {
        self.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_goes_in_parts_and_holds_up_nobody() {
        let mut crowd = Crowd::default();
        let at = |millis| MonoMillis::ZERO.saturating_add(Duration::from_millis(millis));
        assert_eq!(crowd.pass(at(10), (0..120).collect()).len(), AT_ONCE);
        assert_eq!(crowd.next(), Some(at(14)));
        // Those of a small group do not wait behind it.
        assert_eq!(crowd.pass(at(11), vec![500, 501, 502]), [500, 501, 502]);
        let second = crowd.pass(at(14), Vec::new());
        assert_eq!(second, (25..50).collect::<Vec<_>>());
        let left = (18..=30)
            .step_by(4)
            .map(|time| crowd.pass(at(time), Vec::new()).len());
        assert_eq!(left.collect::<Vec<_>>(), [25, 25, 20, 0]);
        assert_eq!(crowd.next(), None);
    }
}
