//! The modules of `raft/` that read bytes. They are included by path, because most of them are
//! private and the rest of that crate would take minutes to build with instrumentation.

#[path = "../raft/src/archive.rs"]
mod archive;
#[path = "../raft/src/cursor.rs"]
mod cursor;
#[path = "../raft/src/inspect.rs"]
pub mod inspect;
#[path = "raft_log.rs"]
mod log;
#[path = "../raft/src/rpc.rs"]
#[allow(dead_code, reason = "the side that writes is not fuzzed")]
mod rpc;
#[path = "raft_snapshot.rs"]
mod snapshot;
#[path = "../raft/src/types.rs"]
#[allow(dead_code, reason = "formats use a part of them")]
mod types;

/// Whether the bytes are a call or an answer between quorum nodes.
pub fn is_raft_message(bytes: &[u8]) -> bool {
    rpc::decode_request(bytes).is_ok() || rpc::decode_response(bytes).is_ok()
}
