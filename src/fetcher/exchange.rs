//! Connects a follower to its leader, and builds and sends its requests.

use std::borrow::Cow;
use std::time::Duration;

use ottla_metadata::{BrokerEpoch, BrokerId};
use ottla_net::peer::{Awaited, PeerConnection, PeerError, PeerLimits};
use ottla_replica::grant::Grant;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::Uuid;
use ottla_wire::api::ApiKey;
use ottla_wire::frame;
use ottla_wire::header::{RequestHeader, decode_response_header};
use ottla_wire::messages::fetch::{
    FetchGrant, FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState,
};
use ottla_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ottla_wire::reader::{DecodeError, Reader};

use super::Settings;
use super::session::{Ask, Position, Purpose};
use super::window::FETCH_COUNT_MAX;

const CLIENT_ID: &str = ottla_net::peers::FOLLOWER_CLIENT_ID;
const BRIEF_WAIT: Duration = Duration::from_millis(10);
const LATEST: i64 = -1;
const EARLIEST_LOCAL: i64 = -4;

/// Why a request to a leader got no valid answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExchangeError {
    /// The metadata have no address for the leader on the replication listener.
    #[error("broker {0} has no address on the listener {1}")]
    Address(BrokerId, String),
    /// The connection failed.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The answer cannot be decoded.
    #[error("the response is malformed: {0}")]
    Decode(#[from] DecodeError),
}

/// Connects to a leader.
pub(super) async fn connect(
    settings: &Settings,
    leader: BrokerId,
) -> Result<PeerConnection, ExchangeError> {
    let image = settings.metadata.image();
    let registration = image.brokers().find(leader);
    let endpoint = registration.and_then(|broker| broker.endpoint(&settings.listener));
    let no_address = || ExchangeError::Address(leader, settings.listener.clone());
    let endpoint = endpoint.ok_or_else(no_address)?;
    let limits = PeerLimits {
        // Room for a full window, and for as many further fetches that report new positions.
        in_flight_count: 2 * FETCH_COUNT_MAX as usize,
        response_bytes: settings.frame_bytes_max,
        connect: Duration::from_secs(1),
        unacknowledged: Some(settings.request_timeout),
    };
    let address = (endpoint.host.as_str(), endpoint.port);
    Ok(PeerConnection::open(address, limits, &settings.security).await?)
}

/// Sends a fetch. The frame of the awaited answer still includes the response header.
pub(super) async fn send_fetch(
    settings: &Settings,
    connection: &PeerConnection,
    broker_epoch: BrokerEpoch,
    ask: &Ask,
    grant: Grant,
) -> Result<Awaited, ExchangeError> {
    let request = FetchRequest {
        grant: FetchGrant {
            fetch_count: grant.fetch_count.cast_signed(),
            bytes: grant.bytes.cast_signed(),
            in_flight: grant.in_flight.cast_signed(),
        },
        ..fetch_request(settings, broker_epoch, ask)
    };
    let version = ApiKey::Fetch.served().max;
    let encode = |correlation_id| {
        let header = header(ApiKey::Fetch, correlation_id);
        frame::encode_request(&header, |writer| request.encode(writer, version))
    };
    Ok(connection
        .begin_call(encode, settings.request_timeout)
        .await?)
}

/// Builds a request header. The leader is an ottla broker too, so the header uses the newest
/// version that this broker serves.
pub(super) fn header(api: ApiKey, correlation_id: i32) -> RequestHeader<'static> {
    RequestHeader {
        api,
        version: api.served().max,
        correlation_id,
        client_id: Some(CLIENT_ID.into()),
    }
}

/// Returns a reader that is positioned after the header of a fetch response.
pub(super) fn fetch_body(frame: &[u8]) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(frame);
    decode_response_header(&mut reader, ApiKey::Fetch, ApiKey::Fetch.served().max)?;
    Ok(reader)
}

fn fetch_request<'a>(
    settings: &Settings,
    broker_epoch: BrokerEpoch,
    ask: &Ask,
) -> FetchRequest<'a> {
    let (wait, max_bytes) = match ask.purpose {
        Purpose::Wait => (settings.wait_max, settings.response_bytes_max),
        Purpose::Begin => (Duration::ZERO, settings.response_bytes_max),
        Purpose::Brief => (BRIEF_WAIT, settings.response_bytes_max),
        Purpose::Hurry => (Duration::ZERO, 0),
    };
    let mut topics: Vec<FetchTopic<'_>> = Vec::new();
    for (key, position) in &ask.named {
        let id = Uuid::from_bytes(key.topic.to_bytes());
        if topics.last().is_none_or(|topic| topic.topic_id != id) {
            topics.push(FetchTopic {
                topic_id: id,
                ..FetchTopic::default()
            });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(FetchPartition {
                partition: key.partition.get(),
                current_leader_epoch: position.leader_epoch.get(),
                fetch_offset: position.offset.get(),
                last_fetched_epoch: LeaderEpoch::to_wire(position.last_epoch),
                log_start_offset: position.log_start.get(),
                partition_max_bytes: settings.partition_bytes_max,
                stream_id: position.stream_id,
                ..FetchPartition::default()
            });
        }
    }
    let forgotten = ask.forgotten.iter().map(|key| ForgottenTopic {
        topic_id: Uuid::from_bytes(key.topic.to_bytes()),
        partitions: vec![key.partition.get()],
        ..ForgottenTopic::default()
    });
    FetchRequest {
        replica_state: ReplicaState {
            replica_id: settings.me.get(),
            replica_epoch: broker_epoch.get(),
        },
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: settings.bytes_min,
        max_bytes,
        session_id: ask.session_id,
        session_epoch: ask.session_epoch,
        topics,
        forgotten_topics_data: forgotten.collect(),
        ..FetchRequest::default()
    }
}

/// Asks the leader for the start and the end of its local log. Returns `None` if the leader does
/// not report both.
pub(super) async fn request_bounds(
    settings: &Settings,
    connection: &PeerConnection,
    replica: &Replica,
    key: ReplicaKey,
    position: Position,
) -> Result<Option<(Offset, Offset)>, ExchangeError> {
    let mut offsets = [None; 2];
    for (found, timestamp) in offsets.iter_mut().zip([EARLIEST_LOCAL, LATEST]) {
        let partition = ListOffsetsPartition {
            partition_index: key.partition.get(),
            current_leader_epoch: position.leader_epoch.get(),
            timestamp,
        };
        let request = ListOffsetsRequest {
            replica_id: settings.me.get(),
            topics: vec![ListOffsetsTopic {
                name: Cow::Borrowed(replica.topic()),
                partitions: vec![partition],
            }],
            ..ListOffsetsRequest::default()
        };
        let api = ApiKey::ListOffsets;
        let version = ApiKey::ListOffsets.served().max;
        let encode = |correlation_id| {
            let header = header(api, correlation_id);
            frame::encode_request(&header, |writer| request.encode(writer, version))
        };
        let frame = connection.call(encode, settings.request_timeout).await?;
        let mut reader = Reader::new(&frame);
        decode_response_header(&mut reader, api, version)?;
        let response = ListOffsetsResponse::decode(&mut reader, version)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let answer = partitions.next().filter(|p| !p.error_code.is_error());
        *found = answer.and_then(|answer| Offset::from_wire(answer.offset));
    }
    let [start, end] = offsets;
    Ok(start.zip(end))
}
