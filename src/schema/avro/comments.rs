//! Java's Avro parser allows `//` and `/* */` comments, and many `.avsc` files start with a licence
//! in one.

use std::borrow::Cow;

use crate::digits::string_length;

/// Replaces each comment with spaces, so that errors keep their line and column. An unclosed
/// comment stays, and is invalid JSON.
pub(super) fn blank(text: &str) -> Cow<'_, str> {
    let mut blanked = String::new();
    let mut copied = 0;
    let mut position = 0;
    while let Some(skipped) = text[position..].find(['"', '/']) {
        position += skipped;
        let rest = &text[position..];
        if rest.starts_with('"') {
            position += string_length(rest.as_bytes());
            continue;
        }
        let Some(length) = comment_length(rest) else {
            break;
        };
        blanked.push_str(&text[copied..position]);
        let spaces = rest[..length].chars();
        blanked.extend(spaces.map(|c| if c == '\n' { c } else { ' ' }));
        position += length;
        copied = position;
    }
    if copied == 0 {
        return text.into();
    }
    (blanked + &text[copied..]).into()
}

fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find(['\n', '\r']).unwrap_or(text.len()));
    }
    Some(text.strip_prefix("/*")?.find("*/")? + "/**/".len())
}
