//! Asks the brokers how large their logs are while this node is the controller and `balance.enable`
//! is set. Sizes change with every write, so they are not in the metadata.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_raft::Raft;
use ottla_runtime::task;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};

use crate::controller::Settings;
use crate::controller::command::LogSizes;
use crate::controller::decide::spreads_replicas;
use crate::metadata::record::EndpointRecord;
use crate::metadata::{MetadataImage, PartitionIndex, Publisher};
use crate::net::peers::Peers;
use crate::wire::api::ApiKey;
use crate::wire::frame::encode_request;
use crate::wire::header::{RequestHeader, decode_response_header};
use crate::wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use crate::wire::reader::{DecodeError, Reader};

const LOG_DIRS_API: ApiKey = ApiKey::DescribeLogDirs;
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(30);
/// How often a node that is not measuring log sizes checks whether it has to start, for example
/// because it is now the active controller.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum MeasureError {
    #[error("{0}")]
    Peer(String),
    #[error(transparent)]
    Answer(#[from] DecodeError),
    #[error(transparent)]
    Thread(#[from] JoinError),
}

/// Periodically publishes the partitions' log sizes in `sizes`, while this node is the active
/// controller and replica balancing is enabled. Publishes `None` at other times, and after a failed
/// measurement.
pub(super) async fn run(
    raft: Raft,
    metadata: Publisher,
    settings: Settings,
    peers: Box<dyn Peers>,
    sizes: watch::Sender<Option<LogSizes>>,
) {
    loop {
        let quorum = raft.metrics();
        let image = metadata.image();
        let is_needed = quorum.leader == Some(quorum.node) && spreads_replicas(&settings, &image);
        let measured = if is_needed {
            let warn = |error: &MeasureError| {
                tracing::warn!(%error, "replicas are not balanced for now, because a broker did \
                    not report the sizes of its logs");
            };
            fetch_log_sizes(&image, &settings.inter_broker_listener, &*peers)
                .await
                .inspect_err(warn)
                .ok()
        } else {
            None
        };
        drop(image);
        sizes.send_replace(measured);
        task::sleep_aligned(if is_needed {
            MEASUREMENT_INTERVAL
        } else {
            IDLE_POLL_INTERVAL
        })
        .await;
    }
}

/// Returns the size of each partition's largest replica on the active brokers.
async fn fetch_log_sizes(
    image: &Arc<MetadataImage>,
    listener: &str,
    peers: &dyn Peers,
) -> Result<LogSizes, MeasureError> {
    let mut sizes = LogSizes::default();
    let active = image.brokers().iter().filter(|broker| broker.is_active());
    for endpoint in active.filter_map(|broker| broker.endpoint(listener)) {
        let frame = describe_log_dirs(endpoint, peers)
            .await
            .map_err(MeasureError::Peer)?;
        let image = image.clone();
        // Decode on a blocking thread. The response lists all logs of a broker, so decoding it here
        // could delay the quorum's heartbeats.
        sizes = spawn_blocking(move || merge_reported_sizes(sizes, &image, &frame)).await??;
    }
    Ok(sizes)
}

fn merge_reported_sizes(
    mut sizes: LogSizes,
    image: &MetadataImage,
    frame: &[u8],
) -> Result<LogSizes, DecodeError> {
    let version = LOG_DIRS_API.served().max;
    let mut reader = Reader::new(frame);
    decode_response_header(&mut reader, LOG_DIRS_API, version)?;
    let directories = DescribeLogDirsResponse::decode(&mut reader, version)?.results;
    let by_partition = Arc::make_mut(&mut sizes);
    for topic in directories.iter().flat_map(|directory| &directory.topics) {
        let id = image.topics().by_name(&topic.name).map(|known| known.id());
        for log in &topic.partitions {
            if let Some(key) = id.zip(PartitionIndex::from_wire(log.partition_index)) {
                let largest = by_partition.entry(key).or_default();
                *largest = u64::try_from(log.partition_size).unwrap_or(0).max(*largest);
            }
        }
    }
    Ok(sizes)
}

async fn describe_log_dirs(endpoint: &EndpointRecord, peers: &dyn Peers) -> Result<Bytes, String> {
    let request = DescribeLogDirsRequest { topics: None };
    let version = LOG_DIRS_API.served().max;
    let encode = move |correlation_id| {
        let header = RequestHeader {
            api: LOG_DIRS_API,
            version,
            correlation_id,
            client_id: Some(crate::net::peers::CONTROLLER_CLIENT_ID.into()),
        };
        encode_request(&header, |writer| request.encode(writer, version))
    };
    peers
        .call(
            (endpoint.host.clone(), endpoint.port),
            LOG_DIRS_API,
            Box::new(encode),
        )
        .await
}
