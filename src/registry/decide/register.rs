//! The calls that send a schema: to look it up, to check its compatibility, or to register it.

use ottla_schema::id::SchemaId;
use serde_json::json;
use uuid::Uuid;

use super::candidate::{Candidate, Match, Wanted};
use super::{Case, Decision};
use crate::annotations::Annotations;
use crate::call::{Offer, Shape, VersionSelector};
use crate::content::Content;
use crate::entry::{Entry, Registration};
use crate::parsing::{Conflicts, Direction};
use crate::reply::{Code, Refusal, Reply, Result, invalid};
use crate::state::Version;

fn not_permitted(message: String) -> Refusal {
    Code::NotPermitted.because(message)
}

fn reasons(conflicts: &Conflicts, number: i32) -> Vec<String> {
    let backward = conflicts.backward.iter();
    let backward =
        backward.map(|it| format!("the new schema cannot read records of version {number}: {it}"));
    let forward = conflicts.forward.iter();
    let forward =
        forward.map(|it| format!("version {number} cannot read records of the new schema: {it}"));
    backward.chain(forward).collect()
}

impl Case<'_> {
    /// A version without metadata or rules keeps those of the latest one. Clients encrypt fields by
    /// these rules.
    fn inherited_annotations(&self, own: &Annotations) -> Annotations {
        let mut all = own.clone();
        if let Some(latest) = self.versions(false).next_back() {
            all.inherit(&latest.schema.content.annotations);
        }
        all
    }

    pub(super) fn look_up(&self, offer: &Offer) -> Result<Reply> {
        let with_deleted = self.query().flag("deleted");
        self.find(VersionSelector::Latest, with_deleted)?;
        let new = Candidate::new(self, offer);
        let own = &offer.content.annotations;
        let inherited = self.inherited_annotations(own);
        let choices = [own, &inherited].map(|annotations| Wanted {
            annotations,
            label: own.version(),
        });
        if let Some(found) = new.find(&choices, Match::Key, with_deleted)? {
            return self.show(found, Shape::Object);
        }
        new.valid()?;
        Err(Code::UnknownSchema.because("Schema not found."))
    }

    pub(super) fn check(&self, selector: Option<VersionSelector>, offer: &Offer) -> Result<Reply> {
        let earlier: Vec<_> = match selector {
            None => self.versions(false).collect(),
            Some(VersionSelector::Latest) => self.versions(false).next_back().into_iter().collect(),
            Some(selector) => vec![
                self.find(selector, false)
                    .map_err(|it| Code::UnknownVersion.because(it.message))?,
            ],
        };
        self.check_supported()?;
        let is_verbose = self.query().flag("verbose");
        let new = Candidate::new(self, offer);
        let reasons = match self.check_usable(&new) {
            Ok(()) => self.incompatibilities(&new, &earlier)?,
            Err(refusal) if is_verbose && refusal.code == Code::InvalidSchema => {
                vec![refusal.message]
            }
            Err(refusal) => return Err(refusal),
        };
        let mut answer = json!({ "is_compatible": reasons.is_empty() });
        if is_verbose {
            answer["messages"] = reasons.into();
        }
        Ok(Reply::json(&answer))
    }

    /// The reasons for the newest of the `earlier` versions that conflicts with `new` at the
    /// subject's level.
    fn incompatibilities(&self, new: &Candidate<'_>, earlier: &[&Version]) -> Result<Vec<String>> {
        let level = self.level();
        let count = match level {
            "NONE" => 0,
            _ if level.ends_with("_TRANSITIVE") => usize::MAX,
            _ => 1,
        };
        let direction = match level {
            _ if level.starts_with("BACKWARD") => Direction::Backward,
            _ if level.starts_with("FORWARD") => Direction::Forward,
            _ => Direction::Full,
        };
        let notes = &self.call.notes;
        let mut found = Vec::new();
        for Version { number, schema, .. } in earlier.iter().rev().take(count) {
            let pair = new.valid()?.paired_with(self, schema);
            found = match pair.and_then(|it| notes.conflicts(&self.registry.cache, it, direction)) {
                Ok(Some(conflicts)) => reasons(&conflicts, *number),
                // The other versions are asked about in the same round.
                Ok(None) => continue,
                Err(refusal) => vec![format!(
                    "version {number} cannot be compared, so only the level NONE admits a new version ({})",
                    refusal.message
                )],
            };
            if !found.is_empty() {
                break;
            }
        }
        notes.check_complete()?;
        Ok(found)
    }

    pub(super) fn register(&self, offer: &Offer) -> Result<Decision> {
        let new = Candidate::new(self, offer);
        let own = &offer.content.annotations;
        let inherited = self.inherited_annotations(own);
        let is_import = self.mode() == "IMPORT";
        let next = self
            .versions(true)
            .next_back()
            .map_or(Some(1), |it| it.number.checked_add(1));
        let mut choices = vec![Wanted {
            annotations: own,
            label: own.version(),
        }];
        if !is_import {
            choices.push(Wanted {
                annotations: &inherited,
                // The next number asks for a new version. Any other gets replaced, so a repeated
                // call must match without it.
                label: own.version().filter(|it| it.parse().ok() == next),
            });
        }
        // Every producer registers its schema when it starts, so this has to succeed in a read-only
        // registry too.
        if let Some(known) = new.find(&choices, Match::KeyAndIndexes, false)? {
            return self.show(known, Shape::Object).map(Decision::from);
        }
        let mut content = self.storable_content(&new)?;
        self.check_writable()?;
        self.check_room()?;
        let number = offer.version.or(next).ok_or_else(|| {
            not_permitted(
                "The subject has used up its version numbers: use another subject.".to_owned(),
            )
        })?;
        let registration = if is_import {
            self.import(offer, &new, number)?
        } else {
            if new.valid().is_ok() {
                self.check_usable(&new)?;
            }
            self.check_successor(offer, &new, next)?;
            content.annotations = inherited;
            content.annotations.renumber(number);
            self.assign(content)?
        };
        let Registration {
            id, guid, content, ..
        } = &registration;
        let heading = json!({ "subject": self.subject(), "version": number, "id": id, "guid": guid.to_string() });
        Ok(Decision {
            reply: self.present(heading, content, Shape::Object)?,
            entries: vec![Entry::Version(
                self.subject().to_owned(),
                number,
                Some(registration),
            )],
        })
    }

    /// The offer in the form in which it is stored. A schema that another registry has accepted can
    /// go into further subjects, even if ottla cannot parse it.
    fn storable_content(&self, new: &Candidate<'_>) -> Result<Content> {
        let refusal = match new.valid() {
            Ok(valid) => return Ok(valid.content.clone()),
            Err(refusal) => refusal,
        };
        self.offered_source(&new.content)?;
        let (_, known) = self.identify(&new.content);
        known.map(|_| new.content.clone()).ok_or(refusal)
    }

    /// Refuses a schema that clients could not compile, unless the registry holds it already.
    fn check_usable(&self, new: &Candidate<'_>) -> Result<()> {
        let valid = new.valid()?;
        let is_held = |content: &Content| {
            let mut versions = self.registry.subjects("").flatten();
            versions.any(|it| it.schema.content.has_source_of(content))
        };
        match &valid.flaw {
            Some(flaw) if !is_held(&new.content) && !is_held(&valid.content) => Err(invalid(flaw)),
            _ => Ok(()),
        }
    }

    fn check_successor(&self, offer: &Offer, new: &Candidate<'_>, next: Option<i32>) -> Result<()> {
        let subject = self.subject();
        if self.call.chooses_id() {
            return Err(not_permitted(format!(
                "Subject {subject} is not in import mode: leave out the id, or set the mode IMPORT."
            )));
        }
        if offer.version.is_some() && offer.version != next {
            return Err(invalid(
                &"its version does not follow the subject's last one: leave out the version",
            ));
        }
        let mut references = new.content.references.iter();
        if let Some(it) = references.find(|it| {
            self.registry
                .version(&it.subject, it.version)
                .is_some_and(|it| it.is_deleted)
        }) {
            return Err(invalid(&format!(
                "the reference '{}' names a deleted version of the subject {}",
                it.name, it.subject
            )));
        }
        self.check_supported()?;
        let reasons = self.incompatibilities(new, &self.versions(false).collect::<Vec<_>>())?;
        if reasons.is_empty() {
            return Ok(());
        }
        // Tools and people search for the beginning of Confluent's message.
        Err(Code::Incompatible.because(format!(
            "Schema being registered is incompatible with an earlier schema for subject \
             \"{subject}\" at the level {}: {}",
            self.level(),
            reasons.join("; ")
        )))
    }

    /// The GUID of a content, and its id if some subject has it.
    fn identify(&self, content: &Content) -> (Uuid, Option<i32>) {
        let mut guid = content.digest();
        while let Some(it) = self
            .registry
            .with_id(SchemaId::Guid(guid.into_bytes()))
            .next()
        {
            if it.schema.content == *content {
                return (
                    guid,
                    Some(it.schema.id).filter(|id| !self.registry.is_ambiguous(*id)),
                );
            }
            guid = Uuid::from_u128(guid.as_u128().wrapping_add(1));
        }
        (guid, None)
    }

    fn assign(&self, content: Content) -> Result<Registration> {
        let (guid, known) = self.identify(&content);
        let id = known.or_else(|| self.highest_used_id.checked_add(1));
        let id = id.ok_or_else(|| {
            not_permitted(
                "The registry has used up its ids: choose a free one in the mode IMPORT."
                    .to_owned(),
            )
        })?;
        Ok(Registration {
            id,
            guid,
            content,
            is_deleted: false,
        })
    }

    /// Takes the caller's id and version without a check of compatibility, unless another schema
    /// has or had them (G2).
    fn import(&self, offer: &Offer, new: &Candidate<'_>, number: i32) -> Result<Registration> {
        let subject = self.subject();
        let content = &new.valid()?.content;
        let id = offer.id.ok_or_else(|| {
            not_permitted(format!(
                "Subject {subject} is in import mode: give the schema's id, or set the mode \
                 READWRITE."
            ))
        })?;
        if self
            .registry
            .version(subject, number)
            .is_some_and(|it| it.schema.id != id)
        {
            return Err(not_permitted(format!(
                "Version {number} of the subject {subject} has another schema: choose another version."
            )));
        }
        let was_another =
            |digest: &Uuid| ![content.digest(), offer.content.digest()].contains(digest);
        let (guid, content) = match self.registry.with_number(id).next() {
            Some(it)
                if it.schema.content.annotations == content.annotations
                    && new.match_with(&it.schema) >= Match::KeyAndIndexes =>
            {
                (it.schema.guid, it.schema.content.clone())
            }
            None if !self.registry.ids.retired.get(&id).is_some_and(was_another) => {
                (self.identify(content).0, content.clone())
            }
            _ => {
                return Err(not_permitted(format!(
                    "Overwrite new schema with id {id} is not permitted: another schema has or had that id, and records may still carry it."
                )));
            }
        };
        Ok(Registration {
            id,
            guid,
            content,
            is_deleted: false,
        })
    }
}
