//! The three requests of `replay` over blocking sockets, in versions that `bare` can read without a
//! codec.

use std::io::{IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use ottla::wire::api::ApiKey;
use ottla::wire::frame::encode_request;
use ottla::wire::header::RequestHeader;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ottla::wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ottla::wire::reader::Reader;
use ottla::wire::records::Records;
use ottla::wire::writer::{Piece, Writer};

const PRODUCE: i16 = 7;
const FETCH: i16 = 4;
const METADATA: i16 = 4;

pub(crate) fn connect(broker: &SocketAddr) -> Result<TcpStream> {
    let socket = TcpStream::connect(broker).with_context(|| format!("connect to {broker}"))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(Duration::from_mins(2)))?;
    Ok(socket)
}

/// The partitions that each of the brokers leads.
pub(crate) fn leaders(
    brokers: &[SocketAddr],
    topic: &str,
    buffer: &mut [u8],
) -> Result<Vec<Vec<i32>>> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic.into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let socket = connect(&brokers[0])?;
    send(&socket, ApiKey::Metadata, METADATA, |writer| {
        request.encode(writer, METADATA);
    })?;
    let response = MetadataResponse::decode(&mut receive(&socket, buffer)?, METADATA)?;
    let mut led = vec![Vec::new(); brokers.len()];
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let leader = response
            .brokers
            .iter()
            .find(|one| one.node_id == partition.leader_id);
        let port = leader.context("a partition has no leader")?.port;
        let place = brokers.iter().position(|one| i32::from(one.port()) == port);
        led[place.context("a leader is not among --brokers")?].push(partition.partition_index);
    }
    ensure!(led.iter().any(|some| !some.is_empty()), "no topic {topic}");
    Ok(led)
}

pub(crate) fn produce(
    socket: &TcpStream,
    topic: &str,
    partitions: &[i32],
    batch: &Bytes,
) -> Result<()> {
    let data = |index: &i32| PartitionProduceData {
        index: *index,
        records: Some(Records::Shared(batch.clone())),
    };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 60_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: partitions.iter().map(data).collect(),
            ..Default::default()
        }],
    };
    send(socket, ApiKey::Produce, PRODUCE, |writer| {
        request.encode(writer, PRODUCE);
    })
}

pub(crate) fn check_produced(socket: &TcpStream, buffer: &mut [u8], batches: usize) -> Result<()> {
    let response = ProduceResponse::decode(&mut receive(socket, buffer)?, PRODUCE)?;
    let answers = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    ensure!(answers.clone().count() == batches, "a batch has no answer");
    for answer in answers {
        ensure!(
            !answer.error_code.is_error(),
            "produce: {}",
            answer.error_code.name()
        );
    }
    Ok(())
}

pub(crate) fn fetch(
    socket: &TcpStream,
    topic: &str,
    fetch_offset: i64,
    bytes: usize,
) -> Result<()> {
    let partition = FetchPartition {
        fetch_offset,
        partition_max_bytes: bytes.try_into()?,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 5000,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    send(socket, ApiKey::Fetch, FETCH, |writer| {
        request.encode(writer, FETCH);
    })
}

pub(crate) fn check_fetched(socket: &TcpStream, buffer: &mut [u8], bytes: usize) -> Result<()> {
    let response = FetchResponse::decode(&mut receive(socket, buffer)?, FETCH)?;
    let answer = response
        .responses
        .first()
        .and_then(|topic| topic.partitions.first());
    let answer = answer.context("a fetch has no answer")?;
    ensure!(
        !answer.error_code.is_error(),
        "fetch: {}",
        answer.error_code.name()
    );
    let found = answer
        .records
        .as_ref()
        .and_then(Records::as_slice)
        .map_or(0, <[u8]>::len);
    ensure!(
        found == bytes,
        "fetched {found} bytes, not the batch of {bytes}"
    );
    Ok(())
}

fn send(
    mut socket: &TcpStream,
    api: ApiKey,
    version: i16,
    body: impl FnOnce(&mut Writer),
) -> Result<()> {
    let header = RequestHeader {
        api,
        version,
        correlation_id: 0,
        client_id: None,
    };
    let frame = encode_request(&header, body)?;
    let pieces = frame.pieces.iter().filter_map(|piece| match piece {
        Piece::Bytes(bytes) => Some(IoSlice::new(bytes)),
        Piece::External(_) => None,
    });
    let mut left = &mut pieces.collect::<Vec<_>>()[..];
    while !left.is_empty() {
        let written = socket.write_vectored(left)?;
        IoSlice::advance_slices(&mut left, written);
    }
    Ok(())
}

/// The next answer, behind its correlation id.
fn receive<'b>(mut socket: &TcpStream, buffer: &'b mut [u8]) -> Result<Reader<'b>> {
    socket.read_exact(&mut buffer[..8])?;
    let size = (&buffer[..]).get_u32() as usize;
    let body = buffer
        .get_mut(8..4 + size)
        .context("the size of an answer")?;
    socket.read_exact(body)?;
    Ok(Reader::new(body))
}
