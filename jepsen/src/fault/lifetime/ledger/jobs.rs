//! The ledger's rule for the queue: a job that a worker has finished is not delivered again.

use super::{Fact, Finding, Ledger, RecordId, Rule, Truth};
use crate::fault::lifetime::topics::JOBS;

impl Ledger {
    /// Records that a worker accepts these jobs. `truth` is `Maybe` until the broker has answered.
    pub(in crate::fault::lifetime) fn finish_jobs(&mut self, jobs: &[RecordId], truth: Truth) {
        for id in jobs {
            self.set(Fact::Finished(JOBS, *id), truth);
        }
    }

    /// Allows finished jobs to be delivered again. Called when a command has reported that the
    /// promoted site does not know which jobs are finished.
    pub(in crate::fault::lifetime) fn allow_repeated_jobs(&mut self) {
        let mut finished: Vec<_> = (0..self.entries.len()).collect();
        finished.retain(|id| self.truth(Fact::Finished(JOBS, *id)) == Truth::Yes);
        self.finish_jobs(&finished, Truth::Maybe);
    }

    pub(in crate::fault::lifetime) fn judge_delivery(&self, id: RecordId) -> Result<(), Finding> {
        let entry = self.entries.get(id);
        if self.truth(Fact::Record(JOBS, id)) == Truth::No {
            return Err(Rule::CameBack.broken(format!(
                "the queue has delivered a deleted or aborted job: {entry:?}"
            )));
        }
        if self.truth(Fact::Finished(JOBS, id)) == Truth::Yes {
            return Err(Rule::JobRepeated.broken(format!(
                "the queue has delivered a finished job again: {entry:?}"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_three_jobs() -> Ledger {
        let mut ledger = Ledger::default();
        for offset in 0..3 {
            let id = ledger.send(JOBS, 0, 1, false, false).id;
            ledger.acknowledge(id, offset);
        }
        ledger
    }

    fn verdicts(ledger: &Ledger) -> [Option<Rule>; 3] {
        [0, 1, 2].map(|id| ledger.judge_delivery(id).err().map(|finding| finding.rule))
    }

    #[test]
    fn a_job_is_delivered_only_until_it_is_certainly_finished_or_deleted() {
        let mut ledger = with_three_jobs();
        ledger.remove(JOBS, 0, &(0..1), Truth::No);
        ledger.finish_jobs(&[1], Truth::Yes);
        ledger.finish_jobs(&[2], Truth::Maybe);
        assert_eq!(
            verdicts(&ledger),
            [Some(Rule::CameBack), Some(Rule::JobRepeated), None]
        );
    }

    #[test]
    fn a_return_in_time_repeats_only_the_jobs_that_were_finished_later() {
        let mut ledger = with_three_jobs();
        ledger.finish_jobs(&[0], Truth::Yes);
        let began = ledger.now();
        ledger.finish_jobs(&[1], Truth::Yes);
        let backup = began..=ledger.now();
        ledger.finish_jobs(&[2], Truth::Yes);
        ledger.rewind(&backup, |_| true);
        assert_eq!(verdicts(&ledger), [Some(Rule::JobRepeated), None, None]);
    }

    #[test]
    fn a_named_queue_repeats_a_job_only_until_it_is_finished_again() {
        let mut ledger = with_three_jobs();
        ledger.finish_jobs(&[0, 1], Truth::Yes);
        ledger.allow_repeated_jobs();
        ledger.finish_jobs(&[1], Truth::Yes);
        assert_eq!(verdicts(&ledger), [None, Some(Rule::JobRepeated), None]);
    }
}
