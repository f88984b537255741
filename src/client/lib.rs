//! A small Kafka client: what the commands need and no more.
//!
//! - One connection per broker, opened when first used.
//! - Any bootstrap broker that answers will do; admin requests go to it, as every broker forwards
//!   them to the controller.
//! - Metadata is asked again when a broker says that ours is stale; nothing is refreshed by a
//!   timer.
//!
//! The public items of this crate exist for ottla's own parts and tests.

#![allow(
    clippy::missing_errors_doc,
    reason = "every call fails with a ClientError, which lists the causes"
)]

mod acls;
mod address;
mod call;
mod cluster;
mod committed;
mod connection;
pub mod container;
mod coordinator;
mod epochs;
mod error;
mod link;
mod metadata;
pub mod mirror;
pub mod offline;
mod offsets;
mod partitioner;
mod registry;
mod relay;
pub mod remote;
pub mod renewal;
mod security;
pub mod text;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use tokio::time::{Instant, sleep};

use self::call::{Incoming, Outgoing};

pub use self::acls::{all_acls_request, read_acls};
pub use self::address::HostPort;
pub use self::call::{Answer, Call};
pub use self::cluster::Cluster;
pub use self::cluster::Member;
pub use self::committed::Committed;
pub use self::committed::{
    CommitOutcomes, CommittedOffsets, GroupPartition, GroupTopic, Speaker, commit_request,
    fetch_request, read_committed, read_fetched,
};
pub use self::coordinator::{Coordinator, CoordinatorCall, is_elsewhere};
pub use self::error::{ClientError, Refused, Said, code_of, if_denied, message, printable, told};
pub use self::link::Link;
pub use self::metadata::Broker;
pub use self::metadata::{Metadata, Partition, Topic};
pub use self::offsets::{Asked, At, Found, Isolation, ListedOffsets};
pub use self::partitioner::partition_of_key;
pub use self::relay::{Relay, RelayError, Relayed};
pub use self::security::{Security, tls_way_out};

/// Between two tries of something that may soon succeed.
pub const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// How long the client waits for metadata from a broker that it asks in a former leader's place.
const OTHER_BROKER_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct Client {
    timeout: Duration,
    security: Arc<Security>,
    /// In the order the user named them; the one that answered last stands first.
    bootstrap: Vec<Arc<Link>>,
    brokers: BTreeMap<i32, Arc<Link>>,
    /// The last broker that has refused a request as a former leader. Metadata come from another
    /// broker, until that one fails to answer.
    former_leader: Option<i32>,
}

/// Which topics to ask for.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    All,
    Named {
        names: &'a [String],
        may_create: bool,
    },
}

impl Topics<'_> {
    /// For who needs only the brokers.
    pub const NONE: Self = Self::Named {
        names: &[],
        may_create: false,
    };
}

impl Client {
    pub fn new(bootstrap: Vec<HostPort>, timeout: Duration, security: Arc<Security>) -> Self {
        let link = |address| Arc::new(Link::new(address, timeout, Arc::clone(&security)));
        Self {
            timeout,
            bootstrap: bootstrap.into_iter().map(link).collect(),
            brokers: BTreeMap::new(),
            former_leader: None,
            security,
        }
    }

    /// A client inside a node, whose requests take `relay`.
    pub fn relayed(relay: Arc<dyn Relay>, timeout: Duration) -> Self {
        let (host, port) = relay.own_address();
        let own = HostPort { host, port };
        Self::new(vec![own], timeout, Arc::new(Security::relayed(relay)))
    }

    /// A client like this one that asks one broker only.
    #[must_use]
    pub fn only(&self, address: HostPort) -> Self {
        Self::new(vec![address], self.timeout, Arc::clone(&self.security))
    }

    /// A client like this one that shares no connection with it. Answers come in order, so a request
    /// that is given up would hold up the later ones.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        let addresses = self.bootstrap.iter().map(|link| link.address().clone());
        Self::new(
            addresses.collect(),
            self.timeout,
            Arc::clone(&self.security),
        )
    }

    /// A link to a broker that shares its connection with no other.
    pub fn own_link(&self, address: HostPort) -> Link {
        Link::new(address, self.timeout, Arc::clone(&self.security)).advertised()
    }

    /// The name with which this client logs in, if it uses a password.
    pub fn user(&self) -> Option<&str> {
        match self.security.login()? {
            ottla_security::client::Login::Password(login) => Some(&login.user),
            _ => None,
        }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The timeout as the brokers' field wants it.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Asks any broker. Only a broker that cannot be reached is passed over: a request that was
    /// sent may have been carried out.
    pub async fn call_any<R: Call>(&mut self, request: &R) -> Result<Answer<R>, ClientError> {
        self.call_any_waiting(request, Duration::ZERO).await
    }

    /// As `call_any`, for a request that the broker may hold for up to `held`.
    async fn call_any_waiting<R: Call>(
        &mut self,
        request: &R,
        held: Duration,
    ) -> Result<Answer<R>, ClientError> {
        self.send_to_any(request, held).await.map(Incoming::typed)
    }

    async fn send_to_any(
        &mut self,
        request: &dyn Outgoing,
        held: Duration,
    ) -> Result<Incoming, ClientError> {
        let mut unreachable = None;
        for position in 0..self.bootstrap.len() {
            let Some(link) = self.bootstrap.get(position).map(Arc::clone) else {
                break;
            };
            match link.send(request, held).await {
                // A connection begins with ApiVersions, so none of these brokers has received a
                // request that changes anything.
                Err(
                    error @ (ClientError::Connect { .. }
                    | ClientError::Handshake { .. }
                    | ClientError::Timeout {
                        api: ApiKey::ApiVersions,
                        ..
                    }),
                ) => {
                    unreachable.get_or_insert(error);
                }
                outcome => {
                    self.bootstrap.swap(0, position);
                    return outcome;
                }
            }
        }
        // Clap demands one address; with none there is nobody to ask.
        Err(unreachable.unwrap_or(ClientError::UnknownBroker { broker: -1 }))
    }

    /// Has `ask` get something from brokers by the latest metadata, again and again while its error
    /// may pass: a broker that has just died is listed until the controller has noticed, and its
    /// successor has to load first.
    pub async fn ask_brokers<T>(
        &mut self,
        topics: Topics<'_>,
        ask: impl AsyncFn(&Self, &Metadata) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let metadata = self.metadata(topics).await?;
            let outcome = ask(self, &metadata).await;
            let may_pass = match &outcome {
                Ok(_) => false,
                Err(ClientError::Refused { code, .. } | ClientError::Partition { code, .. }) => {
                    code.is_retriable()
                }
                Err(error) => error.is_transient(),
            };
            if !may_pass || Instant::now() >= deadline {
                return outcome;
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// The broker with this id, from the last metadata.
    pub fn broker(&self, id: i32) -> Result<Arc<Link>, ClientError> {
        let link = self.brokers.get(&id).map(Arc::clone);
        link.ok_or(ClientError::UnknownBroker { broker: id })
    }

    /// Asks for brokers and topics, and remembers the brokers.
    pub async fn metadata(&mut self, topics: Topics<'_>) -> Result<Metadata, ClientError> {
        Ok(self.identified_metadata(topics).await?.1)
    }

    /// As `metadata`, with the id of the cluster that has answered.
    pub async fn identified_metadata(
        &mut self,
        topics: Topics<'_>,
    ) -> Result<(String, Metadata), ClientError> {
        let named = |name: &'_ String| MetadataRequestTopic {
            name: Some(name.clone().into()),
            ..MetadataRequestTopic::default()
        };
        let (requested, may_create) = match topics {
            Topics::All => (None, false),
            Topics::Named { names, may_create } => {
                (Some(names.iter().map(named).collect()), may_create)
            }
        };
        let request = MetadataRequest {
            topics: requested,
            allow_auto_topic_creation: may_create,
            ..MetadataRequest::default()
        };
        let answer = match self.call_other_than_former_leader(&request).await {
            Some(answer) => answer,
            None => self.call_known(&request).await?,
        };
        let response = answer.decode()?;
        let metadata = Metadata::of(&response);
        self.adopt(&metadata);
        Ok((
            response.cluster_id.unwrap_or_default().into_owned(),
            metadata,
        ))
    }

    /// Reports an error that `leader` has returned for a partition. If it no longer leads, further
    /// metadata come from another broker, because its own may be stuck behind a disk that hangs.
    pub fn note_refusal(&mut self, leader: i32, code: ErrorCode) {
        if code == ErrorCode::NotLeaderOrFollower {
            self.former_leader = Some(leader);
        }
    }

    async fn call_other_than_former_leader<R: Call>(&mut self, request: &R) -> Option<Answer<R>> {
        let former = self.former_leader.take()?;
        let (_, link) = self.brokers.iter().find(|(id, _)| **id != former)?;
        let call = tokio::time::timeout(OTHER_BROKER_WAIT_MAX, link.call(request));
        let answer = call.await.ok()?.ok()?;
        self.former_leader = Some(former);
        Some(answer)
    }

    /// As `metadata`, for the first question of a command that is to live through a restart of the
    /// broker: one that goes away over the answer is waited for, one that was never there is not.
    pub async fn first_metadata(&mut self, topics: Topics<'_>) -> Result<Metadata, ClientError> {
        let deadline = Instant::now() + self.timeout;
        let mut was_there = false;
        loop {
            let error = match self.metadata(topics).await {
                Err(error) if error.is_transient() => error,
                outcome => return outcome,
            };
            was_there |= matches!(error, ClientError::Closed { .. });
            if !was_there || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Asks a bootstrap broker, or when none answers, one that we learned of.
    pub async fn call_known<R: Call>(&mut self, request: &R) -> Result<Answer<R>, ClientError> {
        let mut outcome = self.call_any(request).await;
        for link in self.brokers.values() {
            match &outcome {
                Err(error) if error.is_transient() => outcome = link.call(request).await,
                _ => break,
            }
        }
        outcome
    }

    /// Keeps the links of brokers that have not moved.
    fn adopt(&mut self, metadata: &Metadata) {
        let timeout = self.timeout;
        self.brokers.retain(|id, link| {
            let listed = metadata.brokers.get(id);
            listed.is_some_and(|broker| broker.address == *link.address())
        });
        for (id, broker) in &metadata.brokers {
            self.brokers.entry(*id).or_insert_with(|| {
                let security = Arc::clone(&self.security);
                Arc::new(Link::new(broker.address.clone(), timeout, security).advertised())
            });
        }
    }
}
