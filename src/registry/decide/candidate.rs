//! Finds the version of a subject that has an offered schema, however the caller has spelled it.

use std::cell::OnceCell;

use ottla_schema::Schema;

use super::Case;
use crate::annotations::Annotations;
use crate::call::Offer;
use crate::content::Content;
use crate::reply::{Refusal, Result};
use crate::state::{Stored, Version};

/// A parsed schema, and its content in the form in which equal schemas have equal texts.
pub(super) struct Parsed {
    pub(super) content: Content,
    pub(super) schema: Schema,
    expanded: Option<String>,
    /// All spellings of a schema have the same checksum.
    checksum: u32,
}

/// An offered schema, which is parsed only when that is necessary.
pub(super) struct Candidate<'a> {
    case: &'a Case<'a>,
    offer: &'a Offer,
    /// The offer's content, with numbers in the references to latest versions.
    content: Content,
    normalizes: bool,
    parsed: OnceCell<Result<Parsed>>,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(case: &'a Case<'a>, offer: &'a Offer) -> Self {
        let mut content = offer.content.clone();
        for reference in &mut content.references {
            if reference.version == -1 && (case.sees)(&reference.subject) {
                let mut versions = case.registry.versions(&reference.subject).iter();
                reference.version = versions
                    .rfind(|it| !it.is_deleted)
                    .map_or(-1, |it| it.number);
            }
        }
        Self {
            case,
            offer,
            content,
            normalizes: case.query().flag("normalize") || case.config("normalize") == true,
            parsed: OnceCell::new(),
        }
    }

    fn reprint(&self, content: &Content, schema: Schema) -> Parsed {
        let mut content = content.clone();
        if self.normalizes {
            content.text = schema.normalized();
            content.references.sort();
            content.references.dedup();
        } else {
            schema.canonical().clone_into(&mut content.text);
        }
        let (expanded, sum) = (schema.expanded(), |text: &str| {
            crc32fast::hash(text.as_bytes())
        });
        Parsed {
            checksum: expanded
                .as_deref()
                .map_or_else(|| sum(&schema.normalized()), sum),
            content,
            schema,
            expanded,
        }
    }

    pub(super) fn parsed(&self) -> Result<&Parsed> {
        let parse = || Ok(self.reprint(&self.content, self.case.parse_offered(&self.content)?));
        self.parsed
            .get_or_init(parse)
            .as_ref()
            .map_err(Refusal::clone)
    }

    /// Compares two schemas without their annotations. Another registry prints a schema differently, and Java's Avro serializer
    /// sends the referenced types inline.
    pub(super) fn is_spelling_of(&self, stored: &Stored) -> bool {
        let Ok(new) = self.parsed() else { return false };
        if stored.checksum.get().is_some_and(|it| *it != new.checksum) {
            return false;
        }
        self.case.parse_stored(&stored.content).is_ok_and(|schema| {
            let old = self.reprint(&stored.content, schema);
            stored.checksum.get_or_init(|| old.checksum);
            if new.content.references.is_empty() && !old.content.references.is_empty() {
                new.expanded.is_some() && new.expanded == old.expanded
            } else {
                old.content.has_source_of(&new.content)
            }
        })
    }

    /// The newest version with this schema and these annotations, and with the offer's id and number if it names them.
    /// `label` is the `confluent:version` that the version must have.
    pub(super) fn find(
        &self,
        annotations: &Annotations,
        label: Option<&str>,
        with_deleted: bool,
    ) -> Option<&'a Version> {
        let fits = |it: &&Version| {
            let own = &it.schema.content.annotations;
            self.offer.id.is_none_or(|id| id == 0 || id == it.schema.id)
                && self.offer.version.is_none_or(|number| number == it.number)
                && label.is_none_or(|label| {
                    own.version()
                        .map_or_else(|| label.parse() == Ok(it.number), |own| own == label)
                })
                && annotations.matches(own)
        };
        let versions = || self.case.versions(with_deleted);
        let with_source = |content: &Content| {
            versions().rfind(|it| it.schema.content.has_source_of(content) && fits(it))
        };
        // This also finds a schema of another registry's that ottla cannot parse.
        let identical = with_source(&self.content);
        identical
            .filter(|_| !self.normalizes)
            .or_else(|| with_source(&self.parsed().ok()?.content))
            .or(identical)
            .or_else(|| versions().rfind(|it| fits(it) && self.is_spelling_of(&it.schema)))
    }
}
