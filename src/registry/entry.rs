//! The records of `_schemas`, which docs/formats/schemas.md describes. Compaction compares the
//! bytes of keys, so their fields keep Confluent's order.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::content::{Content, Document};

/// The subjects of ottla's own records. These have the type NOOP, which other registries skip.
const HIGHEST_ID: &str = "__ottla_highest_id";
const RETIRED_ID: &str = "__ottla_retired_id_";

/// The two kinds of settings that a subject, or the whole registry, can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Config,
    Mode,
}

/// The value of a SCHEMA record.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) id: i32,
    pub(crate) guid: Uuid,
    pub(crate) content: Content,
    pub(crate) is_deleted: bool,
}

/// One record. `None` as the last field is a tombstone.
#[derive(Debug)]
pub(crate) enum Entry {
    Version(String, i32, Option<Registration>),
    Setting(Setting, Option<String>, Option<Value>),
    /// Softly deletes a subject's versions up to this one. It never gets a tombstone, which
    /// Karapace would reject.
    DeleteSubject(String, i32),
    /// Forgets the softly deleted versions of one subject, or of all.
    ClearSubject(Option<String>),
    /// No new schema gets this id or a lower one. This record ends every batch that ottla writes.
    HighestId(i32),
    /// The schema with this id and this digest was deleted permanently.
    RetiredId(i32, Uuid),
}

/// Returns a subject without the prefix of the default context, or `None` if it lies in another
/// context.
pub(crate) fn in_default_context(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix(":.:").unwrap_or(subject)).filter(|it| !it.starts_with(":."))
}

impl Entry {
    pub(crate) fn key(&self) -> String {
        let key = |kind: &str, subject: Option<&str>| match subject {
            Some(subject) => json!({ "keytype": kind, "subject": subject, "magic": 0 }),
            None => json!({ "keytype": kind, "magic": 0 }),
        };
        let key = match self {
            Self::Version(subject, version, _) => {
                json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 })
            }
            Self::Setting(Setting::Config, subject, _) => key("CONFIG", subject.as_deref()),
            Self::Setting(Setting::Mode, subject, _) => key("MODE", subject.as_deref()),
            Self::DeleteSubject(subject, _) => key("DELETE_SUBJECT", Some(subject)),
            Self::ClearSubject(subject) => key("CLEAR_SUBJECT", subject.as_deref()),
            Self::HighestId(_) => key("NOOP", Some(HIGHEST_ID)),
            Self::RetiredId(id, _) => key("NOOP", Some(&format!("{RETIRED_ID}{id}"))),
        };
        key.to_string()
    }

    pub(crate) fn value(&self) -> Option<String> {
        let value = match self {
            Self::Version(subject, version, registration) => {
                let it = registration.as_ref()?;
                let mut value = json!({ "subject": subject, "version": version, "id": it.id });
                if it.guid != it.content.digest() {
                    value["md5"] = BASE64_STANDARD.encode(it.guid).into();
                }
                it.content.write_into(&mut value);
                value["deleted"] = it.is_deleted.into();
                value
            }
            Self::Setting(_, _, value) => value.clone()?,
            Self::DeleteSubject(subject, version) => {
                json!({ "subject": subject, "version": version })
            }
            Self::ClearSubject(subject) => json!({ "subject": subject }),
            Self::HighestId(id) => json!({ "id": id }),
            Self::RetiredId(id, digest) => json!({ "id": id, "digest": digest.to_string() }),
        };
        Some(value.to_string())
    }

    /// Returns `None` for a record that means nothing to this registry, and the reason for one that
    /// it cannot use.
    pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, String> {
        let key: Value =
            serde_json::from_slice(key).map_err(|error| format!("its key is not JSON: {error}"))?;
        let kind = key["keytype"].as_str().ok_or("its key has no keytype")?;
        let subject = match key["subject"].as_str().map(in_default_context) {
            Some(None) if kind == "SCHEMA" => {
                return Err(
                    "its subject lies in a context, and ottla does not support contexts".to_owned(),
                );
            }
            Some(None) => return Ok(None),
            subject => subject
                .flatten()
                .filter(|it| !it.is_empty())
                .map(str::to_owned),
        };
        let value = value.filter(|it| !it.is_empty());
        let object = || value.map(object).transpose();
        Ok(match (kind, subject) {
            ("SCHEMA", Some(subject)) => Some(Self::Version(
                subject,
                number(&key, "version")?,
                value.map(registration).transpose()?,
            )),
            ("DELETE_SUBJECT", Some(subject)) => object()?
                .map(|it| number(&it, "version"))
                .transpose()?
                .map(|last| Self::DeleteSubject(subject, last)),
            ("SCHEMA" | "DELETE_SUBJECT", None) => return Err("its key has no subject".to_owned()),
            ("CONFIG", subject) => Some(Self::Setting(Setting::Config, subject, object()?)),
            ("MODE", subject) => Some(Self::Setting(Setting::Mode, subject, object()?)),
            ("CLEAR_SUBJECT", subject) => value.map(|_| Self::ClearSubject(subject)),
            ("NOOP", Some(subject)) if subject == HIGHEST_ID => object()?
                .map(|it| number(&it, "id"))
                .transpose()?
                .map(Self::HighestId),
            ("NOOP", Some(subject)) if subject.starts_with(RETIRED_ID) => match object()? {
                Some(it) => Some(Self::RetiredId(
                    number(&it, "id")?,
                    it["digest"]
                        .as_str()
                        .and_then(|it| it.parse().ok())
                        .ok_or("it has no valid digest")?,
                )),
                None => None,
            },
            _ => None,
        })
    }
}

/// Parses a value, without the fields that only repeat the record's key and position.
fn object(value: &[u8]) -> Result<Value, String> {
    let Ok(Value::Object(mut fields)) = serde_json::from_slice(value) else {
        return Err("its value is not a JSON object".to_owned());
    };
    fields.retain(|name, value| {
        !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str())
    });
    Ok(fields.into())
}

fn number(object: &Value, name: &str) -> Result<i32, String> {
    object[name]
        .as_i64()
        .and_then(|it| it.try_into().ok())
        .ok_or_else(|| format!("it has no valid {name}"))
}

fn registration(value: &[u8]) -> Result<Registration, String> {
    let document: Document = serde_json::from_slice(value)
        .map_err(|error| format!("its value is malformed at column {}", error.column()))?;
    let id = document.id.ok_or("it has no id")?;
    let is_deleted = document.deleted == Some(true);
    let guid = document
        .md5
        .as_ref()
        .and_then(|it| Uuid::from_slice(&BASE64_STANDARD.decode(it).ok()?).ok());
    let content = document.into_content()?;
    Ok(Registration {
        id,
        guid: guid.unwrap_or_else(|| content.digest()),
        content,
        is_deleted,
    })
}
