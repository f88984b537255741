//! Rewrites a pattern of RE2, which Kafka uses, for the stricter syntax of the `regex` crate. Pure.
//!
//! RE2 takes these as plain characters: a brace that begins no count, and a bracket or a misplaced
//! hyphen within a class. It also has octal escapes, and allows more names for groups. An invalid
//! pattern stays invalid.

use std::fmt::Write as _;

/// No name of a class is longer. The limit keeps the translation linear.
const NAME_LENGTH_MAX: usize = 64;

pub(super) fn translate(text: &str) -> String {
    let mut translation = Translation {
        rest: text,
        done: String::with_capacity(text.len()),
    };
    translation.pattern();
    translation.done
}

struct Translation<'a> {
    rest: &'a str,
    done: String,
}

impl Translation<'_> {
    fn pattern(&mut self) {
        while let Some(next) = self.take() {
            match next {
                '\\' => self.escape(),
                '[' => self.class(),
                '{' if !begins_with_count(self.rest) => self.literal(next),
                '(' => self.group(),
                _ => self.done.push(next),
            }
        }
    }

    /// Drops a group's name, which nothing uses.
    fn group(&mut self) {
        let named = self.rest.strip_prefix("?P<");
        let named = named.or_else(|| self.rest.strip_prefix("?<"));
        let is_in_name = |it: char| it.is_ascii_alphanumeric() || it == '_';
        let named = named.filter(|it| it.starts_with(is_in_name));
        if let Some(rest) = named.and_then(|it| it.trim_start_matches(is_in_name).strip_prefix('>'))
        {
            self.rest = rest;
        }
        self.done.push('(');
    }

    fn class(&mut self) {
        self.done.push('[');
        self.copy("^");
        let mut is_first = true;
        while !self.rest.is_empty() && (is_first || !self.copy("]")) {
            is_first = false;
            if self.rest.starts_with("[:") && self.copy_through(":]") {
                continue;
            }
            let is_class = self.begins_with_class_escape();
            self.class_character();
            let is_range = !is_class && !self.rest.starts_with("-]") && self.copy("-");
            if is_range {
                self.class_character();
            }
        }
    }

    fn begins_with_class_escape(&self) -> bool {
        let escaped = self.rest.strip_prefix('\\');
        escaped.is_some_and(|it| it.starts_with(['d', 'D', 's', 'S', 'w', 'W', 'p', 'P']))
    }

    fn class_character(&mut self) {
        match self.take() {
            Some('\\') => self.escape(),
            Some(character) => self.literal(character),
            None => {}
        }
    }

    /// Translates what follows a backslash.
    fn escape(&mut self) {
        let digits = self.rest.bytes().take(3);
        let count = digits.take_while(|it| (b'0'..=b'7').contains(it)).count();
        // A single digit other than 0 would be a back-reference.
        if count > 1 || self.rest.starts_with('0') {
            let (digits, rest) = self.rest.split_at(count);
            let code = digits
                .bytes()
                .fold(0, |code, it| code * 8 + u32::from(it - b'0'));
            let _ = write!(self.done, r"\x{{{code:x}}}");
            self.rest = rest;
            return;
        }
        for (negated, opposite) in [("p{^", r"\P{"), ("P{^", r"\p{")] {
            if let Some(rest) = self.rest.strip_prefix(negated) {
                self.rest = rest;
                self.done.push_str(opposite);
                self.copy_through("}");
                return;
            }
        }
        match self.take() {
            Some(character) if character.is_ascii_punctuation() => self.literal(character),
            escaped => {
                self.done.push('\\');
                self.done.extend(escaped);
                self.copy_argument_of(escaped);
            }
        }
    }

    fn copy_argument_of(&mut self, escaped: Option<char>) {
        let length = match escaped {
            Some('p' | 'P') => 1,
            Some('x') => 2,
            _ => return,
        };
        if self.rest.starts_with('{') {
            self.copy_through("}");
            return;
        }
        for _ in 0..length {
            let next = self.take();
            self.done.extend(next);
        }
    }

    fn literal(&mut self, character: char) {
        self.done
            .push_str(&regex::escape(character.encode_utf8(&mut [0; 4])));
    }

    fn take(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let next = characters.next();
        self.rest = characters.as_str();
        next
    }

    /// Copies `text` if it comes next.
    fn copy(&mut self, text: &str) -> bool {
        self.rest.starts_with(text) && self.copy_through(text)
    }

    /// Copies everything up to and including `end`, if that comes soon.
    fn copy_through(&mut self, end: &str) -> bool {
        let mut starts = self.rest.char_indices().take(NAME_LENGTH_MAX);
        let Some((at, _)) = starts.find(|(at, _)| self.rest[*at..].starts_with(end)) else {
            return false;
        };
        let (copied, rest) = self.rest.split_at(at + end.len());
        self.done.push_str(copied);
        self.rest = rest;
        true
    }
}

/// Whether `text`, which follows a brace, begins with `N}`, `N,}` or `N,M}`.
fn begins_with_count(text: &str) -> bool {
    let is_digit = |it: char| it.is_ascii_digit();
    let after = text.trim_start_matches(is_digit);
    let end = after
        .strip_prefix(',')
        .map_or(after, |it| it.trim_start_matches(is_digit));
    after.len() < text.len() && end.starts_with('}')
}
