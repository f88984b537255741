//! Applies the division of a node's file descriptors, which [`shares`] decides, to its segments and its connections.
//!
//! - A connection counts for its address until its first request, which shows who the client is. The ledger then admits or refuses it.
//! - Connections that have sent nothing cannot take the last part of the clients' share. Further ones wait in the listener's [`Lobby`].
//!   A full node therefore still reads the first request of every new connection, and recognises other nodes and the command line.
//! - A connection whose first request was served is never closed to make room.

mod lobby;
mod seated;
mod shares;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;

use ottla_platform::sync::Mutex;
use ottla_security::principal;
use ottla_storage::log_dir::SegmentFiles;
use ottla_telemetry::counters::Counter;
use ottla_telemetry::holdings::{Hold, Holdings, Kind, Pool, Refusal, Size};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use self::lobby::{Lobby, Ticket};
pub(crate) use self::seated::Seated;
pub use self::shares::Process;
use self::shares::{CONNECTION_BYTES, Caller, DirectoryUse, Shares};

const CONNECTION: Size = Size::one(CONNECTION_BYTES as u64);

/// The file descriptors of one node.
#[derive(Debug)]
pub struct Descriptors {
    shares: Shares,
    holdings: Arc<Holdings>,
    /// Locked while the limits are set, so that an older division never replaces a newer one.
    directories: Mutex<Vec<SegmentFiles>>,
    for_nodes: Arc<Semaphore>,
    for_tools: Arc<Semaphore>,
}

impl Descriptors {
    pub fn new(process: Process, holdings: Arc<Holdings>) -> Arc<Self> {
        let shares = Shares::of(process);
        let descriptors = Self {
            shares,
            holdings,
            directories: Mutex::default(),
            for_nodes: Arc::new(Semaphore::new(shares.nodes)),
            for_tools: Arc::new(Semaphore::new(shares.tools)),
        };
        descriptors.divide();
        Arc::new(descriptors)
    }

    /// Takes over the limits on the open segments of the node's data directories.
    pub fn set_directories(&self, directories: Vec<SegmentFiles>) {
        *self.directories.lock() = directories;
        self.divide();
    }

    /// How many connections one HTTP listener may have.
    pub fn http_connections_max(&self) -> usize {
        self.shares.http
    }

    /// Sets the limits of clients and segments from what each of them uses now.
    fn divide(&self) -> Room {
        let directories = self.directories.lock();
        let uses = directories.iter().map(|files| DirectoryUse {
            open_files: files.open_count(),
            logs: files.log_count(),
        });
        let limit = self.shares.client_limit(uses);
        self.holdings.set_limit(Pool::Descriptors, limit as u64);
        let used = usize::try_from(self.holdings.used(Pool::Descriptors)).unwrap_or(usize::MAX);
        for files in directories.iter() {
            files.set_limit(self.shares.segment_limit(used) / directories.len());
        }
        Room {
            limit,
            free: limit.saturating_sub(used),
        }
    }
}

/// The clients' share at one moment.
struct Room {
    limit: usize,
    free: usize,
}

/// Where the connections of one listener get their descriptors.
#[derive(Debug)]
pub(crate) struct Entrance {
    descriptors: Arc<Descriptors>,
    lobby: Arc<Lobby>,
}

impl Entrance {
    pub(crate) fn new(descriptors: Arc<Descriptors>) -> Self {
        let lobby = Lobby::new(descriptors.shares.lobby);
        Self { descriptors, lobby }
    }

    /// Counts a new connection. `refused` counts the one that it may displace.
    pub(crate) fn enter(&self, address: IpAddr, refused: &Counter) -> Pass {
        let descriptors = self.descriptors.clone();
        let room = descriptors.divide();
        if shares::takes_silent(room.limit, room.free) {
            let holder = descriptors
                .holdings
                .holder(principal::ANONYMOUS, "", address);
            return Pass {
                place: Some(Place::Ledger(holder.hold(Kind::Connections, CONNECTION))),
                displaced: None,
                descriptors,
                address,
            };
        }
        let (ticket, displaced) = self.lobby.enter(address, refused);
        Pass {
            place: Some(Place::Lobby { _ticket: ticket }),
            displaced: Some(displaced),
            descriptors,
            address,
        }
    }
}

/// One connection's descriptor, counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Pass {
    descriptors: Arc<Descriptors>,
    address: IpAddr,
    /// `None` once the connection is refused.
    place: Option<Place>,
    /// Resolves when the connection's time in the lobby ends, for whatever reason.
    displaced: Option<oneshot::Receiver<()>>,
}

#[derive(Debug)]
enum Place {
    Lobby { _ticket: Ticket },
    Ledger(Hold),
    Reserve { _permit: OwnedSemaphorePermit },
}

impl Pass {
    fn is_in_lobby(&self) -> bool {
        matches!(self.place, Some(Place::Lobby { .. }))
    }

    /// Counts the connection for a client that has logged in, but has sent no request yet.
    fn rename(&mut self, principal: &str, client_id: &str) {
        if let Some(Place::Ledger(hold)) = &mut self.place {
            let holdings = &self.descriptors.holdings;
            hold.move_to(&holdings.holder(principal, client_id, self.address));
        }
    }

    /// Gives the connection its final place, at its first request.
    fn settle(&mut self, caller: Caller, principal: &str, client_id: &str) -> Result<(), Refusal> {
        // The place that it has must not count against it.
        self.place = None;
        let descriptors = &self.descriptors;
        let room = descriptors.divide();
        let reserve = match caller {
            Caller::Node => Some(&descriptors.for_nodes),
            // Commands that run for long would use the reserve up before it is needed.
            Caller::Tool if room.free < descriptors.shares.tools => Some(&descriptors.for_tools),
            Caller::Tool | Caller::Client => None,
        };
        if let Some(permit) = reserve.and_then(|it| it.clone().try_acquire_owned().ok()) {
            self.place = Some(Place::Reserve { _permit: permit });
            return Ok(());
        }
        let holder = descriptors
            .holdings
            .holder(principal, client_id, self.address);
        if !principal::is_node(principal) {
            holder.admit(Kind::Connections, CONNECTION)?;
        }
        self.place = Some(Place::Ledger(holder.hold(Kind::Connections, CONNECTION)));
        Ok(())
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.place = None;
        self.descriptors.divide();
    }
}
