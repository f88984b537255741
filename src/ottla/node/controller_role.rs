//! Support for controller-only nodes. Such a node does not register as a broker or send broker
//! heartbeats, and relies on its membership in the quorum instead. It reaches other nodes through
//! the quorum's connections, because it has no inter-broker connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_quorum::{AdmissionStatus, Carriers, find_raft_peer};
use ottla_raft::Raft;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::{Ending, StopChannel};
use crate::broker::Broker;
use crate::broker::control::controller_channel::{Carry as _, CarryClass};
use crate::metadata::Publisher;
use crate::net::peers::{Called, Encode, Peers};
use crate::security::principal;
use crate::wire::api::ApiKey;
use crate::wire::relay::RelayCall;

const RELAY_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until the quorum's leader has accepted this node as a member, and the local metadata has
/// reached the version that the leader reported in its answer.
pub(super) async fn wait_until_admitted_to_quorum(
    metadata: Publisher,
    mut admission: watch::Receiver<AdmissionStatus>,
) {
    let mut versions = metadata.versions();
    let granted = admission
        .wait_for(|it| matches!(it, AdmissionStatus::Granted(..)))
        .await
        .map(|it| it.clone());
    if let Ok(AdmissionStatus::Granted(_, version)) = granted {
        while metadata.load().version() < version && versions.changed().await.is_ok() {}
    }
}

/// Handles the quorum leader's answers to this node's requests to be a member of the quorum. This
/// runs on brokers as well as on controller-only nodes.
///
/// - If the node is decommissioned, or another process runs with its id, the node is stopped.
/// - A controller-only node takes a granted request as proof that it is in contact with the
///   controller. Unlike a broker, it sends no heartbeats that could show this.
pub(super) async fn handle_membership_decisions(
    broker: Arc<Broker>,
    mut admission: watch::Receiver<AdmissionStatus>,
    stop_channel: StopChannel,
) {
    admission.mark_changed();
    while admission.changed().await.is_ok() {
        match *admission.borrow_and_update() {
            AdmissionStatus::Granted(sent, _) if !broker.config.roles.is_broker => {
                broker.heard_controller(sent);
            }
            AdmissionStatus::Duplicate(ref reason) => {
                stop_channel.request_stop(Ending::Fatal(reason.clone()));
            }
            AdmissionStatus::Decommissioned => stop_channel.request_stop(Ending::Decommissioned),
            AdmissionStatus::Granted(..) | AdmissionStatus::Pending => {}
        }
    }
}

/// The client with which a controller-only node sends Kafka requests to brokers. The requests go to
/// the broker's quorum listener, so a controller needs no credentials for the inter-broker listener
/// (as in Kafka).
#[derive(Clone, Debug)]
pub(super) struct QuorumRelayClient {
    pub(super) raft: Raft,
    pub(super) metadata: Publisher,
    pub(super) carriers: Carriers,
    pub(super) runtime: Handle,
}

impl Peers for QuorumRelayClient {
    fn call(&self, address: (String, u16), _: ApiKey, encode: Encode) -> Called {
        let (host, port) = address;
        // Use a separate task, so that a cancelled caller cannot leave a partial frame on the
        // connection.
        let task = self.runtime.spawn(self.clone().relay(host, port, encode));
        Box::pin(async {
            Ok(task
                .await
                .map_err(|_| "this node is stopping".to_owned())??
                .into())
        })
    }
}

impl QuorumRelayClient {
    async fn relay(self, host: String, port: u16, encode: Encode) -> Result<Vec<u8>, String> {
        let image = self.metadata.image();
        let endpoints = image
            .brokers()
            .iter()
            .filter_map(|broker| Some((broker, broker.endpoints.first()?)));
        let found = endpoints
            .filter(|(_, it)| it.host == host && it.port == port)
            .max_by_key(|(broker, _)| broker.epoch);
        let (broker, endpoint) = found.ok_or("no broker has this address")?;
        let peer = find_raft_peer(self.raft.metrics(), broker.id)
            .ok_or("it is not a member of the quorum")?;
        let frame = encode(0)
            .map_err(|error| error.to_string())?
            .into_bytes()
            .unwrap_or_default();
        let call = RelayCall {
            listener: endpoint.listener.as_str().into(),
            principal: principal::NODE.into(),
            client: SocketAddr::from(([0, 0, 0, 0], 0)),
            frame: frame.get(size_of::<i32>()..).unwrap_or_default(),
        };
        let body = call.encode().ok_or("the request is too large")?;
        let answer = self
            .carriers
            .carry(&peer, CarryClass::Relay, &body, RELAY_TIMEOUT)
            .await;
        let answer = Some(answer.map_err(|error| error.to_string())?).filter(|it| !it.is_empty());
        answer.ok_or_else(|| "it does not serve this request now".to_owned())
    }
}
