//! Gives the admin handlers access to the controller, the quorum's state and new producer ids.
//!
//! Before it reports a metadata change as done, the broker waits briefly until its own metadata and
//! replicas reflect the change. A client can then create a topic and at once describe it or produce
//! to it on the same connection.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{Layers, Overrides};
use ottla_controller::command::ProducerIdBlock;
use ottla_controller::{ControllerError, ControllerHandle, QuorumView};
use ottla_metadata::mirror::PRODUCER_ID_MARGIN;
use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::ControllerRequest as _;
use ottla_wire::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use ottla_wire::reader::Reader;
use tokio::sync::{Mutex, watch};

use super::controller_channel::{ClientRequest, ControllerChannel, Unanswered};
use crate::Broker;
use crate::request::context::ConnectionContext;
use crate::request::partitions::is_advertised_to_clients;

/// The broker waits at least this long for the controller, even if the request asks for a shorter
/// timeout. The controller usually answers within milliseconds, so honouring a timeout of 0 would
/// needlessly leave the client unsure of the outcome.
const CONTROLLER_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const CONTROLLER_TIMEOUT_MAX: Duration = Duration::from_mins(5);
/// The timeout for allocating a block of producer ids. It is short, because a producer is waiting
/// and will retry.
const PRODUCER_ID_ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a request that is forwarded to the controller. It equals Kafka's default
/// `request.timeout.ms`.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for each of two waits after a request has changed the metadata: first for the change
/// to appear in this broker's metadata, and then for this broker's replicas to apply it.
const METADATA_APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that the admin handlers share.
#[derive(Debug)]
pub struct Admin {
    /// The cluster id that is stored in the data directories. Clients may see a different id: see
    /// [`Broker::cluster_id`].
    pub cluster_id: Arc<str>,
    /// This node's controller, which accepts commands only while the node leads the quorum.
    pub controller: ControllerHandle,
    /// A view of the metadata quorum's state, such as its current leader.
    pub quorum: Arc<dyn QuorumView>,
    /// The channel to the active controller, on this node or another.
    channel: ControllerChannel,
    producer_ids: Mutex<Option<ProducerIdBlock>>,
}

/// The error code and message for the client when a call to the controller fails as a whole, for
/// example by timing out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ControllerCallError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl From<ControllerError> for ControllerCallError {
    fn from(error: ControllerError) -> Self {
        let code = match error {
            ControllerError::NotController { .. } | ControllerError::Stopping => {
                ErrorCode::NotController
            }
            // The change may have been made, so the client must check before it retries.
            ControllerError::OutcomeUnknown => ErrorCode::RequestTimedOut,
            ControllerError::TooLarge { .. } => ErrorCode::PolicyViolation,
            ControllerError::DiskFull => ErrorCode::KafkaStorageError,
            ControllerError::Internal => ErrorCode::UnknownServerError,
        };
        Self {
            code,
            message: error.to_string(),
        }
    }
}

impl Admin {
    /// Creates the admin handlers' shared state. No producer ids are fetched from the controller
    /// until a producer needs an id.
    pub fn new(
        cluster_id: Arc<str>,
        controller: ControllerHandle,
        quorum: Arc<dyn QuorumView>,
        channel: ControllerChannel,
    ) -> Self {
        Self {
            cluster_id,
            controller,
            quorum,
            channel,
            producer_ids: Mutex::new(None),
        }
    }

    /// The channel to the active controller.
    pub fn channel(&self) -> &ControllerChannel {
        &self.channel
    }

    /// Returns a handle for publishing the broker epoch with which this process is registered.
    pub(crate) fn broker_epoch_sender(&self) -> watch::Sender<Option<BrokerEpoch>> {
        self.channel.broker_epoch_sender()
    }

    /// Stops retrying calls to the controller, because the node is shutting down. See
    /// [`ControllerChannel::stop`].
    pub fn stop(&self) {
        self.channel.stop();
    }
}

impl From<Unanswered> for ControllerError {
    fn from(error: Unanswered) -> Self {
        match error {
            Unanswered::NoController | Unanswered::Mine | Unanswered::TooLarge => {
                Self::NotController { leader: None }
            }
            Unanswered::OutcomeUnknown => Self::OutcomeUnknown,
            Unanswered::Diverged => Self::Stopping,
        }
    }
}

/// Returns how long to wait for the controller: the request's `timeout_ms`, clamped to between one
/// second and five minutes.
pub(crate) fn controller_timeout(timeout_ms: i32) -> Duration {
    let asked = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    asked.clamp(CONTROLLER_TIMEOUT_MIN, CONTROLLER_TIMEOUT_MAX)
}

impl Broker {
    /// Awaits `answer`, a call to the controller. Fails with `REQUEST_TIMED_OUT` after
    /// `controller_timeout(timeout_ms)`.
    pub(crate) async fn await_controller<T>(
        &self,
        timeout_ms: i32,
        answer: impl Future<Output = Result<T, ControllerError>>,
    ) -> Result<T, ControllerCallError> {
        match tokio::time::timeout(controller_timeout(timeout_ms), answer).await {
            Ok(answer) => Ok(answer?),
            Err(_) => Err(ControllerCallError {
                code: ErrorCode::RequestTimedOut,
                message: "the controller did not answer in time".to_owned(),
            }),
        }
    }

    /// Waits until this broker's replicas reflect the current metadata image, but no longer than
    /// `METADATA_APPLY_TIMEOUT`.
    pub(crate) async fn wait_until_metadata_applied(&self) {
        let version = self.metadata.load().version();
        let mut applied = self.applied.subscribe();
        let reached = applied.wait_for(|applied| *applied >= version);
        // Ignore a timeout. The caller's metadata change is already committed, so its request must
        // not fail.
        let _ = tokio::time::timeout(METADATA_APPLY_TIMEOUT, reached).await;
    }

    /// Allocates a producer id that is unique in the cluster.
    pub(crate) async fn next_producer_id(&self) -> Result<i64, ControllerCallError> {
        let mut block = self.admin.producer_ids.lock().await;
        // Discard the cached block of ids if the cluster's next producer id has jumped far ahead.
        // Promoting a mirrored topic causes such a jump, because the source cluster's producers may
        // already have used the lower ids.
        let floor = self.metadata.load().next_producer_id() - PRODUCER_ID_MARGIN;
        if block.is_none_or(|block| block.count == 0 || block.first < floor) {
            *block = Some(self.fetch_producer_ids().await?);
        }
        let Some(current) = block.as_mut() else {
            return Err(ControllerError::Internal.into());
        };
        let id = current.first;
        current.first += 1;
        current.count -= 1;
        Ok(id)
    }

    async fn fetch_producer_ids(&self) -> Result<ProducerIdBlock, ControllerCallError> {
        let registration = self
            .metadata
            .image()
            .brokers()
            .find(self.id)
            .map(|own| own.epoch);
        let Some(epoch) = registration else {
            let code = ErrorCode::CoordinatorLoadInProgress;
            return Err(ControllerCallError {
                code,
                message: "the broker is not registered yet".to_owned(),
            });
        };
        let request = AllocateProducerIdsRequest {
            broker_id: self.id.get(),
            broker_epoch: epoch.get(),
        };
        let answered = self
            .admin
            .channel
            .ask(&request, PRODUCER_ID_ALLOCATION_TIMEOUT)
            .await;
        let body = answered.map_err(ControllerError::from)?.body;
        let version = AllocateProducerIdsRequest::API.served().max;
        let response = AllocateProducerIdsResponse::decode(&mut Reader::new(&body), version);
        let response = response.map_err(|_| ControllerError::Internal)?;
        match response.error_code {
            ErrorCode::None => Ok(ProducerIdBlock {
                first: response.producer_id_start,
                count: response.producer_id_len,
            }),
            code => Err(ControllerCallError {
                code,
                message: code.message().to_owned(),
            }),
        }
    }

    /// Forwards a client's request to the controller, and waits briefly until this broker has
    /// applied the resulting change. Returns `None` if this node is the controller and must handle
    /// the request itself.
    pub(crate) async fn forward_to_controller(
        &self,
        connection: &ConnectionContext,
        frame: &[u8],
    ) -> Option<Result<Vec<u8>, ControllerError>> {
        let request = ClientRequest {
            listener: connection.listener.clone(),
            principal: connection.principal.clone(),
            groups: connection.groups(),
            client: connection.peer.to_string(),
            frame: frame.to_vec(),
        };
        match self.admin.channel.forward(request, FORWARD_TIMEOUT).await {
            Ok(answered) => {
                self.metadata
                    .reached(answered.version, METADATA_APPLY_TIMEOUT)
                    .await;
                self.wait_until_metadata_applied().await;
                Some(Ok(answered.body))
            }
            Err(Unanswered::Mine) => None,
            Err(error) => Some(Err(error.into())),
        }
    }

    /// The cluster id that clients see.
    pub fn cluster_id<'a>(&'a self, image: &'a MetadataImage) -> &'a str {
        image.cluster_id().unwrap_or(&self.admin.cluster_id)
    }

    /// Returns the sources of configs in order of precedence: `topic`, per-broker overrides,
    /// cluster-wide overrides, static configuration.
    pub fn config_layers<'a>(
        &'a self,
        image: &'a MetadataImage,
        topic: Option<&'a Overrides>,
    ) -> Layers<'a> {
        Layers {
            topic,
            broker: image.broker_overrides(self.id),
            cluster: image.cluster_overrides(),
            fixed: &self.config.values,
        }
    }

    /// The controller id that clients see. It is the id of the quorum's leader, if that node is
    /// advertised to clients as a broker. Otherwise it is this broker's own id.
    pub(crate) fn controller_id(&self, image: &MetadataImage) -> BrokerId {
        let leader = self.admin.quorum.leader();
        leader
            .filter(|leader| {
                image
                    .brokers()
                    .find(*leader)
                    .is_some_and(|broker| is_advertised_to_clients(broker))
            })
            .unwrap_or(self.id)
    }
}
