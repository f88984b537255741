//! Partitions without a leader, and the brokers that their elections wait for.
//!
//! The advice never suggests deleting a topic. The metadata cannot show that no copy of a partition
//! is left: a broker that is down, or a disk that is not mounted, may hold one. Nor does it suggest
//! starting a broker that hangs, because a restart ends the wait for its records (invariant N4).

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli_base::output::joined;
use ottla_client::{Client, ClientError, Metadata, Partition};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use crate::queries::problems::Reported;
use crate::topic::{Eligible, eligible_leaders};

/// The maximum number of lines of advice. Partitions that wait for the same brokers share a line.
const LINE_COUNT_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leaderless {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) wait: Wait,
    /// The replicas that were last known to hold all acknowledged records.
    pub(crate) members: Vec<i32>,
    has_several_replicas: bool,
}

/// The replicas that an election waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    brokers: BTreeMap<Condition, Vec<i32>>,
    /// Each of them has all committed records, so the first one that returns is elected.
    is_one_enough: bool,
    /// The running replicas that a move is still adding, and that may have hardly any records.
    unfinished: Vec<i32>,
}

/// Why the controller cannot elect a broker's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    /// The broker is fenced, and is not known to run.
    Down,
    /// The broker runs, but it or its disk has stalled. It may be fenced.
    Hanging,
    /// The broker has started without a data directory.
    LacksDirectory,
    /// The broker runs, but the controller has not been able to use its log.
    Unusable,
}

/// What is known about the brokers.
#[derive(Debug, Default)]
struct Brokers {
    live: BTreeSet<i32>,
    hanging: BTreeSet<i32>,
    lacking_directory: BTreeSet<i32>,
}

/// Finds the partitions of `metadata` that have no leader. `metadata` should name the replicas that
/// moves are adding.
pub(crate) async fn query(
    client: &mut Client,
    metadata: &Metadata,
    reported: &Reported,
) -> Result<Vec<Leaderless>, ClientError> {
    let affected = || {
        let topics = metadata.topics.iter();
        topics.filter(|(_, topic)| topic.partitions.values().any(|one| one.leader.is_none()))
    };
    let names: Vec<_> = affected().map(|(name, _)| name.clone()).collect();
    let mut eligible = eligible_leaders(client, &names).await?;
    let brokers = Brokers {
        live: metadata.brokers.keys().copied().collect_tree(),
        hanging: reported.hanging(),
        lacking_directory: reported.lacking_directory(),
    };
    let mut found = Vec::new();
    for (name, topic) in affected() {
        let partitions = topic.partitions.iter();
        for (index, partition) in partitions.filter(|(_, one)| one.leader.is_none()) {
            let eligible = eligible.remove(&(name.clone(), *index)).unwrap_or_default();
            let members = eligible.elr.iter().chain(&eligible.last_known_elr);
            found.push(Leaderless {
                topic: name.clone(),
                partition: *index,
                members: members.flatten().copied().collect(),
                wait: Wait::of(partition, eligible, &brokers),
                has_several_replicas: partition.replicas.len() > 1,
            });
        }
    }
    Ok(found)
}

/// Says what the partitions wait for, and what the operator can do.
pub(crate) fn advice(partitions: &[Leaderless]) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for one in partitions {
        groups.entry(&one.wait).or_default().push(one.name());
    }
    let lines = groups.iter().take(LINE_COUNT_MAX).map(|(wait, names)| {
        format!(
            "the election for {} waits for {}{}",
            listed(names),
            wait.explain(),
            wait.explain_unfinished()
        )
    });
    lines.collect()
}

/// The advice for partitions that only the controller knows to have no leader, because the
/// metadata have come from the broker that hangs.
pub(crate) fn advice_on_hang(hanging: &[i32]) -> Option<String> {
    (!hanging.is_empty()).then(|| {
        let broker = joined(hanging);
        let condition = Condition::Hanging.describe();
        let cure = Condition::Hanging.cure();
        format!("the elections may wait for broker {broker} ({condition}): {cure}")
    })
}

/// The brokers that hang, and whose restart would let the controller elect another replica without
/// their records.
pub(crate) fn unsafe_to_restart(partitions: &[Leaderless]) -> Vec<i32> {
    let replicated = partitions.iter().filter(|one| one.has_several_replicas);
    let hanging = replicated.flat_map(|one| one.wait.hanging());
    let ids: BTreeSet<_> = hanging.copied().collect_tree();
    Vec::from_iter(ids)
}

/// Says how to end the wait of the partitions that are named in `in_doubt`, and at what risk.
pub(crate) fn advice_on_doubt(
    partitions: &[Leaderless],
    in_doubt: &BTreeSet<String>,
) -> Option<String> {
    let waiting = partitions
        .iter()
        .filter(|one| one.wait.brokers.contains_key(&Condition::Down));
    let names: Vec<_> = waiting
        .map(Leaderless::name)
        .filter(|name| in_doubt.contains(name))
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "a running replica of {} is in doubt, usually only because of an unfinished write: if the brokers that are \
             down cannot return, run `ottla partition elect --unclean`, which loses any acknowledged records that only they have",
            listed(&names)
        )
    })
}

impl Leaderless {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl Brokers {
    fn condition_of(&self, id: i32) -> Condition {
        if self.hanging.contains(&id) {
            Condition::Hanging
        } else if self.lacking_directory.contains(&id) {
            Condition::LacksDirectory
        } else if self.live.contains(&id) {
            Condition::Unusable
        } else {
            Condition::Down
        }
    }
}

impl Wait {
    fn of(partition: &Partition, eligible: Eligible, known: &Brokers) -> Self {
        let is_live = |id| known.live.contains(&id);
        let mut complete = partition.isr.clone();
        complete.extend(eligible.elr.unwrap_or_default());
        let is_one_enough = !complete.is_empty();
        let last_known = eligible.last_known_elr.unwrap_or_default();
        let mut unfinished = partition.adding.clone();
        unfinished.retain(|id| is_live(*id) && !complete.contains(id) && !last_known.contains(id));
        let last_leader = last_known
            .first()
            .copied()
            .filter(|id| complete.contains(id));
        let mut awaited = [complete, last_known]
            .into_iter()
            .find(|ids| !ids.is_empty())
            .unwrap_or_else(|| partition.replicas.clone());
        // The controller has already asked the replicas that are online, or is asking them right
        // now.
        let is_absent = |id: &i32| !is_live(*id) || partition.offline.contains(id);
        if !is_one_enough && !awaited.iter().any(is_absent) {
            // The last members are back and have not been elected, because their logs are in doubt.
            awaited.extend(partition.replicas.iter().copied().filter(is_absent));
        }
        if awaited.iter().any(is_absent) {
            awaited.retain(is_absent);
        }
        // No other eligible replica is elected while the last leader hangs.
        if let Some(id) = last_leader.filter(|id| known.hanging.contains(id)) {
            awaited = vec![id];
        }
        awaited.sort_unstable();
        let mut brokers = BTreeMap::<_, Vec<_>>::new();
        for id in awaited {
            brokers.entry(known.condition_of(id)).or_default().push(id);
        }
        Self {
            brokers,
            is_one_enough,
            unfinished,
        }
    }

    pub(crate) fn brokers(&self) -> Vec<i32> {
        let mut brokers: Vec<_> = self.brokers.values().flatten().copied().collect();
        brokers.sort_unstable();
        brokers
    }

    /// The awaited brokers that hang.
    pub(crate) fn hanging(&self) -> &[i32] {
        self.brokers
            .get(&Condition::Hanging)
            .map_or(&[], Vec::as_slice)
    }

    fn explain_unfinished(&self) -> String {
        let copies = match &self.unfinished[..] {
            [] => return String::new(),
            [one] => format!("the new replica on broker {one} is an unfinished copy"),
            all => format!(
                "the new replicas on brokers {} are unfinished copies",
                joined(all)
            ),
        };
        format!(" ({copies}, which even unclean.leader.election.enable does not elect meanwhile)")
    }

    /// Describes the awaited brokers, and the ways to end the wait.
    fn explain(&self) -> String {
        let awaited = self.brokers.iter().map(|(condition, ids)| {
            let brokers = match &ids[..] {
                [one] => format!("broker {one}"),
                _ if self.is_one_enough => format!("one of the brokers {}", joined(ids)),
                _ => format!("brokers {}", joined(ids)),
            };
            format!("{brokers} ({})", condition.describe())
        });
        let conjunction = if self.is_one_enough { " or " } else { " and " };
        let awaited = awaited.collect::<Vec<_>>().join(conjunction);
        // A known cause makes the guess about the other brokers unnecessary.
        let is_any_known = self.brokers.keys().any(|it| *it != Condition::Unusable);
        let cured = self
            .brokers
            .keys()
            .filter(|it| **it != Condition::Unusable || !is_any_known);
        let cures: Vec<_> = cured.map(|it| it.cure()).collect();
        let election = if self.brokers.contains_key(&Condition::Hanging) {
            "; if you cannot wait, give up those records with"
        } else if self.brokers.contains_key(&Condition::LacksDirectory) {
            "; if the disk is lost for good, give up its records with"
        } else {
            ", or compare the replicas and choose one with"
        };
        format!(
            "{awaited}: {}{election} `ottla partition elect`",
            cures.join(", and ")
        )
    }
}

impl Condition {
    const fn describe(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Hanging => "running, but it hangs",
            Self::LacksDirectory => "running, but without a data directory that it had",
            Self::Unusable => "running, but without a usable log so far",
        }
    }

    const fn cure(self) -> &'static str {
        match self {
            Self::Down => "start each broker that is down",
            Self::Hanging => {
                "check the disks of the broker that hangs and wait for it, but do not restart it, \
                 because that can lose records that only it has"
            }
            Self::LacksDirectory => {
                "mount the missing disk or list it in --data again, and restart that node"
            }
            Self::Unusable => {
                "wait if it has just started, or put the disk with the log back if it is missing"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::error_code::ErrorCode;

    use super::*;

    fn live(ids: &[i32]) -> Brokers {
        Brokers {
            live: ids.iter().copied().collect(),
            ..Brokers::default()
        }
    }

    fn wait(elr: &[i32], last_known: &[i32], offline: &[i32], brokers: &Brokers) -> Wait {
        let partition = Partition {
            error: ErrorCode::LeaderNotAvailable,
            leader: None,
            leader_epoch: 1,
            replicas: vec![1, 2, 3],
            isr: Vec::new(),
            offline: offline.to_vec(),
            adding: Vec::new(),
        };
        let eligible = Eligible {
            elr: Some(elr.to_vec()),
            last_known_elr: Some(last_known.to_vec()),
        };
        Wait::of(&partition, eligible, brokers)
    }

    #[test]
    fn an_election_waits_for_one_eligible_replica_or_for_all_that_stopped_uncleanly() {
        let eligible = wait(&[3, 2], &[1], &[2, 3], &live(&[1])).explain();
        assert!(
            eligible.starts_with("one of the brokers 2,3 (down)"),
            "{eligible}"
        );
        let unclean = wait(&[], &[1, 2, 3], &[2, 3], &live(&[1])).explain();
        assert!(unclean.starts_with("brokers 2,3 (down)"), "{unclean}");
        let in_doubt = wait(&[], &[1], &[3], &live(&[1, 2])).explain();
        assert!(in_doubt.starts_with("broker 3 (down)"), "{in_doubt}");
    }

    #[test]
    fn a_last_leader_that_hangs_is_awaited_alone_whether_or_not_it_is_fenced() {
        for unfenced in [&[2][..], &[1, 2]] {
            let brokers = Brokers {
                hanging: [1].into(),
                ..live(unfenced)
            };
            let said = wait(&[1, 2, 3], &[1], &[1, 3], &brokers).explain();
            assert!(
                said.starts_with("broker 1 (running, but it hangs):"),
                "{said}"
            );
            assert!(
                said.contains("do not restart") && !said.contains("down"),
                "{said}"
            );
            let said = wait(&[1, 3], &[3], &[1, 3], &brokers).explain();
            let both = "broker 3 (down) or broker 1 (running, but it hangs): start each";
            assert!(
                said.starts_with(both) && said.contains("do not restart"),
                "{said}"
            );
        }
    }

    #[test]
    fn the_advice_names_a_running_copy_that_has_never_been_in_sync() {
        let partition = Partition {
            error: ErrorCode::LeaderNotAvailable,
            leader: None,
            leader_epoch: 1,
            replicas: vec![1, 2, 3, 4],
            isr: Vec::new(),
            offline: Vec::new(),
            adding: vec![2, 3, 4],
        };
        let eligible = Eligible {
            elr: Some(vec![1]),
            last_known_elr: Some(vec![1, 2]),
        };
        let wait = Wait::of(&partition, eligible, &live(&[2, 3]));
        assert!(wait.explain().starts_with("broker 1 (down)"));
        let said = wait.explain_unfinished();
        assert!(said.contains("on broker 3 is an unfinished copy"), "{said}");
    }

    /// If the last leader returns with an empty disk, the other replicas may still be complete, so
    /// the advice must not be to delete the topic.
    #[test]
    fn a_lost_disk_leads_to_an_election_and_not_to_a_deletion() {
        let partitions: Vec<_> = (0..7)
            .map(|partition| Leaderless {
                topic: "t".to_owned(),
                partition,
                wait: wait(&[], &[3], &[3], &live(&[1, 2, 3])),
                members: vec![3],
                has_several_replicas: true,
            })
            .collect();
        let [line] = &advice(&partitions)[..] else {
            panic!("partitions that wait for the same broker share a line");
        };
        let start =
            "the election for t-0, t-1, t-2, t-3, t-4 and 2 more waits for broker 3 (running";
        assert!(line.starts_with(start), "{line}");
        assert!(line.ends_with("`ottla partition elect`") && !line.contains("delete"));
    }
}
