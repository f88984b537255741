//! The text of a properties file, in sections that each begin with a comment.

use std::fmt::{self, Write as _};

#[derive(Default)]
pub(super) struct Properties(Vec<Line>);

enum Line {
    Comment(String),
    Setting(String, String),
}

impl Properties {
    pub(super) fn section(&mut self, comment: &str) {
        self.0.push(Line::Comment(comment.to_owned()));
    }

    /// Adds a setting, or replaces its value in place.
    pub(super) fn set(&mut self, key: &str, value: impl fmt::Display) {
        let setting = Line::Setting(key.to_owned(), value.to_string());
        match self
            .0
            .iter_mut()
            .find(|it| matches!(it, Line::Setting(known, _) if known == key))
        {
            Some(line) => *line = setting,
            None => self.0.push(setting),
        }
    }

    pub(super) fn settings(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().filter_map(|line| match line {
            Line::Comment(_) => None,
            Line::Setting(key, value) => Some((key.clone(), value.clone())),
        })
    }
}

impl fmt::Display for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, line) in self.0.iter().enumerate() {
            match line {
                Line::Comment(text) if index == 0 => writeln!(f, "# {text}")?,
                Line::Comment(text) => writeln!(f, "\n# {text}")?,
                Line::Setting(key, value) => writeln!(f, "{key}={}", Escaped(value))?,
            }
        }
        Ok(())
    }
}

/// Java reads a properties file as Latin-1, so everything beyond ASCII is escaped.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, character) in self.0.chars().enumerate() {
            match character {
                '\\' => f.write_str(r"\\")?,
                '\n' => f.write_str(r"\n")?,
                ' ' if index == 0 => f.write_str(r"\ ")?,
                // The library that reads properties for ottla refuses escaped surrogates.
                ' '..='~' | '\u{10000}'.. => f.write_char(character)?,
                _ => write!(f, r"\u{:04x}", u32::from(character))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_is_read_back_unchanged() {
        let mut properties = Properties::default();
        properties.section("A comment");
        properties.set("key", " a\\b\r\nc=#\u{e9}\u{20ac}\u{1f511}\\");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, properties.to_string()).unwrap();
        assert_eq!(
            ottla_config::source::file::read(file.path()).unwrap(),
            properties.settings().collect::<Vec<_>>()
        );
    }
}
