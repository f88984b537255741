//! Finds the version of a subject that has an offered schema, however the caller has spelled it.
//!
//! The exact text wins, then the canonical text, and then the key, which ignores all that Java's
//! printers lose. So each of two versions with the same key is found by its own text.

use std::cell::OnceCell;
use std::sync::Arc;

use ottla_schema::{Format, SchemaError};

use super::Case;
use crate::annotations::Annotations;
use crate::call::Offer;
use crate::content::{Content, Reference};
use crate::parsing::{Checksums, Likeness, Pair, Source, Spelling};
use crate::reply::{Refusal, Result};
use crate::state::{Stored, Version};

/// A valid offer.
pub(super) struct ValidOffer {
    /// The form in which it would be stored.
    pub(super) content: Content,
    pub(super) flaw: Option<SchemaError>,
    source: Source,
    checksums: Checksums,
}

impl ValidOffer {
    pub(super) fn paired_with(&self, case: &Case<'_>, stored: &Arc<Stored>) -> Result<Pair> {
        Ok(Pair {
            new: self.source.clone(),
            old: case.stored_source(&stored.content)?,
            stored: stored.clone(),
            generation: case.registry.generation,
        })
    }
}

/// How closely a stored schema matches an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    None,
    /// The same key, but some message has other indexes. This is enough for a lookup. It is not
    /// enough for a registration, because the producer goes on to write the indexes of its own
    /// schema.
    Key,
    KeyAndIndexes,
    Text,
}

/// How the references of an offer relate to those of a stored schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum References {
    Equal,
    Reordered,
    /// Java's Avro serializer sends the referenced types inline.
    Inlined,
}

fn sorted(references: &[Reference]) -> Vec<Reference> {
    let mut references = references.to_vec();
    references.sort();
    references.dedup();
    references
}

impl References {
    /// `None` if the two schemas cannot be equal, whatever their texts are.
    fn between(new: &Content, old: &Content) -> Option<Self> {
        if new.format != old.format {
            return None;
        }
        if new.references == old.references {
            return Some(Self::Equal);
        }
        if new.references.is_empty() {
            return (new.format == Format::Avro).then_some(Self::Inlined);
        }
        (sorted(&new.references) == sorted(&old.references)).then_some(Self::Reordered)
    }
}

fn classify_match(likeness: Likeness, references: References, normalizes: bool) -> Match {
    let has_same_text = match references {
        References::Inlined => likeness.spelling >= Spelling::Expanded,
        _ if normalizes => likeness.spelling >= Spelling::Normalized,
        References::Equal => likeness.spelling == Spelling::Canonical,
        References::Reordered => false,
    };
    if has_same_text {
        return Match::Text;
    }
    match (likeness.has_same_key, likeness.has_same_indexes) {
        (true, true) => Match::KeyAndIndexes,
        (true, false) => Match::Key,
        (false, _) => Match::None,
    }
}

/// What a version must have beside the offered schema.
pub(super) struct Wanted<'a> {
    pub(super) annotations: &'a Annotations,
    /// The value of `confluent:version`.
    pub(super) label: Option<&'a str>,
}

/// An offered schema, which is parsed only when that is necessary.
pub(super) struct Candidate<'a> {
    case: &'a Case<'a>,
    offer: &'a Offer,
    /// The offer's content, with numbers in the references to latest versions.
    pub(super) content: Content,
    normalizes: bool,
    valid: OnceCell<Result<ValidOffer>>,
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
            valid: OnceCell::new(),
        }
    }

    fn validate(&self) -> Result<ValidOffer> {
        let source = self.case.offered_source(&self.content)?;
        let description = self.case.describe(source.clone())?;
        let mut content = self.content.clone();
        if self.normalizes {
            content.text = description.normalized.clone();
            content.references = sorted(&content.references);
        } else {
            content.text = description.canonical.clone();
        }
        Ok(ValidOffer {
            content,
            flaw: description.flaw.clone(),
            source,
            checksums: description.checksums,
        })
    }

    pub(super) fn valid(&self) -> Result<&ValidOffer> {
        let valid = self.valid.get_or_init(|| self.validate());
        valid.as_ref().map_err(Refusal::clone)
    }

    /// Compares two schemas without their annotations. The stored text need not be canonical,
    /// because another registry may have printed it.
    pub(super) fn match_with(&self, stored: &Arc<Stored>) -> Match {
        let judged = || {
            let new = self.valid().ok()?;
            if stored.rules_out(self.case.registry.generation, new.checksums) {
                return None;
            }
            let references = References::between(&self.content, &stored.content)?;
            let pair = new.paired_with(self.case, stored).ok()?;
            let cache = &self.case.registry.cache;
            let likeness = self.case.call.notes.likeness(cache, pair, new.checksums)?;
            Some(classify_match(likeness, references, self.normalizes))
        };
        judged().unwrap_or(Match::None)
    }

    /// Whether a version has the wanted annotations, and the offer's id and number if it names
    /// them.
    fn fits(&self, version: &Version, wanted: &Wanted<'_>) -> bool {
        let own = &version.schema.content.annotations;
        let has_label = |label: &str| match own.version() {
            Some(own) => own == label,
            None => label.parse() == Ok(version.number),
        };
        self.offer
            .id
            .is_none_or(|id| id == 0 || id == version.schema.id)
            && self
                .offer
                .version
                .is_none_or(|number| number == version.number)
            && wanted.label.is_none_or(has_label)
            && wanted.annotations.matches(own)
    }

    /// The closest match, if it reaches `least`. Of equally close ones, the earlier of `choices`
    /// wins, and then the newer version.
    pub(super) fn find(
        &self,
        choices: &[Wanted<'_>],
        least: Match,
        with_deleted: bool,
    ) -> Result<Option<&'a Version>> {
        let mut closest = Match::None;
        let mut found = None;
        'search: for wanted in choices {
            let versions = || self.case.versions(with_deleted).rev();
            let with_source = |content: &Content| {
                versions()
                    .find(|it| it.schema.content.has_source_of(content) && self.fits(it, wanted))
            };
            // This also finds a schema of another registry's that ottla cannot parse.
            let identical = with_source(&self.content);
            let with_text = identical
                .filter(|_| !self.normalizes)
                .or_else(|| with_source(&self.valid().ok()?.content))
                .or(identical);
            if with_text.is_some() {
                closest = Match::Text;
                found = with_text;
                break;
            }
            for version in versions().filter(|it| self.fits(it, wanted)) {
                let closeness = self.match_with(&version.schema);
                if closeness > closest {
                    closest = closeness;
                    found = Some(version);
                }
                if closest == Match::Text {
                    break 'search;
                }
            }
        }
        self.case.call.notes.check_complete()?;
        Ok(found.filter(|_| closest >= least))
    }
}

#[cfg(test)]
mod tests {
    use super::References::{Equal, Inlined, Reordered};
    use super::Spelling::{Canonical, Different, Expanded, Normalized};
    use super::*;

    #[test]
    fn a_text_matches_more_closely_than_a_key() {
        // The spelling, the same key, the same indexes, the references, `normalize`, and the
        // verdict.
        for row in [
            (Canonical, true, true, Equal, false, Match::Text),
            (
                Canonical,
                true,
                true,
                Reordered,
                false,
                Match::KeyAndIndexes,
            ),
            (Canonical, true, true, Reordered, true, Match::Text),
            (Normalized, false, false, Equal, false, Match::None),
            (Normalized, false, false, Equal, true, Match::Text),
            (Expanded, false, false, Equal, true, Match::None),
            (Expanded, false, false, Inlined, false, Match::Text),
            (Different, true, true, Inlined, false, Match::KeyAndIndexes),
            (Different, true, false, Equal, true, Match::Key),
            (Different, false, true, Equal, true, Match::None),
        ] {
            let (spelling, has_same_key, has_same_indexes, references, normalizes, verdict) = row;
            let likeness = Likeness {
                spelling,
                has_same_key,
                has_same_indexes,
            };
            assert_eq!(
                classify_match(likeness, references, normalizes),
                verdict,
                "{row:?}"
            );
        }
    }
}
