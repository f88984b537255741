//! Asks the brokers for the sizes of their logs and for their free space. Both change with every
//! write, so they are not in the metadata.

use std::sync::Arc;

use bytes::Bytes;
use ottla_balance::Space;
use ottla_telemetry::facts::{FACTS_RESOURCE, STORAGE, Storage};
use tokio::task::spawn_blocking;

use crate::controller::survey::Disks;
use crate::metadata::record::EndpointRecord;
use crate::metadata::{BrokerId, MetadataImage, PartitionIndex};
use crate::net::peers::{CONTROLLER_CLIENT_ID, Peers};
use crate::wire::api::ApiKey;
use crate::wire::frame::encode_request;
use crate::wire::header::{RequestHeader, decode_response_header};
use crate::wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use crate::wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use crate::wire::reader::{DecodeError, Reader};

#[derive(Debug, thiserror::Error)]
enum MeasureError {
    #[error("{0}")]
    Peer(String),
    #[error(transparent)]
    Answer(#[from] DecodeError),
}

/// Measures the active brokers, and leaves out those that do not answer. Returns `None` only while
/// the node stops.
pub(super) async fn disks(
    image: &Arc<MetadataImage>,
    listener: &str,
    peers: &dyn Peers,
) -> Option<Disks> {
    let mut disks = Disks::new(image.clone());
    for broker in image.brokers().iter().filter(|it| it.is_active()) {
        let id = broker.id;
        let answers = async {
            let missing = || format!("it has no listener {listener}");
            let endpoint = broker.endpoint(listener).ok_or_else(missing)?;
            let frame = describe_log_dirs(endpoint, peers).await?;
            Ok((frame, storage(endpoint, peers).await))
        };
        let answers = answers.await.map_err(MeasureError::Peer);
        let image = image.clone();
        // The response lists all logs of a broker, so decoding it here could delay the quorum's
        // heartbeats.
        let added = spawn_blocking(move || {
            let added = answers
                .and_then(|(frame, storage)| add(&mut disks, &image, id, &frame, storage.as_ref()));
            if let Err(error) = added {
                tracing::warn!(broker = %id, %error, "a broker did not report the sizes of its logs, so \
                    balancing waits, and healing copies nothing from it or to it");
            }
            disks
        });
        disks = added.await.ok()?;
    }
    Some(disks)
}

fn add(
    disks: &mut Disks,
    image: &MetadataImage,
    broker: BrokerId,
    frame: &[u8],
    storage: Option<&Storage>,
) -> Result<(), MeasureError> {
    let api = ApiKey::DescribeLogDirs;
    let response = DescribeLogDirsResponse::decode(&mut body(api, frame)?, api.served().max)?;
    if response.error_code.is_error() {
        return Err(MeasureError::Peer(response.error_code.name().to_owned()));
    }
    let mut space = Space::default();
    let mut logs = Vec::new();
    for directory in &response.results {
        if directory.error_code.is_error() && storage.is_some_and(|it| !it.has_stopped_replica) {
            disks.failed.insert(broker);
        }
        if let Ok(free) = directory.usable_bytes.try_into()
            && let Ok(total) = directory.total_bytes.try_into()
            && !directory.is_cordoned
        {
            match storage.and_then(|it| it.directories.get(&*directory.log_dir)) {
                Some(facts) => {
                    space.add_directory(Some(facts.file_system), free, facts.capacity_bytes);
                }
                None => space.add_directory(None, free, total),
            }
        }
        for topic in &directory.topics {
            let id = image.topics().by_name(&topic.name).map(|known| known.id());
            logs.extend(topic.partitions.iter().filter_map(|log| {
                let key = id.zip(PartitionIndex::from_wire(log.partition_index));
                key.zip(u64::try_from(log.partition_size).ok())
            }));
        }
    }
    disks.add(broker, space, &logs);
    Ok(())
}

fn header(api: ApiKey, correlation_id: i32) -> RequestHeader<'static> {
    RequestHeader {
        api,
        version: api.served().max,
        correlation_id,
        client_id: Some(CONTROLLER_CLIENT_ID.into()),
    }
}

fn body(api: ApiKey, frame: &[u8]) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(frame);
    decode_response_header(&mut reader, api, api.served().max)?;
    Ok(reader)
}

async fn describe_log_dirs(endpoint: &EndpointRecord, peers: &dyn Peers) -> Result<Bytes, String> {
    let api = ApiKey::DescribeLogDirs;
    let request = DescribeLogDirsRequest { topics: None };
    let encode =
        move |id| encode_request(&header(api, id), |it| request.encode(it, api.served().max));
    let address = (endpoint.host.clone(), endpoint.port);
    peers.call(address, api, Box::new(encode)).await
}

/// A broker of an older release does not report this.
async fn storage(endpoint: &EndpointRecord, peers: &dyn Peers) -> Option<Storage> {
    let api = ApiKey::DescribeConfigs;
    let version = api.served().max;
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: FACTS_RESOURCE,
            resource_name: STORAGE.into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    let encode = move |id| encode_request(&header(api, id), |it| request.encode(it, version));
    let address = (endpoint.host.clone(), endpoint.port);
    let frame = peers.call(address, api, Box::new(encode)).await.ok()?;
    let response = DescribeConfigsResponse::decode(&mut body(api, &frame).ok()?, version).ok()?;
    let entry = response.results.first()?.configs.first()?;
    serde_json::from_str(entry.value.as_deref()?).ok()
}
