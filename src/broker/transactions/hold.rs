//! Holds this broker's transaction markers back for a moment, so that a backup can cut all partitions between transactions (B1).

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::transaction::request::{Operation, Request};
use ottla_coordinator::{Job, TransactionMachine};
use ottla_metadata::TRANSACTION_TOPIC;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::sender::complete;
use crate::Broker;

/// How long new markers wait for those that are under way, and then for the backup, whatever happens to it.
const DRAIN_MAX: Duration = Duration::from_millis(700);
const HOLD_MAX: Duration = Duration::from_millis(1300);

/// A request to hold the markers. It is dropped if that is not possible in time.
pub(crate) type Hold = oneshot::Sender<HeldMarkers>;

/// While this is held, each transaction of this broker's coordinators has either all of its markers or none. Dropping it ends the hold.
#[derive(Debug)]
pub struct HeldMarkers {
    /// The partitions of `__transaction_state` that are covered, with their leader epochs.
    pub coordinators: Vec<(i32, i32)>,
    release: oneshot::Sender<()>,
}

impl HeldMarkers {
    /// Whether the hold has not run out yet.
    pub fn is_held(&self) -> bool {
        !self.release.is_closed()
    }
}

impl Broker {
    /// Returns once every transaction that is decided by now has all of its markers, or `None` if that takes too long.
    pub async fn hold_markers(&self) -> Option<HeldMarkers> {
        let (hold, held) = oneshot::channel();
        self.marker_holds.get()?.try_send(hold).ok()?;
        held.await.ok()
    }
}

/// Serves one hold. The caller takes no new jobs meanwhile.
pub(super) async fn serve(
    broker: &Arc<Broker>,
    hold: Hold,
    jobs: &mut mpsc::UnboundedReceiver<Job<TransactionMachine>>,
    running: &mut JoinSet<bool>,
) {
    let drained = async {
        let (image, mut coordinators) = (broker.metadata.image(), Vec::new());
        // A coordinator that answers has loaded its log, and has given out the transactions that its predecessor left half marked.
        for index in broker.transactions.led(&image) {
            // A listing would not do, because a coordinator answers that before it has started.
            let probe = Request::Of("".into(), Operation::Describe);
            let _unknown_id = broker.transactions.submit(index, probe).get().await.ok()?;
            coordinators.push((
                index.get(),
                image
                    .topics()
                    .by_name(TRANSACTION_TOPIC)?
                    .partition(index)?
                    .leader_epoch
                    .get(),
            ));
        }
        while let Ok(job) = jobs.try_recv() {
            running.spawn_local(complete(broker.clone(), job));
        }
        while let Some(is_complete) = running.join_next().await {
            is_complete.ok().filter(|it| *it)?;
        }
        Some(coordinators)
    };
    if let Ok(Some(coordinators)) = tokio::time::timeout(DRAIN_MAX, drained).await {
        let (release, released) = oneshot::channel();
        drop(hold.send(HeldMarkers {
            coordinators,
            release,
        }));
        let _ = tokio::time::timeout(HOLD_MAX, released).await;
    }
}
