//! Answers a Kafka request of a user of the console, by the handlers and rules that hold for a connection of that user. No data core is involved.

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::quota::QuotaKey;
use ottla_storage::fs::read_exact_at;
use ottla_wire::api::ApiKey;
use ottla_wire::header::RequestHeader;
use ottla_wire::reader::Reader;
use ottla_wire::relay::RelayCall;
use ottla_wire::writer::Piece;

use super::Broker;
use super::context::ConnectionContext;
use super::dispatch::{Dispatcher, SIZE_BYTES};
use super::quota::Meter;
use super::reply::{Reply, Response, Service as _};

/// The response to the request in a call, without its size. Empty if there is none: a client's connection would be closed.
pub async fn answer(broker: Arc<Broker>, body: Bytes) -> Vec<u8> {
    let own = broker.clone();
    let work = move |core| async move {
        let call = RelayCall::decode(&body)?;
        let connection =
            ConnectionContext::new(call.listener.into(), call.client, call.principal.into());
        if is_over_produce_quota(&own, &connection, call.frame) {
            return None;
        }
        let dispatcher = Dispatcher::new(own, core, connection);
        match dispatcher.start(call.frame.into()).settled().await {
            Reply::Ready(response) if response.files.is_empty() => in_memory(&response),
            Reply::Ready(response) => tokio::task::spawn_blocking(move || in_memory(&response))
                .await
                .ok()?,
            _ => None,
        }
    };
    broker.aside.run(work).await.flatten().unwrap_or_default()
}

/// There is no connection that could be made to wait, so a Produce is refused while its user is over quota.
fn is_over_produce_quota(broker: &Broker, connection: &ConnectionContext, frame: &[u8]) -> bool {
    RequestHeader::decode(&mut Reader::new(frame)).is_ok_and(|header| {
        let meter = Meter {
            broker,
            connection,
            client_id: header.client_id.as_deref(),
        };
        header.api == ApiKey::Produce && !meter.record(QuotaKey::ProducerByteRate, 0.0).is_zero()
    })
}

/// Reads the ranges of files that a response names.
fn in_memory(response: &Response) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(usize::try_from(response.segments.len).ok()?);
    for piece in &response.segments.pieces {
        match piece {
            Piece::Bytes(piece) => bytes.extend_from_slice(piece),
            Piece::External(range) if range.len == 0 => {}
            Piece::External(range) => {
                let slice = response.files.get(usize::try_from(range.token).ok()?)?;
                let start = bytes.len();
                bytes.resize(start + usize::try_from(slice.len).ok()?, 0);
                read_exact_at(slice.file.file()?, &mut bytes[start..], slice.position).ok()?;
            }
        }
    }
    bytes.drain(..SIZE_BYTES);
    Some(bytes)
}
