//! The *lobby*, a small reserve of file descriptors for one listener's new connections. While the clients' share is nearly full, they wait
//! here until their first request arrives.
//!
//! When the lobby is full, a new connection displaces a waiting one, which is chosen as in [`crate::strangers`].

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use ottla_telemetry::counters::Counter;
use tokio::sync::oneshot;

use crate::strangers::Table;

/// How long the listener waits for a core to close a displaced connection. A core that hangs must not stop the listener.
const CLOSED_WITHIN: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Lobby {
    sockets_max: usize,
    state: Mutex<State>,
    left: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: Table,
    /// The number of open sockets, including displaced connections that their cores have not closed yet.
    sockets: usize,
}

/// A guard that keeps one connection in the lobby until it is dropped.
#[derive(Debug)]
pub(super) struct Ticket {
    lobby: Arc<Lobby>,
    address: IpAddr,
    number: u64,
}

impl Lobby {
    pub(super) fn new(sockets_max: usize) -> Arc<Self> {
        Arc::new(Self {
            sockets_max,
            state: Mutex::default(),
            left: Condvar::new(),
        })
    }

    /// Adds a connection. Returns its ticket, and a receiver that resolves when the connection is displaced or leaves the lobby. Blocks for
    /// up to `CLOSED_WITHIN` if the lobby has no descriptor left.
    pub(super) fn enter(
        self: &Arc<Self>,
        address: IpAddr,
        refused: &Counter,
    ) -> (Ticket, oneshot::Receiver<()>) {
        let mut state = self.state.lock();
        // A quarter of the descriptors is left for displaced connections, so that the listener rarely has to wait until they are closed.
        let waiting_max = self.sockets_max - self.sockets_max / 4;
        refused.add(state.waiting.make_room(waiting_max).into());
        let (sender, displaced) = oneshot::channel();
        let number = state.waiting.insert(address, sender);
        state.sockets += 1;
        let is_over = |state: &mut State| state.sockets > self.sockets_max;
        drop(self.left.wait_timeout_while(state, CLOSED_WITHIN, is_over));
        let ticket = Ticket {
            lobby: self.clone(),
            address,
            number,
        };
        (ticket, displaced)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.lobby.state.lock();
        state.waiting.remove(self.address, self.number);
        state.sockets -= 1;
        self.lobby.left.notify_one();
    }
}
