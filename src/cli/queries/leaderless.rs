//! Partitions without a leader, and the brokers that their elections wait for.
//!
//! The controller says what each election waits for. The command guesses only if it gets no such
//! report: from Kafka, from older nodes, or from a cluster without a controller.
//!
//! The advice never suggests deleting a topic. The metadata cannot show that no copy of a partition
//! is left: a broker that is down, or a disk that is not mounted, may hold one. Nor does it suggest
//! starting a broker that hangs, because a restart ends the wait for its records (invariant N4).

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli_base::output::joined;
use ottla_client::{Client, ClientError, Metadata, Partition};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{ElectionWait, WaitReason};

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
    /// `None` if the brokers are only a guess.
    reason: Option<WaitReason>,
    /// The first of the brokers that returns can end the wait.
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
    let mut explained = BTreeMap::new();
    for wait in &reported.listing.election_waits {
        let partitions = wait.partitions.iter();
        explained.extend(partitions.map(|index| ((&wait.topic, *index), wait)));
    }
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
                wait: match explained.get(&(name, *index)) {
                    Some(wait) => Wait::reported(wait, &brokers),
                    None => Wait::guess(partition, eligible, &brokers),
                },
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
    let lines = groups
        .iter()
        .take(LINE_COUNT_MAX)
        .map(|(wait, names)| format!("the election for {} {}", listed(names), wait.explain()));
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
        .filter(|one| one.wait.brokers.contains_key(&Condition::Down))
        .filter(|one| !one.wait.reason.is_some_and(WaitReason::is_brief));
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
    /// `are_running` says that the brokers are known to run, even if they are fenced.
    fn by_condition(&self, ids: &[i32], are_running: bool) -> BTreeMap<Condition, Vec<i32>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for id in ids {
            let condition = if self.hanging.contains(id) {
                Condition::Hanging
            } else if self.lacking_directory.contains(id) {
                Condition::LacksDirectory
            } else if are_running || self.live.contains(id) {
                Condition::Unusable
            } else {
                Condition::Down
            };
            groups.entry(condition).or_default().push(*id);
        }
        groups
    }
}

impl Wait {
    fn reported(wait: &ElectionWait, known: &Brokers) -> Self {
        Self {
            brokers: known.by_condition(&wait.brokers, wait.reason == WaitReason::LogReports),
            reason: Some(wait.reason),
            is_one_enough: wait.reason.is_one_enough(),
            unfinished: wait.unfinished.clone(),
        }
    }

    /// Names the absent replicas among those that are the most likely to have all records.
    fn guess(partition: &Partition, eligible: Eligible, known: &Brokers) -> Self {
        let mut complete = partition.isr.clone();
        complete.extend(eligible.elr.unwrap_or_default());
        let last_known = eligible.last_known_elr.unwrap_or_default();
        let is_absent = |id: &&i32| !known.live.contains(id) || partition.offline.contains(id);
        let mut awaited = [&complete, &last_known, &partition.replicas]
            .into_iter()
            .map(|ids| ids.iter().filter(is_absent).copied().collect::<Vec<_>>())
            .find(|absent| !absent.is_empty())
            .unwrap_or_else(|| partition.replicas.clone());
        awaited.sort_unstable();
        Self {
            brokers: known.by_condition(&awaited, false),
            is_one_enough: awaited.iter().all(|id| complete.contains(id)),
            ..Self::default()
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

    /// Says what the election does, and how to end a wait that does not end by itself.
    fn explain(&self) -> String {
        let awaited = self.describe_brokers();
        let Some(reason) = self.reason else {
            return format!("probably waits for {awaited}: {}", self.cure());
        };
        let cause = match reason {
            WaitReason::Due => return "is about to be held".to_owned(),
            WaitReason::Grace => return format!("waits a few seconds for {awaited}"),
            WaitReason::EligibleReplica => {
                "no available replica is known to have all committed records"
            }
            WaitReason::LastLeader => "the last leader may have records that no other replica has",
            WaitReason::SyncedMember => {
                "it needs one intact replica that was in sync, which is enough for a topic that \
                 waits for the disk"
            }
            WaitReason::AllMembers => {
                "each replica that was in sync may have lost records, so their logs must be compared"
            }
            WaitReason::AllReplicas => {
                "no replica that was in sync has a reliable log, so all logs must be compared"
            }
            WaitReason::MissingDisk => "no disk with the last acknowledged records is available",
            WaitReason::AnyReplica => "no complete replica is available",
            WaitReason::UnfinishedCopy => "the best available log is an unfinished copy",
            WaitReason::LogReports => "the controller first compares the logs of running brokers",
        };
        let cure = self.cure();
        let unfinished = self.explain_unfinished();
        format!("waits for {awaited}, because {cause}: {cure}{unfinished}")
    }

    fn describe_brokers(&self) -> String {
        let awaited = self.brokers.iter().map(|(condition, ids)| {
            let brokers = match &ids[..] {
                [one] => format!("broker {one}"),
                _ if self.is_one_enough => format!("one of the brokers {}", joined(ids)),
                _ => format!("brokers {}", joined(ids)),
            };
            format!("{brokers} ({})", condition.describe())
        });
        let conjunction = if self.is_one_enough { " or " } else { " and " };
        awaited.collect::<Vec<_>>().join(conjunction)
    }

    fn cure(&self) -> String {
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
        format!("{}{election} `ottla partition elect`", cures.join(", and "))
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
        Wait::guess(&partition, eligible, brokers)
    }

    fn said(reason: WaitReason, ids: &[i32], unfinished: &[i32], brokers: &Brokers) -> String {
        let wait = ElectionWait {
            topic: "t".to_owned(),
            partitions: vec![0],
            reason,
            brokers: ids.to_vec(),
            unfinished: unfinished.to_vec(),
        };
        Wait::reported(&wait, brokers).explain()
    }

    #[test]
    fn the_guess_names_the_absent_replicas_that_most_likely_have_all_records() {
        let hanging = Brokers {
            hanging: [1].into(),
            ..live(&[1, 2])
        };
        for (guess, expected) in [
            (
                wait(&[3, 2], &[1], &[2, 3], &live(&[1])),
                "one of the brokers 2,3 (down):",
            ),
            (
                wait(&[], &[1, 2, 3], &[2, 3], &live(&[1])),
                "brokers 2,3 (down):",
            ),
            (wait(&[], &[1], &[3], &live(&[1, 2])), "broker 3 (down):"),
            (
                wait(&[1, 2], &[1], &[1, 3], &hanging),
                "broker 1 (running, but it hangs):",
            ),
        ] {
            let said = guess.explain();
            assert!(
                said.starts_with(&format!("probably waits for {expected}")),
                "{said}"
            );
        }
    }

    #[test]
    fn a_broker_that_hangs_is_not_called_down_whether_or_not_it_is_fenced() {
        for unfenced in [&[2][..], &[1, 2]] {
            let brokers = Brokers {
                hanging: [1].into(),
                ..live(unfenced)
            };
            let alone = said(WaitReason::LastLeader, &[1], &[], &brokers);
            let start = "waits for broker 1 (running, but it hangs), because the last leader";
            assert!(alone.starts_with(start), "{alone}");
            assert!(
                alone.contains("do not restart") && !alone.contains("down"),
                "{alone}"
            );
            let both = said(WaitReason::EligibleReplica, &[1, 3], &[], &brokers);
            let start = "waits for broker 3 (down) or broker 1 (running, but it hangs)";
            assert!(
                both.starts_with(start) && both.contains("do not restart"),
                "{both}"
            );
        }
    }

    #[test]
    fn the_advice_names_a_running_copy_that_has_never_been_in_sync() {
        let said = said(WaitReason::UnfinishedCopy, &[1], &[3], &live(&[2, 3]));
        assert!(said.starts_with("waits for broker 1 (down)"), "{said}");
        assert!(said.contains("on broker 3 is an unfinished copy"), "{said}");
    }

    #[test]
    fn a_wait_that_ends_by_itself_does_not_suggest_giving_up_records() {
        for reason in [WaitReason::Grace, WaitReason::Due] {
            let said = said(reason, &[3], &[], &live(&[1, 2]));
            assert!(!said.contains("ottla partition elect"), "{said}");
        }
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
        let start = "the election for t-0, t-1, t-2, t-3, t-4 and 2 more probably waits for broker 3 (running";
        assert!(line.starts_with(start), "{line}");
        assert!(line.ends_with("`ottla partition elect`") && !line.contains("delete"));
    }
}
