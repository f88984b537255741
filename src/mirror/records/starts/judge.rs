//! Decides when a copy that starts later than its source is deleted and copied again. Pure.

use std::time::Duration;

use ottla_metadata::mirror::{MirroredTopic, Phase};

/// How long a start must be missing before the topic is copied again. A new leader at the source
/// can expose records that the old leader had deleted, until its next retention check. Kafka checks
/// every five minutes by default.
const COPY_AGAIN_AFTER: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The topic is not replaced, and its timer is reset.
    Leave,
    Wait,
    CopyAgain,
}

/// Judges a topic that has lacked unexpired records of the source for this long.
pub(super) fn of_missing_start(
    state: &MirroredTopic,
    is_halted: bool,
    lacking_for: Duration,
) -> Verdict {
    // X4: after a stop, the copy may have the only remaining records.
    let is_trusted = state.stops.is_empty() && !is_halted;
    if state.phase != Phase::Following || !is_trusted {
        return Verdict::Leave;
    }
    if lacking_for < COPY_AGAIN_AFTER {
        return Verdict::Wait;
    }
    Verdict::CopyAgain
}

/// Whether a topic that was chosen in the phase `chosen_in` may still be replaced with a new copy
/// of the source's topic of the same name.
pub(super) fn may_replace(
    state: &MirroredTopic,
    chosen_in: &Phase,
    source_id: Option<[u8; 16]>,
) -> bool {
    state.phase == *chosen_in && source_id == Some(state.source_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::mirror::Stop;

    fn state(phase: Phase) -> MirroredTopic {
        MirroredTopic {
            mirror: "m".to_owned(),
            source_id: [1; 16],
            phase,
            complete_at: 0,
            stops: Vec::new(),
            reversal: None,
        }
    }

    #[test]
    fn x4_a_topic_is_copied_again_only_from_a_trusted_source_and_after_ten_minutes() {
        let mut stopped = state(Phase::Following);
        stopped.stops.push(Stop {
            partition: 1,
            reason: "any".to_owned(),
        });
        let table = [
            (state(Phase::Following), false, 599, Verdict::Wait),
            (state(Phase::Following), false, 600, Verdict::CopyAgain),
            (state(Phase::Following), true, 600, Verdict::Leave),
            (state(Phase::Frozen(1)), false, 600, Verdict::Leave),
            (stopped, false, 600, Verdict::Leave),
        ];
        for (state, is_halted, seconds, expected) in table {
            let verdict = of_missing_start(&state, is_halted, Duration::from_secs(seconds));
            assert_eq!(verdict, expected, "{state:?} {is_halted} {seconds}");
        }
    }

    #[test]
    fn a_topic_is_replaced_only_in_its_phase_and_with_the_same_source_topic() {
        let table = [
            (Phase::Following, Some([1; 16]), true),
            (Phase::Frozen(1), Some([1; 16]), false),
            (Phase::Following, Some([2; 16]), false),
            (Phase::Following, None, false),
        ];
        for (phase, source_id, expected) in table {
            let state = state(phase);
            assert_eq!(
                may_replace(&state, &Phase::Following, source_id),
                expected,
                "{state:?} {source_id:?}"
            );
        }
    }
}
