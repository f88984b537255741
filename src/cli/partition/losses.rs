//! Compares the replicas of a partition: which one is the most complete, and what the election of
//! one would lose.

use ottla_cli_base::output::joined;
use ottla_metadata::epochs::Era;
use ottla_metadata::ranking::{self, Candidate};
use ottla_storage::{LeaderEpoch, Offset};

use crate::queries::replica_logs::{Offsets, ReplicaLog, State};

/// Applies the controller's ranking to the replicas that have answered.
pub(super) fn most_complete(replicas: &[ReplicaLog], members: &[i32], epoch: i32) -> Option<i32> {
    let logs = replicas.iter().filter_map(|one| {
        let mut log = candidate(one)?;
        log.is_in_doubt = one.state == State::InDoubt;
        log.is_intact = one.state == State::Intact || log.is_in_doubt;
        log.is_member = members.contains(&one.broker);
        Some((one.broker, log))
    });
    let logs: Vec<_> = logs.collect();
    // Clients cannot see the recovery state, so infer it: only a new partition has a leader in the
    // first epoch of an era.
    let awaits_survivors = epoch > 0 && Era::begins_at(epoch);
    ranking::most_complete(&logs, LeaderEpoch::from_wire(epoch)?, awaits_survivors)
}

fn candidate(log: &ReplicaLog) -> Option<Candidate<'_>> {
    let committed = log.high_watermark.and_then(Offset::from_wire);
    Some(Candidate::new(
        log.last_epoch.and_then(LeaderEpoch::from_wire),
        &log.epochs,
        committed.unwrap_or_default(),
        Offset::from_wire(log.log_end_offset?)?,
    ))
}

/// Returns the offset up to which two logs are equal, if the epochs that their brokers have listed
/// show it.
fn common_end(one: &ReplicaLog, other: &ReplicaLog) -> Option<i64> {
    let shorter = Offset::from_wire(one.log_end_offset.min(other.log_end_offset)?)?;
    let starts = one.epochs.iter().chain(&other.epochs).map(|it| it.start);
    let ends = starts.filter(|start| *start < shorter).chain([shorter]);
    let one = candidate(one)?;
    let other = candidate(other)?;
    if one.agrees_below(&other, Offset::ZERO.next()) == Some(false) {
        return Some(0);
    }
    let equal = ends.filter(|end| one.agrees_below(&other, *end) == Some(true));
    equal.max().map(Offset::get)
}

/// One sentence for each thing that is lost, or may be lost, if `chosen` becomes the leader.
pub(super) fn of_election(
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
    // A replica on a replaced disk looks intact, and no other replica may be left to show what the
    // partition held.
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

/// Describes the records that `other` would remove from its log in order to follow `chosen`.
fn discarded(chosen: &ReplicaLog, other: &ReplicaLog, leader: Option<i32>) -> Option<String> {
    let id = other.broker;
    let chosen_end = chosen.log_end_offset?;
    let Some(end) = other.log_end_offset else {
        return Some(format!(
            "the log on broker {id} could not be described ({}), and any records that only it has are lost",
            other.state.word()
        ));
    };
    // A conflict names the offset from which a replica differs from the leader, and so from those
    // that follow the leader.
    let fork = match (chosen.conflict_offset, other.conflict_offset) {
        (Some(fork), None) => Some(fork),
        (None, Some(fork)) if leader.is_some() => Some(fork.min(chosen_end)),
        _ if chosen.last_epoch == other.last_epoch || chosen.last_epoch.is_none() => {
            Some(chosen_end)
        }
        _ => common_end(chosen, other),
    };
    if let Some(fork) = fork {
        let note = if other.high_watermark > Some(fork) {
            ", which include committed records"
        } else {
            ""
        };
        let offsets = Offsets::from(fork..end);
        return (fork < end).then(|| format!("broker {id} discards offsets {offsets}{note}"));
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
    use ottla_storage::epoch_cache::EpochEntry;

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

    fn with_epochs(broker: i32, epochs: &[(u16, u32)], end: i64) -> ReplicaLog {
        let entries = epochs.iter().map(|&(epoch, start)| EpochEntry {
            epoch: epoch.into(),
            start: start.into(),
        });
        ReplicaLog {
            epochs: entries.collect(),
            ..log(broker, epochs.last().unwrap().0.into(), end)
        }
    }

    /// Broker 2 led for one record that was never committed. A later leader committed broker 1's
    /// records without appending any.
    #[test]
    fn an_abandoned_epoch_ranks_last_and_the_losses_begin_at_the_fork() {
        let member = ReplicaLog {
            high_watermark: Some(31),
            ..with_epochs(1, &[(0, 0)], 31)
        };
        let replicas = [member, with_epochs(2, &[(0, 0), (1, 10)], 11)];
        assert_eq!(most_complete(&replicas, &[1, 3], 4), Some(1));
        let electing = |at: usize| of_election(&replicas[at], &replicas, None);
        assert_eq!(electing(0), ["broker 2 discards offsets 10"]);
        assert_eq!(
            electing(1),
            ["broker 1 discards offsets 10-30, which include committed records"]
        );
    }

    #[test]
    fn a_fork_is_named_only_if_the_listed_epochs_reach_it() {
        let old = with_epochs(1, &[(0, 0)], 30);
        let fork = |epochs| common_end(&old, &with_epochs(2, epochs, 50));
        assert_eq!(fork(&[(0, 0), (1, 40)]), Some(30));
        assert_eq!(fork(&[(1, 0)]), Some(0));
        assert_eq!(fork(&[(17, 20)]), None);
    }

    #[test]
    fn after_an_import_an_emptied_member_beats_an_outdated_log() {
        let emptied = ReplicaLog {
            last_epoch: None,
            high_watermark: Some(90),
            ..log(2, 0, 90)
        };
        let replicas = [log(1, 3, 40), emptied];
        assert_eq!(most_complete(&replicas, &[2], 1_000_000), Some(2));
    }

    #[test]
    fn a_later_epoch_beats_a_longer_log_and_damage_breaks_a_tie() {
        assert_eq!(
            most_complete(&[log(1, 3, 100), log(2, 4, 50), log(3, 4, 40)], &[], 5),
            Some(2)
        );
        assert_eq!(
            most_complete(&[log(1, 64, 100), log(2, 4, 50)], &[], 5),
            Some(2)
        );
        let damaged = ReplicaLog {
            state: State::Repairing,
            ..log(1, 4, 50)
        };
        assert_eq!(
            most_complete(&[damaged, log(2, 4, 50), log(3, 4, 50)], &[], 5),
            Some(2)
        );
        assert_eq!(most_complete(&[ReplicaLog::default()], &[], 5), None);
    }

    #[test]
    fn a_shorter_log_loses_the_difference_and_a_silent_replica_may_have_more() {
        let down = ReplicaLog {
            broker: 3,
            state: State::Down,
            ..ReplicaLog::default()
        };
        let replicas = [log(1, 4, 50), log(2, 4, 80), down];
        let losses = of_election(&replicas[0], &replicas, None);
        assert_eq!(losses[0], "broker 2 discards offsets 50-79");
        assert!(losses[1].starts_with("the log on broker 3 could not be described (down)"));
        assert!(of_election(&replicas[1], &replicas[..2], None).is_empty());
    }

    #[test]
    fn an_empty_log_loses_everything_even_if_it_is_the_only_one() {
        let replicas = [log(3, 0, 0)];
        let losses = of_election(&replicas[0], &replicas, None);
        assert!(losses[0].starts_with("the log on broker 3 is empty"));
    }

    #[test]
    fn each_side_of_a_conflict_loses_what_the_other_has_after_the_fork() {
        let conflicting = ReplicaLog {
            conflict_offset: Some(50),
            ..log(2, 1, 100)
        };
        let replicas = [log(1, 3, 60), conflicting];
        let electing = |at: usize| of_election(&replicas[at], &replicas, Some(1));
        assert_eq!(electing(0), ["broker 2 discards offsets 50-99"]);
        assert_eq!(electing(1), ["broker 1 discards offsets 50-59"]);
    }

    #[test]
    fn a_longer_log_of_an_older_epoch_still_loses_the_later_epochs() {
        let replicas = [log(1, 3, 100), log(2, 4, 50)];
        let losses = of_election(&replicas[0], &replicas, None);
        assert_eq!(
            losses,
            ["broker 2 discards the records of the leader epochs after 3"]
        );
    }
}
