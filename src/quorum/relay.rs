//! Carries the Kafka requests of a client inside the node to a broker, in the name of a user or of
//! the node itself.
//!
//! Requests reach this broker directly, and other brokers over the quorum's port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::Broker;
use ottla_broker::control::controller_channel::{Carry as _, CarryClass, CarryError};
use ottla_broker::request::relay;
use ottla_client::{RelayError, Relayed};
use ottla_metadata::BrokerId;
use ottla_metadata::acl::Operation;
use ottla_metadata::schemas::acl_name;
use ottla_security::authorizer::{Caller, Resource};
use ottla_security::groups::Groups;
use ottla_wire::groups;
use ottla_wire::relay::RelayCall;

use crate::{Carriers, peer_of};

/// The user in whose name a relay makes its requests.
#[derive(Clone, Debug)]
pub struct User {
    pub principal: Arc<str>,
    pub address: SocketAddr,
    pub groups: Groups,
}

impl User {
    pub fn caller(&self) -> Caller<'_> {
        Caller {
            principal: &self.principal,
            address: self.address.ip(),
            groups: &self.groups,
        }
    }
}

/// The way of one user's requests.
#[derive(Clone)]
pub struct Relay {
    broker: Arc<Broker>,
    carriers: Carriers,
    user: User,
    /// Whose addresses the command sees.
    listener: Arc<str>,
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Relay")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// A client whose requests this node makes in its own name.
pub fn node_client(
    broker: &Arc<Broker>,
    carriers: &Carriers,
    timeout: Duration,
) -> ottla_client::Client {
    ottla_client::Client::relayed(Arc::new(for_node(broker, carriers)), timeout)
}

/// Like [`node_client`], for requests to one broker. `None` if that broker is not registered.
pub fn node_link(
    broker: &Arc<Broker>,
    carriers: &Carriers,
    to: BrokerId,
    timeout: Duration,
) -> Option<ottla_client::Link> {
    let relay = for_node(broker, carriers);
    let (host, port) = address_of(&relay, to)?;
    let client = ottla_client::Client::relayed(Arc::new(relay), timeout);
    Some(client.own_link(ottla_client::HostPort { host, port }))
}

fn for_node(broker: &Arc<Broker>, carriers: &Carriers) -> Relay {
    let user = User {
        principal: ottla_security::principal::NODE.into(),
        address: ([0, 0, 0, 0], 0).into(),
        groups: Groups::NONE,
    };
    for_user(broker.clone(), carriers.clone(), user)
}

/// Creates the relay for one user.
pub fn for_user(broker: Arc<Broker>, carriers: Carriers, user: User) -> Relay {
    let image = broker.metadata.image();
    let names = broker
        .config
        .listeners
        .iter()
        .map(|listener| &*listener.name);
    let mut common = names.filter(|name| {
        image
            .brokers()
            .iter()
            .all(|one| one.endpoint(name).is_some())
    });
    let listener = common
        .next()
        .unwrap_or(&broker.config.inter_broker_listener)
        .into();
    Relay {
        broker,
        carriers,
        user,
        listener,
    }
}

/// The host and port under which `relay` reaches a broker.
pub fn address_of(relay: &Relay, id: BrokerId) -> Option<(String, u16)> {
    let image = relay.broker.metadata.load();
    let endpoint = image.brokers().find(id)?.endpoint(&relay.listener)?;
    Some((endpoint.host.clone(), endpoint.port))
}

impl Relay {
    /// Host and port of the node that the command runs in.
    pub(crate) fn own_address(&self) -> (String, u16) {
        address_of(self, self.broker.id).unwrap_or_default()
    }

    /// The response of the broker at `address` to a request, both without their sizes.
    ///
    /// # Errors
    /// [`RelayError`].
    pub(crate) async fn call(
        &self,
        address: (&str, u16),
        frame: &[u8],
        within: Duration,
    ) -> Result<Vec<u8>, RelayError> {
        let not_sent = |why: &str| RelayError::NotSent(why.to_owned());
        let (host, port) = address;
        let to = self
            .broker_at(host, port)
            .ok_or_else(|| not_sent("no broker has this address"))?;
        let call = RelayCall {
            listener: (*self.listener).into(),
            principal: (*self.user.principal).into(),
            client: self.user.address,
            frame,
        };
        let body = call
            .encode()
            .and_then(|call| groups::wrap(&self.user.groups, call).ok())
            .ok_or_else(|| not_sent("the user's name is too long"))?;
        let answer = if to == self.broker.id {
            let answer =
                tokio::time::timeout(within, relay::answer(self.broker.clone(), body.into()));
            answer
                .await
                .map_err(|_| RelayError::Unanswered("it did not answer in time".to_owned()))?
        } else {
            let peer = peer_of(&self.broker, to)
                .ok_or_else(|| not_sent("it is not a member of the quorum"))?;
            let carriers = self.carriers.clone();
            // A task of its own: a command that is given up must not leave half a frame on a
            // connection that is used again.
            let carried = tokio::spawn(async move {
                carriers
                    .carry(&peer, CarryClass::Relay, &body, within)
                    .await
            });
            carried
                .await
                .map_err(|_| RelayError::Unanswered("this node is stopping".to_owned()))?
                .map_err(|error| match error {
                    CarryError::NotSent(_) => RelayError::NotSent(error.to_string()),
                    CarryError::Unknown(_) => RelayError::Unanswered(error.to_string()),
                })?
        };
        if answer.is_empty() {
            return Err(RelayError::Unanswered(
                "it does not serve this request now".to_owned(),
            ));
        }
        Ok(answer)
    }

    fn broker_at(&self, host: &str, port: u16) -> Option<BrokerId> {
        let image = self.broker.metadata.load();
        let is_there = |endpoint: &ottla_metadata::record::EndpointRecord| {
            endpoint.host == host && endpoint.port == port
        };
        let there = image
            .brokers()
            .iter()
            .filter(|one| one.endpoint(&self.listener).is_some_and(is_there));
        // A broker that was replaced may still be registered at its successor's address.
        there.max_by_key(|one| one.is_active()).map(|one| one.id)
    }
}

impl ottla_client::Relay for Relay {
    fn own_address(&self) -> (String, u16) {
        Self::own_address(self)
    }

    fn call<'a>(
        &'a self,
        address: (&'a str, u16),
        frame: &'a [u8],
        within: Duration,
    ) -> Relayed<'a> {
        Box::pin(Self::call(self, address, frame, within))
    }

    fn may_describe_subject(&self, subject: &str) -> bool {
        let caller = self.user.caller();
        let name = acl_name(subject);
        self.broker
            .security
            .access
            .permits(caller, Operation::Describe, Resource::Topic(&name))
    }
}
