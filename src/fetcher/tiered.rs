//! Lets a follower skip the records that are in the object store. The follower needs only its
//! leader for that, so an outage of the store keeps no replica out of the ISR.

use std::time::Duration;

use ottla_config::{Layers, LiveConfig};
use ottla_net::peer::PeerConnection;
use ottla_replica::following::Answer;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::Offset;
use ottla_storage::producer_state::ProducerStates;
use ottla_telemetry::clock;
use ottla_wire::api::ApiKey;
use ottla_wire::frame;
use ottla_wire::header::decode_response_header;
use ottla_wire::messages::read_producers::{ReadProducersRequest, ReadProducersResponse};
use ottla_wire::reader::Reader;

use super::exchange::{ExchangeError, header};
use super::{Position, Settings};

/// The end of the remote log, if the follower's log is empty and
/// `follower.fetch.last.tiered.offset.enable` lets it begin there.
pub(super) fn shortcut(
    settings: &Settings,
    key: ReplicaKey,
    requested: Position,
) -> Option<Offset> {
    if requested.offset != requested.log_start {
        return None;
    }
    let image = settings.metadata.load();
    let end = Offset::from_wire(image.remote().log(key.topic, key.partition)?.end)
        .filter(|end| *end > requested.offset)?;
    let layers = Layers {
        topic: None,
        broker: image.broker_overrides(settings.me),
        cluster: image.cluster_overrides(),
        fixed: &settings.static_config,
    };
    LiveConfig::resolve(&layers)
        .remote
        .follows_from_uploaded
        .then_some(end)
}

/// Fetches the producer state below `start` from the leader, and returns the answer that makes the
/// follower restart its log at `start`.
pub(super) async fn skip_to(
    settings: &Settings,
    connection: &PeerConnection,
    replica: &Replica,
    requested: Position,
    start: Offset,
) -> Result<Option<Answer>, ExchangeError> {
    let ReplicaKey { topic, partition } = replica.key();
    let request = ReadProducersRequest {
        topic_id: topic.uuid(),
        partition_index: partition.get(),
        leader_epoch: requested.leader_epoch.get(),
        below_offset: start.get(),
    };
    let api = ApiKey::ReadProducers;
    let version = ApiKey::ReadProducers.served().max;
    let encode = |correlation_id| {
        frame::encode_request(&header(api, correlation_id), |writer| {
            request.encode(writer, version);
        })
    };
    let frame = connection.call(encode, settings.request_timeout).await?;
    let mut reader = Reader::new(&frame);
    decode_response_header(&mut reader, api, version)?;
    // An error response has no snapshot, so decoding fails and the result is `None`.
    let producers = ProducerStates::decode(
        &ReadProducersResponse::decode(&mut reader, version)?.snapshot,
        start,
        clock::wall(),
        Duration::MAX,
    );
    Ok(producers.ok().map(|producers| {
        replica.inherit_producers(producers);
        Answer::OutOfRange { start, end: start }
    }))
}
