//! Finds, registers and applies the schemas that the requests of Confluent's REST Proxy name.

use anyhow::{Context as _, Error};
use ottla_client::{Client, ClientError, message};
use ottla_schema::id::SchemaId;
use ottla_schema::{Format, Schema};
use reqwest::Method;
use serde_json::json;

use crate::encoder::Encoder;
use crate::registry::{Imports, Refusal, Registry, Stored, UNEXPECTED, segment};

/// How a request names a schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NamedSchema {
    Id(i32),
    Text(String),
}

/// Why a schema cannot be used.
#[derive(Debug)]
pub enum SchemaFailure {
    Denied(String),
    /// A later attempt may succeed.
    Unavailable(String),
    /// The schema is unknown, invalid or incompatible.
    Unusable(String),
}

impl From<Error> for SchemaFailure {
    fn from(error: Error) -> Self {
        let message = message(&error);
        match error.downcast_ref().map(|it: &Refusal| it.status) {
            Some(401 | 403) => Self::Denied(message),
            Some(500..) => Self::Unavailable(message),
            None if error.is::<ClientError>() => Self::Unavailable(message),
            _ => Self::Unusable(message),
        }
    }
}

/// The texts of a registered schema and of its references.
#[derive(Debug)]
pub struct FetchedSchema {
    id: i32,
    stored: Stored,
    imports: Imports,
}

/// Encodes keys or values that are given in the JSON form of Confluent's REST Proxy.
#[derive(Debug)]
pub struct RestEncoder(Encoder);

impl FetchedSchema {
    /// Gets a schema from the cluster's registry. A text is looked up in `subject`, and is
    /// registered there if that is allowed and needed.
    ///
    /// # Errors
    /// [`SchemaFailure`].
    pub async fn fetch(
        client: Client,
        subject: &str,
        format: Format,
        named: &NamedSchema,
        may_register: bool,
    ) -> Result<Self, SchemaFailure> {
        let mut registry = Registry::Own(client);
        let id = match named {
            NamedSchema::Id(id) => *id,
            NamedSchema::Text(text) => {
                id_of(&mut registry, subject, format, text, may_register).await?
            }
        };
        let stored = registry.by_id(SchemaId::Number(id)).await?;
        if stored.format_name() != format.to_string() {
            return Err(SchemaFailure::Unusable(format!(
                "schema {id} is of type {}, but the Content-Type asks for {format}",
                stored.format_name()
            )));
        }
        stored.check_has_no_rules()?;
        let imports = registry.imports(&stored).await?;
        Ok(Self {
            id,
            stored,
            imports,
        })
    }

    /// The size of all texts.
    pub fn size(&self) -> usize {
        self.imports.bytes
    }

    /// Parses the schema. This is slow for a large schema.
    ///
    /// # Errors
    /// [`SchemaFailure::Unusable`].
    pub fn parse(&self) -> Result<RestEncoder, SchemaFailure> {
        let schema = self.imports.parse(&self.stored)?;
        Ok(RestEncoder(Encoder::for_rest(self.id, schema)))
    }
}

/// Returns the id of a schema text, and registers the text if that is needed and allowed. The
/// lookup comes first, because it also works in a read-only subject.
async fn id_of(
    registry: &mut Registry,
    subject: &str,
    format: Format,
    text: &str,
    may_register: bool,
) -> anyhow::Result<i32> {
    let body = json!({ "schema": text, "schemaType": format.to_string() });
    let path = format!("/subjects/{}", segment(subject)?);
    let mut answer = registry.call(Method::POST, &path, Some(body.clone())).await;
    if answer.as_ref().is_err_and(is_not_found) {
        let versions = format!("{path}/versions");
        answer = if may_register {
            registry.call(Method::POST, &versions, Some(body)).await
        } else {
            answer.context("it is not registered, and other machines may register schemas only with schema.registry.anonymous=write")
        };
    }
    let id = answer?["id"].as_i64().and_then(|id| id.try_into().ok());
    id.context(UNEXPECTED)
}

fn is_not_found(error: &Error) -> bool {
    error
        .downcast_ref()
        .is_some_and(|it: &Refusal| it.status == 404)
}

/// Whether `subject` lacks this schema, so that using it would register it. Changes nothing.
///
/// # Errors
/// [`SchemaFailure`], including when the registry reports the new schema as incompatible.
pub async fn is_new_schema(
    client: Client,
    subject: &str,
    format: Format,
    text: &str,
) -> Result<bool, SchemaFailure> {
    let mut registry = Registry::Own(client);
    let body = json!({ "schema": text, "schemaType": format.to_string() });
    let path = format!("/subjects/{}", segment(subject)?);
    match registry.call(Method::POST, &path, Some(body.clone())).await {
        Ok(_) => return Ok(false),
        Err(error) if is_not_found(&error) => {}
        Err(error) => return Err(error.into()),
    }
    let check = format!("/compatibility{path}/versions?verbose=true");
    // Without a verdict, as for a new subject, the registration decides.
    match registry.call(Method::POST, &check, Some(body)).await {
        Ok(verdict) if verdict["is_compatible"] == false => {
            let reasons = verdict["messages"].as_array().into_iter().flatten();
            let reasons: Vec<_> = reasons.filter_map(serde_json::Value::as_str).collect();
            Err(SchemaFailure::Unusable(format!(
                "it is invalid, or incompatible with an earlier version: {:.4000}",
                reasons.join("; ")
            )))
        }
        _ => Ok(true),
    }
}

impl RestEncoder {
    /// Creates an encoder that only validates values against a schema that has no id yet. Its
    /// output must not be stored. This is slow for a large schema.
    ///
    /// # Errors
    /// [`SchemaFailure::Unusable`].
    pub fn unregistered(format: Format, text: &str) -> Result<Self, SchemaFailure> {
        let schema = Schema::parse(format, text, &[]);
        let schema =
            schema.map_err(|error| SchemaFailure::Unusable(format!("it is invalid: {error}")))?;
        Ok(Self(Encoder::for_rest(0, schema)))
    }

    pub fn id(&self) -> i32 {
        self.0.id
    }

    /// Returns the bytes that a serializer writes, with the schema's id in front.
    ///
    /// # Errors
    /// Why the value does not match the schema.
    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        self.0.encode(json).map_err(|error| message(&error))
    }
}
