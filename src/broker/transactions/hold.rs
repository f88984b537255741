//! Briefly pauses the sending of transaction markers, so that a backup can choose end offsets that
//! split no transaction (invariant B1).

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::transaction::request::{Operation, Request};
use ottla_coordinator::{Job, TransactionMachine};
use ottla_metadata::TRANSACTION_TOPIC;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::sender::complete_transaction;
use crate::Broker;

/// How long a backup waits for the transaction markers that are being written.
const MARKER_DRAIN_TIMEOUT: Duration = Duration::from_millis(700);
/// How long a backup can hold back new transaction markers. The pause ends after this time even if
/// the backup hangs.
const MARKER_PAUSE_MAX: Duration = Duration::from_millis(1300);

/// A backup's request to pause transaction markers. The request is just the reply channel, which is
/// dropped without a reply if the pause cannot start.
pub(crate) type MarkerPauseRequest = oneshot::Sender<HeldMarkers>;

/// While this guard is held and has not expired, the broker sends no transaction markers. The pause
/// starts only after the pending markers have been written, so no transaction that this broker
/// coordinates has markers in only some of its partitions.
#[derive(Debug)]
pub struct HeldMarkers {
    /// The index and leader epoch of each `__transaction_state` partition whose markers are paused.
    pub coordinators: Vec<(i32, i32)>,
    release: oneshot::Sender<()>,
}

impl HeldMarkers {
    /// Whether the sending of transaction markers is still paused. The pause ends by itself after
    /// `MARKER_PAUSE_MAX`.
    pub fn is_held(&self) -> bool {
        !self.release.is_closed()
    }
}

impl Broker {
    /// Waits until this broker's coordinators have written their pending transaction markers. Then
    /// keeps them from sending new markers until the returned guard is dropped or expires.
    ///
    /// Returns `None` on a timeout or another failure, for example if a coordinator moves, or if
    /// another call is already queued.
    pub async fn hold_markers(&self) -> Option<HeldMarkers> {
        let (hold, held) = oneshot::channel();
        self.marker_pauses.get()?.try_send(hold).ok()?;
        held.await.ok()
    }
}

/// Pauses transaction markers for a backup. First writes the markers that are pending. If that
/// succeeds in time, sends a `HeldMarkers` guard through `hold`, and waits until the guard is
/// dropped or expires. The caller must not start to send other markers meanwhile.
pub(super) async fn pause_marker_writes(
    broker: &Arc<Broker>,
    hold: MarkerPauseRequest,
    jobs: &mut mpsc::UnboundedReceiver<Job<TransactionMachine>>,
    running: &mut JoinSet<bool>,
) {
    let drained = async {
        let image = broker.metadata.image();
        let mut coordinators = Vec::new();
        // Wait until each transaction coordinator on this broker answers a request. By then it has
        // loaded its log, and has queued the markers that the previous coordinator left unwritten.
        for index in broker.transactions.led(&image) {
            // Send a `Describe` request for a dummy transactional id. A request to list
            // transactions would prove nothing, because a coordinator answers that one before it
            // has finished loading.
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
            running.spawn_local(complete_transaction(broker.clone(), job));
        }
        while let Some(is_complete) = running.join_next().await {
            is_complete.ok().filter(|it| *it)?;
        }
        Some(coordinators)
    };
    if let Ok(Some(coordinators)) = tokio::time::timeout(MARKER_DRAIN_TIMEOUT, drained).await {
        let (release, released) = oneshot::channel();
        drop(hold.send(HeldMarkers {
            coordinators,
            release,
        }));
        let _ = tokio::time::timeout(MARKER_PAUSE_MAX, released).await;
    }
}
