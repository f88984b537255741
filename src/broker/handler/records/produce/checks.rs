//! Validates the batches of a produce request before they are submitted to their partitions.
//!
//! The connection's thread does a limited amount of validation, and leaves the rest to the broker's
//! [thread pools](crate::threads::thread_pool). Later requests on the connection wait for the validation to
//! finish, so batches keep their order.

use bytes::{Bytes, BytesMut};
use ottla_replica::request::{Holding, OrderGuard};
use ottla_storage::validate::{Arrival, Check, Checked, Policy, ValidateError, check};

use crate::threads::thread_pool::{FIRST_ATTEMPT_BUDGET, WorkerPools};

/// The most invalid records that one response lists. Each further batch lists only its first one,
/// because the text about a record is many times as large as a small record.
const RECORD_ERRORS_MAX: usize = 10_000;

/// The batches of a request in their original order, and the progress of their validation.
#[derive(Debug)]
pub(super) struct RequestValidation {
    batches: Vec<BatchValidation>,
    checked_count: usize,
    record_errors_left: usize,
    /// Keeps the batches charged to the memory budget, even if the request is abandoned while a
    /// worker still holds them.
    _holding: Option<Holding>,
}

/// A batch and the result of its validation.
#[derive(Debug)]
pub(super) struct BatchValidation {
    /// The index of the batch in `ResolvedRequest::batches`.
    pub(super) batch_index: usize,
    pub(super) bytes: BytesMut,
    pub(super) guard: Option<OrderGuard>,
    pub(super) policy: Policy,
    pub(super) arrival: Arrival,
    pub(super) result: Option<Result<Checked, ValidateError>>,
}

impl RequestValidation {
    pub(super) fn new(holding: Option<Holding>) -> Self {
        Self {
            batches: Vec::new(),
            checked_count: 0,
            record_errors_left: RECORD_ERRORS_MAX,
            _holding: holding,
        }
    }

    pub(super) fn add(&mut self, batch: BatchValidation) {
        self.batches.push(batch);
    }

    /// Validates batches on the calling thread, up to the work limit `FIRST_ATTEMPT_BUDGET`.
    /// Returns whether every batch now has a result.
    pub(super) fn try_validate_on_this_thread(&mut self) -> bool {
        self.validate_within_budget(FIRST_ATTEMPT_BUDGET)
    }

    /// Validates the remaining batches in the thread pools.
    pub(super) async fn validate_rest_in_pools(self, pools: &WorkerPools) -> Self {
        if self.checked_count == self.batches.len() {
            return self;
        }
        let mut checks = Some(self);
        let go_on = move |work_max| {
            let is_done = checks
                .as_mut()
                .is_some_and(|checks| checks.validate_within_budget(work_max));
            checks.take_if(|_| is_done)
        };
        pools.run_with_growing_budget(go_on).await
    }

    /// The batches that have passed validation.
    pub(super) fn valid_batches(&mut self) -> impl Iterator<Item = &mut BatchValidation> {
        self.batches
            .iter_mut()
            .filter(|it| matches!(it.result, Some(Ok(_))))
    }

    /// Returns the batches. Each has a result once validation has finished.
    pub(super) fn into_batches(self) -> Vec<BatchValidation> {
        self.batches
    }

    fn validate_within_budget(&mut self, mut work_left: usize) -> bool {
        for batch in self.batches.iter_mut().skip(self.checked_count) {
            let result = check(&batch.bytes, &batch.policy, batch.arrival, &mut work_left);
            batch.result = Some(match result {
                Ok(Check::Longer) => return false,
                Ok(Check::Passed(checked, rewritten)) => {
                    if let Some(rewritten) = rewritten {
                        batch.bytes = BytesMut::from(Bytes::from(rewritten));
                    }
                    Ok(checked)
                }
                Err(mut error) => {
                    if let ValidateError::InvalidRecords { records }
                    | ValidateError::InvalidTimestamps { records } = &mut error
                    {
                        records.truncate(self.record_errors_left.max(1));
                        records.shrink_to_fit();
                        self.record_errors_left =
                            self.record_errors_left.saturating_sub(records.len());
                    }
                    Err(error)
                }
            });
            self.checked_count += 1;
        }
        true
    }
}
