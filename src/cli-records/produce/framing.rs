//! Finds the JSON objects in a stream of lines (pure).
//!
//! A line may hold one object or several, an object may span many lines, and the objects may be the
//! elements of an array. This file finds where an object ends, and `object` checks its syntax.

use anyhow::{Result, bail};

use super::json::Fields;

/// The separators allowed between objects: white space, commas, the separator of RFC 7464, the DOS
/// end-of-file mark, the byte-order mark of an appended file, and Unicode's line ends.
const GAPS: [&str; 11] = [
    " ", "\t", "\r", "\n", ",", "\x1e", "\x1a", "\u{feff}", "\u{85}", "\u{2028}", "\u{2029}",
];
/// Outside of an object, the rest of a line is skipped after the start of a comment or a code fence
/// of Markdown.
const REMARKS: [&str; 3] = ["//", "# ", "```"];
/// An object that spans lines is held in memory until it ends.
const OPEN_MIB_MAX: usize = 64;
/// How much of a line an error quotes.
const QUOTED_CHARS_MAX: usize = 30;

/// The text of one object.
#[derive(Debug)]
pub(super) struct Frame {
    /// The line on which it starts.
    pub(super) line: usize,
    pub(super) text: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct Framer {
    line: usize,
    /// The line on which the open array starts.
    array: Option<usize>,
    object: Option<Open>,
}

/// An object whose end has not been read yet.
#[derive(Debug)]
struct Open {
    frame: Frame,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The last byte that was not white space.
    last: u8,
}

impl Framer {
    /// A framer whose first line follows `line` other lines.
    pub(super) fn after(line: usize) -> Self {
        Self {
            line,
            ..Self::default()
        }
    }

    /// Whether an object or an array is incomplete.
    pub(super) fn is_open(&self) -> bool {
        self.object.is_some() || self.array.is_some()
    }

    /// Takes a line that holds one valid object and nothing else, and returns that with the line's
    /// number. Most lines are of this kind, and need no search for the object's end.
    pub(super) fn whole_line<'a>(&mut self, text: &'a [u8]) -> Option<(Fields<'a>, usize)> {
        let is_enclosed = matches!(text, [b'{', .., b'}']);
        if self.object.is_some() || !is_enclosed || text.contains(&b'\r') {
            return None;
        }
        let object = Fields::of_text(str::from_utf8(text).ok()?)?;
        self.line += 1;
        Some((object, self.line))
    }

    /// Adds the objects that end in `text` to `frames`. A carriage return in `text` ends a line
    /// too.
    pub(super) fn feed(&mut self, text: &[u8], frames: &mut Vec<Frame>) -> Result<()> {
        let mut lines = text.split(|byte| *byte == b'\r');
        lines.try_for_each(|line| self.feed_line(line, frames))
    }

    /// Fails if the input ends inside an object or an array.
    pub(super) fn finish(&self) -> Result<()> {
        let object = self.object.as_ref().map(|open| ("object", open.frame.line));
        match object.or_else(|| self.array.map(|line| ("array", line))) {
            Some((what, line)) => {
                bail!("line {line}: the input ends before the {what} that starts here is closed")
            }
            None => Ok(()),
        }
    }

    fn feed_line(&mut self, mut rest: &[u8], frames: &mut Vec<Frame>) -> Result<()> {
        self.line += 1;
        while !rest.is_empty() {
            let Some(open) = &mut self.object else {
                rest = self.between(rest)?;
                continue;
            };
            rest = open.take(rest)?;
            if open.depth == 0 {
                frames.extend(self.object.take().map(|open| open.frame));
            }
        }
        if let Some(open) = &mut self.object {
            if open.is_in_string {
                bail!(
                    "line {}: a string is not closed on this line; write a line break inside a string as \\n",
                    self.line
                );
            }
            if open.frame.text.len() > OPEN_MIB_MAX << 20 {
                bail!(
                    "line {}: the object that starts here is larger than {OPEN_MIB_MAX} MiB; write each record as an object of its own",
                    open.frame.line
                );
            }
            open.frame.text.push(b'\n');
        }
        Ok(())
    }

    /// Reads one token outside of any object, and returns what follows it.
    fn between<'a>(&mut self, text: &'a [u8]) -> Result<&'a [u8]> {
        debug_assert!(self.object.is_none());
        match (text, self.array) {
            ([b'{', rest @ ..], _) => {
                self.object = Some(Open::new(self.line));
                Ok(rest)
            }
            ([b'[', rest @ ..], None) => {
                self.array = Some(self.line);
                Ok(rest)
            }
            ([b']', rest @ ..], Some(_)) => {
                self.array = None;
                Ok(rest)
            }
            _ if is_blank(text) => Ok(&[]),
            _ => {
                let mut gaps = GAPS.iter();
                if let Some(rest) = gaps.find_map(|gap| text.strip_prefix(gap.as_bytes())) {
                    return Ok(rest);
                }
                let found = String::from_utf8_lossy(text);
                let found: String = found.chars().take(QUOTED_CHARS_MAX).collect();
                bail!(
                    "line {}: expected a JSON object, but found `{found}`",
                    self.line
                )
            }
        }
    }
}

/// Whether a line holds nothing but white space or a remark.
pub(super) fn is_blank(line: &[u8]) -> bool {
    let line = line.trim_ascii_start();
    line.is_empty()
        || REMARKS
            .iter()
            .any(|start| line.starts_with(start.as_bytes()))
}

impl Open {
    fn new(line: usize) -> Self {
        let text = b"{".to_vec();
        Self {
            frame: Frame { line, text },
            depth: 1,
            is_in_string: false,
            is_escaped: false,
            last: b'{',
        }
    }

    /// Consumes bytes up to the end of the object, and returns the rest.
    fn take<'a>(&mut self, text: &'a [u8]) -> Result<&'a [u8]> {
        debug_assert!(self.depth > 0);
        let mut count = 0;
        for &byte in text {
            count += 1;
            if self.is_in_string {
                self.is_in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                continue;
            }
            match byte {
                b'"' => self.is_in_string = true,
                // Without this check, a line that lacks its last brace would swallow the rest of
                // the input.
                b'{' if !matches!(self.last, b':' | b',' | b'[') => bail!(
                    "line {}: the object that starts here lacks a `}}` or a comma before the next `{{`",
                    self.frame.line
                ),
                b'{' => self.depth += 1,
                b'}' => self.depth -= 1,
                _ => {}
            }
            if !byte.is_ascii_whitespace() {
                self.last = byte;
            }
            if self.depth == 0 {
                break;
            }
        }
        let (taken, rest) = text.split_at(count);
        self.frame.text.extend_from_slice(taken);
        Ok(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(text: &str) -> Result<Vec<(usize, String)>> {
        let mut framer = Framer::default();
        let mut frames = Vec::new();
        for line in text.lines() {
            framer.feed(line.as_bytes(), &mut frames)?;
        }
        framer.finish()?;
        let shown = |frame: Frame| (frame.line, String::from_utf8(frame.text).unwrap());
        Ok(frames.into_iter().map(shown).collect())
    }

    #[test]
    fn braces_and_quotes_in_strings_end_nothing() {
        let object = r#"{"a":"}\"{","b":"\\","c":[{}]}"#;
        let found = frames(&format!("\n[{object},\r{{\n}}]")).unwrap();
        assert_eq!(found, [(2, object.to_owned()), (3, "{\n}".to_owned())]);
    }

    #[test]
    fn what_is_not_closed_is_named_by_its_first_line() {
        for (text, expected) in [
            ("{}\n{\"a\":1\n{}\n", "line 2: the object that starts here"),
            ("{}\n{\"a\":\n", "line 2: the input ends before the object"),
            ("[\n{},\n", "line 1: the input ends before the array"),
            ("{}\n{\"a\":\"b\nc\"}", "line 2: a string is not closed"),
            ("{}\r{}\r]", "line 3: expected a JSON object, but found `]`"),
        ] {
            let error = frames(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
    }
}
