//! Repairs or replaces a node's copy of the quorum's log at startup, if that copy is damaged or
//! missing.
//!
//! - A node that is the quorum's only member rebuilds its files from their intact parts, if that
//!   loses no entry.
//! - In a quorum with several members, the damage may have erased votes and acknowledgements on
//!   which other nodes rely. The node therefore takes a new voter id, renames its Raft files and
//!   joins like a node with a new disk. It keeps its directory id and its partitions.
//! - Before it discards its log, the node waits until it can reach two peers with intact metadata.
//!   A node that was started with `--join` waits for the leader instead. Meanwhile the files and
//!   the voter id are unchanged, so that an operator can still restore the log.

use ottla_raft::{Raft, StartError, inspect};

use super::{PEER_POLL_INTERVAL, QuorumError, QuorumLog, QuorumStartup, ThrottledWarning, node_id};

/// Before a node discards its damaged quorum log, it must reach this many peers with intact
/// metadata. Fewer peers could not form a majority without this node. The rule does not apply to a
/// node started with `--join`.
const INTACT_PEERS_MIN: usize = 2;

impl QuorumStartup {
    /// Repairs a damaged or missing quorum log, or discards the log so that the node copies the
    /// metadata from other nodes. Before discarding the log, waits until those nodes are reachable.
    pub(super) async fn handle_damaged_log(&self) -> Result<(), QuorumError> {
        let disk = &*self.config.disk;
        let dir = &self.config.log_dir;
        let repair_failed = |source| QuorumError::Repair {
            dir: dir.clone(),
            source,
        };
        let damage = self.find_damage()?;
        let problem = match &damage {
            Some(damage) => damage.to_string(),
            None if self.is_log_missing()? => format!("{} is missing", dir.display()),
            None => return Ok(()),
        };
        if Raft::salvage(disk, dir, node_id(self.config.node)).map_err(repair_failed)? {
            tracing::warn!(
                "{problem}. No metadata is lost: the quorum's log was rebuilt from its intact parts"
            );
            return Ok(());
        }
        if self.seeds.is_empty() && self.peer_poller.peers.len() <= INTACT_PEERS_MIN {
            let dir = dir.clone();
            return Err(match damage {
                Some(damage) => QuorumError::LogDamaged { dir, damage },
                None => QuorumError::LogLost { dir },
            });
        }
        if self.seeds.is_empty() {
            self.wait_for_intact_peers(&problem).await;
        } else {
            tracing::warn!(
                "{problem}. Looking for a leader from which this node can copy the metadata"
            );
            self.await_leader_at_join_addresses().await;
        }
        let voter = self.config.identity.replace_voter();
        self.listener_state
            .set_directory_id(voter.map_err(QuorumError::Bind)?);
        Raft::set_aside(disk, dir).map_err(repair_failed)?;
        tracing::error!(
            "{problem}. This node keeps its partitions, copies the metadata from the other nodes, and votes again once it has \
             caught up"
        );
        Ok(())
    }

    fn find_damage(&self) -> Result<Option<StartError>, QuorumError> {
        let problems = inspect::verify(&*self.config.disk, &self.config.log_dir);
        let is_damage = |problem: &StartError| matches!(problem, StartError::Corrupt { .. });
        let (damage, others): (Vec<_>, Vec<_>) = problems.into_iter().partition(is_damage);
        match others.into_iter().next() {
            Some(other) => Err(other.into()),
            None => Ok(damage.into_iter().next()),
        }
    }

    fn is_log_missing(&self) -> Result<bool, QuorumError> {
        Ok(self.config.identity.quorum_log() == QuorumLog::Here && !self.has_log()?)
    }

    pub(super) fn has_log(&self) -> Result<bool, QuorumError> {
        let dir = self.config.log_dir.clone();
        Raft::has_log(&*self.config.disk, &dir).map_err(|source| QuorumError::Look { dir, source })
    }

    async fn wait_for_intact_peers(&self, problem: &str) {
        let me = self.listener_state.hello();
        let mut warning = ThrottledWarning::default();
        loop {
            let responses = self.peer_poller.request_hellos().await;
            let others = responses
                .iter()
                .filter_map(|response| response.hello)
                .filter(|other| {
                    other.node != me.node
                        && other.quorum_id() == me.quorum_id()
                        && other.is_initialized
                });
            if others.count() >= INTACT_PEERS_MIN {
                return;
            }
            warning.warn(format!(
                "{problem}. Waiting for {INTACT_PEERS_MIN} other nodes with intact metadata, from which this node copies it: start \
                 them. If a majority of the voters has lost its metadata, see `ottla quorum recover --help`"
            ));
            tokio::time::sleep(PEER_POLL_INTERVAL).await;
        }
    }
}
