//! The regular expressions of a schema. They are compiled on first use, because most are never
//! needed.

use std::collections::HashMap;

use ottla_platform::sync::Mutex;
use regex::{Regex, RegexBuilder};

const PATTERNS_MAX: usize = 200;
const PATTERN_BYTES_MAX: usize = 4000;
const COMPILED_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(super) struct Patterns(Mutex<HashMap<String, Option<Regex>>>);

impl Patterns {
    pub(super) fn is_match(&self, pattern: &str, text: &str) -> Result<bool, String> {
        let mut compiled = self.0.lock();
        if compiled.len() < PATTERNS_MAX && !compiled.contains_key(pattern) {
            compiled.insert(pattern.to_owned(), compile(pattern));
        }
        match compiled.get(pattern) {
            Some(Some(regex)) => Ok(regex.is_match(text)),
            Some(None) => Err(format!(
                "the pattern {pattern:?} is invalid, is too large, or uses look-around or backreferences, which are not supported"
            )),
            None => Err(format!(
                "the schema exceeds the limit of {PATTERNS_MAX} patterns"
            )),
        }
    }
}

fn compile(pattern: &str) -> Option<Regex> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return None;
    }
    // In JSON Schema these classes cover only ASCII.
    let classes = [
        (r"\\", r"\x5c"),
        (r"\d", "[0-9]"),
        (r"\D", "[^0-9]"),
        (r"\w", "[[:word:]]"),
        (r"\W", "[[:^word:]]"),
    ];
    let pattern = classes
        .iter()
        .fold(pattern.to_owned(), |pattern, (from, to)| {
            pattern.replace(from, to)
        });
    RegexBuilder::new(&pattern)
        .nest_limit(40)
        .size_limit(COMPILED_BYTES_MAX)
        .dfa_size_limit(COMPILED_BYTES_MAX / 4)
        .build()
        .ok()
}
