//! Asks a broker for the cluster's feature level.

use anyhow::{Context as _, Result};
use ottla_client::{Answer, Client};
use ottla_metadata::feature::Feature;
use ottla_metadata::record::FEATURE;
use ottla_wire::messages::api_versions::ApiVersionsRequest;

/// The cluster's feature level, and the highest one that the broker supports.
pub async fn levels(client: &mut Client) -> Result<(i16, i16)> {
    reported_levels(client).await?.with_context(|| {
        format!("the broker does not report the feature {FEATURE}, so it is not an ottla broker: check --bootstrap")
    })
}

/// Whether the cluster has the feature. A Kafka cluster has none.
pub async fn supports(client: &mut Client, feature: Feature) -> Result<bool> {
    let levels = reported_levels(client).await?;
    Ok(levels.is_some_and(|(level, _)| level >= feature.level().cast_signed()))
}

/// A cluster gets its first level when all of its founders have registered. Kafka has no levels.
pub async fn awaits_first_level(client: &mut Client) -> Result<bool> {
    Ok(matches!(reported_levels(client).await?, Some((0, _))))
}

async fn reported_levels(client: &mut Client) -> Result<Option<(i16, i16)>> {
    levels_in(&client.call_any(&versions_request()).await?)
}

pub fn versions_request() -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    }
}

pub fn levels_in(answer: &Answer<ApiVersionsRequest<'_>>) -> Result<Option<(i16, i16)>> {
    let versions = answer.decode()?;
    answer.check(versions.error_code)?;
    let mut supported = versions.supported_features.iter();
    let Some(supported) = supported.find(|feature| feature.name == FEATURE) else {
        return Ok(None);
    };
    let mut finalized = versions.finalized_features.iter();
    let finalized = finalized.find(|feature| feature.name == FEATURE);
    Ok(Some((
        finalized.map_or(0, |feature| feature.max_version_level),
        supported.max_version,
    )))
}
