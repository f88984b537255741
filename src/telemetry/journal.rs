//! Gives each line its priority if standard error leads to systemd's journal, so that
//! `journalctl -p warning` finds warnings.
//!
//! The journal removes the prefix that states the priority (`sd-daemon(3)`).

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::sync::LazyLock;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// The variable alone proves nothing, because a process inherits it even if its output is
/// redirected.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("JOURNAL_STREAM")
        .is_ok_and(|journal| stderr_identity().is_ok_and(|own| own == journal))
});

fn stderr_identity() -> io::Result<String> {
    let file = File::from(io::stderr().as_fd().try_clone_to_owned()?).metadata()?;
    Ok(format!("{}:{}", file.dev(), file.ino()))
}

/// What a line of this level on standard error must begin with. It is empty unless the line goes to
/// the journal.
pub fn prefix(level: Level) -> &'static str {
    if !*IS_JOURNAL {
        return "";
    }
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Standard error as the destination of events.
pub(super) struct Stderr;

impl MakeWriter<'_> for Stderr {
    type Writer = Prefixed;

    fn make_writer(&self) -> Prefixed {
        Prefixed("")
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Prefixed {
        Prefixed(prefix(*event.level()))
    }
}

/// Writes one event, which the formatter hands over in a single call.
pub(super) struct Prefixed(&'static str);

impl Write for Prefixed {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let mut stderr = io::stderr().lock();
        for line in event.split_inclusive(|byte| *byte == b'\n') {
            stderr.write_all(&[self.0.as_bytes(), line].concat())?;
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
