//! Compares the replicas of a partition: which one is the most complete, and what the election of one would lose.

use crate::output::joined;
use crate::replica_logs::{Offsets, ReplicaLog, State};

/// Ranks the replicas that have answered as the controller does: by last epoch, then by log end, then intact before damaged.
/// An epoch that the partition has not reached comes from damaged bytes, and ranks last.
pub(super) fn most_complete(replicas: &[ReplicaLog], leader_epoch: i32) -> Option<i32> {
    // Of several equal replicas `max_by_key` returns the last, and the first one is the preferred leader.
    let answered = replicas
        .iter()
        .rev()
        .filter(|one| one.log_end_offset.is_some());
    let best = answered.max_by_key(|one| {
        let is_plausible = one.last_epoch <= Some(leader_epoch);
        (
            is_plausible,
            one.last_epoch,
            one.log_end_offset,
            one.state == State::Intact,
        )
    });
    best.map(|one| one.broker)
}

/// One sentence for each thing that is lost, or may be lost, if `chosen` becomes the leader.
pub(super) fn of_electing(
    chosen: &ReplicaLog,
    replicas: &[ReplicaLog],
    leader: Option<i32>,
) -> Vec<String> {
    let mut losses = Vec::new();
    let id = chosen.broker;
    if chosen.log_end_offset.is_none() {
        losses.push(format!(
            "the log on broker {id} could not be described ({}), so any record may be lost",
            chosen.state.word()
        ));
        return losses;
    }
    // A replica on a replaced disk looks intact, and no other replica may be left to show what the partition held.
    if chosen.log_end_offset == Some(0) {
        losses.push(format!(
            "the log on broker {id} is empty, so the partition starts again at offset 0 without any record that it had"
        ));
    }
    let others = replicas.iter().filter(|one| one.broker != id);
    losses.extend(others.filter_map(|other| discarded(chosen, other, leader)));
    let holes = chosen.holes();
    if !holes.is_empty() {
        losses.push(format!(
            "broker {id} lacks offsets {}, which are lost unless another replica has them",
            joined(&holes)
        ));
    }
    losses
}

/// What `other` removes from its log in order to follow `chosen`.
fn discarded(chosen: &ReplicaLog, other: &ReplicaLog, leader: Option<i32>) -> Option<String> {
    let (id, chosen_end) = (other.broker, chosen.log_end_offset?);
    let Some(end) = other.log_end_offset else {
        return Some(format!(
            "the log on broker {id} could not be described ({}), and any records that only it has are lost",
            other.state.word()
        ));
    };
    // A conflict names the offset from which a replica differs from the leader, and so from those that follow the leader.
    let fork = match (chosen.conflict_offset, other.conflict_offset) {
        (Some(fork), None) => Some(fork),
        (None, Some(fork)) if leader.is_some() => Some(fork.min(chosen_end)),
        _ => (chosen.last_epoch == other.last_epoch || chosen.last_epoch.is_none())
            .then_some(chosen_end),
    };
    if let Some(fork) = fork {
        return (fork < end)
            .then(|| format!("broker {id} discards offsets {}", Offsets::from(fork..end)));
    }
    // The logs end in different epochs, and the answers do not say where they begin to differ.
    if chosen_end < end {
        Some(format!(
            "broker {id} discards at least offsets {}",
            Offsets::from(chosen_end..end)
        ))
    } else if other.last_epoch > chosen.last_epoch {
        Some(format!(
            "broker {id} discards the records of the leader epochs after {}",
            chosen.last_epoch?
        ))
    } else {
        other.last_epoch.map(|_| {
            format!("broker {id} ends in an older leader epoch, and discards its last records if they differ")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(broker: i32, last_epoch: i32, end: i64) -> ReplicaLog {
        ReplicaLog {
            broker,
            state: State::Intact,
            last_epoch: Some(last_epoch),
            log_end_offset: Some(end),
            ..ReplicaLog::default()
        }
    }

    #[test]
    fn a_later_epoch_beats_a_longer_log_and_damage_breaks_a_tie() {
        assert_eq!(
            most_complete(&[log(1, 3, 100), log(2, 4, 50), log(3, 4, 40)], 5),
            Some(2)
        );
        assert_eq!(most_complete(&[log(1, 64, 100), log(2, 4, 50)], 5), Some(2));
        let damaged = ReplicaLog {
            state: State::Repairing,
            ..log(1, 4, 50)
        };
        assert_eq!(
            most_complete(&[damaged, log(2, 4, 50), log(3, 4, 50)], 5),
            Some(2)
        );
        assert_eq!(most_complete(&[ReplicaLog::default()], 5), None);
    }

    #[test]
    fn a_shorter_log_loses_the_difference_and_a_silent_replica_may_have_more() {
        let down = ReplicaLog {
            broker: 3,
            state: State::Down,
            ..ReplicaLog::default()
        };
        let replicas = [log(1, 4, 50), log(2, 4, 80), down];
        let losses = of_electing(&replicas[0], &replicas, None);
        assert_eq!(losses[0], "broker 2 discards offsets 50-79");
        assert!(losses[1].starts_with("the log on broker 3 could not be described (down)"));
        assert!(of_electing(&replicas[1], &replicas[..2], None).is_empty());
    }

    #[test]
    fn an_empty_log_loses_everything_even_if_it_is_the_only_one() {
        let replicas = [log(3, 0, 0)];
        let losses = of_electing(&replicas[0], &replicas, None);
        assert!(losses[0].starts_with("the log on broker 3 is empty"));
    }

    #[test]
    fn each_side_of_a_conflict_loses_what_the_other_has_after_the_fork() {
        let conflicting = ReplicaLog {
            conflict_offset: Some(50),
            ..log(2, 1, 100)
        };
        let replicas = [log(1, 3, 60), conflicting];
        let electing = |at: usize| of_electing(&replicas[at], &replicas, Some(1));
        assert_eq!(electing(0), ["broker 2 discards offsets 50-99"]);
        assert_eq!(electing(1), ["broker 1 discards offsets 50-59"]);
    }

    #[test]
    fn a_longer_log_of_an_older_epoch_still_loses_the_later_epochs() {
        let replicas = [log(1, 3, 100), log(2, 4, 50)];
        let losses = of_electing(&replicas[0], &replicas, None);
        assert_eq!(
            losses,
            ["broker 2 discards the records of the leader epochs after 3"]
        );
    }
}
