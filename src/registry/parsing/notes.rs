//! What is known about the schemas of one call, and which questions are still open.

use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use super::source::Address;
use super::{Cache, Checksums, Conflicts, Description, Direction, Likeness, Source, Work};
use crate::reply::{Code, Refusal, Result};
use crate::state::Stored;

/// An offered schema and a stored one.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) new: Source,
    pub(crate) old: Source,
    /// The schema of which `old` is the source.
    pub(crate) stored: Arc<Stored>,
    /// The registry's generation when the references of `old` were looked up.
    pub(crate) generation: u64,
}

#[derive(Debug)]
pub(super) enum Question {
    Description(Source),
    Serialized(Source),
    /// The checksums are those of the offered schema.
    Likeness(Pair, Checksums),
    Conflicts(Pair, Direction),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Description(Address),
    Serialized(Address),
    Likeness(Address, Address),
    Conflicts(Address, Address, Direction),
}

impl Question {
    pub(super) fn key(&self) -> Key {
        match self {
            Self::Description(source) => Key::Description(source.address()),
            Self::Serialized(source) => Key::Serialized(source.address()),
            Self::Likeness(pair, _) => Key::Likeness(pair.new.address(), pair.old.address()),
            Self::Conflicts(pair, direction) => {
                Key::Conflicts(pair.new.address(), pair.old.address(), *direction)
            }
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Finding {
    Description(Arc<Description>),
    Serialized(Option<Arc<str>>),
    Likeness(Likeness),
    Conflicts(Conflicts),
}

#[derive(Debug, Default)]
pub(super) struct Sheet {
    /// Each question is kept, so that no other text gets the addresses in its key.
    pub(super) answered: BTreeMap<Key, (Question, Result<Finding>)>,
    /// All of these are of one kind.
    open: VecDeque<Question>,
    /// The cache of the registry that asked.
    cache: Option<Arc<Cache>>,
}

#[derive(Debug, Default)]
pub(crate) struct Notes(Arc<Mutex<Sheet>>);

/// Stands for the answer of a call that has open questions.
fn undecided() -> Refusal {
    Code::Unavailable
        .because("The registry has not parsed the schemas of this call yet: try again.")
}

impl Notes {
    fn find(&self, cache: &Arc<Cache>, question: Question) -> Option<Result<Finding>> {
        let mut sheet = self.0.lock();
        if let Some((_, finding)) = sheet.answered.get(&question.key()) {
            return Some(finding.clone());
        }
        // A question of another kind may become needless once the open ones are answered.
        let first = sheet.open.front();
        if first.is_none_or(|it| discriminant(it) == discriminant(&question)) {
            sheet.open.push_back(question);
            sheet.cache = Some(cache.clone());
        }
        None
    }

    /// # Errors
    /// The schema is invalid, or the question is open.
    pub(crate) fn description(
        &self,
        cache: &Arc<Cache>,
        source: Source,
    ) -> Result<Arc<Description>> {
        match self
            .find(cache, Question::Description(source))
            .transpose()?
        {
            Some(Finding::Description(it)) => Ok(it),
            _ => Err(undecided()),
        }
    }

    /// # Errors
    /// The schema is invalid, or the question is open.
    pub(crate) fn serialized(
        &self,
        cache: &Arc<Cache>,
        source: Source,
    ) -> Result<Option<Arc<str>>> {
        match self.find(cache, Question::Serialized(source)).transpose()? {
            Some(Finding::Serialized(it)) => Ok(it),
            _ => Err(undecided()),
        }
    }

    /// `None` if the stored schema is invalid, or while the question is open.
    pub(crate) fn likeness(
        &self,
        cache: &Arc<Cache>,
        pair: Pair,
        checksums: Checksums,
    ) -> Option<Likeness> {
        match self.find(cache, Question::Likeness(pair, checksums)) {
            Some(Ok(Finding::Likeness(it))) => Some(it),
            _ => None,
        }
    }

    /// `None` while the question is open.
    ///
    /// # Errors
    /// The stored schema is invalid.
    pub(crate) fn conflicts(
        &self,
        cache: &Arc<Cache>,
        pair: Pair,
        direction: Direction,
    ) -> Result<Option<Conflicts>> {
        match self
            .find(cache, Question::Conflicts(pair, direction))
            .transpose()?
        {
            Some(Finding::Conflicts(it)) => Ok(Some(it)),
            _ => Ok(None),
        }
    }

    /// # Errors
    /// Some questions are open, so whatever was decided since the first of them must be discarded.
    pub(crate) fn check_complete(&self) -> Result<()> {
        if self.0.lock().open.is_empty() {
            return Ok(());
        }
        Err(undecided())
    }

    pub(crate) fn take_work(&self) -> Option<Work> {
        let mut sheet = self.0.lock();
        Some(Work {
            cache: sheet.cache.take()?,
            questions: std::mem::take(&mut sheet.open),
            sheet: self.0.clone(),
        })
    }
}
