//! Passes calls that arrive on the quorum listener to the controller and to the broker's handlers.
//! Most callers are brokers that use this node as their controller.
//!
//! - When a registered broker's heartbeat connection closes, the controller probes whether that
//!   broker is still running.
//! - A forwarded request goes to the same handler as a request from this node's own clients, and is
//!   never forwarded again.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ottla_quorum::{BrokerConnection, CallAnswer, ServeBrokers};

use crate::broker::control::controller_service::{ControllerService, encode};
use crate::broker::request::apis::is_for_controller;
use crate::broker::request::context::ConnectionContext;
use crate::broker::request::dispatch::Dispatcher;
use crate::broker::request::relay;
use crate::broker::threads::core::Core;
use crate::broker::{Broker, backlog};
use crate::checkup::Checkups;
use crate::metadata::{BrokerEpoch, BrokerId};
use crate::wire::envelope::{Answer, EnvelopeError, ForwardCall};
use crate::wire::groups;
use crate::wire::header::RequestHeader;
use crate::wire::reader::Reader;

/// The name of this module's logger. Operators may have configured it, so it does not follow the
/// file's name.
const LOG_TARGET: &str = "ottla::node::desk";

/// Passes calls that arrive on this node's quorum listener to the controller or to the broker's
/// request handlers.
pub(super) struct BrokerCallService {
    service: ControllerService,
    checkups: Option<Arc<Checkups>>,
    broker: Arc<Broker>,
}

/// The state of one connection from another broker to this node's quorum listener.
struct ConnectionFromBroker {
    service: ControllerService,
    broker: Arc<Broker>,
    core: Rc<Core>,
    /// The registered broker that last sent a controller call, such as a heartbeat, on this
    /// connection. When the connection closes, the controller probes whether that broker is still
    /// running.
    registered: Rc<Cell<Option<(BrokerId, BrokerEpoch)>>>,
}

impl BrokerCallService {
    pub(super) fn new(service: ControllerService, broker: Arc<Broker>) -> Self {
        Self {
            service,
            checkups: None,
            broker,
        }
    }

    pub(super) fn with_checkups(self, checkups: Arc<Checkups>) -> Self {
        self.service
            .find_processes_with(Arc::<Checkups>::downgrade(&checkups));
        Self {
            checkups: Some(checkups),
            ..self
        }
    }
}

impl ServeBrokers for BrokerCallService {
    fn checkup(&self, body: &[u8]) -> Option<Vec<u8>> {
        self.checkups.as_ref()?.answer(body, None)
    }

    fn authenticated_checkup(&self, body: &[u8], source: IpAddr) -> Option<Vec<u8>> {
        self.checkups.as_ref()?.answer(body, Some(source))
    }

    fn connected(&self, core: &Rc<Core>) -> Box<dyn BrokerConnection> {
        Box::new(ConnectionFromBroker {
            service: self.service.clone(),
            broker: self.broker.clone(),
            core: core.clone(),
            registered: Rc::default(),
        })
    }

    fn client(&self, core: &Rc<Core>, peer: SocketAddr, principal: Arc<str>) -> Option<Dispatcher> {
        let listener = self.broker.config.security.quorum.name.as_str();
        let connection = ConnectionContext {
            is_to_quorum: true,
            ..ConnectionContext::new(listener.into(), peer, principal)
        };
        Some(Dispatcher::new(
            self.broker.clone(),
            core.clone(),
            connection,
        ))
    }
}

impl BrokerConnection for ConnectionFromBroker {
    fn broker(&self, body: BytesMut) -> CallAnswer {
        let service = self.service.clone();
        let registered = self.registered.clone();
        Box::pin(async move {
            let served = service.answer(&body).await;
            if served.broker.is_some() {
                registered.set(served.broker);
            }
            served.bytes
        })
    }

    fn backlog(&self, body: BytesMut) -> CallAnswer {
        let broker = self.broker.clone();
        Box::pin(async move { backlog::answer(broker, &body).await })
    }

    fn relay(&self, body: BytesMut) -> CallAnswer {
        Box::pin(relay::answer(self.broker.clone(), body.into()))
    }

    fn forward(&self, body: BytesMut) -> CallAnswer {
        let service = self.service.clone();
        let broker = self.broker.clone();
        let core = self.core.clone();
        Box::pin(async move {
            let (groups, call) = match decode_forwarded(&body) {
                Ok(decoded) => decoded,
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, %error, "cannot decode a request that another node has forwarded");
                    return encode(&Answer::Unanswerable);
                }
            };
            if let Some(refusal) = service.refusal(&call.envelope) {
                return encode(&refusal);
            }
            match answer_forwarded_request(broker, core, &call, groups).await {
                Some(response) => service.answered(&response),
                None => encode(&Answer::Unanswerable),
            }
        })
    }
}

impl Drop for ConnectionFromBroker {
    fn drop(&mut self) {
        if let Some((broker, epoch)) = self.registered.get() {
            tracing::debug!(target: LOG_TARGET, %broker, "the connection of a broker has ended");
            self.service.suspect(broker, epoch);
        }
    }
}

/// The call, with the groups of its client.
fn decode_forwarded(body: &[u8]) -> Result<(Vec<String>, ForwardCall<'_>), EnvelopeError> {
    let (groups, call) = groups::unwrap(body)?;
    Ok((groups, ForwardCall::decode(call)?))
}

/// Handles a client request that another broker has forwarded, and returns the response without its
/// size prefix. Returns `None` if there is no response, for example because the request is
/// malformed, or because its API is not one that brokers forward to the controller.
async fn answer_forwarded_request(
    broker: Arc<Broker>,
    core: Rc<Core>,
    call: &ForwardCall<'_>,
    groups: Vec<String>,
) -> Option<Bytes> {
    let header = RequestHeader::decode(&mut Reader::new(call.frame)).ok()?;
    if !is_for_controller(header.api) || !header.is_served() {
        return None;
    }
    let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
    let peer = call.client.parse().unwrap_or(unknown);
    let connection = ConnectionContext {
        is_forwarded: true,
        ..ConnectionContext::new((*call.listener).into(), peer, (*call.principal).into())
    };
    let dispatcher = Dispatcher::new(broker, core, connection.with_groups(groups));
    dispatcher.answer(call.frame.into()).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ottla_quorum::Carriers;
    use ottla_raft::{LogIndex, Metrics, NodeId, Term};
    use tokio::task::LocalSet;
    use uuid::Uuid;

    use super::*;
    use crate::broker::control::admin::Admin;
    use crate::broker::control::controller_channel::ControllerChannel;
    use crate::config::{NodeConfig, Sources};
    use crate::controller::{QuorumView, Settings, testing};
    use crate::metadata::Publisher;
    use crate::replica::replicas::Outbound;
    use crate::replica::{ReplicaMap, Replicas, following, isr_change, worker};
    use crate::wire::api::ApiKey;
    use crate::wire::envelope::Envelope;
    use crate::wire::frame::encode_request;

    const CLUSTER_ID: Uuid = Uuid::from_u128(7);
    const OWN_ID: BrokerId = BrokerId::from_wire(1).unwrap();

    /// A quorum view in which node 1 is the leader and there are no other nodes.
    #[derive(Debug)]
    struct SingleNodeQuorum;

    impl QuorumView for SingleNodeQuorum {
        fn metrics(&self) -> Metrics {
            Metrics {
                node: NodeId(1),
                term: Term(1),
                leader: Some(NodeId(1)),
                log_end: LogIndex(0),
                high_watermark: LogIndex(0),
                applied: None,
                snapshot: None,
                purged: None,
                voters: BTreeMap::new(),
                voter_sets: Vec::new(),
                observers: BTreeMap::new(),
                membership_at: None,
                replicas: BTreeMap::new(),
                is_disk_full: false,
            }
        }
    }

    fn connection_from_broker() -> Box<dyn BrokerConnection> {
        let config = NodeConfig::load(&Sources::default()).unwrap();
        let metadata = Publisher::default();
        let (controller, _, _) = testing::spawn(metadata.clone(), Settings::new(&config));
        let names = (CLUSTER_ID, "cluster".into());
        let quorum = Arc::new(SingleNodeQuorum);
        let service = ControllerService::new(
            OWN_ID,
            names,
            controller.clone(),
            quorum.clone(),
            metadata.clone(),
        );
        let outbound = Outbound {
            clock: Arc::new(crate::clock::SystemClock),
            isr_proposals: isr_change::queue().0,
            fetch_orders: following::queue().0,
            work: worker::start().unwrap(),
            counters: Arc::default(),
        };
        let settings = (config.storage.clone(), config.replica.lag_max);
        let map = Arc::new(ReplicaMap::default());
        let replicas = Arc::new(Replicas::new(OWN_ID, map, Vec::new(), settings, outbound));
        let security = crate::security::Security::start(
            &config,
            &metadata,
            &ottla_telemetry::problems::Problems::default(),
        )
        .unwrap();
        let channel = ControllerChannel::new(
            service.clone(),
            quorum.clone(),
            Box::new(Carriers::new(
                ottla_quorum::AddressRoster::new(None, &config.peers),
                &security.to_quorum,
            )),
            tokio::runtime::Handle::current(),
        );
        let admin = Admin::new("cluster".into(), controller, quorum, channel);
        let broker = Arc::new(Broker::new(config, metadata, admin, replicas, security));
        BrokerCallService::new(service, broker).connected(&Core::start())
    }

    /// Builds a client's request as broker 2 would forward it.
    fn forwarded_request(api: ApiKey, body: &[u8]) -> BytesMut {
        let header = RequestHeader {
            api,
            version: api.served().max,
            correlation_id: 9,
            client_id: None,
        };
        let frame = encode_request(&header, |writer| writer.raw(body)).unwrap();
        let frame = frame.into_bytes().unwrap();
        let call = ForwardCall {
            envelope: Envelope {
                cluster: CLUSTER_ID,
                sender: 2,
                sender_epoch: -1,
                addressee: 1,
                image_version: u64::MAX,
                image_digest: 0,
            },
            listener: "PLAINTEXT".into(),
            principal: "User:ANONYMOUS".into(),
            client: "[::1]:5".into(),
            // Strip the size prefix.
            frame: &frame[4..],
        };
        BytesMut::from(&call.encode().unwrap()[..])
    }

    /// Regression: an invalid forwarded request got an empty response, which means "this node is
    /// not ready yet". The forwarding broker retried 300 times in half a minute before its client
    /// saw the failure.
    #[test]
    fn an_invalid_forwarded_request_is_reported_as_unanswerable() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        LocalSet::new().block_on(&runtime, async {
            let caller = connection_from_broker();
            for unanswerable in [
                // The compact array length 2 announces one topic, but the request ends before that
                // topic.
                forwarded_request(ApiKey::CreateTopics, &[2]),
                // Brokers never forward this API.
                forwarded_request(ApiKey::Metadata, &[0, 0, 0, 0]),
                BytesMut::from(&b"\x01"[..]),
            ] {
                let answer = caller.forward(unanswerable).await;
                assert_eq!(Answer::decode(&answer), Ok(Answer::Unanswerable));
            }
        });
    }
}
