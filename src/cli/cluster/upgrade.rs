//! `ottla cluster upgrade`: raises the feature level, once every node runs the newer release.
//!
//! - The target is the highest level that the contacted broker supports. The controller refuses it
//!   while any broker lacks that level.
//! - After the upgrade, an older release can no longer open this cluster's metadata.
//! - An authorizer that older releases ignored is enforced from then on, so the command reports
//!   whom it would deny.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_client::{Answer, Client, Topics};
use ottla_metadata::feature::Feature;
use ottla_metadata::record::{FEATURE, FEATURE_MAX};
use ottla_wire::messages::api_versions::ApiVersionsRequest;
use ottla_wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde::Serialize;
use tokio::task::JoinSet;

use super::enforcement::Enforcement;
use crate::acl::dormant;
use crate::confirm::Consent;
use crate::output::{Report, print};
use crate::{Reporting, say};

/// Kafka's codes for the ways to change a level.
#[derive(Clone, Copy)]
pub(super) enum Change {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

const REPLICATION_DENIED: &str = "replication would be denied (ClusterAction): restart the nodes with --secret-file, or with \
     their principal in super.users; --force upgrades anyway";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Check whether every node is ready, without upgrading
    #[arg(long)]
    dry_run: bool,
    /// Upgrade even if the authorizer would then deny replication
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Upgrade {
    /// The level before the upgrade.
    from: i16,
    /// The level that was asked for.
    to: i16,
    dry_run: bool,
    /// Set if this upgrade starts to enforce an authorizer.
    enforcement: Option<Enforcement>,
}

/// The cluster's feature level, and the highest one that the broker supports.
pub(crate) async fn levels(client: &mut Client) -> Result<(i16, i16)> {
    reported_levels(client).await?.with_context(|| {
        format!("the broker does not report the feature {FEATURE}, so it is not an ottla broker: check --bootstrap")
    })
}

/// Whether the cluster has the feature. A Kafka cluster has none.
pub(crate) async fn supports(client: &mut Client, feature: Feature) -> Result<bool> {
    let levels = reported_levels(client).await?;
    Ok(levels.is_some_and(|(level, _)| level >= feature.level().cast_signed()))
}

/// A cluster gets its first level when all of its founders have registered. Kafka has no levels.
pub(super) async fn awaits_first_level(client: &mut Client) -> Result<bool> {
    Ok(matches!(reported_levels(client).await?, Some((0, _))))
}

async fn reported_levels(client: &mut Client) -> Result<Option<(i16, i16)>> {
    levels_in(&client.call_any(&versions_request()).await?)
}

fn versions_request() -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    }
}

fn levels_in(answer: &Answer<ApiVersionsRequest<'_>>) -> Result<Option<(i16, i16)>> {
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

/// Fails if the live brokers support different levels.
async fn ensure_one_release(client: &mut Client) -> Result<()> {
    let mut calls = JoinSet::new();
    for id in client.metadata(Topics::NONE).await?.brokers.into_keys() {
        let link = client.broker(id)?;
        calls.spawn(async move { (id, link.call(&versions_request()).await) });
    }
    let mut supported = Vec::new();
    for (id, answer) in calls.join_all().await {
        match answer {
            Ok(answer) => supported.extend(levels_in(&answer)?.map(|(_, highest)| (highest, id))),
            Err(error) => say(&format!(
                "warning: cannot tell whether broker {id} runs a newer release: {error}"
            )),
        }
    }
    if let Some((lowest, id)) = supported.iter().min()
        && supported.iter().any(|(level, _)| level > lowest)
    {
        bail!(
            "broker {id} supports no level above {lowest}: install the newer release there first"
        );
    }
    Ok(())
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let (from, to) = levels(&mut client).await?;
    let is_older_release = to < FEATURE_MAX.cast_signed();
    if is_older_release {
        say(&format!(
            "note: this program supports level {FEATURE_MAX}, but the contacted broker runs an older release"
        ));
        if from >= to {
            // No request reaches the controller in this case, so it cannot notice that this broker
            // was left out of an update.
            ensure_one_release(&mut client).await?;
        }
    }
    let mut upgrade = Upgrade {
        from,
        to,
        dry_run: options.dry_run,
        enforcement: None,
    };

    // A cluster without a level is new, and already enforces its authorizer.
    if upgrade.adds(Feature::Security) {
        // Validate the upgrade first, so that the denials also show whether this user may still
        // change the cluster.
        set_level(&mut client, upgrade.to, Change::Upgrade, true).await?;
        upgrade.enforcement = Enforcement::query(&mut client).await?;
    }
    if let Some(enforcement) = &upgrade.enforcement
        && enforcement.stops_replication
        && !(options.dry_run || options.force)
    {
        enforcement.write(&mut io::stderr().lock())?;
        bail!(REPLICATION_DENIED);
    }
    let mut consequences =
        Vec::from_iter(upgrade.enforcement.as_ref().map(Enforcement::consequence));
    if upgrade.adds(Feature::Subgroups) {
        consequences.extend(dormant::review_subgroups(&mut client).await);
    }
    options.consent.obtain(consequences, upgrade.dry_run)?;
    if upgrade.from < upgrade.to {
        set_level(&mut client, upgrade.to, Change::Upgrade, upgrade.dry_run).await?;
    }
    print(&upgrade, options.reporting.format())?;

    if !upgrade.dry_run && upgrade.adds(Feature::Schemas) {
        say(
            "note: this level has a schema registry, which stays off until you run `ottla schema enable`",
        );
    }
    if !upgrade.dry_run && upgrade.adds(Feature::HttpProduce) {
        say(
            "note: this level can accept records over HTTP, which stays off until you set http.produce",
        );
    }
    if !upgrade.dry_run && upgrade.adds(Feature::Healing) {
        say(
            "note: this level spreads the quorum's votes over the racks; it can also replace a dead broker's replicas, \
             which stays off until you set balance.repair.after.ms",
        );
    }
    if !upgrade.dry_run && upgrade.adds(Feature::Groups) {
        say(
            "note: this level lets ACLs match the groups in tokens, which stays off until you set acl.groups.claim",
        );
    }
    Ok(())
}

pub(super) async fn set_level(
    client: &mut Client,
    level: i16,
    change: Change,
    validate_only: bool,
) -> Result<()> {
    let request = UpdateFeaturesRequest {
        timeout_ms: client.timeout_ms(),
        feature_updates: vec![FeatureUpdateKey {
            feature: FEATURE.into(),
            max_version_level: level,
            upgrade_type: change as i8,
            ..FeatureUpdateKey::default()
        }],
        validate_only,
    };
    let answer = client.call_any(&request).await?;
    let updated = answer.decode()?;
    if let Some(message) = updated
        .error_message
        .as_deref()
        .filter(|text| !text.is_empty())
        && updated.error_code.is_error()
    {
        // Kafka's wording puts two general sentences before the reason.
        let preamble_end = format!(" for feature {FEATURE}. ");
        let reason = message
            .split_once(preamble_end.as_str())
            .map_or(message, |(_, reason)| reason);
        bail!("{reason}");
    }
    answer.check(updated.error_code)?;
    Ok(())
}

impl Upgrade {
    /// Whether this upgrade enables the feature. A new cluster, which has no level yet, enables it
    /// automatically.
    fn adds(&self, feature: Feature) -> bool {
        let since = feature.level().cast_signed();
        (1..since).contains(&self.from) && self.to >= since
    }
}

impl Report for Upgrade {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self {
            from,
            to,
            dry_run,
            enforcement,
        } = self;
        if let Some(enforcement) = enforcement {
            enforcement.write(out)?;
            if enforcement.stops_replication && *dry_run {
                return writeln!(out, "not ready: {REPLICATION_DENIED}");
            }
        }
        match (from >= to, dry_run) {
            (true, _) => writeln!(
                out,
                "the cluster works at level {from} already: the contacted broker supports no higher one"
            ),
            (false, true) => writeln!(
                out,
                "ready: every node knows level {to}, the cluster works at {from}"
            ),
            (false, false) => writeln!(out, "the cluster works at level {to} now, it was {from}"),
        }
    }
}
