//! Parses source text, after rejecting text that would exhaust the parser's stack or memory.

use prost_reflect::prost_types::FileDescriptorProto;

use super::dialect;
use crate::SchemaError;
use crate::limits::{PROTOBUF_NESTING_MAX, SCHEMA_BYTES_MAX, check_name};

pub(super) const NO_EDITIONS: &str = "Protobuf editions are not supported; use proto2 or proto3";

/// The names in the result are still masked: see [`dialect`].
pub(super) fn parse(text: &str) -> Result<FileDescriptorProto, SchemaError> {
    let text = &dialect::adapt(text);
    let code = screen(text).map_err(|(offset, reason)| SchemaError::at(text, offset, &reason))?;
    protox_parse::parse("", &code).map_err(|error| {
        let mut reason = error.to_string();
        dialect::unmask(&mut reason);
        let offset = error.span().map_or(text.len(), |span| span.start);
        SchemaError::at(text, offset, &reason)
    })
}

/// Returns the text with spaces in place of its comments. The parser rejects some valid comments.
fn screen(text: &str) -> Result<String, (usize, String)> {
    let mut code = String::with_capacity(text.len());
    let mut braces = 0_usize;
    let mut angles = 0_usize;
    let mut name_bytes = 0;
    let mut dots = 0;
    let mut copies = OptionCopyCounter::default();
    let mut previous = "";
    while code.len() < text.len() {
        let offset = code.len();
        let token = token(&text[offset..])
            .ok_or_else(|| (offset, "this string or comment is not closed".to_owned()))?;
        if is_blank(token) {
            code.extend(
                token
                    .bytes()
                    .map(|byte| if byte == b'\n' { '\n' } else { ' ' }),
            );
            continue;
        }
        match token {
            "edition" if previous.is_empty() => return Err((offset, NO_EDITIONS.to_owned())),
            "{" => braces += 1,
            "}" => braces = braces.saturating_sub(1),
            "<" => angles += 1,
            ">" => angles = angles.saturating_sub(1),
            _ => {}
        }
        // The parser copies names, and each dot in the name of an option nests a message.
        match token {
            "." => dots += 1,
            "(" | ")" => {}
            _ if token.starts_with(is_word) => name_bytes += token.len(),
            _ => (name_bytes, dots) = (0, 0),
        }
        check_name(name_bytes).map_err(|reason| (offset, reason))?;
        if (braces + angles).max(dots) > PROTOBUF_NESTING_MAX {
            return Err((
                offset,
                format!("the schema exceeds the limit of {PROTOBUF_NESTING_MAX} levels of nesting"),
            ));
        }
        copies.add(previous, token, braces);
        if copies.bytes > SCHEMA_BYTES_MAX {
            let reason = format!(
                "the options of extension ranges exceed the limit of {SCHEMA_BYTES_MAX} bytes"
            );
            return Err((offset, reason));
        }
        code.push_str(token);
        previous = token;
    }
    Ok(code)
}

/// Counts the copies that the parser makes of the options of an `extensions` statement: one for
/// each range after the first.
#[derive(Default)]
struct OptionCopyCounter {
    /// The number of braces around the current statement, if it is such a statement.
    depth: Option<usize>,
    further_ranges: usize,
    in_options: bool,
    bytes: usize,
}

impl OptionCopyCounter {
    fn add(&mut self, previous: &str, token: &str, braces: usize) {
        let Some(depth) = self.depth else {
            let starts_number = token.starts_with(|c: char| c.is_ascii_digit() || c == '-');
            self.depth = (previous == "extensions" && starts_number).then_some(braces);
            return;
        };
        let ends_statement = braces < depth || (braces == depth && token == ";");
        if ends_statement {
            *self = Self {
                bytes: self.bytes,
                ..Self::default()
            };
        } else if self.in_options {
            self.bytes += self.further_ranges * token.len();
        } else {
            self.further_ranges += usize::from(token == ",");
            self.in_options = token == "[";
        }
    }
}

/// Whether the text declares the entry type of a map as a message, as the Java client does.
pub(super) fn spells_entries(mut text: &str) -> bool {
    let mut previous = "";
    while let Some(token) = token(text).filter(|token| !token.is_empty()) {
        if (previous, token) == ("option", "map_entry") {
            return true;
        }
        if !is_blank(token) {
            previous = token;
        }
        text = &text[token.len()..];
    }
    false
}

/// Whether the token is white space or a comment.
pub(super) fn is_blank(token: &str) -> bool {
    matches!(
        token.as_bytes(),
        [b'#' | b' ' | b'\t'..=b'\r', ..] | [b'/', _, ..]
    )
}

/// Whether a name may have this character. Confluent's parser allows hyphens.
pub(super) fn is_in_name(c: char) -> bool {
    is_word(c) || c == '-'
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

pub(super) fn token(text: &str) -> Option<&str> {
    let length = match text.as_bytes() {
        [b'#', ..] | [b'/', b'/', ..] => text.find('\n').unwrap_or(text.len()),
        [b'/', b'*', ..] => text[2..].find("*/")? + 4,
        [quote @ (b'"' | b'\''), rest @ ..] => {
            let mut escaped = false;
            2 + rest
                .iter()
                .take_while(|&&byte| byte != b'\n')
                .position(|byte| {
                    let closes = byte == quote && !escaped;
                    escaped = *byte == b'\\' && !escaped;
                    closes
                })?
        }
        _ if text.starts_with(is_word) => text.find(|c| !is_word(c)).unwrap_or(text.len()),
        _ => text.ceil_char_boundary(1),
    };
    Some(&text[..length])
}
