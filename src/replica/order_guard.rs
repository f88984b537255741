//! The guard that travels with a batch, and keeps its producer's later batches from overtaking it
//! if it fails (decision 0058).

use std::sync::Weak;

use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::ProducerAppend;

use super::Replica;

/// Subjects a batch to the leader's check of unknown producers. Dropping the guard reports that the
/// batch has failed, so it must be dropped before the client's next batch is appended.
#[derive(Debug)]
pub struct OrderGuard {
    /// `None` once the guard is disarmed.
    replica: Option<Weak<Replica>>,
    batch: ProducerAppend,
}

impl OrderGuard {
    /// Returns `None` unless `bytes` is a batch of an idempotent producer.
    pub fn new(replica: &Replica, bytes: &[u8]) -> Option<Self> {
        let batch = ProducerAppend::of(BatchView::parse(bytes).ok()?.header())?;
        let replica = Some(replica.me.clone());
        Some(Self { replica, batch })
    }

    pub(crate) fn batch(&self) -> &ProducerAppend {
        &self.batch
    }

    /// Reports no failure, because the batch is in the log or the check itself has refused it.
    pub(crate) fn disarm(mut self) {
        self.replica = None;
    }
}

impl Drop for OrderGuard {
    fn drop(&mut self) {
        if let Some(replica) = self.replica.as_ref().and_then(Weak::upgrade) {
            let now = replica.clock.mono();
            replica
                .first_batches
                .lock()
                .on_failed_batch(now, &self.batch);
        }
    }
}
