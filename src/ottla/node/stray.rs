//! Keeps clients away from a node that has created a cluster of its own by mistake, and reports
//! any other listed node of another cluster.

use std::time::Duration;

use ottla_quorum::{QuorumHandle, Strangers};
use ottla_runtime::task;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem, Reporter};

use super::{Ending, StopChannel, names};
use crate::config::{NodeConfig, Peer};
use crate::metadata::{Publisher, is_internal};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const OWN_LOG_TIMEOUT: Duration = Duration::from_secs(10);
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub(super) struct StrayCheck {
    quorum: QuorumHandle,
    /// The nodes of `--peers` or `--join`.
    listed: Vec<Peer>,
    directories: String,
    metadata: Publisher,
}

impl StrayCheck {
    pub(super) fn new(config: &NodeConfig, quorum: QuorumHandle, metadata: Publisher) -> Self {
        Self {
            quorum,
            listed: [&config.peers[..], &config.membership.join].concat(),
            directories: listed(config.storage.dirs.iter().map(|it| it.display())),
            metadata,
        }
    }

    /// Returns the clients' `listeners` unless this node is stray. In that case it closes them, so
    /// that clients try their next address, and never returns: the other cluster may only be down
    /// when it stops answering.
    pub(super) async fn admit<T>(self, listeners: T) -> T {
        if !self.quorum.is_sole_member() {
            return listeners;
        }
        let strangers = self.quorum.strangers(&self.listed).await;
        if !strangers.is_stray {
            return listeners;
        }
        drop(listeners);
        self.quorum.refuse_joins();
        loop {
            let topics = self.describe_topics().await;
            tracing::error!(
                "this node serves no clients: its data belong to a cluster of its own, with {topics}, but the nodes at {} belong to \
                 another one that expects this node. It assumes that their cluster is the real one, and that this node started \
                 once before it had its settings. To join them, stop this node, move the contents of {} elsewhere, and start it \
                 again. Keep those files if clients may have written to this node; a node with other ports and no peers can serve \
                 them. If this node has the real records, leave its files in place: stop the other nodes, move the contents of \
                 their data directories elsewhere, restart this node, and then start them again",
                listed(&strangers.addresses),
                self.directories
            );
            tokio::time::sleep(REMINDER_INTERVAL).await;
        }
    }

    async fn describe_topics(&self) -> String {
        if !self.quorum.apply_own_log(OWN_LOG_TIMEOUT).await {
            return "topics that it cannot list now".to_owned();
        }
        let image = self.metadata.image();
        let mut names: Vec<_> = image.topics().iter().map(|it| it.name()).collect();
        names.retain(|name| !is_internal(name));
        names.sort_unstable();
        match names[..] {
            [] => "no topics".to_owned(),
            [name] => format!("the topic {name}"),
            _ => format!("the topics {}", listed(names)),
        }
    }

    /// The other nodes may start later than this one. A stray node then restarts, and waits in
    /// [`Self::admit`].
    pub(super) async fn watch(self, mut reporter: Reporter, stop_channel: StopChannel) {
        while !self.listed.is_empty() {
            task::sleep_aligned(CHECK_INTERVAL).await;
            let Strangers {
                addresses,
                is_stray,
            } = self.quorum.strangers(&self.listed).await;
            if addresses.is_empty() {
                reporter.clear();
            } else if is_stray && stop_channel.owns_process {
                return names::request_restart(&stop_channel, Ending::Stray);
            } else {
                let message = format!(
                    "this node's settings name nodes of another cluster, at {}",
                    listed(&addresses)
                );
                reporter.raise(
                    Problem::new(Code::PeerForeign, message).affecting("address", addresses),
                );
            }
        }
    }
}
