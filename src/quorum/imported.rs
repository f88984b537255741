//! The first start of a node that was imported from Apache Kafka (decision 0038) or restored from a
//! backup.
//!
//! - The node decides whether to create or join a cluster by the usual rules, in `bootstrap`. So if
//!   a node's import is repeated later, the node joins the existing cluster and never creates a
//!   second one.
//! - Only the node that creates the quorum uses its imported metadata. All others copy the metadata
//!   from that node.
//! - After a crash, the next start repeats this procedure if the file of imported metadata still
//!   exists. That loses no Raft entry, because the file is removed before Raft first starts.

use std::io;
use std::path::Path;

use ottla_controller::MetadataMachine;
use ottla_metadata::{Publisher, snapshot};
use ottla_raft::{Raft, Remains};

use super::bootstrap::{BootstrapStep, InitialVoter, WaitReason};
use super::{
    PEER_POLL_INTERVAL, QuorumError, QuorumStartup, ThrottledWarning, node_id, raft_member,
};

/// The name of the metadata snapshot file that an import or restore writes next to the quorum's
/// directory.
pub const IMPORTED_METADATA_FILE: &str = "imported-metadata";

impl QuorumStartup {
    /// At the first start after an import or restore, creates the quorum or waits until another
    /// node has done so. Otherwise does nothing, and returns false.
    pub(super) async fn bootstrap_after_import(&self) -> Result<bool, QuorumError> {
        let disk = &*self.config.disk;
        let dir = &self.config.log_dir;
        let path = dir.with_file_name(IMPORTED_METADATA_FILE);
        let failed = |source| QuorumError::Imported {
            path: path.clone(),
            source,
        };
        let file = match disk.open_to_read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file.map_err(failed)?,
        };
        self.listener_state.set_newly_imported();
        if let Some(initial_voter) = self.wait_for_quorum_creator().await {
            self.create_quorum(&*file, initial_voter).map_err(failed)?;
            tracing::info!("starting the cluster with the imported or restored metadata");
        } else if self.has_log()? {
            Raft::set_aside(disk, dir).map_err(failed)?;
        }
        disk.remove(&path)
            .and_then(|()| disk.sync_dir(path.parent().unwrap_or_else(|| Path::new("."))))
            .map_err(failed)?;
        Ok(true)
    }

    /// Waits until it is clear which node creates the quorum. If this node must create it, returns
    /// this node's directory id and address. Returns `None` if another node has created the quorum.
    async fn wait_for_quorum_creator(&self) -> Option<InitialVoter> {
        if !self.seeds.is_empty() {
            self.await_leader_at_join_addresses().await;
            return None;
        }
        let me = self.listener_state.hello();
        let mut warning = ThrottledWarning::default();
        loop {
            let (responses, step) = self.next_bootstrap_step().await;
            let reason = match step {
                BootstrapStep::Initialize { mut members, .. } => return members.remove(&me.node),
                BootstrapStep::Wait(reason) => reason,
                BootstrapStep::Join { .. } => {
                    let begun = responses
                        .iter()
                        .filter_map(|it| it.hello)
                        .filter(|it| it.is_initialized);
                    if begun.clone().any(|it| it.quorum_id() == me.quorum_id()) {
                        return None;
                    }
                    WaitReason::OtherImport(begun.map(|it| it.node).collect())
                }
            };
            warning.warn(reason.to_string());
            tokio::time::sleep(PEER_POLL_INTERVAL).await;
        }
    }

    /// Writes the Raft files of a new quorum, with the metadata snapshot in `file` and with this
    /// node as the only voter. The node adds the other peers later, once it is the leader.
    fn create_quorum(
        &self,
        file: &dyn ottla_raft::fs::File,
        initial_voter: InitialVoter,
    ) -> io::Result<()> {
        let disk = &*self.config.disk;
        let dir = &self.config.log_dir;
        let node = self.config.node;
        let mut state = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
        file.read_at(0, &mut state)?;
        let image = snapshot::decode(&state).map_err(|error| {
            io::Error::other(format!("{error}. Import or restore this node again"))
        })?;
        if self.peer_poller.peers.is_empty() && image.brokers().iter().any(|it| it.id != node) {
            return Err(io::Error::other(
                "the cluster has other nodes, so this one needs --peers or --join",
            ));
        }
        let mut unused = MetadataMachine::new(Publisher::default(), Box::new(|_| ()));
        let remains = Remains::read(disk, dir, &mut unused).map_err(io::Error::other)?;
        remains
            .begin_anew(
                disk,
                dir,
                node_id(node),
                raft_member(initial_voter.directory, initial_voter.address),
                &state,
            )
            .map(drop)
    }
}
