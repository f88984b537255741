//! What the head of a request asks for: the topic, the partition, and the format of the body. Pure.
//!
//! Only the `Content-Type` selects the format. A webhook's body that happens to have a member
//! `records` is still one record.

use ottla_schedule::DELIVER_AT_HEADER;
use ottla_schema::Format;

use super::refusal::{Code, Refusal};
use crate::controller::decide::check_name;
use crate::metadata::PartitionIndex;

const REST_TYPES: &str = "application/vnd.kafka.";
const ROUTES: &str = "POST /topics/TOPIC and POST /topics/TOPIC/partitions/N";

/// How the keys and values in a body of Confluent's REST Proxy are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Embedded {
    Binary,
    Json,
    Schema(Format),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body {
    /// The body is the value of one record.
    Plain {
        key: Option<Vec<u8>>,
    },
    Rest(Embedded),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) topic: String,
    /// For the records that name none themselves.
    pub(super) partition: Option<PartitionIndex>,
    pub(super) body: Body,
    /// The time at which a schedule topic delivers the records. Its leader checks the text.
    pub(super) deliver_at: Option<Vec<u8>>,
    pub(super) is_gzip: bool,
}

#[derive(Default)]
struct Parameters {
    key: Option<Vec<u8>>,
    deliver_at: Option<Vec<u8>>,
}

/// The parts of a request that say what it wants. A missing one is empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Head<'a> {
    pub(super) method: &'a str,
    pub(super) path: &'a str,
    pub(super) query: &'a str,
    pub(super) content_type: &'a str,
    pub(super) content_encoding: &'a str,
    /// Whether the body has a declared length or comes in chunks.
    pub(super) has_length: bool,
    /// `Sec-Fetch-Site`, which only browsers send.
    pub(super) fetch_site: &'a str,
    /// The header `deliver-at`, which the parameter of that name overrides.
    pub(super) deliver_at: Option<&'a [u8]>,
}

/// Whether a path is one of the REST Proxy's, including those that are only refused.
pub(in crate::http) fn is_own_path(path: &str) -> bool {
    let mut segments = path.split('/').skip(1);
    match segments.next() {
        Some("topics" | "consumers" | "brokers" | "v3") => true,
        Some("kafka") => segments.next() == Some("v3"),
        _ => false,
    }
}

impl Head<'_> {
    /// Whether the client expects the answer of Confluent's REST Proxy.
    pub(super) fn is_rest(&self) -> bool {
        self.media_type().starts_with(REST_TYPES)
    }

    pub(super) fn target(&self) -> Result<Target, Refusal> {
        // The listener has checked `Origin`, but some proxies are set up to remove that header.
        if matches!(self.fetch_site, "same-site" | "cross-site") {
            return Err(Code::Denied.because("A web page of another origin may not produce."));
        }
        let segments: Vec<_> = self.path.trim_end_matches('/').split('/').skip(1).collect();
        let (topic, partition) = match (self.method, segments.as_slice()) {
            ("POST", ["topics", topic]) => (*topic, None),
            ("POST", ["topics", topic, "partitions", number]) => (*topic, Some(*number)),
            _ => return Err(not_served(self.method, &segments)),
        };
        check_name(topic).map_err(|error| Code::BadRequest.because(error.to_string()))?;
        // HTTP takes such a body for empty, whatever the client sends after the head.
        if !self.has_length {
            return Err(Code::NoLength.because(
                "The request has no Content-Length: add one, which is 0 for an empty record.",
            ));
        }
        let partition = partition.map(partition_of).transpose()?;
        let Parameters { key, deliver_at } = self.parameters()?;
        Ok(Target {
            topic: topic.to_owned(),
            partition,
            body: self.body(key)?,
            deliver_at: deliver_at.or_else(|| self.deliver_at.map(Vec::from)),
            is_gzip: self.is_gzip()?,
        })
    }

    fn media_type(&self) -> String {
        let without_parameters = self.content_type.split(';').next().unwrap_or_default();
        without_parameters.trim().to_ascii_lowercase()
    }

    fn is_gzip(&self) -> Result<bool, Refusal> {
        match self.content_encoding.to_ascii_lowercase().as_str() {
            "" | "identity" => Ok(false),
            "gzip" | "x-gzip" => Ok(true),
            encoding => Err(Code::UnknownFormat.because(format!(
                "The Content-Encoding {encoding:?} is not supported: use gzip, or send the body uncompressed."
            ))),
        }
    }

    fn body(&self, key: Option<Vec<u8>>) -> Result<Body, Refusal> {
        let media_type = self.media_type();
        let embedded = match media_type.strip_prefix(REST_TYPES) {
            None => return Ok(Body::Plain { key }),
            Some("binary.v2+json" | "v2+json") => Embedded::Binary,
            Some("json.v2+json") => Embedded::Json,
            Some("avro.v2+json") => Embedded::Schema(Format::Avro),
            Some("protobuf.v2+json") => Embedded::Schema(Format::Protobuf),
            Some("jsonschema.v2+json") => Embedded::Schema(Format::Json),
            Some(_) => {
                return Err(Code::UnknownFormat.because(format!(
                    "The Content-Type {media_type:?} is not supported: use {REST_TYPES}FORMAT.v2+json, \
                     where FORMAT is json, binary, avro, protobuf or jsonschema."
                )));
            }
        };
        if key.is_some() {
            return Err(Code::BadRequest.because(
                "With this Content-Type, each record has its key in the body: remove `key` from the URL.",
            ));
        }
        Ok(Body::Rest(embedded))
    }

    /// Other parameters are refused, because a misspelt `key` would write the record without its
    /// key.
    fn parameters(&self) -> Result<Parameters, Refusal> {
        let mut found = Parameters::default();
        for parameter in self.query.split('&').filter(|it| !it.is_empty()) {
            let (slot, name, value) = match parameter.split_once('=') {
                Some(("key", text)) if found.key.is_none() => {
                    (&mut found.key, "key", unescaped(text))
                }
                // The plus of a time zone stands for no space.
                Some((DELIVER_AT_HEADER, text)) if found.deliver_at.is_none() => (
                    &mut found.deliver_at,
                    "time",
                    unescaped(&text.replace('+', "%2B")),
                ),
                _ => {
                    return Err(Code::BadRequest.because(format!(
                        "The URL has the parameter `{parameter:.100}`, but may only have `key=KEY` and `deliver-at=TIME`, once each."
                    )));
                }
            };
            let invalid =
                || format!("The {name} in the URL has an invalid escape: write % as %25.");
            *slot = Some(value.ok_or_else(|| Code::BadRequest.because(invalid()))?);
        }
        Ok(found)
    }
}

fn not_served(method: &str, segments: &[&str]) -> Refusal {
    let is_read = matches!(method, "GET" | "HEAD");
    let reads_records = is_read && matches!(segments, ["topics", _, .., "records" | "messages"]);
    if reads_records || matches!(segments, ["consumers", ..]) {
        return Code::NotServed.because(
            "Consuming over HTTP is not supported: use a Kafka client, or `ottla consume`.",
        );
    }
    match segments {
        ["v3" | "kafka", ..] => Code::NotServed.because(format!(
            "Version 3 of the REST Proxy's API is not supported: use version 2, with {ROUTES}."
        )),
        _ if is_read => Code::NotServed.because(format!(
            "Consuming and reading metadata over HTTP are not supported: use a Kafka client, or the \
             `ottla` command. To produce, use {ROUTES}."
        )),
        _ => Code::NoRoute.because(format!("There is no such call: use {ROUTES}.")),
    }
}

pub(super) fn partition_of(text: &str) -> Result<PartitionIndex, Refusal> {
    let index = text.parse().ok().and_then(PartitionIndex::from_wire);
    index.ok_or_else(|| {
        Code::UnknownPartition.because(format!(
            "There is no partition {text:.100}: partitions are numbered from 0."
        ))
    })
}

/// The bytes of a value in a query, which need not be UTF-8.
fn unescaped(text: &str) -> Option<Vec<u8>> {
    let mut bytes = text.bytes();
    let mut plain = Vec::new();
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        plain.push(match byte {
            b'+' => b' ',
            b'%' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            _ => byte,
        });
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POST: Head<'_> = Head {
        method: "POST",
        path: "/topics/t",
        query: "",
        content_type: "",
        content_encoding: "",
        has_length: true,
        fetch_site: "",
        deliver_at: None,
    };

    fn body(head: Head<'_>) -> Result<Body, Code> {
        head.target().map(|it| it.body).map_err(|it| it.code)
    }

    #[test]
    fn a_path_names_the_topic_and_the_partition() {
        for (method, path, expected) in [
            ("POST", "/topics/t", Ok(None)),
            ("POST", "/topics/t/", Ok(None)),
            ("POST", "/topics/t/partitions/2", Ok(Some(2))),
            (
                "POST",
                "/topics/t/partitions/-1",
                Err(Code::UnknownPartition),
            ),
            ("POST", "/topics/@subject:t-value", Err(Code::BadRequest)),
            ("POST", "/topics", Err(Code::NoRoute)),
            ("POST", "/topics/t/records", Err(Code::NoRoute)),
            ("PUT", "/topics/t", Err(Code::NoRoute)),
            ("OPTIONS", "/topics/t", Err(Code::NoRoute)),
            ("GET", "/topics/t", Err(Code::NotServed)),
            (
                "POST",
                "/kafka/v3/clusters/c/topics/t/records",
                Err(Code::NotServed),
            ),
        ] {
            assert!(is_own_path(path), "{path}");
            let target = Head {
                method,
                path,
                ..POST
            }
            .target();
            let partition = target.map(|it| it.partition.map(PartitionIndex::get));
            assert_eq!(partition.map_err(|it| it.code), expected, "{method} {path}");
        }
        for path in ["/", "/topicsx", "/kafka", "/subjects/topics", "*"] {
            assert!(!is_own_path(path), "{path}");
        }
    }

    #[test]
    fn consuming_is_refused_by_name() {
        for (method, path) in [
            ("POST", "/consumers/g"),
            ("GET", "/consumers/g/instances/i/records"),
            ("GET", "/topics/t/partitions/0/records"),
            ("GET", "/topics/t/partitions/0/messages"),
        ] {
            let refusal = Head {
                method,
                path,
                ..POST
            }
            .target()
            .unwrap_err();
            assert!(refusal.message.starts_with("Consuming over HTTP"), "{path}");
        }
    }

    #[test]
    fn the_content_type_selects_the_format() {
        let plain = || Ok(Body::Plain { key: None });
        let rest = |embedded| Ok(Body::Rest(embedded));
        for (content_type, expected) in [
            ("", plain()),
            ("application/json", plain()),
            ("application/x-www-form-urlencoded", plain()),
            ("application/vnd.kafka.v2+json", rest(Embedded::Binary)),
            (
                "application/vnd.kafka.binary.v2+json",
                rest(Embedded::Binary),
            ),
            (
                "Application/vnd.kafka.JSON.v2+json ; charset=utf-8",
                rest(Embedded::Json),
            ),
            (
                "application/vnd.kafka.avro.v2+json",
                rest(Embedded::Schema(Format::Avro)),
            ),
            (
                "application/vnd.kafka.protobuf.v2+json",
                rest(Embedded::Schema(Format::Protobuf)),
            ),
            (
                "application/vnd.kafka.jsonschema.v2+json",
                rest(Embedded::Schema(Format::Json)),
            ),
            (
                "application/vnd.kafka.json.v1+json",
                Err(Code::UnknownFormat),
            ),
        ] {
            assert_eq!(
                body(Head {
                    content_type,
                    ..POST
                }),
                expected,
                "{content_type}"
            );
        }
        let compressed = Head {
            content_encoding: "br",
            ..POST
        };
        assert_eq!(body(compressed), Err(Code::UnknownFormat));
    }

    #[test]
    fn a_plain_record_has_its_key_in_the_query() {
        let with_key = |key: &[u8]| {
            Ok(Body::Plain {
                key: Some(key.to_vec()),
            })
        };
        for (query, expected) in [
            ("key=a+b%2B%ff", with_key(b"a b+\xff")),
            ("key=", with_key(b"")),
            ("key=50%", Err(Code::BadRequest)),
            ("key=a&key=b", Err(Code::BadRequest)),
            ("kye=a", Err(Code::BadRequest)),
        ] {
            assert_eq!(body(Head { query, ..POST }), expected, "{query}");
        }
        let rest = Head {
            query: "key=a",
            content_type: "application/vnd.kafka.json.v2+json",
            ..POST
        };
        assert_eq!(body(rest), Err(Code::BadRequest));
    }
}
