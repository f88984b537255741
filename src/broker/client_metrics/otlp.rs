//! Decodes the payload of a `PushTelemetry` request, which is a `MetricsData` message of OTLP
//! version 1. The message types here declare only the fields that the broker needs. Pure: it uses
//! no I/O and no clock.
//!
//! - Gauges and sums are read. Histograms and summaries, which neither the Java client nor
//!   librdkafka sends, are skipped.
//! - No message type is recursive and the payload's size is limited, so the decoded size is limited
//!   too.

use std::collections::BTreeMap;

use ottla_storage::batch::DecompressError;
use prost::{Message, Oneof};

use super::instances::{Refusal, TelemetryPush};
use super::series::{Point, SERIES_COUNT_MAX, SeriesId};
use super::subscription::MergedSubscription;

/// The maximum bytes in a metric's name, or in an attribute's name or value. The limit leaves room
/// for any topic name as a value.
pub(super) const NAME_OR_VALUE_BYTES_MAX: usize = 256;
pub(super) const ATTRIBUTE_COUNT_MAX: usize = 16;
/// OTLP's `AGGREGATION_TEMPORALITY_DELTA`, which marks a sum whose values are increments since the
/// previous push.
pub(super) const DELTA_TEMPORALITY: i32 = 1;

/// Decodes a `PushTelemetry` payload. Returns the data points of the subscribed metrics, and how
/// many of their points were dropped for exceeding a size or count limit.
pub(super) fn decode_points(
    push: &TelemetryPush<'_>,
    size_max: usize,
    merged_subscription: &MergedSubscription,
) -> Result<(Vec<Point>, u64), Refusal> {
    let mut points = Vec::new();
    let mut dropped_count = 0;
    if push.payload.is_empty() {
        return Ok((points, dropped_count));
    }
    let compression = push.compression.ok_or(Refusal::UnknownCompression)?;
    let plain = compression.decompress(push.payload, size_max);
    let plain = plain.map_err(|error| match error {
        DecompressError::TooLarge { .. } => Refusal::TooLarge,
        DecompressError::Corrupt { .. } => Refusal::Unreadable,
    })?;
    let data = MetricsData::decode(&*plain).map_err(|_| Refusal::Unreadable)?;
    let scopes = data
        .resource_metrics
        .into_iter()
        .flat_map(|resource| resource.scope_metrics);
    for metric in scopes.flat_map(|scope| scope.metrics) {
        let (data_points, is_delta) = match metric.data {
            Some(Data::Gauge(gauge)) => (gauge.data_points, false),
            Some(Data::Sum(sum)) => (
                sum.data_points,
                sum.aggregation_temporality == DELTA_TEMPORALITY,
            ),
            None => continue,
        };
        if !merged_subscription.includes_metric(&metric.name) {
            continue;
        }
        for data_point in data_points {
            let value = match data_point.value {
                Some(Number::Double(value)) => value,
                #[allow(
                    clippy::cast_precision_loss,
                    reason = "Prometheus has no other numbers"
                )]
                Some(Number::Int(value)) => value as f64,
                None => continue,
            };
            match series_id(&metric.name, data_point.attributes) {
                Some(id) if points.len() < SERIES_COUNT_MAX => points.push(Point {
                    id,
                    value,
                    is_delta,
                }),
                _ => dropped_count += 1,
            }
        }
    }
    Ok((points, dropped_count))
}

/// Builds the key of a series. Returns `None` if there are too many attributes, or if a name or
/// value is too long. Nothing is truncated, because truncation could give two series the same key.
fn series_id(name: &str, attributes: Vec<KeyValue>) -> Option<SeriesId> {
    if name.len() > NAME_OR_VALUE_BYTES_MAX || attributes.len() > ATTRIBUTE_COUNT_MAX {
        return None;
    }
    let mut labels = BTreeMap::new();
    for attribute in attributes {
        let text = match attribute.value.and_then(|any| any.value) {
            Some(Scalar::String(text)) => text,
            Some(Scalar::Bool(value)) => value.to_string(),
            Some(Scalar::Int(value)) => value.to_string(),
            Some(Scalar::Double(value)) => value.to_string(),
            None => continue,
        };
        if attribute.key.len().max(text.len()) > NAME_OR_VALUE_BYTES_MAX {
            return None;
        }
        labels.insert(attribute.key, text);
    }
    Some(SeriesId {
        name: name.to_owned(),
        labels: labels.into_iter().collect(),
    })
}

#[derive(Message)]
pub(super) struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    pub(super) resource_metrics: Vec<ResourceMetrics>,
}

#[derive(Message)]
pub(super) struct ResourceMetrics {
    #[prost(message, repeated, tag = "2")]
    pub(super) scope_metrics: Vec<ScopeMetrics>,
}

#[derive(Message)]
pub(super) struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    pub(super) metrics: Vec<Metric>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(oneof = "Data", tags = "5, 7")]
    pub(super) data: Option<Data>,
}

#[derive(Oneof)]
pub(super) enum Data {
    #[prost(message, tag = "5")]
    Gauge(Gauge),
    #[prost(message, tag = "7")]
    Sum(Sum),
}

#[derive(Message)]
pub(super) struct Gauge {
    #[prost(message, repeated, tag = "1")]
    pub(super) data_points: Vec<NumberDataPoint>,
}

#[derive(Message)]
pub(super) struct Sum {
    #[prost(message, repeated, tag = "1")]
    pub(super) data_points: Vec<NumberDataPoint>,
    #[prost(int32, tag = "2")]
    pub(super) aggregation_temporality: i32,
}

#[derive(Message)]
pub(super) struct NumberDataPoint {
    #[prost(oneof = "Number", tags = "4, 6")]
    pub(super) value: Option<Number>,
    #[prost(message, repeated, tag = "7")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Oneof)]
pub(super) enum Number {
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(sfixed64, tag = "6")]
    Int(i64),
}

#[derive(Message)]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<AnyValue>,
}

#[derive(Message)]
pub(super) struct AnyValue {
    #[prost(oneof = "Scalar", tags = "1, 2, 3, 4")]
    pub(super) value: Option<Scalar>,
}

#[derive(Oneof)]
pub(super) enum Scalar {
    #[prost(string, tag = "1")]
    String(String),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
}
