//! `ottla quota set`. Quotas that are not named stay as they are.

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, say, value};
use ottla_client::{Client, told};
use ottla_metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};
use ottla_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, OpData, RequestedEntityData, RequestedEntryData,
};

use super::entity::{self, Part, Words};
use super::list::{self, Quota, Quotas};

const OFF: &str = "off";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The entity: user:NAME, client-id:NAME, one of each, or ip:ADDRESS; default-user,
    /// default-client-id and default-ip apply to every user, client id or address that has no quota
    /// of its own
    #[arg(required = true, value_name = "WHO")]
    parts: Vec<Part>,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
struct Limits {
    /// Bytes per second that may be produced to each broker, or off
    #[arg(long, visible_alias = "producer-byte-rate", value_name = "SIZE", value_parser = bytes)]
    produce: Option<Limit>,
    /// Bytes per second that may be consumed from each broker, or off
    #[arg(long, visible_alias = "consumer-byte-rate", value_name = "SIZE", value_parser = bytes)]
    consume: Option<Limit>,
    /// Time that each broker may spend on requests, in percent of one core, or off
    #[arg(long, value_name = "N", value_parser = number)]
    request_percentage: Option<Limit>,
    /// Partitions that may be created or deleted per second, or off
    #[arg(long, visible_alias = "controller-mutation-rate", value_name = "N", value_parser = number)]
    mutations: Option<Limit>,
    /// New connections per second from an IP address to each broker, or off
    #[arg(long, visible_alias = "connection-creation-rate", value_name = "N", value_parser = number)]
    connections: Option<Limit>,
    /// Remove all quotas of this entity, except those that this command sets
    #[arg(long)]
    off: bool,
}

/// `None` removes the quota.
#[derive(Clone, Copy, Debug)]
struct Limit(Option<f64>);

fn bytes(text: &str) -> Result<Limit, String> {
    if text == OFF {
        return Ok(Limit(None));
    }
    let size = value::size(text.strip_suffix("/s").unwrap_or(text))?;
    number(&size.to_string())
}

fn number(text: &str) -> Result<Limit, String> {
    if text == OFF {
        return Ok(Limit(None));
    }
    let limit = text.parse().ok().and_then(QuotaValue::new);
    let limit = limit.ok_or_else(|| format!("expected a number above 0, or {OFF} for no limit"))?;
    Ok(Limit(Some(limit.get())))
}

impl Limits {
    fn changes(&self, entity: &QuotaEntity) -> Result<Vec<(QuotaKey, Limit)>> {
        let mut changes = Vec::new();
        for (key, limit) in [
            (QuotaKey::ProducerByteRate, self.produce),
            (QuotaKey::ConsumerByteRate, self.consume),
            (QuotaKey::RequestPercentage, self.request_percentage),
            (QuotaKey::ControllerMutationRate, self.mutations),
            (QuotaKey::ConnectionCreationRate, self.connections),
        ] {
            let fits = (key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
            match limit {
                Some(_) if !fits => bail!(
                    "{} cannot have a {}: --connections is for addresses, all others for users and client ids",
                    Words(entity),
                    key.name()
                ),
                Some(limit) => changes.push((key, limit)),
                None if self.off && fits => changes.push((key, Limit(None))),
                None => {}
            }
        }
        Ok(changes)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let entity = entity::of_parts(&options.parts)?;
    let changes = options.limits.changes(&entity)?;
    let mut client = options.reporting.connect.client()?;
    if changes.iter().all(|(_, Limit(limit))| limit.is_none())
        && let Ok(current) = list::find(&mut client, |it| *it == entity).await
        && !current
            .iter()
            .any(|it| changes.iter().any(|(key, _)| it.key == key.name()))
    {
        say(&format!(
            "warning: {} has no such quota, so nothing changes; `ottla quota list` shows the quotas",
            Words(&entity)
        ));
    }
    if changes.iter().any(|(_, Limit(limit))| limit.is_some())
        && let Some(warning) = entity::warning_on_group(&entity)
    {
        say(&format!("warning: {warning}"));
    }
    let limits: Vec<_> = changes
        .iter()
        .map(|(key, Limit(limit))| (key.name(), *limit))
        .collect();
    alter(&mut client, &entity, &limits, options.dry_run.is_on).await?;
    options.dry_run.note_validated();
    let quotas = changes.iter();
    let quotas = quotas.map(|(key, Limit(limit))| Quota::new(&entity, key.name(), *limit));
    let quotas = quotas.collect();
    print(
        &Quotas {
            quotas,
            dry_run: options.dry_run.is_on,
        },
        options.reporting.format(),
    )
}

/// Sets limits by their keys. `None` removes one.
pub(crate) async fn alter(
    client: &mut Client,
    entity: &QuotaEntity,
    limits: &[(&str, Option<f64>)],
    validate_only: bool,
) -> Result<()> {
    let parts = entity.parts().map(|(kind, name)| RequestedEntityData {
        entity_type: kind.into(),
        entity_name: name.to_wire().map(Into::into),
    });
    let ops = limits.iter().map(|&(key, limit)| OpData {
        key: key.into(),
        value: limit.unwrap_or_default(),
        remove: limit.is_none(),
    });
    let request = AlterClientQuotasRequest {
        entries: vec![RequestedEntryData {
            entity: parts.collect(),
            ops: ops.collect(),
        }],
        validate_only,
    };
    let answer = client.call_any(&request).await?;
    for entry in &answer.decode()?.entries {
        told(entry.error_code, entry.error_message.as_deref())
            .with_context(|| format!("cannot set the quotas of {}", Words(entity)))?;
    }
    Ok(())
}
