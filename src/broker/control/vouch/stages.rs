//! Decides how far the leaders in each data directory have got in giving way (decision 0014). Pure:
//! it uses no I/O and no clock.
//!
//! Invariant N1: a leader acknowledges nothing alone from before the broker tells the controller of
//! its trouble, until a session after that trouble has ended. The controller may still act on the
//! report in that time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_storage::DirectoryId;
use ottla_storage::time::MonoMillis;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The broker waits for the followers to get what the leaders have acknowledged.
    Waiting,
    /// The broker tells the controller.
    Reported,
    /// The broker has no controller. Nobody can be elected, and the ISRs may list dead followers, so
    /// the leaders go on acknowledging alone. The wait begins when a controller answers.
    WithoutController,
    /// The trouble ended at this time, after it had been reported.
    Over(MonoMillis),
}

/// The stage of each directory that is in trouble, or has lately been.
#[derive(Debug)]
pub(super) struct Stages {
    session: Duration,
    stages: BTreeMap<DirectoryId, Stage>,
}

impl Stages {
    pub(super) const fn new(session: Duration) -> Self {
        Self {
            session,
            stages: BTreeMap::new(),
        }
    }

    /// `troubled` are the directories whose leaders should be replaced. Returns whether a wait for
    /// followers begins.
    pub(super) fn update(
        &mut self,
        now: MonoMillis,
        troubled: &BTreeSet<DirectoryId>,
        controller_answers: bool,
    ) -> bool {
        let before = std::mem::take(&mut self.stages);
        let mut begins_to_wait = false;
        for id in before.keys().chain(troubled) {
            let old = before.get(id).copied();
            let new = if troubled.contains(id) {
                Some(Self::in_trouble(old, controller_answers))
            } else {
                old.and_then(|old| self.after_trouble(now, old))
            };
            begins_to_wait |= new == Some(Stage::Waiting) && new != old;
            self.stages.extend(new.map(|new| (*id, new)));
        }
        begins_to_wait
    }

    const fn in_trouble(old: Option<Stage>, controller_answers: bool) -> Stage {
        match old {
            None | Some(Stage::WithoutController) if !controller_answers => {
                Stage::WithoutController
            }
            None | Some(Stage::WithoutController | Stage::Waiting) => Stage::Waiting,
            Some(Stage::Reported | Stage::Over(_)) => Stage::Reported,
        }
    }

    fn after_trouble(&self, now: MonoMillis, old: Stage) -> Option<Stage> {
        match old {
            Stage::Waiting | Stage::WithoutController => None,
            Stage::Reported => Some(Stage::Over(now)),
            Stage::Over(at) => (now.since(at) < self.session).then_some(old),
        }
    }

    /// Ends the wait, because the followers have caught up or the time is up.
    pub(super) fn stop_waiting(&mut self) {
        for stage in self.stages.values_mut() {
            if *stage == Stage::Waiting {
                *stage = Stage::Reported;
            }
        }
    }

    /// Whether the controller must not hear of the directory's trouble yet.
    pub(super) fn holds_back(&self, id: DirectoryId) -> bool {
        let stage = self.stages.get(&id);
        matches!(stage, Some(Stage::Waiting | Stage::WithoutController))
    }

    pub(super) fn holds_any_back(&self) -> bool {
        self.stages.keys().any(|id| self.holds_back(*id))
    }

    pub(super) fn is_any_waiting(&self) -> bool {
        self.stages.values().any(|stage| *stage == Stage::Waiting)
    }

    /// The directories whose leaders must not acknowledge alone.
    pub(super) fn giving_way(&self) -> BTreeSet<DirectoryId> {
        let all = self.stages.iter();
        all.filter(|(_, stage)| **stage != Stage::WithoutController)
            .map(|(id, _)| *id)
            .collect_tree()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Hangs,
        HangsWithoutController,
        Answers,
        FollowersCatchUp,
    }

    /// Invariant N1. The steps are a second apart, and a session lasts three.
    #[test]
    fn leaders_give_way_from_before_the_report_until_a_session_after_the_trouble() {
        use Step::{Answers, FollowersCatchUp, Hangs, HangsWithoutController};
        let reported = [Hangs, FollowersCatchUp];
        // Each row has the steps, whether the leaders then give way, and whether the report waits.
        let table: &[(&[&[Step]], bool, bool)] = &[
            (&[&[Answers]], false, false),
            (&[&[Hangs]], true, true),
            (&[&[Hangs, Hangs]], true, true),
            (&[&[Hangs, Answers]], false, false),
            (&[&[Hangs, Answers, FollowersCatchUp]], false, false),
            (&[&reported], true, false),
            (&[&reported, &[HangsWithoutController]], true, false),
            (&[&reported, &[Answers; 3]], true, false),
            (&[&reported, &[Answers; 4]], false, false),
            (&[&reported, &[Answers, Hangs], &[Answers; 3]], true, false),
            (&[&reported, &[Answers; 4], &[Hangs]], true, true),
            (&[&[HangsWithoutController]], false, true),
            (&[&[HangsWithoutController, Answers]], false, false),
            (&[&[HangsWithoutController, Hangs]], true, true),
        ];
        let id = DirectoryId::new(Uuid::from_u128(7000));
        for (steps, gives_way, is_waiting) in table {
            let mut stages = Stages::new(Duration::from_secs(3));
            for (second, step) in (0..).zip(steps.concat()) {
                let now = MonoMillis::from_millis(second * 1000);
                match step {
                    Hangs => _ = stages.update(now, &[id].into(), true),
                    HangsWithoutController => _ = stages.update(now, &[id].into(), false),
                    Answers => _ = stages.update(now, &BTreeSet::new(), true),
                    FollowersCatchUp => stages.stop_waiting(),
                }
            }
            assert_eq!(stages.giving_way().contains(&id), *gives_way, "{steps:?}");
            assert_eq!(stages.holds_back(id), *is_waiting, "{steps:?}");
        }
    }
}
