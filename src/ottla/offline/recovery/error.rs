//! Why a quorum is not recovered.

use std::io;
use std::path::PathBuf;

use super::judge::Refusal;
use crate::controller::machine::MachineError;
use crate::metadata::BrokerId;
use crate::metadata::image::Rejection;
use crate::metadata::record::EncodeError;
use crate::node::StartError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoveryError {
    /// The node would not start with these settings and directories either.
    #[error(transparent)]
    Node(#[from] StartError),
    #[error(transparent)]
    Directory(#[from] ottla_storage::log_dir::StartError),
    #[error(transparent)]
    Read(#[from] ottla_raft::StartError),
    #[error(transparent)]
    Entry(MachineError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error("the recovered metadata would not be valid: {0}")]
    Image(Rejection),
    #[error("write the quorum's files in {0}: {1}. Fix the cause and run the command again")]
    Write(PathBuf, #[source] io::Error),
    #[error(
        "{0} holds no data of a cluster: give the same --data or --config-file as to `ottla node start`"
    )]
    NoCluster(PathBuf),
    #[error("the quorum's log is in {0}: give --data in its usual order, or set metadata.log.dir")]
    LogElsewhere(PathBuf),
    #[error(
        "this node is only a broker and cannot lead a quorum: recover on a controller, or give this node --roles broker,controller"
    )]
    NotAController,
    #[error(
        "the quorum still has a majority of its voters, so it needs no recovery: start this node, and replace lost nodes with empty ones"
    )]
    HasMajority,
    #[error(
        "node {0} of this cluster is running at {1}: stop all nodes before you recover the quorum"
    )]
    Running(BrokerId, String),
    #[error(
        "node {0} is running at {1} in a recovered cluster: add --rejoin {1} to let this node into it, or stop that node"
    )]
    Recovered(BrokerId, String),
    #[error(
        "{0} accepts connections but does not answer as a node ({1}): check the address, and give this command the node's \
         security settings. If a proxy answers there for a lost node, name that node with --lost"
    )]
    Unidentified(String, String),
    #[error("cannot rejoin through {address}: {problem}")]
    Rejoin { address: String, problem: Refusal },
    #[error("node {node} cannot count as a survivor: {problem}")]
    Survivor { node: i32, problem: &'static str },
    #[error(
        "the log {name} on node {node} has an invalid name or id: move it out of the data directory, or write that node's report again"
    )]
    Log { node: i32, name: String },
    #[error(
        "there is no log of a topic {0} to adopt: --dry-run without --adopt lists the unknown logs"
    )]
    NothingToAdopt(String),
}
