//! Checks the metadata's word on which brokers are live. Only a controller fences a broker, so
//! without a quorum the metadata stay as they were.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli_base::consequences::survey;
use ottla_cli_base::facts;
use ottla_client::{Client, ClientError, Cluster};
use ottla_telemetry::facts::RELEASE;

use crate::quorum::{self, NoLeader};

/// The state of a broker that does not answer, while no controller confirms that it is live.
pub(crate) const UNREACHABLE: &str = "unreachable";

#[derive(Debug, Default)]
pub(super) struct Liveness {
    pub(super) releases: BTreeMap<i32, String>,
    pub(super) unreachable: BTreeSet<i32>,
    pub(super) controller: Option<i32>,
}

impl Liveness {
    /// Asks those of the brokers `ids` that are not fenced.
    pub(super) async fn query(client: &Client, cluster: &Cluster, ids: &[i32]) -> Self {
        let unfenced = cluster
            .brokers
            .iter()
            .filter(|it| !it.is_fenced)
            .map(|it| it.id);
        let asked: Vec<_> = unfenced.filter(|id| ids.contains(id)).collect();
        let answers = facts::answers_of_each(client, &asked, RELEASE).await;
        let mut liveness = Self {
            unreachable: asked
                .into_iter()
                .filter(|id| !answers.contains_key(id))
                .collect(),
            releases: answers
                .into_iter()
                .filter_map(|(id, it)| Some((id, it?)))
                .collect(),
            controller: cluster.controller,
        };
        if liveness.unreachable.is_empty() {
            return liveness;
        }
        match survey(client, async |client| Some(quorum::query(client).await)).await {
            Some(Ok(_)) => liveness.unreachable.clear(),
            // The user may not ask, or the cluster is Kafka with ZooKeeper.
            Some(Err(error)) if !error.is::<NoLeader>() && !is_transient(&error) => {
                liveness
                    .controller
                    .take_if(|id| liveness.unreachable.contains(id));
            }
            _ => liveness.controller = None,
        }
        liveness
    }

    /// `registered` is the broker's state in the metadata.
    pub(super) fn state(&self, id: i32, registered: &'static str) -> &'static str {
        if self.unreachable.contains(&id) {
            UNREACHABLE
        } else {
            registered
        }
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(ClientError::is_transient)
}
