//! `ApiVersions`: lists the supported APIs, versions and features. The versions come from the same
//! table that request dispatch uses.

use ottla_metadata::feature::Feature;
use ottla_metadata::record::{FEATURE, FEATURE_MAX, FEATURE_MIN};
use ottla_security::shortened;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use crate::reply::Reply;
use crate::request::apis::is_served_on_quorum_listener;
use crate::request::context::Context;
use crate::transactions;

/// The first `ApiVersions` version whose request has the name and version of the client's software.
const FIRST_VERSION_WITH_SOFTWARE_NAME: i16 = 3;
/// The Java client and franz-go. Like librdkafka, they lose or repeat records if a batch is
/// overtaken, and they retry the refusal that prevents it safely. Some other clients lose records
/// in that retry (decision 0058).
const GUARDED_SOFTWARE: [&str; 2] = ["apache-kafka-java", "kgo"];
/// The software name of ottla's own client. The response lists the ottla-specific APIs only to a
/// client with this name.
const OTTLA_SOFTWARE_NAME: &str = "ottla";
/// Kafka's feature for the transaction protocol. At level 2, each transaction bumps the producer
/// epoch (KIP-890). The broker advertises the feature whenever transactions are enabled. Operators
/// cannot set it separately.
const TRANSACTION_FEATURE: &str = "transaction.version";
const TRANSACTION_FEATURE_LEVEL: i16 = 2;
/// The Kafka feature for share groups. The broker advertises it once the cluster's own feature
/// level supports share groups.
const SHARE_FEATURE: &str = "share.version";
const SHARE_FEATURE_LEVEL: i16 = 2;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ApiVersionsRequest<'r>,
) -> ApiVersionsResponse<'r> {
    let names = [
        &request.client_software_name,
        &request.client_software_version,
    ];
    if cx.version >= FIRST_VERSION_WITH_SOFTWARE_NAME
        && !names.into_iter().all(|name| is_valid_software_name(name))
    {
        let error_code = ErrorCode::InvalidRequest;
        return ApiVersionsResponse {
            error_code,
            ..ApiVersionsResponse::default()
        };
    }
    let is_librdkafka = names
        .into_iter()
        .any(|name| name.contains("rdkafka") || name.starts_with("confluent-kafka"));
    let is_guarded = GUARDED_SOFTWARE.contains(&&*request.client_software_name);
    let learned = &cx.connection.learned;
    learned.is_librdkafka.set(is_librdkafka);
    learned.needs_order_guard.set(is_librdkafka || is_guarded);
    if cx.version >= FIRST_VERSION_WITH_SOFTWARE_NAME {
        let [name, version] = names.map(|name| shortened(name).to_owned());
        cx.connection
            .learned
            .software
            .replace(Some((name, version)));
    }
    // A client that has reached a different cluster or node than it expected must bootstrap again
    // (KIP-1242).
    let image = cx.broker.metadata.load();
    if let Some(cluster_id) = &request.cluster_id
        && (**cluster_id != *cx.broker.cluster_id(&image) || request.node_id != cx.broker.id.get())
    {
        return ApiVersionsResponse {
            error_code: ErrorCode::RebootstrapRequired,
            ..ApiVersionsResponse::default()
        };
    }
    // Hide the telemetry APIs while there is no client metrics subscription. If the APIs are
    // listed, clients call them at once and log the response, even if no metrics are requested
    // (decision 0027).
    let wants_metrics = cx.broker.client_metrics.has_subscriptions();
    let is_shown = |api: &ApiKey| match api {
        _ if cx.connection.is_to_quorum && !is_served_on_quorum_listener(*api) => false,
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => wants_metrics,
        _ => !api.is_own() || request.client_software_name == OTTLA_SOFTWARE_NAME,
    };
    let shown = ApiKey::ALL.iter().copied().filter(is_shown);
    let api_keys = shown.map(advertised_versions).collect();
    let level = feature_level_to_wire(image.feature_level());
    let mut response = ApiVersionsResponse {
        api_keys,
        supported_features: vec![SupportedFeatureKey {
            name: FEATURE.into(),
            min_version: feature_level_to_wire(FEATURE_MIN),
            max_version: feature_level_to_wire(FEATURE_MAX),
        }],
        finalized_features_epoch: i64::try_from(image.version().0).unwrap_or(i64::MAX),
        // A new cluster has no feature level until all of its initial nodes have registered.
        finalized_features: (level > 0)
            .then(|| FinalizedFeatureKey {
                name: FEATURE.into(),
                max_version_level: level,
                min_version_level: level,
            })
            .into_iter()
            .collect(),
        ..ApiVersionsResponse::default()
    };
    let implied = [
        (
            TRANSACTION_FEATURE,
            TRANSACTION_FEATURE_LEVEL,
            transactions::are_enabled(&image),
        ),
        (
            SHARE_FEATURE,
            SHARE_FEATURE_LEVEL,
            image.supports(Feature::ShareGroups),
        ),
    ];
    for (name, version, _) in implied.into_iter().filter(|(.., is_enabled)| *is_enabled) {
        response.supported_features.push(SupportedFeatureKey {
            name: name.into(),
            min_version: version,
            max_version: version,
        });
        response.finalized_features.push(FinalizedFeatureKey {
            name: name.into(),
            max_version_level: version,
            min_version_level: version,
        });
    }
    response
}

fn feature_level_to_wire(level: u16) -> i16 {
    i16::try_from(level).unwrap_or(i16::MAX)
}

/// Answers a request that is newer than this broker supports. The response has version 0, and lists
/// the supported `ApiVersions` versions.
pub(crate) fn unsupported_version_reply(cx: &Context) -> Reply {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion,
        api_keys: vec![advertised_versions(ApiKey::ApiVersions)],
        ..ApiVersionsResponse::default()
    };
    cx.respond_in_version(0, Vec::new(), |writer| response.encode(writer, 0))
}

fn advertised_versions(api: ApiKey) -> ApiVersion {
    let versions = api.advertised();
    ApiVersion {
        api_key: api.code(),
        min_version: versions.min,
        max_version: versions.max,
    }
}

/// Whether `name` consists of ASCII letters, digits, dots and dashes, and starts and ends with a
/// letter or digit (KIP-511).
fn is_valid_software_name(name: &str) -> bool {
    let is_inner = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_begin_and_end_with_a_letter_or_digit() {
        for name in ["a", "apache-kafka-java", "4.4.0", "librdkafka"] {
            assert!(is_valid_software_name(name), "{name}");
        }
        for name in ["", "-a", "a.", "a b", "caf\u{e9}"] {
            assert!(!is_valid_software_name(name), "{name}");
        }
    }
}
