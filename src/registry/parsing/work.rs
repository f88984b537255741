//! Answers the open questions of a call, one at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use super::notes::{Finding, Question, Sheet};
use super::parsed::Parsed;
use super::{Cache, Pair, Source, Spelling};
use crate::reply::Result;

/// The parsing and comparing that a call needs before it can be decided. Any thread can do it.
#[derive(Debug)]
pub struct Work {
    /// Questions about several versions begin with the newest.
    pub(super) questions: VecDeque<Question>,
    pub(super) sheet: Arc<Mutex<Sheet>>,
    pub(super) cache: Arc<Cache>,
}

impl Work {
    /// Keeps the parsed forms of at most this much text from now on, and of the latest schema in
    /// any case.
    pub fn limit_cache(&self, text_bytes: usize) {
        self.cache.limit_to(text_bytes);
    }

    /// The bytes of text that the next step parses or compares, or `None` if the work is done.
    pub fn next_bytes(&self) -> Option<usize> {
        let unparsed = |source: &Source| match self.cache.get(source) {
            Some(_) => 0,
            None => source.size(),
        };
        let question = self.questions.front()?;
        if self.is_needless(question) {
            return Some(0);
        }
        Some(match question {
            Question::Description(source) => unparsed(source),
            Question::Serialized(source) => match self.cache.get(source) {
                Some(Ok(parsed)) if parsed.is_serialized() => 0,
                _ => source.size(),
            },
            Question::Likeness(pair, _) => unparsed(&pair.new) + unparsed(&pair.old),
            Question::Conflicts(pair, _) => pair.new.size() + pair.old.size(),
        })
    }

    /// Answers the next question, if there is one.
    pub fn step(&mut self) {
        let Some(question) = self.questions.pop_front() else {
            return;
        };
        if self.is_needless(&question) {
            return;
        }
        let finding = self.answer(&question);
        // Older versions probably do not matter after these. If they do, the decision asks again.
        let is_decisive = match &finding {
            Ok(Finding::Likeness(it)) => it.spelling == Spelling::Canonical,
            Ok(Finding::Conflicts(it)) => !it.is_empty(),
            _ => false,
        };
        if is_decisive {
            self.questions.clear();
        }
        let key = question.key();
        self.sheet.lock().answered.insert(key, (question, finding));
    }

    pub(crate) fn finish(mut self) {
        while !self.questions.is_empty() {
            self.step();
        }
    }

    /// Whether the question was asked twice, or another call has ruled the stored schema out
    /// meanwhile.
    fn is_needless(&self, question: &Question) -> bool {
        let is_ruled_out = matches!(question, Question::Likeness(pair, new) if pair.stored.rules_out(pair.generation, *new));
        is_ruled_out || self.sheet.lock().answered.contains_key(&question.key())
    }

    fn answer(&self, question: &Question) -> Result<Finding> {
        let parsed = |source: &Source| self.cache.get_or_parse(source);
        Ok(match question {
            Question::Description(source) => {
                Finding::Description(parsed(source)?.description.clone())
            }
            Question::Serialized(source) => Finding::Serialized(parsed(source)?.serialized()),
            Question::Likeness(pair, _) => {
                let new = parsed(&pair.new)?;
                let old = self.stored(pair)?;
                Finding::Likeness(new.likeness(&old))
            }
            Question::Conflicts(pair, direction) => {
                let new = parsed(&pair.new)?;
                let old = self.stored(pair)?;
                Finding::Conflicts(new.conflicts(&old, *direction))
            }
        })
    }

    fn stored(&self, pair: &Pair) -> Result<Arc<Parsed>> {
        let old = self.cache.get_or_parse(&pair.old)?;
        pair.stored
            .remember(pair.generation, old.description.checksums);
        Ok(old)
    }
}
