//! History files, with one operation per line. Operations are read and written one at a time.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use super::codec::{self, Problem, Spelling};
use super::datum::Datum;
use super::edn::{self, SyntaxError};
use super::{DisorderError, Operation};

/// The format of a history file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `history.edn`, which Jepsen and Elle read.
    Edn,
    /// `history.jsonl`: a JSON object a line.
    JsonLines,
}

impl Format {
    /// The format that the file's extension indicates: `.edn` or `.jsonl`.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()? {
            "edn" => Some(Self::Edn),
            "jsonl" => Some(Self::JsonLines),
            _ => None,
        }
    }
}

/// Why a history could not be read. Retrying gives the same error, except for [`Self::Io`].
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file's extension is not that of a known format.
    #[error("a history is a file `*.edn` or `*.jsonl`")]
    UnknownFormat,
    /// The file could not be opened.
    #[error("open {}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Reading from the file failed.
    #[error("read the history, line {line}")]
    Io {
        /// The number of the line that was being read.
        line: u64,
        /// The operating system's error.
        source: io::Error,
    },
    /// The line is not EDN.
    #[error("line {line} is not EDN")]
    Edn {
        /// The line number.
        line: u64,
        /// What is wrong with it.
        source: SyntaxError,
    },
    /// The line is not JSON.
    #[error("line {line} is not JSON; was the file cut off there?")]
    Json {
        /// The line number.
        line: u64,
        /// What is wrong with it.
        source: serde_json::Error,
    },
    /// The line is not an operation.
    #[error("line {line} is no operation")]
    Operation {
        /// The line number.
        line: u64,
        /// What is wrong with it.
        source: Problem,
    },
    /// The operation is invalid at this place in the history.
    #[error("line {line}")]
    Disorder {
        /// The line number.
        line: u64,
        /// What it contradicts.
        source: DisorderError,
    },
}

/// Reads operations one by one, skipping empty lines and comments. Stops at the first error.
#[derive(Debug)]
pub struct Reader<R> {
    source: R,
    format: Format,
    line: u64,
    text: String,
    has_ended: bool,
}

impl Reader<BufReader<File>> {
    /// Opens a history file. The file name determines the format.
    ///
    /// # Errors
    /// [`ReadError::UnknownFormat`], or the operating system's error.
    pub(crate) fn open(path: &Path) -> Result<Self, ReadError> {
        let format = Format::of(path).ok_or(ReadError::UnknownFormat)?;
        let file = File::open(path).map_err(|source| ReadError::Open {
            path: path.to_owned(),
            source,
        })?;
        Ok(Self::new(BufReader::new(file), format))
    }
}

impl<R: BufRead> Reader<R> {
    /// Reads lines of a known format.
    pub fn new(source: R, format: Format) -> Self {
        Self {
            source,
            format,
            line: 0,
            text: String::new(),
            has_ended: false,
        }
    }

    /// The line of the operation that was read last, from 1.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    fn read(&mut self) -> Result<Option<Operation>, ReadError> {
        loop {
            self.text.clear();
            self.line += 1;
            let line = self.line;
            let read = self.source.read_line(&mut self.text);
            if read.map_err(|source| ReadError::Io { line, source })? == 0 {
                return Ok(None);
            }
            // Some editors put a byte order mark at the start.
            let text = self.text.trim_start_matches('\u{feff}').trim();
            if !text.is_empty() && !text.starts_with(';') {
                return decode_line(text, self.format, line).map(Some);
            }
        }
    }
}

fn decode_line(text: &str, format: Format, line: u64) -> Result<Operation, ReadError> {
    let datum = match format {
        Format::Edn => edn::read(text).map_err(|source| ReadError::Edn { line, source })?,
        Format::JsonLines => serde_json::from_str::<Datum>(text)
            .map_err(|source| ReadError::Json { line, source })?,
    };
    codec::decode(datum).map_err(|source| ReadError::Operation { line, source })
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Operation, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        let next = self.read().transpose();
        self.has_ended = !matches!(next, Some(Ok(_)));
        next
    }
}

/// Writes operations one by one, each on its own line; the caller flushes and syncs.
#[derive(Debug)]
pub struct Writer<W> {
    sink: W,
    format: Format,
}

impl<W: Write> Writer<W> {
    /// Writes lines of one format.
    pub fn new(sink: W, format: Format) -> Self {
        Self { sink, format }
    }

    /// Adds an operation.
    ///
    /// # Errors
    /// Writing to the sink failed.
    pub fn write(&mut self, operation: &Operation) -> io::Result<()> {
        match self.format {
            Format::Edn => {
                let datum = codec::encode(operation, Spelling::Keywords);
                writeln!(self.sink, "{datum}")
            }
            Format::JsonLines => {
                let datum = codec::encode(operation, Spelling::Strings);
                serde_json::to_writer(&mut self.sink, &datum)?;
                self.sink.write_all(b"\n")
            }
        }
    }

    /// The sink, for a flush or a sync.
    pub(crate) fn sink(&mut self) -> &mut W {
        &mut self.sink
    }
}
