//! Reads `[registry]`, and a subject with its versions.

use anyhow::Result;
use ottla_cli_records::schema;
use ottla_client::message;
use ottla_schema::Format;
use serde_json::Value;

use super::Parser;
use crate::declared::document::{Node, is_same_key};
use crate::declared::state::{Id, REGISTRY, Reference, Subject, Version};

impl Parser<'_> {
    pub(super) fn subject(&mut self, name: &str, table: &Node) -> Result<()> {
        let mut known = vec!["compatibility", "normalize"];
        if name != REGISTRY {
            known.extend(["mode", "version"]);
        }
        let fields = table.fields(&known)?;
        self.declare(&Id::Subject(name.to_owned()), table)?;
        let mut subject = Subject::default();
        for (key, node) in fields {
            match key {
                "compatibility" => subject.compatibility = choice(node, &schema::LEVELS)?,
                "normalize" => subject.normalize = Some(node.flag()?),
                "mode" => subject.mode = choice(node, &schema::MODES)?,
                _ => {
                    let expected =
                        || node.error("expected a heading such as [subject.\"NAME\".version.1]");
                    for entry in node.entries().map_err(|_| expected())? {
                        let number = entry
                            .key
                            .parse::<i32>()
                            .ok()
                            .filter(|it| *it > 0)
                            .ok_or_else(expected)?;
                        self.declare(&Id::Version(name.to_owned(), number), entry)?;
                        subject.versions.insert(number, self.version(entry)?);
                    }
                }
            }
        }
        // The registry would report an inherited level as the subject's own, so the difference
        // would never go away.
        if subject.normalize.is_some() && subject.compatibility.is_none() {
            return Err(table.error("normalize needs compatibility beside it"));
        }
        subject.drop_default(name);
        self.declared
            .state
            .subjects
            .insert(name.to_owned(), subject);
        Ok(())
    }

    fn version(&self, table: &Node) -> Result<Version> {
        let fields = table.fields(&[
            "id",
            "file",
            "schema",
            "format",
            "references",
            "metadata",
            "rule-set",
            "deleted",
        ])?;
        let mut version = Version::default();
        for (key, node) in &fields {
            match *key {
                "id" => version.id = Some(node.positive()?),
                "format" => {
                    version.format = node
                        .text()?
                        .parse::<Format>()
                        .map_err(|it| node.invalid(it))?;
                }
                "references" => {
                    version.references = node
                        .items()
                        .iter()
                        .map(reference)
                        .collect::<Result<Vec<_>>>()?;
                }
                "metadata" => version.metadata = Some(json(node)?),
                "rule-set" => version.rules = Some(json(node)?),
                "deleted" => version.is_deleted = node.flag()?,
                _ => {}
            }
        }
        match (fields.get("file"), fields.get("schema")) {
            (Some(file), None) => {
                let given = fields.contains_key("format").then_some(version.format);
                let stored = (self.read_schema)(&self.beside(file)?, given);
                let stored = stored
                    .map_err(|error| file.error(message(&error).replace("--format", "format =")))?;
                version.format = stored
                    .format_name()
                    .parse::<Format>()
                    .map_err(|it| file.error(it))?;
                version.text = stored.schema;
            }
            (None, Some(text)) => text.text()?.clone_into(&mut version.text),
            _ => return Err(table.error("a version needs either file or schema")),
        }
        Ok(version)
    }
}

/// Parses one of the values that `ottla schema config` accepts. DEFAULT means no value.
fn choice(node: &Node, words: &[&str]) -> Result<Option<String>> {
    let text = node.text()?;
    match words.iter().copied().find(|word| is_same_key(word, text)) {
        Some("DEFAULT") => Ok(None),
        Some(word) => Ok(Some(word.to_owned())),
        None => Err(node.invalid(format!("expected one of {}", words.join(", ")))),
    }
}

fn reference(table: &Node) -> Result<Reference> {
    let fields = table.fields(&["name", "subject", "version"])?;
    let field = |key: &'static str| {
        fields
            .get(key)
            .copied()
            .ok_or_else(|| table.error(format!("the reference needs a {key}")))
    };
    Ok(Reference {
        name: field("name")?.text()?.to_owned(),
        subject: field("subject")?.text()?.to_owned(),
        version: field("version")?.positive()?,
    })
}

fn json(node: &Node) -> Result<Value> {
    serde_json::from_str(node.text()?)
        .map_err(|error| node.invalid(format!("expected JSON in a string ({error})")))
}
