//! Reads the lines of the standard input or of files, and passes them to the decoder.
//!
//! - A dedicated thread does the blocking reads. The channel to the sender is bounded, so a slow
//!   broker slows the reading down and memory does not grow.
//! - Lines are passed on as soon as the next read would block, so a line typed at a terminal is
//!   sent immediately.
//! - The text after the last delimiter is a record too, unless it is empty.
//! - Text may be in UTF-16, and may have a byte-order mark or Windows line ends. With a custom
//!   delimiter, the bytes are used unchanged.
//! - Files that may hold JSON are read twice, so that a bad line stops the command before anything
//!   is sent.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use tokio::sync::mpsc;

use super::decoder::{Decoded, Decoder, Decoding, Format};

const LINE_MIB_MAX: u64 = 256;
/// The maximum number of lines in one chunk.
const CHUNK_LINES_MAX: usize = 4096;
const CHUNK_SIZE_MAX: usize = 256 * 1024;
const CHUNKS_AHEAD: usize = 8;

/// The key and the value of one line.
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
}

/// A part of the input.
pub(super) struct Chunk {
    pub(super) decoded: Decoded,
    /// The number of input bytes consumed.
    pub(super) bytes: u64,
}

/// Receives chunks, and fails once the sender has stopped.
type Sink<'a> = dyn FnMut(Chunk) -> Result<()> + 'a;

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
pub(super) fn read(
    files: Vec<PathBuf>,
    ends: Ends,
    decoding: Decoding,
) -> mpsc::Receiver<Result<Arc<Chunk>>> {
    let (chunks, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let given = ottla_cli_base::embedded::input();
    // Use a thread rather than a task. Nothing joins this thread, so a blocked read cannot delay
    // the exit.
    std::thread::spawn(move || {
        // This thread frees the chunks too. The sender would have to wait for the lock of this thread's
        // heap, for every key and value.
        let mut lent = Vec::new();
        let sink = &mut |chunk: Chunk| {
            let chunk = Arc::new(chunk);
            lent.retain(|it| Arc::strong_count(it) > 1);
            lent.push(chunk.clone());
            let sent = chunks.blocking_send(Ok(chunk));
            sent.ok().context("the sender has stopped")
        };
        let read = match given {
            Some(given) => lines(given.as_slice(), ends, &mut Decoder::new(decoding), sink)
                .context("cannot read the input"),
            None => {
                check(&files, ends, &decoding).and_then(|()| read_all(&files, ends, decoding, sink))
            }
        };
        if let Err(error) = read {
            let _ = chunks.blocking_send(Err(error));
        }
    });
    receiver
}

/// Decodes the files without sending anything, if they can be read again afterwards.
fn check(files: &[PathBuf], ends: Ends, decoding: &Decoding) -> Result<()> {
    let is_regular = |file: &PathBuf| file != Path::new("-") && file.is_file();
    let cannot_fail = decoding.format == Some(Format::Text) && decoding.schemas.is_none();
    if cannot_fail || files.is_empty() || !files.iter().all(is_regular) {
        return Ok(());
    }
    read_all(files, ends, decoding.clone(), &mut |_| Ok(()))
}

fn read_all(files: &[PathBuf], ends: Ends, decoding: Decoding, sink: &mut Sink<'_>) -> Result<()> {
    let decoder = &mut Decoder::new(decoding);
    if files.is_empty() {
        return lines(io::stdin().lock(), ends, decoder, sink)
            .context("cannot read the standard input");
    }
    for file in files {
        let read = if file == Path::new("-") {
            lines(io::stdin().lock(), ends, decoder, sink)
        } else {
            let opened = File::open(file).map_err(Into::into);
            opened.and_then(|file| lines(file, ends, decoder, sink))
        };
        read.with_context(|| format!("cannot read {}", file.display()))?;
    }
    Ok(())
}

fn lines(input: impl Read, ends: Ends, decoder: &mut Decoder, sink: &mut Sink<'_>) -> Result<()> {
    let mut input = BufReader::with_capacity(128 * 1024, input);
    if ends != Ends::Line {
        return records(&mut input, ends, decoder, sink);
    }
    // Inspect only the bytes that have arrived, because waiting for more would delay a short typed
    // line.
    let start = input.fill_buf()?;
    let encoding = if decoder.may_be_json() {
        encoding_of_json(start)?
    } else {
        None
    };
    let may_have_mark = matches!(start.first(), Some(0xef | 0xfe | 0xff));
    if encoding.is_none() && !may_have_mark {
        return records(&mut input, ends, decoder, sink);
    }
    // Unless the input is UTF-16, this passes the bytes through.
    let text = DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    let mut text = BufReader::with_capacity(128 * 1024, text);
    records(&mut text, ends, decoder, sink)
}

/// JSON starts with a bracket, which gives away UTF-16 even without a byte-order mark.
fn encoding_of_json(start: &[u8]) -> Result<Option<&'static Encoding>> {
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            bail!("this is UTF-32: convert it (iconv -f UTF-32 -t UTF-8)")
        }
        [b'{' | b'[', 0, 1..=0x7f, 0, ..] => Ok(Some(UTF_16LE)),
        [0, b'{' | b'[', 0, 1..=0x7f, ..] => Ok(Some(UTF_16BE)),
        _ => Ok(None),
    }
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
    decoder: &mut Decoder,
    sink: &mut Sink<'_>,
) -> Result<()> {
    let delimiter = match ends {
        Ends::Line => b'\n',
        Ends::Byte(byte) => byte,
    };
    let mut size: usize = 0;
    let mut is_first = true;
    let mut line = Vec::new();
    loop {
        line.clear();
        line.shrink_to(CHUNK_SIZE_MAX);
        let mut limited = input.by_ref().take(LINE_MIB_MAX << 20);
        let read = limited.read_until(delimiter, &mut line)?;
        if limited.limit() == 0 {
            bail!(
                "a line is too large for a record: the limit is {LINE_MIB_MAX} MiB. Put each record on \
                 a line of its own (`jq -c '.[]'` splits a JSON array), or name the delimiter with \
                 -D"
            );
        }
        size += read;
        if line.last() == Some(&delimiter) {
            line.pop();
            if ends == Ends::Line && line.last() == Some(&b'\r') {
                line.pop();
            }
        }
        if read == 0 {
            decoder.finish()?;
        } else if is_first && ends == Ends::Line && is_utf16(&line) {
            bail!(
                "this looks like UTF-16 without a byte-order mark: convert it (iconv -f UTF-16LE -t UTF-8), or name a \
                 delimiter (-D) to take bytes as they are"
            );
        } else {
            is_first = false;
            decoder.line(&line)?;
        }
        // Inside a JSON value, wait for the rest of it, which may turn out to be invalid.
        let would_wait = input.buffer().is_empty() && !decoder.is_inside_value();
        let count = decoder.entry_count();
        if count > 0 && (would_wait || count >= CHUNK_LINES_MAX || size >= CHUNK_SIZE_MAX) {
            sink(Chunk {
                decoded: decoder.take(),
                bytes: u64::try_from(std::mem::take(&mut size)).unwrap_or(u64::MAX),
            })?;
        }
        if read == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::decoder::Entry;

    fn parsing() -> Parsing {
        Parsing {
            ends: Ends::Line,
            key_separator: Some(b"::".to_vec()),
            fixed_key: None,
            is_empty_null: false,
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

    /// Read as bytes, a UTF-16 file from PowerShell would be split into records in the middle of
    /// its line ends.
    #[test]
    fn utf16_without_a_mark_is_told_and_not_guessed() {
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let text: Vec<u8> = "id;1\nid;2\n".encode_utf16().flat_map(bytes).collect();
            let sink = &mut |_| panic!("nothing is handed over");
            let refused = lines(&*text, Ends::Line, &mut text_decoder(), sink).unwrap_err();
            assert!(refused.to_string().contains("iconv"));
            assert!(!all_records(&text, Ends::Byte(b'\n')).is_empty());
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

    fn text_decoder() -> Decoder {
        Decoder::new(Decoding {
            format: Some(Format::Text),
            ..Decoding::default()
        })
    }

    fn all_records(text: &[u8], ends: Ends) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        let sink = &mut |chunk: Chunk| {
            all.extend(chunk.decoded.entries);
            Ok(())
        };
        lines(text, ends, &mut text_decoder(), sink).unwrap();
        let line = |entry| match entry {
            Entry::Text(line) => line,
            Entry::Record(record) => panic!("{record:?}"),
        };
        all.into_iter().map(line).collect()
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
