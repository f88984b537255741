//! Splits a JSON object or array into its members, without rewriting them (pure).
//!
//! A value that is sent as JSON must keep its text: `serde_json::Value` would round long numbers
//! and drop a repeated name.

use anyhow::{Result, anyhow, bail};
use serde::de::IgnoredAny;
use serde_json::Value;

/// The text of one valid JSON value.
#[derive(Clone, Copy, Debug)]
pub struct Raw<'a>(&'a str);

impl<'a> Raw<'a> {
    /// # Errors
    /// `text` is not one JSON value.
    pub fn checked(text: &'a str) -> serde_json::Result<Self> {
        serde_json::from_str(text).map(|IgnoredAny| Self(text.trim_ascii()))
    }

    /// Checks the syntax of `text`, which starts on line `line` of the input.
    pub fn parse(text: &'a [u8], line: usize) -> Result<Self> {
        let Ok(text) = std::str::from_utf8(text) else {
            bail!(
                "line {line}: the text is not UTF-8; save the file as UTF-8, or give binary data \
                 in `value_base64`. If `kcat -J` printed binary records such as Avro, export them \
                 with `ottla consume --json` instead"
            );
        };
        match Self::checked(text) {
            Ok(raw) => Ok(raw),
            Err(error) => {
                let reason = error.to_string();
                let reason = reason.split(" at line ").next().unwrap_or_default();
                let line = line + error.line().saturating_sub(1);
                bail!("line {line}: this is not valid JSON: {reason}")
            }
        }
    }

    pub fn as_bytes(self) -> &'a [u8] {
        self.0.as_bytes()
    }

    pub fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub fn is_string(self) -> bool {
        self.0.starts_with('"')
    }

    /// The names and values of an object in their order, or `None` for another kind of value.
    pub fn members(self) -> Option<impl Iterator<Item = (String, Self)>> {
        let mut parts = split(self.0.strip_prefix('{')?);
        // A name that cannot be decoded is not a known name, so its raw text is good enough.
        let name = |raw: Self| raw.text().unwrap_or_else(|_| raw.0.to_owned());
        Some(std::iter::from_fn(move || {
            Some((name(parts.next()?), parts.next()?))
        }))
    }

    /// The elements of an array, or `None` for another kind of value.
    pub fn elements(self) -> Option<impl Iterator<Item = Self>> {
        self.0.strip_prefix('[').map(split)
    }

    /// The content of a string, or the JSON text of any other value without the white space between
    /// its tokens.
    pub fn text(self) -> Result<String> {
        if self.is_string() {
            return serde_json::from_str(self.0)
                .map_err(|_| anyhow!("a `\\u` escape is half of a surrogate pair"));
        }
        let mut is_in_string = false;
        let mut is_escaped = false;
        let kept = self.0.chars().filter(|&c| {
            is_in_string ^= c == '"' && !is_escaped;
            is_escaped = !is_escaped && c == '\\';
            is_in_string || !c.is_ascii_whitespace()
        });
        Ok(kept.collect())
    }

    /// The JSON text without white space, and without the escapes that its strings do not need.
    /// Numbers keep their digits.
    pub fn compact(self) -> String {
        let mut compact = String::with_capacity(self.0.len());
        let mut rest = self.0;
        loop {
            let (outside, quoted) = rest.split_at(rest.find('"').unwrap_or(rest.len()));
            compact.extend(outside.split_ascii_whitespace());
            let Some((string, after)) = first_value(quoted) else {
                return compact;
            };
            let unescaped = string.0.contains('\\').then(|| string.text());
            match unescaped {
                Some(Ok(text)) => compact.push_str(&Value::String(text).to_string()),
                _ => compact.push_str(string.0),
            }
            rest = after;
        }
    }
}

/// The values that precede the closing bracket in valid JSON. The names of an object count as
/// values.
fn split(mut rest: &str) -> impl Iterator<Item = Raw<'_>> {
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        if rest.starts_with(['}', ']']) {
            return None;
        }
        let (part, after) = first_value(rest)?;
        rest = after;
        Some(part)
    })
}

/// The value with which `text` starts, and what follows it.
fn first_value(text: &str) -> Option<(Raw<'_>, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, after) = text.split_at(values.byte_offset());
    Some((Raw(value), after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_keep_their_digits_their_order_and_repeated_names() {
        let text = br#"{ "b" : {"n": 12345678901234567890123, "s": "a \" b\\", "x": 1.10},
            "a":1e3, "a": [ true , null ], "\u0063": "\u00fc" }"#;
        let members = Raw::parse(text, 1).unwrap().members().unwrap();
        let shown = |(name, raw): (String, Raw<'_>)| format!("{name}={}", raw.text().unwrap());
        assert_eq!(
            members.map(shown).collect::<Vec<_>>(),
            [
                r#"b={"n":12345678901234567890123,"s":"a \" b\\","x":1.10}"#,
                "a=1e3",
                "a=[true,null]",
                "c=\u{fc}"
            ]
        );
    }

    #[test]
    fn compact_text_is_the_same_however_a_client_spaces_and_escapes_it() {
        for (given, expected) in [
            (r#"{ "a" : [1.10, "b c"] }"#, r#"{"a":[1.10,"b c"]}"#),
            (r#""\u00fc\/\" \\""#, "\"\u{fc}/\\\" \\\\\""),
            (r#"[ "\ud800" , 1e3 ]"#, r#"["\ud800",1e3]"#),
            ("12345678901234567890123", "12345678901234567890123"),
        ] {
            assert_eq!(Raw::checked(given).unwrap().compact(), expected);
        }
    }

    #[test]
    fn a_syntax_error_is_named_by_its_line_in_the_input() {
        let error = Raw::parse(b"{\n\"a\":1\n\"b\":2}", 10).unwrap_err();
        assert_eq!(
            error.to_string(),
            "line 12: this is not valid JSON: expected `,` or `}`"
        );
    }
}
