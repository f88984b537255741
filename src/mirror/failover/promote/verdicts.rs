//! The decisions of a promotion, apart from whether the copy is complete. Pure.

use std::collections::BTreeSet;

use ottla_metadata::mirror::{MirroredTopic, OpenTransactions, Phase, Promotion};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

/// How the source's end offsets have moved while the promotion watched them. The strings list the
/// partitions that moved last.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Motion<'a> {
    Still,
    /// The movement may have been the last write, or the marker of a transaction that has timed
    /// out.
    Settling(&'a str),
    /// Producers are still running.
    Written(&'a str),
}

/// Each of the `checks` lists the partitions that have moved since the previous check. Only the end
/// of a transaction moves a read-only source, so that never counts as `Written`.
pub(super) fn motion(checks: &[String], is_read_only: bool) -> Motion<'_> {
    let moves: Vec<_> = checks.iter().filter(|it| !it.is_empty()).collect();
    match moves[..] {
        [] => Motion::Still,
        [.., last] if is_read_only || moves.len() == 1 => Motion::Settling(last),
        [.., last] => Motion::Written(last),
    }
}

/// Why a transaction may still write to a read-only source, given the answers of all its brokers.
pub(super) fn unfinished_transactions(answers: &[OpenTransactions]) -> Option<String> {
    let ids: BTreeSet<_> = answers.iter().flat_map(|it| &it.ids).collect_tree();
    if !ids.is_empty() {
        return Some(format!(
            "a transaction is open at the source (transactional id {}), which may finish or is \
             aborted after its timeout",
            listed(ids)
        ));
    }
    if answers.is_empty() || answers.iter().any(|it| !it.is_read_only) {
        return Some("not all brokers of the source are read-only".to_owned());
    }
    let covered: BTreeSet<_> = answers.iter().flat_map(|it| &it.partitions).collect_tree();
    let is_incomplete = answers.iter().any(|it| covered.len() < it.partition_count);
    is_incomplete.then(|| {
        "a transaction coordinator of the source is not available: run `ottla cluster health` there"
            .to_owned()
    })
}

/// A topic of the mirror at the moment at which the promotion is stored.
pub(super) struct Candidate<'a> {
    /// Whether this attempt has frozen the topic.
    pub(super) is_chosen: bool,
    pub(super) phase: &'a Phase,
    /// Whether this attempt knows the topic's log end offsets.
    pub(super) has_ending: bool,
}

impl Candidate<'_> {
    /// Whether the topic prevents storing the promotion. It does if it may have records beyond the
    /// known end offsets, or would remain unpromoted in a mirror that counts as promoted.
    pub(super) fn blocks(&self, frozen: &Phase, is_whole: bool) -> bool {
        let is_promoted = matches!(self.phase, Phase::Aborting(_) | Phase::Promoted(_));
        let is_due = self.is_chosen || (is_whole && !is_promoted);
        let is_ready = self.phase == frozen && self.has_ending;
        is_due && !is_ready
    }
}

/// A topic with open transactions stays read-only until they are aborted.
pub(crate) fn promote(state: &mut MirroredTopic, promotion: Promotion) {
    state.stops.clear();
    state.phase = if promotion.aborted.is_empty() {
        Phase::Promoted(promotion)
    } else {
        Phase::Aborting(promotion)
    };
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use ottla_metadata::mirror::OpenTransaction;

    pub(crate) fn promotion(end_offsets: &[i64], has_open_transaction: bool) -> Promotion {
        let open = OpenTransaction {
            partition: 0,
            producer_id: 7,
            producer_epoch: 0,
            coordinator_epoch: 0,
            first_offset: 1,
        };
        Promotion {
            at_ms: 0,
            forced: false,
            end_offsets: end_offsets.to_vec(),
            first_epoch: 0,
            first_producer_id: 0,
            aborted: Vec::from_iter(has_open_transaction.then_some(open)),
        }
    }

    pub(crate) fn following(mirror: &str, source_id: u8) -> MirroredTopic {
        MirroredTopic {
            mirror: mirror.to_owned(),
            source_id: [source_id; 16],
            phase: Phase::Following,
            complete_at: 0,
            stops: Vec::new(),
            reversal: None,
        }
    }

    #[test]
    fn a_source_that_moves_twice_has_producers_unless_it_is_read_only() {
        for (checks, is_read_only, expected) in [
            (["", "", ""], false, Motion::Still),
            (["a-0", "", ""], false, Motion::Settling("a-0")),
            (["a-0", "", "b-0"], false, Motion::Written("b-0")),
            (["a-0", "", "b-0"], true, Motion::Settling("b-0")),
        ] {
            assert_eq!(motion(&checks.map(str::to_owned), is_read_only), expected);
        }
    }

    #[test]
    fn transactions_have_ended_only_if_every_coordinator_of_a_read_only_source_says_so() {
        let answer = |is_read_only, partitions: &[i32], ids: &[&str]| OpenTransactions {
            is_read_only,
            partition_count: 2,
            partitions: partitions.to_vec(),
            ids: ids.iter().map(ToString::to_string).collect(),
        };
        for (second, expected) in [
            (answer(true, &[1], &[]), None),
            (answer(true, &[1], &["bank"]), Some("transactional id bank")),
            (answer(true, &[], &[]), Some("is not available")),
            (answer(true, &[0], &[]), Some("is not available")),
            (answer(false, &[1], &[]), Some("not all brokers")),
        ] {
            let found = unfinished_transactions(&[answer(true, &[0], &[]), second]);
            assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
            assert!(
                found
                    .zip(expected)
                    .is_none_or(|(all, part)| all.contains(part))
            );
        }
        assert!(unfinished_transactions(&[]).is_some());
    }

    #[test]
    fn a_promotion_is_stored_only_for_topics_that_are_still_frozen_by_it() {
        let promoted = Phase::Promoted(promotion(&[], false));
        for (is_chosen, phase, has_ending, is_whole, blocks) in [
            (true, &Phase::Frozen(1), true, true, false),
            (true, &Phase::Frozen(1), false, true, true),
            (true, &Phase::Frozen(2), true, false, true),
            (true, &Phase::Following, true, false, true),
            (false, &Phase::Following, false, true, true),
            (false, &Phase::Following, false, false, false),
            (false, &promoted, false, true, false),
        ] {
            let topic = Candidate {
                is_chosen,
                phase,
                has_ending,
            };
            let actual = topic.blocks(&Phase::Frozen(1), is_whole);
            assert_eq!(
                actual, blocks,
                "{is_chosen} {phase:?} {has_ending} {is_whole}"
            );
        }
    }

    #[test]
    fn a_topic_with_an_open_transaction_is_not_writable_at_once() {
        for has_open_transaction in [false, true] {
            let mut state = following("m", 1);
            promote(&mut state, promotion(&[5], has_open_transaction));
            assert!(state.promotion().is_some());
            assert_eq!(state.is_read_only(), has_open_transaction);
        }
    }
}
