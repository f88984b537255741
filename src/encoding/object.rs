//! Splits a JSON object or array into its members, without rewriting them (pure).
//!
//! A value that is sent as JSON must keep its text: `serde_json::Value` would round long numbers
//! and drop a repeated name.

use std::borrow::Cow;

use anyhow::{Result, anyhow, bail};
use serde::de::IgnoredAny;
use serde_json::Value;

/// `ottla consume --json` prints up to this many.
const USUAL_MEMBER_COUNT: usize = 11;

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

    pub fn as_str(self) -> &'a str {
        self.0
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
    pub fn members(self) -> Option<impl Iterator<Item = (Cow<'a, str>, Self)>> {
        let mut rest = after_token(self.0, '{')?;
        Some(std::iter::from_fn(move || {
            let (name, value, after) = first_member(rest)?;
            rest = after_token(after, ',').unwrap_or_default();
            Some((name, value))
        }))
    }

    /// The elements of an array, or `None` for another kind of value.
    pub fn elements(self) -> Option<impl Iterator<Item = Self>> {
        let mut rest = after_token(self.0, '[')?;
        Some(std::iter::from_fn(move || {
            let (element, after) = first_value(rest)?;
            rest = after_token(after, ',').unwrap_or_default();
            Some(element)
        }))
    }

    /// The content of a string, or the JSON text of any other value without the white space between
    /// its tokens.
    pub fn text(self) -> Result<Cow<'a, str>> {
        if let Some(content) = self.0.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
            if !content.contains('\\') {
                return Ok(content.into());
            }
            let unescaped = serde_json::from_str(self.0).map(Cow::Owned);
            return unescaped.map_err(|_| anyhow!("a `\\u` escape is half of a surrogate pair"));
        }
        if !self.0.starts_with(['{', '[']) {
            return Ok(self.0.into());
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
                Some(Ok(text)) => compact.push_str(&Value::from(text).to_string()),
                _ => compact.push_str(string.0),
            }
            rest = after;
        }
    }
}

/// What `convert` makes of each name and value, or `None` unless `text` is exactly one valid object. This
/// checks and splits the text in one pass.
pub fn members_of<'a, T>(
    text: &'a str,
    mut convert: impl FnMut(Cow<'a, str>, Raw<'a>) -> T,
) -> Option<Vec<T>> {
    let mut members = Vec::with_capacity(USUAL_MEMBER_COUNT);
    let mut rest = after_token(text, '{')?;
    loop {
        if let Some(end) = after_token(rest, '}') {
            return end.is_empty().then_some(members);
        }
        if !members.is_empty() {
            rest = after_token(rest, ',')?;
        }
        let (name, value, after) = first_member(rest)?;
        members.push(convert(name, value));
        rest = after;
    }
}

/// The name and the value with which `text` starts, and what follows them.
fn first_member(text: &str) -> Option<(Cow<'_, str>, Raw<'_>, &str)> {
    let (name, after_name) = first_value(text).filter(|(name, _)| name.is_string())?;
    let (value, after) = first_value(after_token(after_name, ':')?)?;
    // A name that cannot be decoded is not a known name, so its raw text is good enough.
    Some((name.text().unwrap_or(Cow::Borrowed(name.0)), value, after))
}

/// What follows `token` and the white space around it, if `text` starts with them.
fn after_token(text: &str, token: char) -> Option<&str> {
    without_space(text).strip_prefix(token).map(without_space)
}

fn without_space(text: &str) -> &str {
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
    &text[text.bytes().take_while(is_space).count()..]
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
        let shown =
            |(name, raw): (Cow<'_, str>, Raw<'_>)| format!("{name}={}", raw.text().unwrap());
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

    /// The splitter must accept exactly the objects that serde accepts.
    #[test]
    fn every_small_change_of_an_object_is_judged_as_serde_judges_it() {
        let object = r#"{ "a":1, "b" :[true,{}],"c":"\"","d":null}"#;
        for at in 0..=object.len() {
            let (start, end) = object.split_at(at);
            for inserted in [
                "", " ", ",", ":", "{", "}", "[", "]", "\"", "1", "x", "\x0c", "\n",
            ] {
                for text in [end, end.get(1..).unwrap_or_default(), ""]
                    .map(|end| format!("{start}{inserted}{end}"))
                {
                    let is_object =
                        serde_json::from_str::<Value>(&text).is_ok_and(|it| it.is_object());
                    assert_eq!(members_of(&text, |_, _| ()).is_some(), is_object, "{text}");
                }
            }
        }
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
