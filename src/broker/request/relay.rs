//! Serves a Kafka request that was relayed to this broker on behalf of a user, for example by the
//! HTTP listener. Handlers and ACLs apply as if the user had connected directly. The request runs
//! on the thread pool for long requests.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::quota::QuotaKey;
use ottla_security::principal;
use ottla_storage::fs::read_exact_at;
use ottla_telemetry::clock;
use ottla_wire::api::ApiKey;
use ottla_wire::frame::encode_response;
use ottla_wire::groups;
use ottla_wire::header::RequestHeader;
use ottla_wire::messages::produce::{ProduceRequest, ProduceResponse};
use ottla_wire::reader::Reader;
use ottla_wire::relay::RelayCall;
use ottla_wire::writer::Piece;

use super::context::ConnectionContext;
use super::dispatch::{Dispatcher, SIZE_PREFIX_BYTES};
use super::quota::QuotaMeter;
use crate::Broker;
use crate::reply::{Reply, Response, Served, Service as _};

/// Serves an encoded `RelayCall`, and returns the response without its size prefix. The result is
/// empty if there is no response.
pub async fn answer(broker: Arc<Broker>, body: Bytes) -> Vec<u8> {
    let own = broker.clone();
    let work = move |core| async move {
        let (groups, call) = groups::unwrap(&body).ok()?;
        let call = RelayCall::decode(call)?;
        let is_metered = call
            .frame
            .starts_with(&ApiKey::Produce.code().to_be_bytes())
            && !principal::is_node(&call.principal);
        let connection =
            ConnectionContext::new(call.listener.into(), call.client, call.principal.into())
                .with_groups(groups);
        if is_metered && let Some(answer) = answer_about_quota(&own, &connection, call.frame) {
            return response_to_bytes(&answer);
        }
        let dispatcher = Dispatcher::new(own, core, connection);
        let reply = if is_metered {
            handle_relayed_produce(&dispatcher, call.frame).await
        } else {
            dispatcher.start(call.frame.into()).settled().await
        };
        match reply {
            Reply::Ready(response) if response.files.is_empty() => response_to_bytes(&response),
            Reply::Ready(response) => {
                tokio::task::spawn_blocking(move || response_to_bytes(&response))
                    .await
                    .ok()?
            }
            _ => None,
        }
    };
    broker
        .long_requests
        .run_job(work)
        .await
        .flatten()
        .unwrap_or_default()
}

/// Handles a `Produce` request that was relayed on a user's behalf, for example by the HTTP
/// listener. Records the handling time for the request metrics and the `request_percentage` quota.
async fn handle_relayed_produce(dispatcher: &Dispatcher, frame: &[u8]) -> Reply {
    let began = clock::uptime();
    let mut local = Duration::ZERO;
    let mut handling = pin!(async { dispatcher.start(frame.into()).settled().await });
    let reply = poll_fn(|task| {
        let resumed = clock::uptime();
        let polled = handling.as_mut().poll(task);
        local += clock::uptime().saturating_sub(resumed);
        polled
    })
    .await;
    if let Reply::Ready(response) = &reply {
        dispatcher.finished(&Served {
            api_key: ApiKey::Produce.code(),
            request_bytes: frame.len() as u64,
            response_bytes: response.segments.len,
            local,
            remote: clock::uptime().saturating_sub(began + local),
            ..Served::default()
        });
    }
    reply
}

/// A relayed Produce request without topics asks how long its user must wait for its quotas, and
/// costs nothing. The relaying node enforces that wait, because the broker has no connection that
/// it could pause. Returns `None` for any other request.
fn answer_about_quota(
    broker: &Broker,
    connection: &ConnectionContext,
    frame: &[u8],
) -> Option<Response> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).ok()?;
    let request = ProduceRequest::decode(&mut reader, header.version).ok()?;
    if !request.topic_data.is_empty() {
        return None;
    }
    let meter = QuotaMeter {
        broker,
        connection,
        client_id: header.client_id.as_deref(),
    };
    let wait_for = |key| meter.charge_without_throttling(key, 0.0);
    let wait = wait_for(QuotaKey::ProducerByteRate).max(wait_for(QuotaKey::RequestPercentage));
    let response = ProduceResponse {
        throttle_time_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        ..ProduceResponse::default()
    };
    let encoded = encode_response(
        header.api,
        header.version,
        header.correlation_id,
        |writer| {
            response.encode(writer, header.version);
        },
    );
    encoded.ok().map(Response::from)
}

/// Copies a response, including its file ranges, into one buffer without the size prefix.
fn response_to_bytes(response: &Response) -> Option<Vec<u8>> {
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
    bytes.drain(..SIZE_PREFIX_BYTES);
    Some(bytes)
}
