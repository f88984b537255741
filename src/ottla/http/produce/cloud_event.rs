//! Keeps the attributes of an event in the binary mode of `CloudEvents`, which has them in the
//! request's headers. Pure.

use hyper::HeaderMap;
use hyper::header::CONTENT_TYPE;
use percent_encoding::percent_decode;

/// The key and the value of each header of a record.
pub(super) type Headers = Vec<(String, Vec<u8>)>;

/// The headers that the specification's Kafka binding gives the event's record. Other requests have
/// none.
pub(super) fn record_headers(request: &HeaderMap) -> Headers {
    if !request.contains_key("ce-specversion") {
        return Headers::new();
    }
    let headers = request.iter().filter_map(|(name, value)| {
        if name == CONTENT_TYPE {
            return Some((name.to_string(), value.as_bytes().to_vec()));
        }
        let attribute = name.as_str().strip_prefix("ce-")?;
        Some((
            format!("ce_{attribute}"),
            percent_decode(value.as_bytes()).collect(),
        ))
    });
    headers.collect()
}
