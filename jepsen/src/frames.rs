//! Encodes requests and decodes responses with the `kafka-protocol` crate, for the clients that do
//! not use ottla's codec.

use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{
    Decodable as _, Encodable as _, HeaderVersion as _, Request, StrBytes,
};

pub(crate) fn encode<R: Request>(
    request: &R,
    version: i16,
    correlation_id: i32,
) -> anyhow::Result<Vec<u8>> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(text("ottla-fault")));
    let mut body = Vec::new();
    header.encode(&mut body, R::header_version(version))?;
    request.encode(&mut body, version)?;
    let mut frame = Vec::new();
    frame.put_i32(body.len().try_into()?);
    frame.append(&mut body);
    Ok(frame)
}

pub(crate) fn decode<R: Request>(
    version: i16,
    correlation_id: i32,
    mut answer: Bytes,
) -> anyhow::Result<R::Response> {
    let header = ResponseHeader::decode(&mut answer, R::Response::header_version(version))?;
    anyhow::ensure!(
        header.correlation_id == correlation_id,
        "the answer belongs to another request"
    );
    let response = R::Response::decode(&mut answer, version)?;
    anyhow::ensure!(answer.is_empty(), "bytes behind the answer");
    Ok(response)
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
