//! Reads all schemas of the registry, and the settings of the managed subjects.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Error, Result, ensure};
use ottla_encoding::registry::{Refusal, Registry, UNEXPECTED, segment};
use ottla_schema::Format;
use serde::Deserialize;
use serde_json::Value;

use crate::declared::state::{
    Declared, Id, Observed, READWRITE, REGISTRY, Reference, Subject, Version,
};

const PAGE: usize = 512;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    subject: String,
    version: i32,
    id: i32,
    schema_type: Option<String>,
    schema: String,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    #[serde(default)]
    deleted: bool,
}

pub(super) async fn read(
    registry: &mut Registry,
    files: &Declared,
    found: &mut Observed,
) -> Result<()> {
    let mode = registry.get("/mode").await?;
    found.registry_mode = mode["mode"]
        .as_str()
        .filter(|it| *it != READWRITE)
        .map(str::to_owned);
    let mut subjects = schemas(registry).await?;
    // A subject can have settings before it has a schema.
    let mut names = BTreeSet::from([REGISTRY.to_owned()]);
    names.extend(subjects.keys().chain(files.state.subjects.keys()).cloned());
    names.retain(|name| files.manages(&Id::Subject(name.clone())));
    for name in names {
        let mut subject = subjects.remove(&name).unwrap_or_default();
        let config = if name == REGISTRY {
            registry.get("/config").await?
        } else {
            subject.mode = own(registry, "mode", &name).await?["mode"]
                .as_str()
                .map(str::to_owned);
            own(registry, "config", &name).await?
        };
        subject.compatibility = config["compatibilityLevel"].as_str().map(str::to_owned);
        subject.normalize = config["normalize"].as_bool();
        subject.drop_default(&name);
        if subject != Subject::default() {
            found.state.subjects.insert(name, subject);
        }
    }
    found.foreign_subjects = subjects;
    Ok(())
}

fn has_status(error: &Error, status: u16) -> bool {
    error
        .downcast_ref::<Refusal>()
        .is_some_and(|it| it.status == status)
}

/// A subject's own mode or configuration, or null.
async fn own(registry: &mut Registry, setting: &str, subject: &str) -> Result<Value> {
    match registry
        .get(&format!("/{setting}/{}", segment(subject)?))
        .await
    {
        Err(error) if has_status(&error, 404) => Ok(Value::Null),
        answer => answer,
    }
}

async fn schemas(registry: &mut Registry) -> Result<BTreeMap<String, Subject>> {
    let mut subjects = BTreeMap::<String, Subject>::new();
    let mut offset = 0;
    let mut limit = PAGE;
    loop {
        let page = match registry
            .get(&format!(
                "/schemas?deleted=true&offset={offset}&limit={limit}"
            ))
            .await
        {
            Err(error) if has_status(&error, 413) && limit > 1 => {
                limit /= 2;
                continue;
            }
            answer => answer?,
        };
        let page: Vec<Listed> = serde_json::from_value(page).context(UNEXPECTED)?;
        let is_last = page.len() < limit;
        offset += page.len();
        for listed in page {
            let version = Version {
                id: Some(listed.id),
                format: listed
                    .schema_type
                    .as_deref()
                    .unwrap_or("AVRO")
                    .parse::<Format>()
                    .map_err(Error::msg)?,
                text: listed.schema,
                references: listed.references.unwrap_or_default(),
                metadata: listed.metadata,
                rules: listed.rule_set,
                is_deleted: listed.deleted,
            };
            let earlier = subjects
                .entry(listed.subject)
                .or_default()
                .versions
                .insert(listed.version, version);
            ensure!(
                earlier.is_none(),
                "the schemas changed while they were listed: try again"
            );
        }
        if is_last {
            return Ok(subjects);
        }
    }
}
