//! The *spare descriptors* are a small reserve of file descriptors for one listener's new
//! connections. When few descriptors are left for clients, each new connection takes a spare one
//! and holds it until its first request arrives.
//!
//! When the spare descriptors run short, a waiting connection is evicted (closed) to make room.
//! [`crate::strangers`] describes how it is chosen.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use ottla_telemetry::counters::Counter;
use tokio::sync::oneshot;

use crate::strangers::EvictableConnections;

/// How long the listener waits for a data core to close an evicted connection. The wait is limited,
/// so that a hanging thread cannot block the listener.
const EVICTED_CONNECTION_CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct SpareDescriptorPool {
    sockets_max: usize,
    state: Mutex<SpareDescriptorUsage>,
    socket_released: Condvar,
}

#[derive(Debug, Default)]
struct SpareDescriptorUsage {
    waiting: EvictableConnections,
    /// The number of open sockets that use this reserve. This includes connections that were
    /// evicted from `waiting` but are still open.
    sockets: usize,
}

/// A guard that counts one connection against the listener's reserve of descriptors until it is
/// dropped.
#[derive(Debug)]
pub(super) struct SpareDescriptorPermit {
    pool: Arc<SpareDescriptorPool>,
    address: IpAddr,
    number: u64,
}

impl SpareDescriptorPool {
    pub(super) fn new(sockets_max: usize) -> Arc<Self> {
        Arc::new(Self {
            sockets_max,
            state: Mutex::default(),
            socket_released: Condvar::new(),
        })
    }

    /// Takes a spare file descriptor for a new connection. If too many connections are using the
    /// pool, one of them is evicted first. If no descriptor is free, the call blocks for up to
    /// `EVICTED_CONNECTION_CLOSE_TIMEOUT`.
    ///
    /// The returned receiver resolves when the new connection is itself evicted, or when its permit
    /// is dropped.
    pub(super) fn acquire_evicting_if_full(
        self: &Arc<Self>,
        address: IpAddr,
        refused: &Counter,
    ) -> (SpareDescriptorPermit, oneshot::Receiver<()>) {
        let mut state = self.state.lock();
        // Start evicting connections when three quarters of the spare descriptors are in use. An
        // evicted connection keeps its descriptor until its data core closes it, so without this
        // margin the listener would often have to wait.
        let waiting_max = self.sockets_max - self.sockets_max / 4;
        refused.add(state.waiting.evict_if_full(waiting_max).into());
        let (sender, displaced) = oneshot::channel();
        let number = state.waiting.insert(address, sender);
        state.sockets += 1;
        let is_over = |state: &mut SpareDescriptorUsage| state.sockets > self.sockets_max;
        drop(self.socket_released.wait_timeout_while(
            state,
            EVICTED_CONNECTION_CLOSE_TIMEOUT,
            is_over,
        ));
        let permit = SpareDescriptorPermit {
            pool: self.clone(),
            address,
            number,
        };
        (permit, displaced)
    }
}

impl Drop for SpareDescriptorPermit {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.waiting.remove(self.address, self.number);
        state.sockets -= 1;
        self.pool.socket_released.notify_one();
    }
}
