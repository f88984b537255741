//! The setting that determines whether a broker is assigned replicas and leaderships.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_client::{Client, Cluster};
use ottla_metadata::image::ASSIGNMENTS;
use ottla_platform::collect::CollectTree as _;

use ottla_cli_base::configs::{self, Change, Kind};

/// Returns the setting's value for each broker whose assignments are restricted. The value is
/// `unknown` if the user may not read the setting.
pub(crate) async fn of_all(
    client: &mut Client,
    cluster: &Cluster,
) -> Result<BTreeMap<i32, String>> {
    let ids: Vec<_> = cluster
        .brokers
        .iter()
        .map(|one| one.id.to_string())
        .collect();
    let set = configs::readable(client, Kind::Broker, &ids, &[ASSIGNMENTS]).await?;
    let unknown = set
        .forbidden
        .into_iter()
        .map(|id| (id, "unknown".to_owned()));
    let set = set.values.into_iter().chain(unknown);
    Ok(set
        .filter_map(|(id, value)| Some((id.parse().ok()?, value)))
        .collect_tree())
}

/// The brokers that are being decommissioned.
pub(crate) async fn leaving(client: &mut Client, cluster: &Cluster) -> Result<BTreeSet<i32>> {
    let all = of_all(client, cluster).await?.into_iter();
    Ok(all
        .filter(|(_, given)| given == "none")
        .map(|(id, _)| id)
        .collect_tree())
}

/// The brokers that are known to be drained, including those that are being decommissioned.
pub(crate) async fn drained(client: &mut Client, cluster: &Cluster) -> Result<BTreeSet<i32>> {
    let mut all = of_all(client, cluster).await?;
    all.retain(|_, given| matches!(given.as_str(), "replicas" | "none"));
    Ok(all.into_keys().collect_tree())
}

/// Also returns true for a broker that has already left the cluster.
pub(super) async fn is_decommissioned(client: &mut Client, id: i32) -> Result<bool> {
    let set = configs::described(client, Kind::Broker, &[id.to_string()], &[ASSIGNMENTS]).await?;
    Ok(set.iter().any(|(_, given)| given == "none"))
}

/// Sets the assignments of the brokers. `None` removes the restriction.
pub(super) async fn set(client: &mut Client, brokers: &[i32], value: Option<&str>) -> Result<()> {
    // Validate first, so that either all brokers change or none.
    validate(client, brokers, value).await?;
    configs::alter(client, &changes(brokers, value), false, "broker").await
}

/// Asks the controller whether [`set`] would succeed.
pub(super) async fn validate(
    client: &mut Client,
    brokers: &[i32],
    value: Option<&str>,
) -> Result<()> {
    configs::alter(client, &changes(brokers, value), true, "broker").await
}

fn changes(brokers: &[i32], value: Option<&str>) -> Vec<Change<'static>> {
    let changes = brokers.iter().map(|broker| Change {
        kind: Kind::Broker,
        name: broker.to_string(),
        configs: vec![(ASSIGNMENTS, value.map(str::to_owned))],
    });
    changes.collect()
}
