//! Divides a node's file descriptors among segment files and the different kinds of connections.
//! Pure: it uses no I/O and no clock.
//!
//! Small fixed shares are reserved for the node's own files, and for connections from other nodes,
//! HTTP clients and the `ottla` CLI. Segment files and Kafka clients compete for the rest, so a
//! node with few partitions can give most of its descriptors to clients.

use ottla_security::principal;
use ottla_wire::own_client::is_own_client;

use crate::peers::{BROKER_CLIENT_ID, CONTROLLER_CLIENT_ID, FOLLOWER_CLIENT_ID};

/// The estimated memory of an idle connection, including the kernel's socket.
pub(super) const IDLE_CONNECTION_BYTES: usize = 8 << 10;
/// The file descriptors that each data core needs: three for its Tokio runtime, and one to read the
/// thread's disk I/O counters.
const DESCRIPTORS_PER_DATA_CORE: usize = 4;
/// The node reserves file descriptors for internal use, such as background threads, partition
/// journals, the Raft log and outgoing connections. This is the constant part of that reserve.
const FIXED_DESCRIPTORS_FOR_INTERNAL_USE: usize = 96;
/// The number of client connections that a node allows even under a very low limit of open files.
const CLIENT_CONNECTION_LIMIT_MIN: usize = 32;

/// The process's resource limits and its numbers of threads and listeners. They determine how its
/// file descriptors are divided.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// `RLIMIT_NOFILE`.
    pub open_files_max: usize,
    /// The memory that the process may use.
    pub memory_bytes: usize,
    /// The total number of data cores of the client listeners and the quorum listener.
    pub cores: usize,
    /// The number of client listeners and quorum listeners.
    pub listeners: usize,
    pub http_listeners: usize,
}

/// The numbers of open segment files and of logs in one data directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct DirectoryFileCounts {
    pub(super) open_files: usize,
    pub(super) logs: usize,
}

impl DirectoryFileCounts {
    /// The number of descriptors that the directory should get: one per open file, and a few
    /// spares. A written file must be flushed before it can be closed, and about 5 % more files are
    /// opened meanwhile.
    fn wanted_descriptors(self) -> usize {
        self.open_files + self.open_files.min(self.logs) / 16
    }
}

/// How a node's file descriptors are divided among segment files and the different kinds of
/// connections.
#[derive(Clone, Copy, Debug)]
pub(super) struct DescriptorLimitsByUse {
    /// The maximum number of connections of each HTTP listener.
    pub(super) http: usize,
    /// The descriptors that each listener reserves for connections that have sent no request yet.
    /// They are used only when few client descriptors are free.
    pub(super) spare: usize,
    /// The descriptors reserved for connections from other nodes.
    pub(super) nodes: usize,
    /// The descriptors reserved for connections from the `ottla` CLI. They are used only when few
    /// client descriptors are free.
    pub(super) tools: usize,
    /// The unreserved descriptors, for which segment files and client connections compete.
    unreserved: usize,
    total: usize,
    /// A cap on client connections that protects memory: this many idle connections would fill half
    /// of the process's memory.
    clients_max: usize,
}

impl DescriptorLimitsByUse {
    pub(super) fn for_process(process: Process) -> Self {
        let total = process.open_files_max;
        let http = (total / 16).clamp(16, 256);
        let spare = (total / 64).clamp(16, 1024);
        let nodes = (total / 32).max(48);
        let tools = (total / 256).clamp(8, 256);
        let own = FIXED_DESCRIPTORS_FOR_INTERNAL_USE + total / 64;
        let of_listeners = process.http_listeners * http + process.listeners * spare;
        // Limit these reserves to a third of the descriptors, so that a very low `ulimit -n` leaves
        // some for segments and clients.
        let reserved = (own + of_listeners + nodes + tools).min(total / 3);
        Self {
            http,
            spare,
            nodes,
            tools,
            unreserved: total.saturating_sub(reserved + process.cores * DESCRIPTORS_PER_DATA_CORE),
            total,
            clients_max: process.memory_bytes / 2 / IDLE_CONNECTION_BYTES,
        }
    }

    /// The minimum number of descriptors for segment files, so that a node that is full of
    /// connections can still open logs.
    fn open_segment_limit_min(&self) -> usize {
        self.total / 16
    }

    /// The total number of client connections to allow, given the open files and logs of each data
    /// directory.
    pub(super) fn client_limit(
        &self,
        directories: impl Iterator<Item = DirectoryFileCounts> + Clone,
    ) -> usize {
        let open: usize = directories.clone().map(|it| it.open_files).sum();
        // All directories get the same limit on open files, so size that limit for the directory
        // that needs the most.
        let busiest = directories
            .clone()
            .map(DirectoryFileCounts::wanted_descriptors)
            .max();
        let wanted = busiest.map_or(0, |most| most * directories.count());
        // Reserve descriptors for segment files, but leave a quarter of all descriptors to clients.
        // If more segment files than that allows are already open, clients get fewer.
        let granted = wanted.min(self.unreserved.saturating_sub(self.total / 4));
        let kept = granted.max(open).max(self.open_segment_limit_min());
        let left = self.unreserved.saturating_sub(kept);
        left.min(self.clients_max).max(CLIENT_CONNECTION_LIMIT_MIN)
    }

    /// The total number of segment files that may be open. `clients` is the number of client
    /// connections, which use file descriptors too.
    pub(super) fn open_segment_limit(&self, clients: usize) -> usize {
        let left = self.unreserved.saturating_sub(clients);
        left.clamp(self.open_segment_limit_min(), self.open_segment_limit_max())
    }

    fn open_segment_limit_max(&self) -> usize {
        self.total - self.total / 4
    }
}

/// Whether a connection that has sent no request yet may take one of the `limit` descriptors for
/// clients, of which `free` are unused. The last eighth is kept for clients that have identified
/// themselves with a request.
pub(super) fn has_room_for_unidentified_client(limit: usize, free: usize) -> bool {
    debug_assert!(free <= limit);
    free > limit / 8
}

/// The kind of program that has opened a connection. A client can pose as a node or as the `ottla`
/// CLI by forging its client id, so only a limited number of descriptors is reserved for `Node` and
/// `Tool`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallerKind {
    Node,
    Tool,
    Client,
}

impl CallerKind {
    /// Decides from a connection's first request whether the caller is a node, the `ottla` CLI or a
    /// client. `is_private_call` means that the request uses ottla's private node-to-node API,
    /// which carries no client id.
    pub(super) fn classify(principal: &str, client_id: &str, is_private_call: bool) -> Self {
        let has_nodes_id =
            [BROKER_CLIENT_ID, CONTROLLER_CLIENT_ID, FOLLOWER_CLIENT_ID].contains(&client_id);
        if has_nodes_id || is_private_call || principal::is_node(principal) {
            return Self::Node;
        }
        if is_own_client(client_id) {
            return Self::Tool;
        }
        Self::Client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process_with_file_limit(open_files_max: usize) -> Process {
        Process {
            open_files_max,
            memory_bytes: 1 << 40,
            cores: 3,
            listeners: 2,
            http_listeners: 1,
        }
    }

    fn file_counts(open_files: usize, logs: usize) -> DirectoryFileCounts {
        DirectoryFileCounts { open_files, logs }
    }

    #[test]
    fn clients_get_the_descriptors_that_segments_do_not_need() {
        let shares = DescriptorLimitsByUse::for_process(process_with_file_limit(20_000));
        let cases: [(&str, &[DirectoryFileCounts], usize); 6] = [
            ("no logs", &[], 16_747),
            ("few logs", &[file_counts(100, 100)], 16_747),
            ("old segments", &[file_counts(6_000, 100)], 11_991),
            ("logs in use", &[file_counts(6_000, 50_000)], 11_622),
            (
                "uneven disks",
                &[file_counts(2_000, 2_000), file_counts(0, 0)],
                13_747,
            ),
            ("very many logs", &[file_counts(12_500, 50_000)], 5_000),
        ];
        for (name, directories, expected) in cases {
            let limit = shares.client_limit(directories.iter().copied());
            assert_eq!(limit, expected, "{name}");
        }
        assert_eq!(shares.open_segment_limit(0), 15_000);
    }

    /// Regression: the number of connections was unlimited, so a client that leaked connections
    /// left no descriptor for a new segment file.
    #[test]
    fn the_sum_of_the_descriptor_limits_never_exceeds_the_open_file_limit() {
        for total in [1_024, 4_096, 20_000, 1 << 20] {
            let shares = DescriptorLimitsByUse::for_process(process_with_file_limit(total));
            let reserved = FIXED_DESCRIPTORS_FOR_INTERNAL_USE
                + shares.http
                + 2 * shares.spare
                + shares.nodes
                + shares.tools;
            for open in [0, total / 10, total / 2, total * 2 / 3] {
                let clients = shares.client_limit([file_counts(open, open)].into_iter());
                let segments = shares.open_segment_limit(clients);
                assert!(segments >= open.max(total / 16), "{total} {open}");
                assert!(reserved + clients + segments < total, "{total} {open}");
            }
        }
    }

    #[test]
    fn the_client_connection_limit_is_capped_by_the_nodes_memory() {
        let shares = DescriptorLimitsByUse::for_process(Process {
            memory_bytes: 256 << 20,
            ..process_with_file_limit(1 << 20)
        });
        assert_eq!(shares.client_limit([].into_iter()), 16_384);
    }

    #[test]
    fn a_very_low_open_file_limit_still_allows_segments_and_client_connections() {
        let shares = DescriptorLimitsByUse::for_process(process_with_file_limit(250));
        let segments = shares.open_segment_limit(10);
        assert!(segments > 125, "{segments}");
        let clients = shares.client_limit([file_counts(segments, 1_000)].into_iter());
        assert_eq!(clients, CLIENT_CONNECTION_LIMIT_MIN);
    }
}
