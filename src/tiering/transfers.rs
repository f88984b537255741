//! Limits how many chunks travel at once, and how fast. The limits can change while the node runs.

use std::cell::Cell;

use tokio::sync::Semaphore;

use super::Agent;
use crate::clock;
use crate::throttle::Throttle;

pub(super) struct Transfers {
    pub(super) downloads: Semaphore,
    download_permits: Cell<usize>,
    pub(super) upload_rate: Throttle,
    pub(super) download_rate: Throttle,
}

impl Default for Transfers {
    fn default() -> Self {
        Self {
            downloads: Semaphore::new(0),
            download_permits: Cell::new(0),
            upload_rate: Throttle::default(),
            download_rate: Throttle::default(),
        }
    }
}

impl Agent {
    pub(super) fn follow_settings(&self) {
        let (settings, transfers) = (self.broker.live.borrow().remote, &self.transfers);
        transfers.upload_rate.set(settings.upload_rate);
        transfers.download_rate.set(settings.download_rate);
        resize(
            &transfers.downloads,
            &transfers.download_permits,
            settings.downloads,
        );
        if let Some(connection) = &*self.connection.borrow() {
            resize(
                &connection.bucket.uploads,
                &connection.upload_permits,
                settings.uploads,
            );
        }
    }
}

/// Permits that are in use cannot be taken back, so a later call finishes a reduction.
fn resize(semaphore: &Semaphore, permits: &Cell<usize>, wanted: usize) {
    let missing = wanted.saturating_sub(permits.get());
    semaphore.add_permits(missing);
    permits.set(
        permits.get() + missing - semaphore.forget_permits(permits.get().saturating_sub(wanted)),
    );
}

/// Waits until `bytes` may pass.
pub(super) async fn pace(throttle: &Throttle, bytes: u64) {
    while let Some(wait) = throttle.closed_for(clock::mono()) {
        tokio::time::sleep(wait).await;
    }
    throttle.passed(clock::mono(), bytes);
}
