//! Fetches a schema, and parses it together with the schemas that it references.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, ensure};
use ottla_schema::id::SchemaId;
use ottla_schema::limits::IMPORTS_MAX;
use ottla_schema::{Format, Import, Schema, admission};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Registry, UNEXPECTED, segment};

/// The download limit for the text of one schema and its references.
const TEXT_BYTES_MAX: usize = 16 << 20;
const SHORT_BYTES_MAX: usize = 80;
const INDENTED_DEPTH_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Latest,
    Number(u32),
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text.eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err("expected a version number from 1 on, or latest"),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => out.write_str("latest"),
            Self::Number(number) => number.fmt(out),
        }
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl FromStr for Reference {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = text.split_once('=').and_then(|(name, rest)| {
            let (subject, version) = rest.rsplit_once(':')?;
            Some(Self {
                name: name.to_owned(),
                subject: subject.to_owned(),
                version: version.parse().ok()?,
            })
        });
        parsed.ok_or("expected NAME=SUBJECT:VERSION, such as money.proto=money:1")
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}={}:{}", self.name, self.subject, self.version)
    }
}

/// A schema as the registry describes it. Which of the optional fields it fills depends on the
/// call.
#[derive(Debug, Default, Deserialize)]
pub struct Stored {
    pub subject: Option<String>,
    pub version: Option<u32>,
    pub id: Option<i32>,
    #[serde(rename = "schemaType")]
    pub kind: Option<String>,
    pub schema: String,
    pub references: Option<Vec<Reference>>,
    #[serde(rename = "ruleSet")]
    pub rules: Option<Value>,
}

impl Stored {
    pub fn of(answer: Value) -> Result<Self> {
        serde_json::from_value(answer).context(UNEXPECTED)
    }

    pub fn format_name(&self) -> &str {
        self.kind.as_deref().unwrap_or("AVRO")
    }

    pub fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }

    /// Fails if records must not be written without running the schema's rules.
    pub fn check_has_no_rules(&self) -> Result<()> {
        let has_rules = |kind: &&str| {
            self.rules
                .as_ref()
                .is_some_and(|rules| !rules[*kind][0].is_null())
        };
        ensure!(
            !["domainRules", "encodingRules"].iter().any(has_rules),
            "the schema has rules, which may encrypt fields and which ottla does not run; write with a serializer that runs them"
        );
        Ok(())
    }

    /// The schema's text for display. JSON is indented, unless parsing would change it, as it does
    /// with very long numbers.
    pub fn indented(&self) -> String {
        let json = serde_json::from_str::<Value>(&self.schema).ok();
        match json.map(|json| (json.to_string(), json)) {
            Some((compact, json)) if compact == self.schema => layout(&json, 0),
            _ => self.schema.trim_end().to_owned(),
        }
    }
}

/// Keeps short values on one line, so that a comparison by lines shows whole fields as added or
/// removed.
fn layout(json: &Value, depth: usize) -> String {
    let compact = json.to_string();
    let indent = "  ".repeat(depth);
    let is_short = depth > 1 && compact.len() <= SHORT_BYTES_MAX;
    let (open, members, close): (_, Vec<_>, _) = match json {
        _ if is_short || depth > INDENTED_DEPTH_MAX || compact.len() == 2 => return compact,
        Value::Array(items) => (
            '[',
            items.iter().map(|it| layout(it, depth + 1)).collect(),
            ']',
        ),
        Value::Object(fields) => {
            let field = |(name, it): (&String, _)| {
                format!("{}: {}", Value::from(name.as_str()), layout(it, depth + 1))
            };
            ('{', fields.iter().map(field).collect(), '}')
        }
        _ => return compact,
    };
    let members = members.join(&format!(",\n{indent}  "));
    format!("{open}\n{indent}  {members}\n{indent}{close}")
}

impl Registry {
    /// Fails if the console's user may not see the subject. References are not checked, so that this
    /// user can decode every record of a readable topic.
    fn check_visible(&self, subject: &str) -> Result<()> {
        ensure!(
            !self.hides_subject(subject),
            "you need an ACL that allows Describe on the subject {subject}, and none that denies it"
        );
        Ok(())
    }

    pub async fn by_id(&mut self, id: SchemaId) -> Result<Stored> {
        let target = match id {
            SchemaId::Number(_) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
        };
        Stored::of(self.get(&target).await?)
    }

    pub async fn by_version(&mut self, subject: &str, version: Version) -> Result<Stored> {
        self.check_visible(subject)?;
        Stored::of(
            self.get(&format!(
                "/subjects/{}/versions/{version}",
                segment(subject)?
            ))
            .await?,
        )
    }

    pub async fn versions(&mut self, subject: &str) -> Result<Vec<u32>> {
        self.check_visible(subject)?;
        let answer = self
            .get(&format!("/subjects/{}/versions", segment(subject)?))
            .await?;
        serde_json::from_value(answer).context(UNEXPECTED)
    }

    /// Says why the schema probably does not mean what its author thinks. Its errors are left to the
    /// call that uses it.
    pub async fn doubt_about(&mut self, stored: &Stored) -> Option<String> {
        if !stored.schema.contains("logicalType") {
            return None;
        }
        let imports = self.imports(stored).await.ok()?;
        admission::doubt(&imports.parse(stored).ok()?)
    }

    /// The name and text of each schema that `root` needs, with dependencies first.
    pub async fn imports(&mut self, root: &Stored) -> Result<Imports> {
        let mut done = Vec::new();
        let mut seen = Vec::new();
        let mut bytes = root.schema.len();
        let mut path = vec![(None, Vec::from(root.references()).into_iter())];
        while let Some((import, references)) = path.last_mut() {
            let Some(reference) = references.next() else {
                done.extend(import.take());
                path.pop();
                continue;
            };
            if seen.contains(&reference.name) {
                continue;
            }
            if seen.len() == IMPORTS_MAX || bytes > TEXT_BYTES_MAX {
                break;
            }
            seen.push(reference.name.clone());
            // Records outlive the soft deletion of their schemas.
            let target = format!(
                "/subjects/{}/versions/{}?deleted=true",
                segment(&reference.subject)?,
                reference.version
            );
            let answer = self.get(&target).await;
            let stored = Stored::of(answer.with_context(|| format!("reference {reference}"))?)?;
            bytes += stored.schema.len();
            path.push((
                Some((reference.name, stored.schema)),
                stored.references.unwrap_or_default().into_iter(),
            ));
        }
        Ok(Imports {
            texts: done,
            is_complete: path.is_empty(),
            bytes,
        })
    }
}

#[derive(Debug)]
pub struct Imports {
    texts: Vec<(String, String)>,
    is_complete: bool,
    /// The size of all texts, including that of the schema that needs them.
    pub bytes: usize,
}

impl Imports {
    pub fn parse(&self, root: &Stored) -> Result<Schema> {
        ensure!(
            self.is_complete,
            "the schema has more than {IMPORTS_MAX} references, or they are too large"
        );
        let format: Format = root.format_name().parse().map_err(Error::msg)?;
        let imports: Vec<_> = self
            .texts
            .iter()
            .map(|(name, text)| Import { name, text })
            .collect();
        Ok(Schema::parse(format, &root.schema, &imports)?)
    }
}
