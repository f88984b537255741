//! The grammar of JAAS, as Java's `ConfigFile` reads it.

use std::collections::BTreeMap;

use super::{Module, Options};

/// The modules of a line; `None` if it is malformed. The last semicolon may be missing.
pub(super) fn line(text: &str) -> Option<Vec<Module>> {
    let mut rest = Rest(text);
    let mut modules = Vec::new();
    while !rest.ends_after_blanks() {
        modules.push(rest.module()?);
        while rest.take(';') {}
    }
    Some(modules)
}

/// The modules of each section of a file, or the number of the line at which it is malformed.
pub(super) fn sections(text: &str) -> Result<BTreeMap<String, Vec<Module>>, usize> {
    let mut rest = Rest(text);
    let mut sections = BTreeMap::new();
    while !rest.ends_after_blanks() {
        let section = rest.section();
        // A second section of the same name would hide users.
        if section.is_none_or(|(name, modules)| sections.insert(name, modules).is_some()) {
            let read = &text[..text.len() - rest.0.len()];
            return Err(read.matches('\n').count() + 1);
        }
    }
    Ok(sections)
}

/// The text that has not been read yet.
struct Rest<'a>(&'a str);

impl Rest<'_> {
    fn section(&mut self) -> Option<(String, Vec<Module>)> {
        let name = self.word(&['{'])?;
        self.take('{').then_some(())?;
        let mut modules = Vec::new();
        while !self.take('}') {
            modules.push(self.module()?);
            self.take(';').then_some(())?;
        }
        self.take(';');
        Some((name, modules))
    }

    fn module(&mut self) -> Option<Module> {
        let class = self.word(&[])?;
        let _flag = self.word(&[])?;
        let mut options = Options::new();
        while !self.ends_after_blanks() && !self.0.starts_with(';') {
            let name = self.word(&[])?;
            self.take('=').then_some(())?;
            options.insert(name, self.word(&[])?);
        }
        Some(Module { class, options })
    }

    /// Skips whitespace and comments, and returns whether the input has ended. A backslash counts
    /// as whitespace, because it continues a line in the variables of Kafka's images.
    fn ends_after_blanks(&mut self) -> bool {
        loop {
            self.0 = self
                .0
                .trim_start_matches(|c: char| c.is_whitespace() || c == '\\');
            self.0 = if let Some(comment) = self.0.strip_prefix("//") {
                comment.split_once(['\n', '\r']).unwrap_or_default().1
            } else if let Some((_, rest)) =
                self.0.strip_prefix("/*").and_then(|it| it.split_once("*/"))
            {
                rest
            } else {
                return self.0.is_empty();
            };
        }
    }

    fn take(&mut self, sign: char) -> bool {
        !self.ends_after_blanks()
            && self
                .0
                .strip_prefix(sign)
                .inspect(|rest| self.0 = rest)
                .is_some()
    }

    /// Reads a bare word, or a string in single or double quotes with backslash escapes. A bare
    /// word also ends at any of `ends`.
    fn word(&mut self, ends: &[char]) -> Option<String> {
        let Some(quote) = ['"', '\''].into_iter().find(|quote| self.take(*quote)) else {
            let is_end =
                |c: char| c.is_whitespace() || matches!(c, '=' | ';' | '"') || ends.contains(&c);
            let (word, rest) = self.0.split_at(self.0.find(is_end).unwrap_or(self.0.len()));
            self.0 = rest;
            // Refuse typographic quotes, because they would become part of a password.
            let is_word = !word.is_empty() && !word.starts_with(['\u{201c}', '\u{2018}']);
            return is_word.then(|| word.to_owned());
        };
        let mut text = String::new();
        let mut rest = self.0.chars();
        loop {
            text.push(match rest.next()? {
                end if end == quote => break,
                '\\' => match rest.next()? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                },
                other => other,
            });
        }
        self.0 = rest.as_str();
        Some(text)
    }
}
