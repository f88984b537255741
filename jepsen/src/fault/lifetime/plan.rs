//! The plan of a lifetime: the features in use, the nodes' settings, and the faults and actions in
//! their order.
//!
//! A plan stays valid if any of its lines are removed. Each step has a seed of its own for its
//! details, and the operator skips a step that does not apply.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::ValueEnum;

use crate::rng::Rng;

/// How many faults and actions a seed draws.
const STEPS: usize = 16;

/// Each seed gives the nodes some of these groups of settings.
const SETTINGS: [&[&str]; 6] = [
    &["metadata.log.max.snapshot.interval.ms=2000"],
    &[
        "broker.heartbeat.interval.ms=500",
        "broker.session.timeout.ms=4000",
    ],
    &["replica.lag.time.max.ms=4000"],
    &["follower.fetch.last.tiered.offset.enable=true"],
    &["log.segment.delete.delay.ms=0"],
    &["leader.imbalance.check.interval.seconds=5"],
];

/// With one of these settings, two faults together may rightly lose records.
const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable=true";
const MINIMUM_OF_ONE: &str = "min.insync.replicas=1";
const MINIMUM_OF_THREE: &str = "min.insync.replicas=3";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Feature {
    /// Each cluster has three nodes instead of one.
    Replication,
    /// One topic has a single replica.
    Unreplicated,
    FlushOnAck,
    Compaction,
    Transactions,
    Groups,
    Queues,
    Acls,
    Tiering,
    Backups,
    ScheduledBackups,
    /// A second cluster follows through a mirror.
    Standby,
    /// That mirror has `--standby`. On an older release it begins as an ordinary one, and is
    /// converted after the upgrade.
    ExactStandby,
    /// The mirror selects its topics by a pattern.
    MirrorPattern,
    OlderRelease,
    /// The nodes stand in three racks, and replicas are replaced after four seconds.
    Healing,
}

impl Feature {
    /// The share of the seeds that use this feature.
    const fn percent(self) -> u64 {
        match self {
            Self::Replication => 80,
            Self::OlderRelease => 20,
            Self::Standby => 65,
            Self::Unreplicated | Self::FlushOnAck | Self::ScheduledBackups => 35,
            _ => 55,
        }
    }

    /// Whether the feature can join those that a plan has so far.
    fn fits(self, plan: &Plan) -> bool {
        match self {
            Self::ScheduledBackups => plan.has(Self::Backups),
            Self::ExactStandby => plan.has(Self::Standby),
            Self::Healing => plan.has(Self::Replication) && !plan.has(Self::OlderRelease),
            Self::MirrorPattern => plan.has(Self::Standby) && !plan.has(Self::ExactStandby),
            _ => true,
        }
    }
}

/// What a step does. The faults come first, and the operator's actions follow `Audit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Kind {
    Kill,
    CrashAll,
    Freeze,
    CutLink,
    ClosedPort,
    WrongClock,
    WrongSettings,
    MissingLine,
    FullDisk,
    PowerCut,
    Blackout,
    LostDisk,
    DamagedFiles,
    OldDisk,
    MissingDisks,
    StoreOutage,
    LostObject,
    StandbyCrash,
    /// Ends the faults, applies the cures and compares the clusters with the ledger.
    Audit,
    ChangeRetention,
    ChangeCompaction,
    EraseKeys,
    TierTopic,
    AddPartition,
    Trim,
    DeleteTopic,
    RecreateTopic,
    UndeleteTopic,
    MoveReplicas,
    MoveController,
    RollingRestart,
    JoinNode,
    RemoveNode,
    /// A node dies for good. Its machine is replaced only after the cluster has healed.
    LoseNode,
    Upgrade,
    ReadOnly,
    ChangeAcls,
    ChangeUser,
    DeleteUser,
    BackUp,
    Sweep,
    RestoreTopic,
    RestoreCluster,
    RecoverQuorum,
    SnapshotDisks,
    ReturnToSnapshot,
    PauseMirror,
    Rehearse,
    Switch,
    FailOver,
    Reverse,
}

impl Kind {
    pub(super) fn is_fault(self) -> bool {
        self < Self::Audit
    }

    /// Whether the fault can destroy a replica. Two such faults could destroy every copy of a
    /// record, so an audit separates them.
    pub(super) const fn is_destructive(self) -> bool {
        matches!(
            self,
            Self::PowerCut | Self::Blackout | Self::LostDisk | Self::DamagedFiles | Self::OldDisk
        )
    }

    /// Whether the fault can take a replica of the active cluster out of its ISR.
    pub(super) fn disturbs_replication(self) -> bool {
        self.is_fault()
            && !matches!(
                self,
                Self::WrongClock | Self::StoreOutage | Self::LostObject | Self::StandbyCrash
            )
    }

    /// Whether the step kills or freezes nodes, or makes another cluster deliver the timers.
    pub(super) fn may_repeat_deliveries(self) -> bool {
        self.is_fault()
            || matches!(
                self,
                Self::LoseNode
                    | Self::ReadOnly
                    | Self::RestoreCluster
                    | Self::RecoverQuorum
                    | Self::SnapshotDisks
                    | Self::ReturnToSnapshot
                    | Self::Switch
                    | Self::FailOver
            )
    }

    pub(super) const fn needs_a_lossy_disk(self) -> bool {
        matches!(self, Self::PowerCut | Self::Blackout | Self::FullDisk)
    }

    /// Whether the step may come before the upgrade. The other steps would only find the known bugs
    /// of the older release.
    pub(super) const fn suits_an_older_release(self) -> bool {
        matches!(
            self,
            Self::Kill
                | Self::CrashAll
                | Self::Freeze
                | Self::StoreOutage
                | Self::StandbyCrash
                | Self::ChangeRetention
                | Self::TierTopic
                | Self::DeleteTopic
                | Self::MoveReplicas
                | Self::ChangeUser
                | Self::BackUp
                | Self::Upgrade
        )
    }

    /// The step needs at least one of these features, unless the list is empty.
    const fn needs(self) -> &'static [Feature] {
        match self {
            Self::CutLink
            | Self::ClosedPort
            | Self::WrongSettings
            | Self::PowerCut
            | Self::LostDisk
            | Self::DamagedFiles
            | Self::OldDisk
            | Self::MissingDisks
            | Self::MoveController
            | Self::JoinNode
            | Self::RemoveNode => &[Feature::Replication],
            Self::LoseNode => &[Feature::Healing],
            Self::Blackout => &[Feature::FlushOnAck],
            Self::StoreOutage | Self::LostObject | Self::Sweep => {
                &[Feature::Tiering, Feature::Backups]
            }
            Self::ChangeCompaction | Self::EraseKeys => &[Feature::Compaction],
            Self::TierTopic => &[Feature::Tiering],
            Self::Upgrade => &[Feature::OlderRelease],
            Self::ChangeAcls | Self::ChangeUser | Self::DeleteUser => &[Feature::Acls],
            Self::BackUp | Self::RestoreTopic | Self::RestoreCluster => &[Feature::Backups],
            Self::StandbyCrash
            | Self::PauseMirror
            | Self::Rehearse
            | Self::Switch
            | Self::FailOver
            | Self::Reverse => &[Feature::Standby],
            _ => &[],
        }
    }

    /// The share of the seeds that use this step, among those that have its features.
    const fn percent(self) -> u64 {
        match self {
            // Many bugs of mirrors show only after a switch, or only in changes made since a
            // switch.
            Self::Switch => 80,
            Self::AddPartition | Self::DeleteUser => 60,
            // A step that needs a feature is possible in fewer seeds, so more of those keep it.
            _ if self.needs_a_lossy_disk() => 50,
            _ if matches!(self.needs(), [] | [Feature::Replication]) => 30,
            _ => 50,
        }
    }

    /// Whether the action is drawn twice as often as others, because it finds bugs only in a
    /// sequence of several steps.
    const fn is_favoured(self) -> bool {
        matches!(
            self,
            Self::Switch | Self::AddPartition | Self::DeleteUser | Self::ReturnToSnapshot
        )
    }

    /// The action that must come first, or this one has nothing to work on.
    const fn follows(self) -> Option<Self> {
        match self {
            Self::UndeleteTopic => Some(Self::DeleteTopic),
            Self::RemoveNode => Some(Self::JoinNode),
            Self::RestoreTopic | Self::RestoreCluster => Some(Self::BackUp),
            Self::ReturnToSnapshot => Some(Self::SnapshotDisks),
            Self::Reverse => Some(Self::FailOver),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Line {
    Feature(Feature),
    /// A `KEY=VALUE` for all nodes.
    Setting(String),
    /// The number is the seed for the details, such as the node or the topic.
    Step(Kind, u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) lines: Vec<Line>,
}

impl Plan {
    /// Each seed uses only some kinds of steps, so that those repeat and meet in different orders.
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut plan = Self::default();
        for &feature in Feature::value_variants() {
            if feature != Feature::Healing && rng.chance(feature.percent()) && feature.fits(&plan) {
                plan.lines.push(Line::Feature(feature));
            }
        }
        let settings = SETTINGS.into_iter().filter(|_| rng.chance(40)).flatten();
        plan.lines
            .extend(settings.map(|pair| Line::Setting((*pair).to_owned())));

        let mut kinds = Kind::value_variants().to_vec();
        kinds.retain(|kind| plan.allows(*kind));
        kinds.retain(|kind| {
            !matches!(
                kind,
                Kind::Audit | Kind::Upgrade | Kind::MissingDisks | Kind::MissingLine
            )
        });
        // Disks that can lose power make all nodes several times slower.
        let is_lossy = rng.chance(30);
        kinds.retain(|kind| is_lossy || !kind.needs_a_lossy_disk());
        let mut steps = Vec::new();
        if plan.has(Feature::OlderRelease) {
            let early: Vec<_> = kinds
                .iter()
                .copied()
                .filter(|kind| kind.suits_an_older_release())
                .collect();
            steps.extend((0..3).filter_map(|_| pick(&early, &mut rng)));
            steps.push(Kind::Upgrade);
        }
        kinds.retain(|kind| rng.chance(kind.percent()));
        let (faults, mut actions): (Vec<_>, Vec<_>) =
            kinds.into_iter().partition(|kind| kind.is_fault());
        let first: Vec<_> = actions.iter().filter_map(|kind| kind.follows()).collect();
        actions.extend(first);
        let favoured: Vec<_> = actions
            .iter()
            .copied()
            .filter(|kind| kind.is_favoured())
            .collect();
        actions.extend(favoured);
        for _ in steps.len()..STEPS {
            let choice = pick(if rng.chance(38) { &faults } else { &actions }, &mut rng);
            let kind = choice.unwrap_or(Kind::Kill);
            steps.push(
                kind.follows()
                    .filter(|first| !steps.contains(first))
                    .unwrap_or(kind),
            );
            if rng.chance(12) {
                steps.push(Kind::Audit);
            }
        }
        plan.lines.extend(
            steps
                .into_iter()
                .map(|kind| Line::Step(kind, rng.below(1000))),
        );
        // These come last, because proofs rely on the other lines of particular seeds.
        if rng.chance(Feature::Healing.percent()) && Feature::Healing.fits(&plan) {
            let death = Line::Step(Kind::LoseNode, rng.below(1000));
            plan.lines
                .insert(plan.lines.len() - rng.index(STEPS), death);
            plan.lines.insert(0, Line::Feature(Feature::Healing));
        }
        if plan.has(Feature::Replication) {
            let unclean = rng.chance(30).then_some(UNCLEAN_ELECTIONS);
            let minimum = pick(&[MINIMUM_OF_ONE, MINIMUM_OF_THREE], &mut rng);
            let minimum = minimum.filter(|_| rng.chance(40));
            for pair in unclean.into_iter().chain(minimum) {
                plan.lines.insert(0, Line::Setting(pair.to_owned()));
            }
            if unclean.is_none() && rng.chance(50) {
                let step = Line::Step(Kind::MissingDisks, rng.below(1000));
                plan.lines.insert(plan.lines.len() - rng.index(STEPS), step);
            }
        }
        if rng.chance(60) {
            let step = Line::Step(Kind::MissingLine, rng.below(1000));
            plan.lines.insert(plan.lines.len() - rng.index(STEPS), step);
        }
        plan
    }

    pub(super) fn allows_unclean_elections(&self) -> bool {
        self.lines
            .contains(&Line::Setting(UNCLEAN_ELECTIONS.to_owned()))
    }

    /// Whether the settings give up records if two faults disturb the replication at once.
    pub(super) fn survives_only_one_fault(&self) -> bool {
        [UNCLEAN_ELECTIONS, MINIMUM_OF_ONE]
            .iter()
            .any(|pair| self.lines.contains(&Line::Setting((*pair).to_owned())))
    }

    /// Whether the settings make every partition refuse writes as soon as one replica is missing.
    pub(super) fn needs_every_replica(&self) -> bool {
        self.lines
            .contains(&Line::Setting(MINIMUM_OF_THREE.to_owned()))
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.lines.contains(&Line::Feature(feature))
    }

    /// Whether the plan has these steps in this order, with any others between them.
    pub(super) fn has_in_order(&self, kinds: &[Kind]) -> bool {
        let mut steps = self.steps();
        kinds
            .iter()
            .all(|wanted| steps.any(|(kind, _)| kind == *wanted))
    }

    pub(super) fn allows(&self, kind: Kind) -> bool {
        kind.needs().is_empty() || kind.needs().iter().any(|feature| self.has(*feature))
    }

    /// Refuses a plan from a file that would pass without testing what its author meant.
    pub(super) fn checked(self) -> Result<Self> {
        ensure!(!self.lines.is_empty(), "the plan is empty");
        for (kind, _) in self.steps() {
            ensure!(
                self.allows(kind),
                "the step {} needs the line `feature {}`",
                name(&kind),
                name(&kind.needs()[0])
            );
        }
        Ok(self)
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = (Kind, u64)> {
        self.lines.iter().filter_map(|line| match line {
            Line::Step(kind, seed) => Some((*kind, *seed)),
            _ => None,
        })
    }
}

pub(super) fn pick<T: Clone>(choices: &[T], rng: &mut Rng) -> Option<T> {
    choices.get(rng.index(choices.len())).cloned()
}

/// The name of a feature or a step in plans and reports.
pub(super) fn name(value: &impl ValueEnum) -> String {
    value
        .to_possible_value()
        .map_or_default(|value| value.get_name().to_owned())
}

fn named<T: ValueEnum>(word: &str) -> Result<T> {
    T::from_str(word, true).map_err(|_| {
        let all: Vec<_> = T::value_variants().iter().map(name).collect();
        anyhow!("{word:?} is not one of {}", all.join(", "))
    })
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().try_for_each(|line| match line {
            Line::Feature(feature) => writeln!(f, "feature {}", name(feature)),
            Line::Setting(pair) => writeln!(f, "setting {pair}"),
            Line::Step(kind, seed) => writeln!(f, "{} {seed}", name(kind)),
        })
    }
}

impl FromStr for Plan {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lines = Vec::new();
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        for (line, number) in text.split(['\n', '\r']).zip(1..) {
            lines.extend(parse_line(line).with_context(|| format!("line {number}"))?);
        }
        Ok(Self { lines })
    }
}

fn parse_line(line: &str) -> Result<Option<Line>> {
    let words: Vec<_> = line
        .split_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .collect();
    Ok(Some(match words[..] {
        [] => return Ok(None),
        ["feature", feature] => Line::Feature(named(feature)?),
        ["setting", pair] if pair.contains('=') => Line::Setting(pair.to_owned()),
        [kind] => Line::Step(named(kind)?, 0),
        [kind, seed] if kind != "setting" => Line::Step(
            named(kind)?,
            seed.parse().context("only a number may follow a step")?,
        ),
        _ => bail!("a line must be `feature NAME`, `setting KEY=VALUE` or `STEP NUMBER`"),
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn plans_use_every_step_and_can_be_read_back() {
        let mut kinds = BTreeSet::new();
        for plan in (0..100).map(Plan::draw) {
            assert_eq!(plan.to_string().parse::<Plan>().unwrap(), plan);
            assert!(plan.steps().all(|(kind, _)| plan.allows(kind)));
            kinds.extend(plan.steps().map(|(kind, _)| kind));
        }
        assert_eq!(Vec::from_iter(kinds), Kind::value_variants());
    }

    #[test]
    fn healing_meets_unclean_elections_and_each_minimum() {
        let plans: Vec<_> = (0..100).map(Plan::draw).collect();
        for pair in [UNCLEAN_ELECTIONS, MINIMUM_OF_ONE, MINIMUM_OF_THREE] {
            let setting = Line::Setting(pair.to_owned());
            let meets = |plan: &Plan| plan.has(Feature::Healing) && plan.lines.contains(&setting);
            assert!(plans.iter().any(meets), "{pair}");
        }
    }

    /// Each of these sequences exposes a bug of mirrors that other sequences miss.
    #[test]
    fn one_seed_in_twenty_has_each_of_the_telling_sequences() {
        let plans: Vec<_> = (0..1000).map(Plan::draw).collect();
        for sequence in [
            [Kind::Switch, Kind::AddPartition],
            [Kind::DeleteUser, Kind::Switch],
            [Kind::SnapshotDisks, Kind::ReturnToSnapshot],
        ] {
            let fits = |plan: &&Plan| plan.has(Feature::Standby) && plan.has_in_order(&sequence);
            let count = plans.iter().filter(fits).count();
            assert!(
                (50..500).contains(&count),
                "{count} of 1000 seeds have {sequence:?}"
            );
        }
    }

    #[test]
    fn an_edited_plan_is_read_and_a_mistake_is_named() {
        let plan: Plan = "\u{feff}feature acls\r\n\r\n\tkill  7 # why\raudit"
            .parse()
            .unwrap();
        assert_eq!(plan.to_string(), "feature acls\nkill 7\naudit 0\n");
        assert!(Plan::default().checked().is_err());
        let error = "back-up 1".parse::<Plan>().unwrap().checked().unwrap_err();
        assert!(error.to_string().ends_with("`feature backups`"));
        let error = "kill 1\r\nkil 2".parse::<Plan>().unwrap_err();
        assert!(format!("{error:#}").starts_with("line 2: \"kil\" is not one of kill, "));
    }
}
