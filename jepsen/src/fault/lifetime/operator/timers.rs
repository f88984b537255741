//! The operator's work on the schedule topic, and its part of an audit.

use anyhow::{Result, ensure};
use ottla::clock;

use super::audit::as_finding;
use super::{Operator, PATIENCE};
use crate::fault::lifetime::command::{items, number, string};
use crate::fault::lifetime::ledger::SeenTimers;
use crate::fault::lifetime::retry;
use crate::fault::lifetime::timers::{SOON_MS, read_copies};
use crate::fault::lifetime::topics::{ALARMS, PARTITIONS, TIMERS};

impl Operator<'_> {
    pub(super) const fn has_timers(&self) -> bool {
        self.knows_schedules && self.is_upgraded
    }

    /// Makes sure that the active site has a schedule that delivers. A restore leaves it paused, and
    /// the site may have returned to a time before its creation.
    pub(super) fn provide_timers(&self) -> Result<()> {
        let count = PARTITIONS.len();
        let creation = format!(
            "topic create {TIMERS} --deliver-to {ALARMS} -c schedule.replace=true --if-not-exists"
        );
        self.insist(
            self.active,
            &format!("topic create {ALARMS} -p {count} --if-not-exists"),
        )?;
        if !self.attempt(&creation)? {
            self.insist(self.active, "cluster upgrade")?;
            self.insist(self.active, &creation)?;
        }
        self.insist(self.active, &format!("schedule resume {TIMERS}"))
            .map(drop)
    }

    /// Waits until only distant timers are left, and compares all timers with the ledger.
    pub(super) fn audit_timers(&self) -> Result<()> {
        let soon_ms = clock::wall().as_millis() + i64::try_from(SOON_MS)?;
        let mut client = self.client(self.active);
        let seen = retry(PATIENCE, || {
            let listed = self
                .ottla(self.active, &format!("schedule records {TIMERS} -n 1000"))?
                .ok()?;
            ensure!(
                listed["is_complete"] == true,
                "a partition of the schedule does not answer"
            );
            let mut seen = SeenTimers::default();
            for record in items(&listed["records"]) {
                let due_ms: i64 = number(&record["due_ms"])?;
                ensure!(due_ms > soon_ms, "the timer {record} still waits");
                seen.waiting.insert(string(&record["key"]).parse()?);
            }
            seen.copies = read_copies(&mut client)?;
            Ok(seen)
        });
        let seen = seen.map_err(as_finding)?;
        self.shell.note(format!(
            "{} timers wait, and {} have arrived",
            seen.waiting.len(),
            seen.copies.len()
        ));
        Ok(self.ledger().judge_timers(&seen)?)
    }
}
