//! `ottla cluster upgrade`: raises the feature level, once every node runs the newer release.
//!
//! - The target is the highest level that the contacted broker supports. The controller refuses it
//!   while any broker lacks that level.
//! - After the upgrade, an older release can no longer open this cluster's metadata.
//! - An authorizer that older releases ignored is enforced from then on, so the command reports
//!   whom it would deny.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::levels::{levels, levels_in, versions_request};
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::{Reporting, say};
use ottla_client::{Client, Topics};
use ottla_metadata::feature::Feature;
use ottla_metadata::record::{FEATURE, FEATURE_MAX};
use ottla_wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde::Serialize;
use tokio::task::JoinSet;

use super::enforcement::Enforcement;
use crate::acl::dormant;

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
