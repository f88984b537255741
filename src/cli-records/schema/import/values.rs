//! Reads the values of the topic `_schemas` (docs/formats/schemas.md), as `ottla consume` prints
//! them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One version of a subject. It serializes to the body of its registration.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    #[serde(skip_serializing)]
    pub(super) subject: String,
    pub(super) version: u32,
    pub(super) id: u32,
    pub(super) schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Value>,
    #[serde(default, rename = "deleted", skip_serializing)]
    pub(super) is_deleted: bool,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Reference {
    name: String,
    #[serde(flatten)]
    pub(super) target: Place,
}

/// A subject and one of its versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) struct Place {
    pub(super) subject: String,
    pub(super) version: u32,
}

impl Entry {
    pub(super) fn place(&self) -> Place {
        Place {
            subject: self.subject.clone(),
            version: self.version,
        }
    }
}

/// The last state of each version, in the order of the topic. A schema therefore comes after those
/// that it references.
pub(super) fn parse(text: &str) -> Result<Vec<Entry>> {
    let mut latest = BTreeMap::<Place, (usize, Entry)>::new();
    let values = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    for (position, value) in values.enumerate() {
        let value = value.context("it must hold the JSON values that `ottla consume` prints")?;
        if value.get("schema").is_some() {
            let entry: Entry = serde_json::from_value(value)
                .with_context(|| format!("value {} is not a version of a subject", position + 1))?;
            let earlier = latest
                .get(&entry.place())
                .filter(|(_, it)| it.id == entry.id);
            let position = earlier.map_or(position, |(first, _)| *first);
            latest.insert(entry.place(), (position, entry));
        } else if let Ok(last_deleted) = serde_json::from_value::<Place>(value) {
            // Only the deletion of a subject has a version and no schema.
            let first = Place {
                version: 0,
                ..last_deleted.clone()
            };
            for (_, (_, entry)) in latest.range_mut(first..=last_deleted) {
                entry.is_deleted = true;
            }
        }
    }
    ensure!(
        !latest.is_empty(),
        "it holds no schema: save the output of `ottla consume TOPIC --from-beginning --exit`, without --json"
    );
    let mut entries: Vec<_> = latest.into_values().collect();
    entries.sort_by_key(|(position, _)| *position);
    Ok(entries.into_iter().map(|(_, entry)| entry).collect())
}
