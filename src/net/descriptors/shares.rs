//! Divides a node's file descriptors among its logs, its peers, its probes and its clients. Pure.
//!
//! Small fixed shares are reserved for the node's own files, other nodes, HTTP and the command line. Segments and clients share the
//! rest. Each may use what the other leaves, so a node with few partitions can give most of its descriptors to clients.

use ottla_security::principal;
use ottla_wire::header::OWN_CLIENT_ID;

use crate::peers::{BROKER_CLIENT_ID, CONTROLLER_CLIENT_ID, FOLLOWER_CLIENT_ID};

/// The memory of an idle connection, including the kernel's socket.
pub(super) const CONNECTION_BYTES: usize = 8 << 10;
/// A core's runtime has three descriptors, and the core reads its disk counters through a fourth.
const PER_CORE: usize = 4;
/// For the other threads, the journals, the quorum's log, files that are open for a moment, and connections to other nodes and stores.
const OWN_MIN: usize = 96;
/// A node with a very low limit must still serve somebody.
const CLIENTS_MIN: usize = 32;

/// What the division depends on.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// `RLIMIT_NOFILE`.
    pub open_files_max: usize,
    /// The memory that the process may use.
    pub memory_bytes: usize,
    /// The data cores of all listeners together.
    pub cores: usize,
    /// The clients' listeners and the quorum's.
    pub listeners: usize,
    pub http_listeners: usize,
}

/// What the segments of one data directory use.
#[derive(Clone, Copy, Debug)]
pub(super) struct DirectoryUse {
    pub(super) open_files: usize,
    pub(super) logs: usize,
}

impl DirectoryUse {
    /// A written file must be flushed before it is closed, so the logs in use need some room. Other files can be closed at any time.
    fn wanted(self) -> usize {
        self.open_files + self.open_files.min(self.logs) / 2
    }
}

/// Numbers of descriptors.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shares {
    /// For each HTTP listener.
    pub(super) http: usize,
    /// For each other listener's new connections, while the clients' share is nearly full.
    pub(super) lobby: usize,
    /// For connections from other nodes.
    pub(super) nodes: usize,
    /// For the command line, while the clients' share is full.
    pub(super) tools: usize,
    /// For segments and clients together.
    common: usize,
    total: usize,
    /// Idle connections may take half of the memory.
    clients_max: usize,
}

impl Shares {
    pub(super) fn of(process: Process) -> Self {
        let total = process.open_files_max;
        let http = (total / 16).clamp(16, 256);
        let lobby = (total / 64).clamp(16, 1024);
        let nodes = (total / 32).max(48);
        let tools = (total / 256).clamp(8, 256);
        let own = OWN_MIN + total / 64;
        let of_listeners = process.http_listeners * http + process.listeners * lobby;
        // Under a very low limit the reserves overlap, because a node that sets them all aside could not work at all.
        let reserved = (own + of_listeners + nodes + tools).min(total / 3);
        Self {
            http,
            lobby,
            nodes,
            tools,
            common: total.saturating_sub(reserved + process.cores * PER_CORE),
            total,
            clients_max: process.memory_bytes / 2 / CONNECTION_BYTES,
        }
    }

    /// What segments always get, so that a full node can still open logs.
    fn segments_min(&self) -> usize {
        self.total / 16
    }

    /// How many connections clients may have, given the use of each data directory.
    pub(super) fn client_limit(
        &self,
        directories: impl Iterator<Item = DirectoryUse> + Clone,
    ) -> usize {
        let open: usize = directories.clone().map(|it| it.open_files).sum();
        // The directories get equal limits, so the busiest one decides.
        let busiest = directories.clone().map(DirectoryUse::wanted).max();
        let wanted = busiest.map_or(0, |most| most * directories.count());
        // However many partitions are in use, clients may grow to a quarter.
        let granted = wanted.min(self.common.saturating_sub(self.total / 4));
        let kept = granted.max(open).max(self.segments_min());
        let left = self.common.saturating_sub(kept);
        left.min(self.clients_max).max(CLIENTS_MIN)
    }

    /// How many segment files all directories together may have open beside so many connections of clients.
    pub(super) fn segment_limit(&self, clients: usize) -> usize {
        let left = self.common.saturating_sub(clients);
        left.clamp(self.segments_min(), self.segments_max())
    }

    fn segments_max(&self) -> usize {
        self.total - self.total / 4
    }
}

/// Whether the clients' share takes a connection that has sent nothing yet. Its last eighth is for clients that have said who they are.
pub(super) fn takes_silent(limit: usize, free: usize) -> bool {
    free > limit / 8
}

/// Who has opened a connection. Anybody can send any client id, so the shares of nodes and tools are bounded too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Node,
    Tool,
    Client,
}

impl Caller {
    /// Judges the first request. Only nodes make private calls, which have no client id.
    pub(super) fn of(principal: &str, client_id: &str, is_private_call: bool) -> Self {
        let has_nodes_id =
            [BROKER_CLIENT_ID, CONTROLLER_CLIENT_ID, FOLLOWER_CLIENT_ID].contains(&client_id);
        if has_nodes_id || is_private_call || principal::is_node(principal) {
            return Self::Node;
        }
        if client_id == OWN_CLIENT_ID {
            return Self::Tool;
        }
        Self::Client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(open_files_max: usize) -> Process {
        Process {
            open_files_max,
            memory_bytes: 1 << 40,
            cores: 3,
            listeners: 2,
            http_listeners: 1,
        }
    }

    fn using(open_files: usize, logs: usize) -> DirectoryUse {
        DirectoryUse { open_files, logs }
    }

    #[test]
    fn clients_get_what_the_segments_leave() {
        let shares = Shares::of(process(20_000));
        let cases: [(&str, &[DirectoryUse], usize); 6] = [
            ("no logs", &[], 16_747),
            ("few logs", &[using(100, 100)], 16_747),
            ("old segments", &[using(6_000, 100)], 11_947),
            ("logs in use", &[using(6_000, 50_000)], 8_997),
            ("uneven disks", &[using(2_000, 2_000), using(0, 0)], 11_997),
            ("very many logs", &[using(10_000, 50_000)], 5_000),
        ];
        for (name, directories, expected) in cases {
            let limit = shares.client_limit(directories.iter().copied());
            assert_eq!(limit, expected, "{name}");
        }
        assert_eq!(shares.segment_limit(0), 15_000);
    }

    /// Connections had no share, so a client that leaked them left no descriptor for the next segment.
    #[test]
    fn the_shares_never_exceed_the_limit_together() {
        for total in [1_024, 4_096, 20_000, 1 << 20] {
            let shares = Shares::of(process(total));
            let reserved = OWN_MIN + shares.http + 2 * shares.lobby + shares.nodes + shares.tools;
            for open in [0, total / 10, total / 2, total * 2 / 3] {
                let clients = shares.client_limit([using(open, open)].into_iter());
                let segments = shares.segment_limit(clients);
                assert!(segments >= open.max(total / 16), "{total} {open}");
                assert!(reserved + clients + segments < total, "{total} {open}");
            }
        }
    }

    #[test]
    fn idle_connections_cannot_use_up_a_small_memory() {
        let shares = Shares::of(Process {
            memory_bytes: 256 << 20,
            ..process(1 << 20)
        });
        assert_eq!(shares.client_limit([].into_iter()), 16_384);
    }

    #[test]
    fn a_node_with_a_very_low_limit_still_serves() {
        let shares = Shares::of(process(250));
        let segments = shares.segment_limit(10);
        assert!(segments > 125, "{segments}");
        let clients = shares.client_limit([using(segments, 1_000)].into_iter());
        assert_eq!(clients, CLIENTS_MIN);
    }
}
