//! Finds the obstacles to a plan. The controller validates each partition separately, as Kafka's
//! does, so this module checks the whole plan before any move starts.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::Flaw;
use ottla_cli_base::extent::Name;
use ottla_cli_base::value::bytes;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;

use super::directories;
use super::flaws::Inspector;
use super::layout::{Layout, Located};
use super::plan_file::Target;
use crate::queries::log_dirs::LogDir;

/// Why a partition should not move as planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("this cluster has no such partition: `ottla topic list` shows its topics")]
    NoPartition,
    #[error("the list of replicas is empty")]
    NoReplicas,
    #[error("broker {0} is named twice")]
    Twice(i32),
    #[error("there is no broker {0}: `ottla broker list` shows them")]
    NoBroker(i32),
    #[error("broker {0} is being decommissioned: `ottla broker recommission {0}` cancels that")]
    Decommissioned(i32),
    #[error("broker {0} has no working directory {1}: `ottla broker describe {0}` shows them")]
    NoDirectory(i32, String),
    #[error(
        "{0} is cordoned and takes no new replicas: change the plan or the broker's cordoned.log.dirs"
    )]
    Cordoned(String),
    #[error("broker {0} is fenced: start it first")]
    Fenced(i32),
    #[error("{place} has {} free, and the plan needs {} there", bytes(*free), bytes(*needed))]
    Full {
        place: String,
        free: u64,
        needed: u64,
    },
    #[error(
        "at most {left} of its replicas would be in sync, and min.insync.replicas is {minimum}"
    )]
    BelowMinimum { left: usize, minimum: usize },
    #[error("{}: {}", .0.reason(*.1), .0.cure(*.1))]
    LosesRecords(Flaw, BrokerId),
}

impl Obstacle {
    /// Whether the cluster would accept the move despite this obstacle.
    pub(super) const fn can_be_forced(&self) -> bool {
        matches!(
            self,
            Self::Fenced(_)
                | Self::Full { .. }
                | Self::BelowMinimum { .. }
                | Self::LosesRecords(Flaw::NoStore, _)
        )
    }

    pub(super) const fn code(&self) -> ErrorCode {
        match self {
            Self::NoPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NoReplicas
            | Self::Twice(_)
            | Self::NoBroker(_)
            | Self::Decommissioned(_)
            | Self::LosesRecords(..)
            | Self::Cordoned(_) => ErrorCode::InvalidReplicaAssignment,
            Self::NoDirectory(..) => ErrorCode::LogDirNotFound,
            Self::Fenced(_) => ErrorCode::BrokerNotAvailable,
            Self::Full { .. } => ErrorCode::KafkaStorageError,
            Self::BelowMinimum { .. } => ErrorCode::NotEnoughReplicas,
        }
    }
}

/// A broker, or one of its directories.
type Disk<'a> = (i32, Option<&'a str>);

fn name_of(disk: Disk<'_>) -> String {
    let (id, path) = disk;
    match path {
        None => format!("broker {id}"),
        Some(path) => format!("{path} of broker {id}"),
    }
}

/// The first obstacle of each partition that has one; those that can't be forced come first.
pub(super) fn obstacles(layout: &Layout, targets: &[Target]) -> BTreeMap<Name, Obstacle> {
    let mut needed: BTreeMap<Disk<'_>, u64> = BTreeMap::new();
    for target in targets {
        if let Some(now) = layout.partitions.get(&target.name()) {
            for disk in receiving_disks(layout, now, target) {
                *needed.entry(disk).or_default() += now.bytes;
            }
        }
    }
    let inspector = Inspector::new(layout);
    let check = |target: &Target| {
        let now = layout
            .partitions
            .get(&target.name())
            .ok_or(Obstacle::NoPartition)?;
        check_names(layout, now, target)?;
        if let Some((flaw, id)) = inspector.as_ref().and_then(|it| it.loss(target)) {
            return Err(Obstacle::LosesRecords(flaw, id));
        }
        check_in_sync(layout, now, target)?;
        receiving_disks(layout, now, target)
            .into_iter()
            .try_for_each(|disk| check_room(layout, disk, needed.get(&disk).copied().unwrap_or(0)))
    };
    targets
        .iter()
        .filter_map(|target| Some((target.name(), check(target).err()?)))
        .collect_tree()
}

/// The brokers that do not have a replica of the partition yet.
fn added<'a>(now: &'a Located, target: &'a Target) -> impl Iterator<Item = i32> + 'a {
    let all = now
        .ongoing
        .as_ref()
        .map_or(&now.replicas, |ongoing| &ongoing.replicas);
    target
        .replicas
        .iter()
        .copied()
        .filter(|id| !all.contains(id))
}

/// The brokers and directories that would receive a new copy of the partition.
fn receiving_disks<'a>(layout: &Layout, now: &Located, target: &'a Target) -> Vec<Disk<'a>> {
    let name = target.name();
    let has_it = |dir: &LogDir| dir.logs.contains_key(&name) || dir.futures.contains_key(&name);
    let dirs = target
        .directories()
        .filter(|(id, path)| !directories::find(&layout.dirs, *id, path).is_some_and(has_it));
    added(now, target)
        .map(|id| (id, None))
        .chain(dirs.map(|(id, path)| (id, Some(path))))
        .collect()
}

fn check_names(layout: &Layout, now: &Located, target: &Target) -> Result<(), Obstacle> {
    let mut named = BTreeSet::new();
    for id in target.replicas.iter().copied() {
        let broker = layout.brokers.get(&id).ok_or(Obstacle::NoBroker(id))?;
        if !named.insert(id) {
            return Err(Obstacle::Twice(id));
        }
        if broker.is_decommissioned && target.replicas != now.replicas {
            return Err(Obstacle::Decommissioned(id));
        }
    }
    for (id, path) in target.directories() {
        if directories::find(&layout.dirs, id, path).is_none_or(|dir| dir.error.is_error()) {
            return Err(Obstacle::NoDirectory(id, path.to_owned()));
        }
    }
    for disk @ (id, path) in receiving_disks(layout, now, target) {
        let is_cordoned = match path {
            None => layout.is_cordoned(id),
            Some(path) => {
                directories::find(&layout.dirs, id, path).is_some_and(|dir| dir.is_cordoned)
            }
        };
        if is_cordoned {
            return Err(Obstacle::Cordoned(name_of(disk)));
        }
    }
    named.first().map(drop).ok_or(Obstacle::NoReplicas)
}

fn check_in_sync(layout: &Layout, now: &Located, target: &Target) -> Result<(), Obstacle> {
    let is_live = |id: &i32| {
        layout
            .brokers
            .get(id)
            .is_some_and(|broker| !broker.is_fenced)
    };
    if let Some(id) = added(now, target).find(|id| !is_live(id)) {
        return Err(Obstacle::Fenced(id));
    }
    let live = |replicas: &[i32]| replicas.iter().filter(|id| is_live(id)).count();
    let minimum = layout.minimums.get(&target.topic).copied().unwrap_or(1);
    let left = live(&target.replicas);
    // A partition that is already below its minimum may move, as long as the move does not make
    // that worse.
    if left < minimum.min(live(&now.replicas)) {
        return Err(Obstacle::BelowMinimum { left, minimum });
    }
    Ok(())
}

fn check_room(layout: &Layout, disk: Disk<'_>, needed: u64) -> Result<(), Obstacle> {
    let (id, path) = disk;
    let free = match path {
        None => layout.space(id).free_bytes(),
        Some(path) => directories::find(&layout.dirs, id, path).and_then(|dir| dir.free_bytes),
    };
    match free {
        Some(free) if free <= needed => Err(Obstacle::Full {
            place: name_of(disk),
            free,
            needed,
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::Broker;
    use super::*;

    /// `t-0` and `t-1` of 60 bytes each on brokers 1 and 2, with a minimum of 2. 100 bytes are free
    /// on each broker; 4 is fenced and 5 is being decommissioned.
    fn layout() -> Layout {
        let broker = |id| {
            (
                id,
                Broker {
                    is_fenced: id == 4,
                    is_decommissioned: id == 5,
                    ..Broker::default()
                },
            )
        };
        let dir = |broker| LogDir {
            broker,
            path: "/data".to_owned(),
            free_bytes: Some(100),
            total_bytes: Some(100),
            ..LogDir::default()
        };
        let located = Located {
            replicas: vec![1, 2],
            isr: vec![1, 2],
            bytes: 60,
            ..Located::default()
        };
        Layout {
            brokers: (1..=5).map(broker).collect(),
            dirs: (1..=3).map(dir).collect(),
            partitions: [0, 1]
                .map(|index| (("t".to_owned(), index), located.clone()))
                .into(),
            minimums: [("t".to_owned(), 2)].into(),
            ..Layout::default()
        }
    }

    fn found(plan: &[(i32, &[i32])]) -> Vec<Obstacle> {
        let targets = plan
            .iter()
            .map(|(index, ids)| Target::new("t".to_owned(), *index, ids.to_vec()));
        obstacles(&layout(), &targets.collect::<Vec<_>>())
            .into_values()
            .collect()
    }

    #[test]
    fn each_kind_of_bad_target_is_named() {
        assert_eq!(found(&[(0, &[3, 1]), (1, &[2, 1])]), []);
        assert_eq!(found(&[(2, &[1, 2])]), [Obstacle::NoPartition]);
        assert_eq!(found(&[(0, &[])]), [Obstacle::NoReplicas]);
        assert_eq!(found(&[(0, &[1, 1])]), [Obstacle::Twice(1)]);
        assert_eq!(found(&[(0, &[4, 9])]), [Obstacle::NoBroker(9)]);
        assert_eq!(found(&[(0, &[1, 4])]), [Obstacle::Fenced(4)]);
        assert_eq!(found(&[(0, &[1, 5])]), [Obstacle::Decommissioned(5)]);
        assert_eq!(
            found(&[(0, &[1])]),
            [Obstacle::BelowMinimum {
                left: 1,
                minimum: 2
            }]
        );
    }

    #[test]
    fn room_is_for_the_whole_plan() {
        let full = Obstacle::Full {
            place: "broker 3".to_owned(),
            free: 100,
            needed: 120,
        };
        assert_eq!(found(&[(0, &[1, 3]), (1, &[2, 3])]), [full.clone(), full]);
    }
}
