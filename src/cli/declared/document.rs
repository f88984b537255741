//! A TOML file as a tree in which every value knows its file and line. Pure.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;

use anyhow::{Error, Result, anyhow, ensure};
use toml::de::{DeTable, DeValue};
use toml_parser::lexer::TokenKind;

/// The most that [`weight`] may be. Such a file takes about 300 MiB to parse.
const WEIGHT_MAX: usize = 3_500_000;

#[derive(Clone, Debug)]
pub(super) struct Node {
    /// `FILE:LINE`
    pub(super) place: String,
    /// The key of this value, or of the list that contains it.
    pub(super) key: Rc<str>,
    is_heading: bool,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    /// Numbers and booleans are text too, so quotes around them make no difference.
    Text(String),
    List(Vec<Node>),
    Table(Vec<Node>),
}

struct Source<'a> {
    file: &'a str,
    text: &'a str,
    line_ends: Vec<usize>,
}

pub(super) fn parse(file: &str, text: &str) -> Result<Node> {
    let text = text
        .trim_matches(['\u{feff}', '\x1a'])
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    let text = without_fence(&text);
    ensure!(
        weight(text) <= WEIGHT_MAX,
        "{file} has too many tables and values for one file: split it into several"
    );
    let source = Source {
        file,
        text,
        line_ends: text.match_indices('\n').map(|(at, _)| at).collect(),
    };
    // The error does not quote the line, which may hold a password by mistake.
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let advice = if source
            .line(at)
            .contains(['\u{a0}', '\u{200b}', '\u{2018}', '\u{201c}', '\u{201d}'])
        {
            "; replace the typographic quotes or special spaces in this line with plain ones"
        } else {
            ""
        };
        anyhow!(
            "{}: this is not valid TOML: {}{advice}",
            source.place(at),
            error.message()
        )
    })?;
    let root = source.node(&"the file".into(), 0, &DeValue::Table(table.into_inner()));
    Ok(Node {
        is_heading: false,
        ..root
    })
}

/// A measure of the memory that the text needs once it is parsed.
fn weight(text: &str) -> usize {
    let tokens = toml_parser::Source::new(text).lex();
    let weights = tokens.map(|token| match token.kind() {
        TokenKind::LeftCurlyBracket | TokenKind::Dot => 16,
        TokenKind::LeftSquareBracket => 6,
        TokenKind::Comma | TokenKind::Equals => 4,
        _ => 1,
    });
    weights.sum()
}

/// Removes a code fence of Markdown around the whole text. The lines keep their numbers.
fn without_fence(text: &str) -> &str {
    let inner = text
        .trim_end()
        .strip_prefix("```")
        .and_then(|it| it.strip_suffix("```"));
    inner.map_or(text, |it| it.trim_start_matches(char::is_alphabetic))
}

impl Source<'_> {
    fn lines_before(&self, at: usize) -> usize {
        self.line_ends.partition_point(|end| *end < at)
    }

    fn place(&self, at: usize) -> String {
        format!("{}:{}", self.file, self.lines_before(at) + 1)
    }

    fn line(&self, at: usize) -> &str {
        let index = self.lines_before(at);
        let start = index
            .checked_sub(1)
            .map_or(0, |before| self.line_ends[before] + 1);
        let end = self
            .line_ends
            .get(index)
            .copied()
            .unwrap_or(self.text.len());
        &self.text[start..end]
    }

    fn node(&self, key: &Rc<str>, at: usize, value: &DeValue<'_>) -> Node {
        let content = match value {
            DeValue::String(text) => Content::Text(text.to_string()),
            DeValue::Integer(number) => Content::Text(number.to_string()),
            DeValue::Float(number) => Content::Text(number.to_string()),
            DeValue::Boolean(flag) => Content::Text(flag.to_string()),
            DeValue::Datetime(time) => Content::Text(time.to_string()),
            DeValue::Array(items) => {
                let nodes = items
                    .iter()
                    .map(|item| self.node(key, item.span().start, item.get_ref()));
                Content::List(nodes.collect())
            }
            DeValue::Table(table) => {
                let nodes = table.iter().map(|(name, item)| {
                    self.node(
                        &Rc::from(&**name.get_ref()),
                        name.span().start,
                        item.get_ref(),
                    )
                });
                Content::Table(nodes.collect())
            }
        };
        Node {
            place: self.place(at),
            key: Rc::clone(key),
            is_heading: self.line(at).trim_start().starts_with('['),
            content,
        }
    }
}

/// Whether two keys differ at most in their case and in the separators between their words.
pub(super) fn is_same_key(one: &str, other: &str) -> bool {
    let plain = |key: &str| key.replace(['-', '_', '.'], "").to_ascii_lowercase();
    plain(one) == plain(other)
}

impl Node {
    pub(super) fn error(&self, message: impl Display) -> Error {
        anyhow!("{}: {message}", self.place)
    }

    /// The error for a wrong value.
    pub(super) fn invalid(&self, expectation: impl Display) -> Error {
        self.error(format!("{}: {expectation}", self.key))
    }

    pub(super) fn text(&self) -> Result<&str> {
        match &self.content {
            Content::Text(text) => Ok(text.as_str()),
            _ => Err(self.invalid("expected a single value")),
        }
    }

    pub(super) fn positive<T: TryFrom<u32>>(&self) -> Result<T> {
        let number = self.text()?.trim().parse::<u32>().ok().filter(|it| *it > 0);
        let number = number.and_then(|it| T::try_from(it).ok());
        number.ok_or_else(|| self.invalid("expected a whole number above 0 that is not too large"))
    }

    pub(super) fn flag(&self) -> Result<bool> {
        let text = self.text()?.to_ascii_lowercase();
        text.parse::<bool>()
            .map_err(|_| self.invalid("expected true or false"))
    }

    /// The items of a list. Any other value counts as a list of one.
    pub(super) fn items(&self) -> &[Self] {
        match &self.content {
            Content::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub(super) fn entries(&self) -> Result<&[Self]> {
        match &self.content {
            Content::Table(entries) => Ok(entries.as_slice()),
            _ => Err(self.invalid(
                "expected a table, with a heading such as [topic.\"NAME\"] in single brackets",
            )),
        }
    }

    /// Removes a table's `absent`, and returns whether it was true.
    pub(super) fn take_absent(&mut self) -> Result<bool> {
        let Content::Table(entries) = &mut self.content else {
            return Ok(false);
        };
        let position = entries.iter().position(|it| is_same_key(&it.key, "absent"));
        position.map_or(Ok(false), |position| entries.remove(position).flag())
    }

    /// The entries of a table that may have only the `known` keys.
    pub(super) fn fields(&self, known: &[&'static str]) -> Result<BTreeMap<&'static str, &Self>> {
        let mut fields = BTreeMap::new();
        for entry in self.entries()? {
            let Some(name) = known.iter().find(|name| is_same_key(name, &entry.key)) else {
                if self.is_heading && self.place == entry.place {
                    return Err(entry.unquoted_name());
                }
                return Err(entry.error(format!(
                    "unknown key {}: expected one of {}",
                    entry.key,
                    known.join(", ")
                )));
            };
            if fields.insert(*name, entry).is_some() {
                return Err(entry.error(format!("{name} is given twice: remove one")));
            }
        }
        Ok(fields)
    }

    /// The values of a table by their full keys, so that `retention.ms` needs no quotes.
    pub(super) fn dotted(&self) -> Result<BTreeMap<String, &Self>> {
        let mut values = BTreeMap::new();
        self.add_dotted("", &mut values)?;
        Ok(values)
    }

    fn add_dotted<'a>(
        &'a self,
        prefix: &str,
        values: &mut BTreeMap<String, &'a Self>,
    ) -> Result<()> {
        for entry in self.entries()? {
            let key = format!("{prefix}{}", entry.key);
            if entry.is_heading {
                return Err(entry.unquoted_name());
            }
            if matches!(entry.content, Content::Table(_)) {
                entry.add_dotted(&format!("{key}."), values)?;
            } else if values.insert(key.clone(), entry).is_some() {
                return Err(entry.error(format!("{key} is given twice: remove one")));
            }
        }
        Ok(())
    }

    fn unquoted_name(&self) -> Error {
        self.error("this heading has too many parts: a name with dots needs quotes, as in [topic.\"shop.orders\"]")
    }
}
