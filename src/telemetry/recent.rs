//! The end of this process's log, kept in memory for `ottla debug bundle`: a node does not know
//! where its standard error goes.

use std::collections::VecDeque;
use std::io::{self, BufRead as _};

use ottla_platform::sync::Mutex;

const BYTES_MAX: usize = 1 << 20;

static LINES: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

/// Takes one event with each write, and drops the oldest lines for it.
pub(super) struct Writer;

impl io::Write for Writer {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let kept = &event[event.len().saturating_sub(BYTES_MAX)..];
        let mut lines = LINES.lock();
        while lines.len() + kept.len() > BYTES_MAX {
            lines.skip_until(b'\n')?;
        }
        lines.extend(kept);
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The last lines, the oldest first.
pub fn lines() -> String {
    let lines = LINES.lock().clone();
    String::from_utf8_lossy(&Vec::from(lines)).into_owned()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_newest_lines_are_kept_whole() {
        for number in 0..2000 {
            Writer
                .write_all(format!("{number:999}\n").as_bytes())
                .unwrap();
        }
        let lines = lines();
        assert_eq!(lines.len(), 1_048_000);
        assert!(lines.ends_with(" 1999\n"));
    }
}
