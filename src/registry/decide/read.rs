//! The calls that list or fetch what is stored. A caller learns only about the subjects that it may
//! describe.

use std::collections::BTreeSet;

use ottla_schema::Format;
use ottla_schema::id::SchemaId;
use serde_json::{Value, json};

use super::Case;
use crate::call::{Query, Shape, VersionSelector};
use crate::content::Content;
use crate::reply::{Code, Reply, Result};
use crate::state::Version;

/// Confluent's default for `GET /schemas`.
const SCHEMAS_LISTED: usize = 1000;

fn heading(version: &Version) -> Value {
    let mut object = json!({
        "subject": &*version.subject,
        "version": version.number,
        "id": version.schema.id,
        "guid": version.schema.guid.to_string(),
    });
    if version.is_deleted {
        object["deleted"] = true.into();
    }
    object
}

impl<'a> Case<'a> {
    pub(super) fn show(&self, version: &Version, shape: Shape) -> Result<Reply> {
        self.present(heading(version), &version.schema.content, shape)
    }

    /// Adds a schema to `object`, in the format that the caller wants.
    pub(super) fn present(
        &self,
        mut object: Value,
        content: &Content,
        shape: Shape,
    ) -> Result<Reply> {
        content.write_into(&mut object);
        if content.format == Format::Protobuf && self.query().wants_serialized() {
            let source = self.stored_source(content)?;
            let serialized = self.call.notes.serialized(&self.registry.cache, source)?;
            object["schema"] = serialized.as_deref().into();
        }
        Ok(match (shape, object["schema"].as_str()) {
            (Shape::Text, Some(text)) => Reply::text(text.to_owned()),
            _ => Reply::json(&object),
        })
    }

    fn visible_subjects(&self) -> impl Iterator<Item = &'a [Version]> {
        let all = self
            .registry
            .subjects(self.query().text("subjectPrefix").unwrap_or_default());
        all.filter(|versions| versions.first().is_some_and(|it| (self.sees)(&it.subject)))
    }

    pub(super) fn list_subjects(&self) -> Result<Reply> {
        let shown = self
            .visible_subjects()
            .filter(|versions| self.query().shows(versions.iter().all(|it| it.is_deleted)));
        self.query()
            .list(&mut shown.filter_map(|it| Some(json!(&*it.first()?.subject))))
    }

    pub(super) fn list_schemas(&self) -> Result<Reply> {
        let is_shown = |it: &&Version| self.query().shows(it.is_deleted);
        let shown = self.visible_subjects().flat_map(|versions| {
            let latest = versions
                .iter()
                .rposition(|it| is_shown(&it))
                .filter(|_| self.query().flag("latestOnly"));
            versions.iter().skip(latest.unwrap_or(0)).filter(is_shown)
        });
        Query::array(
            &mut self.query().page(shown, SCHEMAS_LISTED).map(|version| {
                let mut object = heading(version);
                version.schema.content.write_into(&mut object);
                object
            }),
        )
    }

    pub(super) fn list_versions(&self) -> Result<Reply> {
        let negates = self.query().flag("deletedAsNegative");
        self.find(VersionSelector::Latest, negates || self.query().shows(true))?;
        let shown = self
            .versions(true)
            .filter(|it| negates || self.query().shows(it.is_deleted));
        self.query().list(&mut shown.map(|it| {
            json!(if negates && it.is_deleted {
                it.number.saturating_neg()
            } else {
                it.number
            })
        }))
    }

    /// The versions with an id that the caller may see. There is at least one.
    fn visible_versions_with_id(&self, id: SchemaId) -> Result<impl Iterator<Item = &'a Version>> {
        let mut visible = self
            .registry
            .with_id(id)
            .filter(|it| (self.sees)(&it.subject))
            .peekable();
        if visible.peek().is_some() {
            Ok(visible)
        } else if self.registry.with_id(id).next().is_some() {
            Err(Code::Denied.because(format!(
                "Reading schema {id} needs an ACL that allows Describe on one of its subjects."
            )))
        } else {
            Err(Code::UnknownSchema.because(format!("Schema {id} not found.")))
        }
    }

    pub(super) fn get_by_id(&self, id: SchemaId, shape: Shape) -> Result<Reply> {
        let is_ambiguous = matches!(id, SchemaId::Number(id) if self.registry.is_ambiguous(id));
        let found = self
            .visible_versions_with_id(id)?
            .find(|it| !is_ambiguous || Some(&*it.subject) == self.query().text("subject"));
        let schema = &found
            .ok_or_else(|| {
                Code::Incompatible.because(format!(
                    "The topic _schemas has different schemas with the id {id}: name the subject, \
                     or delete the wrong version permanently."
                ))
            })?
            .schema;
        let mut object = json!({ "guid": schema.guid.to_string() });
        if self.query().flag("fetchMaxId") {
            object["maxId"] = self.highest_used_id.into();
        }
        self.present(object, &schema.content, shape)
    }

    pub(super) fn subjects_of(&self, id: SchemaId) -> Result<Reply> {
        let mut last = None;
        let shown = self
            .visible_versions_with_id(id)?
            .filter(|it| self.query().shows(it.is_deleted))
            .map(|it| &*it.subject);
        self.query().list(
            &mut shown
                .filter(|it| last.replace(*it) != Some(*it))
                .map(Value::from),
        )
    }

    pub(super) fn versions_of(&self, id: SchemaId) -> Result<Reply> {
        let shown = self
            .visible_versions_with_id(id)?
            .filter(|it| self.query().shows(it.is_deleted));
        self.query()
            .list(&mut shown.map(|it| json!({ "subject": &*it.subject, "version": it.number })))
    }

    pub(super) fn ids_of(&self, guid: SchemaId) -> Result<Reply> {
        let ids: BTreeSet<_> = self
            .visible_versions_with_id(guid)?
            .map(|it| it.schema.id)
            .collect();
        self.query().list(
            &mut ids
                .into_iter()
                .map(|id| json!({ "context": ".", "id": id })),
        )
    }

    /// Succeeds if the id is in the subject of the query. Without one, the subject is a prefix and
    /// the name of one of the schema's records.
    pub(super) fn validate(&self, id: SchemaId) -> Result<Reply> {
        let first = self.visible_versions_with_id(id)?.next();
        let subjects = match (self.query().text("subject"), first) {
            (None, Some(it)) => {
                let prefix = self.query().text("subjectPrefix").unwrap_or_default();
                self.describe(self.stored_source(&it.schema.content)?)?
                    .record_names
                    .iter()
                    .map(|name| format!("{prefix}{name}"))
                    .collect()
            }
            (subject, _) => Vec::from_iter(subject.map(str::to_owned)),
        };
        let has_id = |it: &Version| {
            [
                SchemaId::Number(it.schema.id),
                SchemaId::Guid(it.schema.guid.into_bytes()),
            ]
            .contains(&id)
        };
        if subjects
            .iter()
            .filter(|it| (self.sees)(it))
            .flat_map(|it| self.registry.versions(it))
            .any(|it| !it.is_deleted && has_id(it))
        {
            return Ok(Reply::json(&json!({})));
        }
        let subject = self
            .query()
            .text("subject")
            .unwrap_or("that is named after its record");
        Err(Code::UnknownSchema.because(format!(
            "Schema {id} is not a version of the subject {subject}."
        )))
    }

    pub(super) fn get_by_metadata(&self) -> Result<Reply> {
        let with_deleted = self.query().flag("deleted");
        self.find(VersionSelector::Latest, with_deleted)?;
        let has_all = |properties: &Value| {
            self.query()
                .all("key")
                .zip(self.query().all("value"))
                .all(|(key, value)| properties[key] == value)
        };
        let found = self.versions(with_deleted).rfind(|it| {
            it.schema
                .content
                .annotations
                .properties()
                .is_some_and(has_all)
        });
        self.show(
            found.ok_or_else(|| Code::UnknownSchema.because("Schema not found."))?,
            Shape::Object,
        )
    }

    pub(super) fn referrers(&self, selector: VersionSelector) -> Result<Reply> {
        let all = self.registry.referrers(self.find(selector, true)?);
        let ids: BTreeSet<_> = all
            .filter(|it| self.query().shows(it.is_deleted) && (self.sees)(&it.subject))
            .map(|it| it.schema.id)
            .collect();
        self.query().list(&mut ids.into_iter().map(Value::from))
    }
}
