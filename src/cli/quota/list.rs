//! `ottla quota list`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Context as _, Result};
use ottla_cli_base::output::{Report, Table, print};
use ottla_cli_base::{Reporting, value};
use ottla_client::{Client, told};
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::messages::describe_client_quotas::DescribeClientQuotasRequest;
use serde::Serialize;

use super::entity::{Part, Words};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only the quotas for this entity: user:NAME, client-id:NAME, ip:ADDRESS, default-user,
    /// default-client-id or default-ip
    #[arg(value_name = "WHO")]
    parts: Vec<Part>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
pub(super) struct Quotas {
    pub(super) quotas: Vec<Quota>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) dry_run: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Quota {
    /// The name for each entity type. `None` means the default entity.
    entity: BTreeMap<&'static str, Option<String>>,
    #[serde(skip)]
    words: String,
    pub(super) key: String,
    /// `None` if the quota was removed.
    value: Option<f64>,
}

impl Quota {
    pub(super) fn new(entity: &QuotaEntity, key: &str, value: Option<f64>) -> Self {
        let parts = entity.parts();
        let parts = parts.map(|(kind, name)| (kind, name.to_wire().map(str::to_owned)));
        Self {
            entity: parts.collect_tree(),
            words: Words(entity).to_string(),
            key: key.to_owned(),
            value,
        }
    }

    fn limit(&self) -> String {
        let Some(limit) = self.value else {
            return "off".to_owned();
        };
        match (
            QuotaKey::from_name(&self.key),
            format!("{limit:.0}").parse(),
        ) {
            (Some(QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate), Ok(bytes)) => {
                format!("{}/s", value::cell_bytes(bytes))
            }
            (Some(QuotaKey::RequestPercentage), _) => format!("{limit}%"),
            _ => format!("{limit}/s"),
        }
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let is_wanted = |entity: &QuotaEntity| options.parts.iter().all(|it| it.is_of(entity));
    let quotas = find(&mut client, is_wanted).await?;
    print(
        &Quotas {
            quotas,
            dry_run: false,
        },
        options.reporting.format(),
    )
}

pub(super) async fn find(
    client: &mut Client,
    is_wanted: impl Fn(&QuotaEntity) -> bool,
) -> Result<Vec<Quota>> {
    let mut quotas = Vec::new();
    for (entity, key, limit) in all(client).await? {
        if is_wanted(&entity) {
            quotas.push(Quota::new(&entity, &key, Some(limit)));
        }
    }
    quotas.sort_by(|a, b| (&a.words, &a.key).cmp(&(&b.words, &b.key)));
    Ok(quotas)
}

/// The entity, the key and the limit of every quota.
pub(crate) async fn all(client: &mut Client) -> Result<Vec<(QuotaEntity, String, f64)>> {
    let request = DescribeClientQuotasRequest {
        components: Vec::new(),
        strict: false,
    };

    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())
        .context("cannot list the quotas")?;
    let mut quotas = Vec::new();
    for entry in response.entries.iter().flatten() {
        let mut entity = QuotaEntity::default();
        for part in &entry.entity {
            if let Some(place) = entity.part_mut(&part.entity_type) {
                *place = Some(EntityName::from_wire(part.entity_name.as_deref()));
            }
        }
        let values = entry.values.iter();
        quotas.extend(values.map(|one| (entity.clone(), one.key.to_string(), one.value)));
    }
    Ok(quotas)
}

impl Report for Quotas {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["WHO", "QUOTA", "LIMIT"]);
        for quota in &self.quotas {
            table.row([&quota.words, &quota.key, &quota.limit()]);
        }
        table.write(out)
    }
}
