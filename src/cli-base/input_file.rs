//! Reads the plans, offsets and reports that people save and edit, within a limit on their size.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Result, ensure};
use jsonc_parser::ParseOptions;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer};

/// A plan for 200 000 partitions has about half of this.
const MIB_MAX: u64 = 32;
/// The most names of unknown keys that are remembered.
const UNKNOWN_KEYS_MAX: usize = 100;

/// Reads a file, or the standard input for `-`. A command of the console always gets the input from
/// its page.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    if let Some(given) = crate::embedded::input() {
        return Ok(given);
    }
    let input: Box<dyn Read> = if path.as_os_str() == "-" {
        Box::new(io::stdin().lock())
    } else {
        Box::new(File::open(path)?)
    };
    let mut input = input.take(MIB_MAX << 20);
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    ensure!(
        input.limit() > 0,
        "the input is too large: the limit is {MIB_MAX} MiB; check that you named the right file"
    );
    Ok(bytes)
}

/// Whether a line holds a comment or a code fence of Markdown, and nothing else.
fn is_remark(line: &str) -> bool {
    ["#", "//", "```"]
        .iter()
        .any(|start| line.trim_start().starts_with(start))
}

/// Whether the text begins with a JSON object, apart from comments.
pub fn is_json(text: &str) -> bool {
    let first = text
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !is_remark(line));
    first.is_some_and(|line| line.starts_with('{') || line.starts_with("/*"))
}

/// Parses JSON that may have comments, trailing commas and a code fence.
pub fn json<T: DeserializeOwned>(text: &str) -> Result<T> {
    let lines = text
        .trim_end_matches('\x1a')
        .lines()
        .flat_map(|line| line.split('\r'));
    let kept: String = lines
        .flat_map(|line| [if is_remark(line) { "" } else { line }, "\n"])
        .collect();
    // `[1 2]` may be a mistyped 12.
    let options = ParseOptions {
        allow_missing_commas: false,
        ..ParseOptions::default()
    };
    let text = without_line_comments(&kept);
    drop(kept);
    ensure!(
        !text.trim().is_empty(),
        "it is empty or has only comments; check the command that wrote it"
    );
    Ok(jsonc_parser::parse_to_serde_value(&text, &options)?)
}

/// Removes the comments that run to the end of a line, because the parser does not support those
/// that start with `#`.
fn without_line_comments(mut text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    while let Some(first) = text.chars().next() {
        let is_comment = first == '#' || text.starts_with("//");
        let length = if is_comment {
            text.find('\n')
        } else if let Some(rest) = text.strip_prefix("/*") {
            rest.find("*/").map(|at| at + "/**/".len())
        } else if let Some(rest) = text.strip_prefix(['"', '\'']) {
            let mut is_escaped = false;
            let end = rest.find(|c| {
                let closes = c == first && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                closes
            });
            end.map(|at| at + "''".len())
        } else {
            Some(first.len_utf8())
        };
        let (token, rest) = text.split_at(length.unwrap_or(text.len()));
        if !is_comment {
            kept.push_str(token);
        }
        text = rest;
    }
    kept
}

/// A value, and the names of the keys that its type does not know. Their contents take no memory.
pub struct WithUnknownKeys<T>(pub T, pub BTreeSet<String>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for WithUnknownKeys<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let mut unknown = BTreeSet::new();
        let value = serde_ignored::deserialize(input, |path| {
            if let serde_ignored::Path::Map { key, .. } = path
                && unknown.len() < UNKNOWN_KEYS_MAX
            {
                unknown.insert(key);
            }
        })?;
        Ok(Self(value, unknown))
    }
}

/// Reads a whole number that may be written as `1`, `"1"` or `1.0`.
pub fn whole<'de, D: Deserializer<'de>, T: TryFrom<i64>>(input: D) -> Result<T, D::Error> {
    let text = input.deserialize_any(AsText)?;
    let digits = text.trim();
    let number = digits.strip_suffix(".0").unwrap_or(digits).parse::<i64>();
    let number = number.ok().and_then(|it| it.try_into().ok());
    number.ok_or_else(|| {
        de::Error::custom(format!("{text:.40} is not a whole number, or is too large"))
    })
}

/// Reads a list of such numbers.
pub fn wholes<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<i32>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Whole(#[serde(deserialize_with = "whole")] i32);

    let numbers = Vec::<Whole>::deserialize(input)?;
    Ok(numbers.into_iter().map(|it| it.0).collect())
}

/// Takes a number or a string as text, and refuses a list or an object without reading it.
struct AsText;

impl Visitor<'_> for AsText {
    type Value = String;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a whole number")
    }

    fn visit_i64<E>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_u64<E>(self, number: u64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_f64<E>(self, number: f64) -> Result<String, E> {
        Ok(format!("{number:?}"))
    }

    fn visit_str<E>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }
}
