//! Decides whether this broker has stopped receiving metadata although a controller is at work. Pure.
//!
//! Only a controller's answers count, so without a controller the leaders go on (decision 0016).

use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_storage::time::MonoMillis;

/// Both must pass. After an election, the first answer can overtake the new leader's entries.
const PATIENCE: Duration = Duration::from_secs(4);
const ANSWERS: u32 = 3;

/// A controller's answer to a heartbeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct Told {
    pub(super) controllers: ImageVersion,
    pub(super) own: ImageVersion,
    /// No call of another node has arrived lately, so no change of the metadata would arrive either.
    pub(super) is_deaf: bool,
}

#[derive(Debug, Default)]
pub(super) struct Staleness {
    /// The version at which the metadata stand still, since when, and for how many answers.
    stuck: Option<(ImageVersion, MonoMillis, u32)>,
    /// While the metadata are stale, the version that ends this.
    awaited: Option<ImageVersion>,
}

impl Staleness {
    /// Returns whether the metadata are stale.
    pub(super) fn hear(&mut self, now: MonoMillis, told: Told) -> bool {
        let is_behind = told.own < told.controllers;
        let before = self.stuck.filter(|(version, ..)| *version == told.own);
        let (since, answers) = before.map_or((now, 1), |(_, since, answers)| {
            (since, answers.saturating_add(1))
        });
        self.stuck = (is_behind || told.is_deaf).then_some((told.own, since, answers));
        let has_lasted = self.stuck.is_some() && answers >= ANSWERS && now.since(since) >= PATIENCE;
        let goes_on = self
            .awaited
            .is_some_and(|awaited| told.is_deaf || told.own < awaited);
        let is_stale = has_lasted || goes_on || (is_behind && told.is_deaf);
        self.awaited = is_stale.then_some(told.controllers);
        is_stale
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict after each heartbeat, given the controller's version, the broker's, and whether the broker is deaf.
    fn verdicts<const N: usize>(answers: [(u64, u64, bool); N]) -> [bool; N] {
        let (mut staleness, mut now) = (Staleness::default(), MonoMillis::ZERO);
        answers.map(|(controllers, own, is_deaf)| {
            now = now.saturating_add(Duration::from_secs(2));
            staleness.hear(
                now,
                Told {
                    controllers: ImageVersion(controllers),
                    own: ImageVersion(own),
                    is_deaf,
                },
            )
        })
    }

    #[test]
    fn metadata_are_stale_only_while_they_are_behind_and_stand_still() {
        assert_eq!(
            verdicts([(9, 1, false), (9, 2, false), (9, 3, false), (9, 4, false)]),
            [false; 4]
        );
        let stuck = [
            (5, 4, false),
            (5, 4, false),
            (6, 4, false),
            (7, 5, false),
            (8, 7, false),
        ];
        assert_eq!(verdicts(stuck), [false, false, true, true, false]);
    }

    #[test]
    fn a_deaf_broker_does_not_wait_for_a_change_that_it_would_miss() {
        assert_eq!(verdicts([(4, 4, true); 3]), [false, false, true]);
        assert_eq!(verdicts([(5, 4, true), (5, 5, false)]), [true, false]);
    }
}
