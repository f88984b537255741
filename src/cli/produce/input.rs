//! Records out of the standard input or files: one per line.
//!
//! - A blocking thread reads; the channel to the sender is bounded, so a slow broker slows the
//!   reading down and memory does not grow.
//! - What has been read is handed over as soon as more would have to be waited for: a line typed at
//!   a terminal goes at once.
//! - The text after the last delimiter is a record too, unless it is empty.
//! - Text is read as people save it: in UTF-16, with a byte-order mark, with the line ends of Windows. With a delimiter of their
//!   own, bytes are taken as they are.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use encoding_rs_io::DecodeReaderBytesBuilder;
use tokio::sync::mpsc;

/// Lines handed over at once, at most.
const CHUNK_LINES_MAX: usize = 4096;
const CHUNK_SIZE_MAX: usize = 256 * 1024;
const CHUNKS_AHEAD: usize = 8;

/// What one line becomes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

/// Where a record ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ends {
    /// At the end of a line of text.
    Line,
    /// At this byte.
    Byte(u8),
}

/// How lines become records.
#[derive(Clone, Debug)]
pub(super) struct Parsing {
    pub(super) ends: Ends,
    /// Splits a line into key and value at its first occurrence.
    pub(super) key_separator: Option<Vec<u8>>,
    /// The key of every record.
    pub(super) fixed_key: Option<Vec<u8>>,
    /// Empty keys and values become null.
    pub(super) is_empty_null: bool,
    /// Lines may be records as `consume --json` prints them. The first one says whether all are.
    pub(super) may_be_json: bool,
}

/// Lines in the order read, and the bytes of input that they took.
pub(super) type Chunk = Result<(Vec<Vec<u8>>, u64)>;

impl Parsing {
    /// A line without the separator has no key.
    pub(super) fn line<'a>(&'a self, line: &'a [u8]) -> Line<'a> {
        let (key, value) = match &self.key_separator {
            Some(separator) => match find(line, separator) {
                Some((key, value)) => (Some(key), value),
                None => (None, line),
            },
            None => (None, line),
        };
        let key = key.or(self.fixed_key.as_deref());
        let wanted = |bytes: &&[u8]| !self.is_empty_null || !bytes.is_empty();
        Line {
            key: key.filter(wanted),
            value: Some(value).filter(wanted),
        }
    }
}

fn find<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let first = *separator.first()?;
    let mut from = 0;
    loop {
        let found = line.get(from..)?.iter().position(|byte| *byte == first)?;
        let start = from + found;
        let (key, rest) = line.split_at_checked(start)?;
        if let Some(value) = rest.strip_prefix(separator) {
            return Some((key, value));
        }
        from = start + 1;
    }
}

/// Starts reading; the channel closes at the end of the input. An error is the last message.
pub(super) fn read(files: Vec<PathBuf>, ends: Ends) -> mpsc::Receiver<Chunk> {
    let (chunks, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let given = crate::embedded::input();
    // Not a task: nothing waits for this thread, so a read that blocks cannot hold up the exit.
    std::thread::spawn(move || {
        let read = match given {
            Some(given) => lines(given.as_slice(), ends, &chunks).context("read the input"),
            None => read_all(&files, ends, &chunks),
        };
        if let Err(error) = read {
            let _ = chunks.blocking_send(Err(error));
        }
    });
    receiver
}

fn read_all(files: &[PathBuf], ends: Ends, chunks: &mpsc::Sender<Chunk>) -> Result<()> {
    if files.is_empty() {
        return lines(io::stdin().lock(), ends, chunks).context("read the standard input");
    }
    for file in files {
        let read = if file == Path::new("-") {
            lines(io::stdin().lock(), ends, chunks)
        } else {
            File::open(file).and_then(|file| lines(file, ends, chunks))
        };
        read.with_context(|| format!("read {}", file.display()))?;
    }
    Ok(())
}

/// Ends quietly when nobody takes the chunks any more.
fn lines(input: impl Read, ends: Ends, chunks: &mpsc::Sender<Chunk>) -> io::Result<()> {
    let mut input = BufReader::with_capacity(128 * 1024, input);
    if ends == Ends::Line && begins_with_a_mark(&mut input)? {
        // Without a mark of UTF-16 it passes bytes on.
        let text = DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .strip_bom(true)
            .build(input);
        return records(
            &mut BufReader::with_capacity(128 * 1024, text),
            ends,
            chunks,
        );
    }
    records(&mut input, ends, chunks)
}

/// Whether there may be a byte-order mark. It looks at one byte only: waiting for more would hold up a short line that is typed.
fn begins_with_a_mark(input: &mut impl BufRead) -> io::Result<bool> {
    let first = input.fill_buf()?.first();
    Ok(matches!(first, Some(0xef | 0xfe | 0xff)))
}

/// Whether every other byte of a line is zero, as in ASCII text that was saved in UTF-16.
fn is_utf16(line: &[u8]) -> bool {
    let (pairs, _) = line.as_chunks::<2>();
    let is_little = |[first, second]: &[u8; 2]| *first > 0 && *second == 0;
    let is_big = |[first, second]: &[u8; 2]| *first == 0 && *second > 0;
    pairs.len() > 1 && (pairs.iter().all(is_little) || pairs.iter().all(is_big))
}

fn records<R: Read>(
    input: &mut BufReader<R>,
    ends: Ends,
    chunks: &mpsc::Sender<Chunk>,
) -> io::Result<()> {
    let delimiter = match ends {
        Ends::Line => b'\n',
        Ends::Byte(byte) => byte,
    };
    let mut chunk = Vec::new();
    let mut size: usize = 0;
    let mut is_first = true;
    loop {
        let mut line = Vec::new();
        let read = input.read_until(delimiter, &mut line)?;
        size += read;
        if line.last() == Some(&delimiter) {
            line.pop();
            if ends == Ends::Line && line.last() == Some(&b'\r') {
                line.pop();
            }
        }
        if read > 0 {
            if is_first && ends == Ends::Line && is_utf16(&line) {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "this looks like UTF-16 without a byte-order mark: convert it (iconv -f UTF-16LE -t UTF-8), or name a \
                     delimiter (-D) to take bytes as they are",
                ));
            }
            is_first = false;
            chunk.push(line);
        }
        let would_wait = input.buffer().is_empty();
        let is_full = chunk.len() >= CHUNK_LINES_MAX || size >= CHUNK_SIZE_MAX;
        if (would_wait || is_full) && !chunk.is_empty() {
            let bytes = u64::try_from(size).unwrap_or(u64::MAX);
            let handed = chunks.blocking_send(Ok((std::mem::take(&mut chunk), bytes)));
            size = 0;
            if handed.is_err() {
                return Ok(());
            }
        }
        if read == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsing() -> Parsing {
        Parsing {
            ends: Ends::Line,
            key_separator: Some(b"::".to_vec()),
            fixed_key: None,
            is_empty_null: false,
            may_be_json: false,
        }
    }

    fn line<'a>(key: Option<&'a str>, value: Option<&'a str>) -> Line<'a> {
        Line {
            key: key.map(str::as_bytes),
            value: value.map(str::as_bytes),
        }
    }

    #[test]
    fn the_first_separator_splits_key_and_value() {
        let parsing = parsing();
        assert_eq!(parsing.line(b"k::v::w"), line(Some("k"), Some("v::w")));
        assert_eq!(parsing.line(b"k:v::w"), line(Some("k:v"), Some("w")));
        assert_eq!(parsing.line(b"::v"), line(Some(""), Some("v")));
        assert_eq!(parsing.line(b"k::"), line(Some("k"), Some("")));
        assert_eq!(
            parsing.line(b"no separator:"),
            line(None, Some("no separator:"))
        );
    }

    #[test]
    fn empty_parts_become_null_when_asked() {
        let parsing = Parsing {
            is_empty_null: true,
            ..parsing()
        };
        assert_eq!(parsing.line(b"k::"), line(Some("k"), None));
        assert_eq!(parsing.line(b"::v"), line(None, Some("v")));
    }

    /// A file of PowerShell became one record of each line's halves.
    #[test]
    fn utf16_without_a_mark_is_told_and_not_guessed() {
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let text: Vec<u8> = "id;1\nid;2\n".encode_utf16().flat_map(bytes).collect();
            let (sender, mut receiver) = mpsc::channel(100);
            let refused = lines(&*text, Ends::Line, &sender).unwrap_err();
            assert!(refused.to_string().contains("iconv"));
            assert!(receiver.try_recv().is_err(), "nothing was handed over");
            assert!(lines(&*text, Ends::Byte(b'\n'), &sender).is_ok());
        }
        assert!(!is_utf16(b"a\0") && !is_utf16(b"\0\0\0\0") && !is_utf16(b"ab\0c"));
    }

    #[test]
    fn a_fixed_key_is_every_records_key() {
        let parsing = Parsing {
            key_separator: None,
            fixed_key: Some(b"k".to_vec()),
            ..parsing()
        };
        assert_eq!(parsing.line(b"a::b"), line(Some("k"), Some("a::b")));
    }

    fn all_lines(text: &[u8]) -> Vec<Vec<u8>> {
        all_records(text, Ends::Line)
    }

    fn all_records(text: &[u8], ends: Ends) -> Vec<Vec<u8>> {
        let (sender, mut receiver) = mpsc::channel(100);
        lines(text, ends, &sender).unwrap();
        drop(sender);
        let mut all = Vec::new();
        while let Some(chunk) = receiver.blocking_recv() {
            all.extend(chunk.unwrap().0);
        }
        all
    }

    #[test]
    fn the_last_line_needs_no_delimiter_and_empty_lines_count() {
        assert_eq!(all_lines(b"a\n\nb"), [&b"a"[..], b"", b"b"]);
        assert_eq!(all_lines(b""), Vec::<Vec<u8>>::new());
    }

    /// Notepad, spreadsheets and PowerShell save text in these ways.
    #[test]
    fn text_is_read_however_it_was_saved() {
        let text = "k:Z\u{fc}rich\r\nl:b\r\n";
        let utf16 = |swap: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}"
                .encode_utf16()
                .chain(text.encode_utf16())
                .flat_map(swap)
                .collect()
        };
        for saved in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(
                all_lines(&saved),
                ["k:Z\u{fc}rich".as_bytes(), b"l:b"],
                "{saved:?}"
            );
        }
        let bytes = b"\xff\xfea\r\n";
        assert_eq!(all_records(bytes, Ends::Byte(b'\n')), [b"\xff\xfea\r"]);
    }
}
