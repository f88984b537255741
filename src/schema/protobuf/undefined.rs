//! Prints options that have no definition. Their text ignores white space, separators, escapes and
//! the order of names.

use prost_reflect::prost_types::UninterpretedOption;

use super::dialect::LIST;
use super::literal::{quoted, unescape};
use super::source::{is_in_name, token};

/// Returns `name = value` for each option.
pub(super) fn assignments(options: &[&UninterpretedOption]) -> Result<Vec<String>, String> {
    let mut named = Vec::new();
    for option in options {
        let name = name(option);
        let value =
            value(option).ok_or_else(|| format!("the value of the option {name} is malformed"))?;
        named.push((name, vec![value]));
    }
    let mut lines = Vec::new();
    for (name, values) in by_name(named) {
        lines.extend(values.iter().map(|value| format!("{name} = {value}")));
    }
    Ok(lines)
}

/// Sorts by name, and joins the values of one name in their order.
fn by_name(mut named: Vec<(String, Vec<String>)>) -> Vec<(String, Vec<String>)> {
    named.sort_by(|a, b| a.0.cmp(&b.0));
    named.dedup_by(|later, earlier| {
        let is_same = later.0 == earlier.0;
        if is_same {
            earlier.1.append(&mut later.1);
        }
        is_same
    });
    named
}

fn name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| {
        if part.is_extension {
            format!("({})", part.name_part)
        } else {
            part.name_part.clone()
        }
    });
    parts.collect::<Vec<_>>().join(".")
}

fn value(option: &UninterpretedOption) -> Option<String> {
    if let Some(text) = &option.aggregate_value {
        let mut tokens = Tokens(text);
        if tokens.skip(LIST) {
            tokens.skip(":");
            return Some(format!("[{}]", tokens.values()?.join(", ")));
        }
        return tokens.message("");
    }
    (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|it| it.to_string()))
        .or_else(|| option.negative_int_value.map(|it| it.to_string()))
        .or_else(|| option.double_value.map(|it| format!("{it:?}")))
        .or_else(|| option.string_value.as_deref().map(string))
}

fn string(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| format!("\"{}\"", bytes.escape_ascii()), quoted)
}

/// The rest of a value in braces. The parser has put one space between its tokens, and double
/// quotes around its strings.
struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    /// Empty at the end.
    fn peek(&self) -> &'a str {
        let text = self.0;
        let string = token(text).filter(|_| text.starts_with('"'));
        string.unwrap_or_else(|| text.split_once(' ').map_or(text, |(first, _)| first))
    }

    fn take(&mut self) -> &'a str {
        let first = self.peek();
        self.0 = self.0[first.len()..].trim_start();
        first
    }

    fn skip(&mut self, expected: &str) -> bool {
        let is_next = self.peek() == expected;
        if is_next {
            self.take();
        }
        is_next
    }

    fn message(&mut self, close: &str) -> Option<String> {
        let mut fields = Vec::new();
        while !self.skip(close) {
            let name = if self.skip("[") {
                format!("[{}]", self.word().filter(|_| self.skip("]"))?)
            } else {
                self.word()?
            };
            self.skip(":");
            fields.push((name, self.values()?));
            while self.skip(",") || self.skip(";") {}
        }
        let fields = by_name(fields)
            .into_iter()
            .map(|(name, values)| match &values[..] {
                [value] => format!("{name}: {value}"),
                _ => format!("{name}: [{}]", values.join(", ")),
            });
        Some(format!("{{ {} }}", fields.collect::<Vec<_>>().join(", ")))
    }

    /// One value, or those of a list.
    fn values(&mut self) -> Option<Vec<String>> {
        if !self.skip("[") {
            return Some(vec![self.value()?]);
        }
        let mut values = Vec::new();
        while !self.skip("]") {
            values.push(self.value()?);
            self.skip(",");
        }
        Some(values)
    }

    fn value(&mut self) -> Option<String> {
        for (open, close) in [("{", "}"), ("<", ">")] {
            if self.skip(open) {
                return self.message(close);
            }
        }
        if !self.0.starts_with('"') {
            let sign = if self.skip("-") { "-" } else { "" };
            return Some(format!("{sign}{}", self.word()?));
        }
        let mut bytes = Vec::new();
        while self.0.starts_with('"') {
            bytes.extend(unescape(self.take().strip_prefix('"')?.strip_suffix('"')?)?);
        }
        Some(string(&bytes))
    }

    /// A number, or a name with its dots and slashes.
    fn word(&mut self) -> Option<String> {
        let mut word = String::new();
        loop {
            word.push_str(Some(self.take()).filter(|it| it.starts_with(is_in_name))?);
            if !matches!(self.peek(), "." | "/") {
                return Some(word);
            }
            word.push_str(self.take());
        }
    }
}
