//! Reads the plans, offsets and reports that people save and edit, within a limit on their size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Result, ensure};
use jsonc_parser::ParseOptions;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

/// The limit for a whole file, and for one line of `ottla produce`.
pub(crate) const MIB_MAX: u64 = 256;

/// Reads a file, or the standard input for `-`. A command of the console always gets the input from
/// its page.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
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
pub(crate) fn is_json(text: &str) -> bool {
    let first = text
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !is_remark(line));
    first.is_some_and(|line| line.starts_with('{') || line.starts_with("/*"))
}

/// Parses JSON that may have comments, trailing commas and a code fence.
pub(crate) fn json<T: DeserializeOwned>(text: &str) -> Result<T> {
    let lines = text
        .trim_end_matches('\x1a')
        .lines()
        .flat_map(|line| line.split('\r'));
    let lines: Vec<_> = lines
        .map(|line| if is_remark(line) { "" } else { line })
        .collect();
    // `[1 2]` may be a mistyped 12.
    let options = ParseOptions {
        allow_missing_commas: false,
        ..ParseOptions::default()
    };
    let text = without_line_comments(&lines.join("\n"));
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

/// Reads a whole number that may be written as `1`, `"1"` or `1.0`.
pub(crate) fn whole<'de, D: Deserializer<'de>, T: TryFrom<i64>>(input: D) -> Result<T, D::Error> {
    number(&Value::deserialize(input)?).map_err(D::Error::custom)
}

/// Reads a list of such numbers.
pub(crate) fn wholes<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<i32>, D::Error> {
    let values = Vec::<Value>::deserialize(input)?;
    values
        .iter()
        .map(|value| number(value).map_err(D::Error::custom))
        .collect()
}

fn number<T: TryFrom<i64>>(value: &Value) -> Result<T, String> {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), |text| text.trim().to_owned());
    let number = text.strip_suffix(".0").unwrap_or(&text).parse::<i64>().ok();
    number
        .and_then(|it| it.try_into().ok())
        .ok_or_else(|| format!("{value} is not a whole number, or is too large"))
}
