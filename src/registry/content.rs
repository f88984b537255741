//! What an id stands for: a schema's text with its references, metadata and rules.

use std::sync::Arc;

use md5::{Digest as _, Md5};
use ottla_schema::Format;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::annotations::Annotations;

/// A schema that another one uses under `name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// Two versions with equal contents have the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) format: Format,
    pub(crate) text: Arc<str>,
    pub(crate) references: Vec<Reference>,
    pub(crate) annotations: Annotations,
}

/// The JSON of a schema, both in a request and in the topic.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Document {
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
    pub(crate) md5: Option<String>,
    pub(crate) deleted: Option<bool>,
    pub(crate) schema_tags_to_add: Option<Vec<Value>>,
    pub(crate) schema_tags_to_remove: Option<Vec<Value>>,
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
}

impl Document {
    pub(crate) fn into_content(self) -> Result<Content, String> {
        Ok(Content {
            format: self
                .schema_type
                .filter(|it| !it.is_empty())
                .map_or(Ok(Format::Avro), |it| it.parse())?,
            text: self.schema.map(Arc::<str>::from).ok_or(
                "the field \"schema\" is missing: it must hold the schema's text as a JSON string",
            )?,
            references: self.references.unwrap_or_default(),
            annotations: Annotations::new(self.metadata, self.rule_set)?,
        })
    }
}

impl Content {
    /// Adds the fields to a JSON object, in Confluent's order. A field that has its default is left
    /// out.
    pub(crate) fn write_into(&self, object: &mut Value) {
        if self.format != Format::Avro {
            object["schemaType"] = self.format.to_string().into();
        }
        if !self.references.is_empty() {
            object["references"] = self
                .references
                .iter()
                .map(|it| json!({ "name": it.name, "subject": it.subject, "version": it.version }))
                .collect();
        }
        self.annotations.write_into(object);
        object["schema"] = Value::from(&*self.text);
    }

    /// Whether the two differ at most in their annotations.
    pub(crate) fn has_source_of(&self, other: &Self) -> bool {
        self.format == other.format
            && self.text == other.text
            && self.references == other.references
    }

    /// The MD5 sum that Confluent uses as a schema's GUID. Two contents can have the same sum, so
    /// it never decides their equality.
    pub(crate) fn digest(&self) -> Uuid {
        let mut sum = Md5::new_with_prefix(self.text.as_bytes());
        for it in &self.references {
            sum.update(&it.name);
            sum.update(&it.subject);
            sum.update(it.version.to_be_bytes());
        }
        self.annotations.hash_into(&mut sum);
        Uuid::from_bytes(sum.finalize().into())
    }
}
