//! Keeps a node's segments and connections within its limit of file descriptors.
//!
//! [`shares`] divides the descriptors among segment files, clients, other nodes, HTTP and the
//! `ottla` CLI. This module applies the resulting limits, and charges client connections to
//! `Holdings`, which tracks and limits each client's resources.
//!
//! - A connection is charged to its IP address until a login or the first request identifies the
//!   client. At the first request, `Holdings` accepts or refuses the connection.
//! - A connection that has sent no request cannot use the last eighth of the clients' descriptors.
//!   It uses a small reserve instead, the listener's [`SpareDescriptorPool`]. So a node at its
//!   connection limit can still read first requests, and recognise other nodes and the `ottla` CLI.
//! - A connection whose first request was served is never closed to make room.

mod accounted;
mod shares;
mod spare;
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

pub(crate) use self::accounted::ConnectionLimitingService;
pub use self::shares::Process;
use self::shares::{CallerKind, DescriptorLimitsByUse, DirectoryFileCounts, IDLE_CONNECTION_BYTES};
use self::spare::{SpareDescriptorPermit, SpareDescriptorPool};

const RESOURCE_USAGE_PER_CONNECTION: Size = Size::one(IDLE_CONNECTION_BYTES as u64);

/// Divides one node's file descriptors between segment files and connections.
#[derive(Debug)]
pub struct Descriptors {
    shares: DescriptorLimitsByUse,
    holdings: Arc<Holdings>,
    /// The open segment files of each data directory. `recompute_limits` holds this lock
    /// throughout, so that two concurrent calls cannot apply their descriptor limits out of order.
    directories: Mutex<Vec<SegmentFiles>>,
    node_reserve: Arc<Semaphore>,
    cli_reserve: Arc<Semaphore>,
}

impl Descriptors {
    pub fn new(process: Process, holdings: Arc<Holdings>) -> Arc<Self> {
        let shares = DescriptorLimitsByUse::for_process(process);
        let descriptors = Self {
            shares,
            holdings,
            directories: Mutex::default(),
            node_reserve: Arc::new(Semaphore::new(shares.nodes)),
            cli_reserve: Arc::new(Semaphore::new(shares.tools)),
        };
        descriptors.recompute_limits();
        Arc::new(descriptors)
    }

    /// Registers the node's data directories. From now on, `Descriptors` sets each directory's
    /// limit on open segment files.
    pub fn set_directories(&self, directories: Vec<SegmentFiles>) {
        *self.directories.lock() = directories;
        self.recompute_limits();
    }

    /// How many connections one HTTP listener may have.
    pub fn http_connections_max(&self) -> usize {
        self.shares.http
    }

    /// Recomputes and applies the limits on client connections and on open segment files, based on
    /// how many of each are open now.
    fn recompute_limits(&self) -> ClientConnectionCapacity {
        let directories = self.directories.lock();
        let uses = directories.iter().map(|files| DirectoryFileCounts {
            open_files: files.open_count(),
            logs: files.log_count(),
        });
        let limit = self.shares.client_limit(uses);
        self.holdings.set_limit(Pool::Descriptors, limit as u64);
        let used = usize::try_from(self.holdings.used(Pool::Descriptors)).unwrap_or(usize::MAX);
        for files in directories.iter() {
            files.set_limit(self.shares.open_segment_limit(used) / directories.len());
        }
        ClientConnectionCapacity {
            limit,
            free: limit.saturating_sub(used),
        }
    }
}

/// The current limit on client connections, and the unused part of that limit.
struct ClientConnectionCapacity {
    limit: usize,
    free: usize,
}

/// Accounts for the file descriptors of one listener's new connections.
#[derive(Debug)]
pub(crate) struct ListenerDescriptorAccounting {
    descriptors: Arc<Descriptors>,
    spare_descriptors: Arc<SpareDescriptorPool>,
}

impl ListenerDescriptorAccounting {
    pub(crate) fn new(descriptors: Arc<Descriptors>) -> Self {
        let spare_descriptors = SpareDescriptorPool::new(descriptors.shares.spare);
        Self {
            descriptors,
            spare_descriptors,
        }
    }

    /// Accounts for a new connection's descriptor. If descriptors are scarce, this may evict
    /// another connection that has sent no request yet. An eviction increments `refused`.
    pub(crate) fn reserve_descriptor(&self, address: IpAddr, refused: &Counter) -> DescriptorGuard {
        let descriptors = self.descriptors.clone();
        let room = descriptors.recompute_limits();
        if shares::has_room_for_unidentified_client(room.limit, room.free) {
            let holder = descriptors
                .holdings
                .holder(principal::ANONYMOUS, "", address);
            return DescriptorGuard {
                reservation: Some(DescriptorReservation::Ledger(
                    holder.hold(Kind::Connections, RESOURCE_USAGE_PER_CONNECTION),
                )),
                displaced: None,
                descriptors,
                address,
            };
        }
        let (permit, displaced) = self
            .spare_descriptors
            .acquire_evicting_if_full(address, refused);
        DescriptorGuard {
            reservation: Some(DescriptorReservation::SpareDescriptorPool { _permit: permit }),
            displaced: Some(displaced),
            descriptors,
            address,
        }
    }
}

/// A guard that accounts for one connection's file descriptor until it is dropped.
#[derive(Debug)]
pub(crate) struct DescriptorGuard {
    descriptors: Arc<Descriptors>,
    address: IpAddr,
    /// The pool of descriptors that this connection counts against. `None` once the connection has
    /// been refused.
    reservation: Option<DescriptorReservation>,
    /// When descriptors are scarce, a new connection borrows one from the listener's
    /// `SpareDescriptorPool`. This resolves when the connection is evicted from that pool or leaves
    /// it.
    ///
    /// `None` if the connection never used the pool, or once the connection's task has taken the
    /// receiver.
    displaced: Option<oneshot::Receiver<()>>,
}

#[derive(Debug)]
enum DescriptorReservation {
    SpareDescriptorPool { _permit: SpareDescriptorPermit },
    Ledger(Hold),
    Reserve { _permit: OwnedSemaphorePermit },
}

impl DescriptorGuard {
    fn uses_spare_descriptor(&self) -> bool {
        matches!(
            self.reservation,
            Some(DescriptorReservation::SpareDescriptorPool { .. })
        )
    }

    /// Charges the connection's file descriptor to the client that has just logged in, without
    /// waiting for its first request. Does nothing if the connection uses one of the spare
    /// descriptors that the listener keeps for new connections.
    fn attribute_to_logged_in_client(&mut self, principal: &str, client_id: &str) {
        if let Some(DescriptorReservation::Ledger(hold)) = &mut self.reservation {
            let holdings = &self.descriptors.holdings;
            hold.move_to(&holdings.holder(principal, client_id, self.address));
        }
    }

    /// Counts the connection's file descriptor against the client's connection limit, and fails if
    /// that limit is reached. A connection from another node or from the `ottla` CLI may take one
    /// of the descriptors reserved for those instead. Called at the first request.
    fn charge_to_caller(
        &mut self,
        caller: CallerKind,
        principal: &str,
        client_id: &str,
    ) -> Result<(), Refusal> {
        // Release the charge that was made when the connection was accepted, so that the connection
        // is not counted twice.
        self.reservation = None;
        let descriptors = &self.descriptors;
        let room = descriptors.recompute_limits();
        let reserve = match caller {
            CallerKind::Node => Some(&descriptors.node_reserve),
            // A connection from the `ottla` CLI uses the CLI's reserve only if few file descriptors
            // are left for ordinary clients. If it always did, long-running commands could use up
            // the reserve before it is needed.
            CallerKind::Tool if room.free < descriptors.shares.tools => {
                Some(&descriptors.cli_reserve)
            }
            CallerKind::Tool | CallerKind::Client => None,
        };
        if let Some(permit) = reserve.and_then(|it| it.clone().try_acquire_owned().ok()) {
            self.reservation = Some(DescriptorReservation::Reserve { _permit: permit });
            return Ok(());
        }
        let holder = descriptors
            .holdings
            .holder(principal, client_id, self.address);
        if !principal::is_node(principal) {
            holder.admit(Kind::Connections, RESOURCE_USAGE_PER_CONNECTION)?;
        }
        self.reservation = Some(DescriptorReservation::Ledger(
            holder.hold(Kind::Connections, RESOURCE_USAGE_PER_CONNECTION),
        ));
        Ok(())
    }
}

impl Drop for DescriptorGuard {
    fn drop(&mut self) {
        self.reservation = None;
        self.descriptors.recompute_limits();
    }
}
