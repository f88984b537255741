//! Faults of single directories, which the harness can inject while the process runs.
//!
//! The file `FAULTS` in the durable directory is read at every sync and every change. A fault lasts
//! for as long as its line is there; PATH is below the live directory.
//!
//! - `fail-sync PATH`, `hang-sync PATH`: syncs of files and directories there fail, or never
//!   return. Reads, writes into the page cache and renames still work.
//! - `slow-sync PATH`: each sync there takes 600 ms.
//! - `full PATH`: no file there grows.
//! - `hang-at COUNT TEXT`: after COUNT changes or syncs of files whose path contains TEXT, further
//!   ones hang before they start. A kill then finds that work half done.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// How often a hanging sync checks whether its fault is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);
const SLOW_SYNC: Duration = Duration::from_millis(600);
/// The error code of a disk that has lost a write.
const EIO: i32 = 5;
const ENOSPC: i32 = 28;
/// The prefix of the stderr line that reports where `hang-at` has stopped a thread.
pub(crate) const HANGS_AT: &str = "disk: hangs at";
/// The prefix of the stderr line that reports a write that `full` has refused.
pub(crate) const NO_SPACE: &str = "disk: no space for";

/// The faults of one disk.
#[derive(Debug)]
pub(super) struct Faults {
    file: PathBuf,
    live: PathBuf,
    /// Changes that `hang-at` has counted.
    counted: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Fail,
    Hang,
    Slow,
    Full,
    HangAfter(u64),
}

impl Faults {
    pub(super) fn new(live: &Path, durable: &Path) -> Self {
        Self {
            file: durable.join("FAULTS"),
            live: live.to_owned(),
            counted: AtomicU64::new(0),
        }
    }

    /// Called before a sync of what is at `path`, with no lock held.
    pub(super) fn before_sync(&self, path: &Path) -> io::Result<()> {
        self.before_change(path);
        match self.wait_while(Fault::Hang, path) {
            Some(Fault::Fail) => Err(io::Error::from_raw_os_error(EIO)),
            Some(Fault::Slow) => {
                #[expect(clippy::disallowed_methods, reason = "a slow disk blocks its thread")]
                thread::sleep(SLOW_SYNC);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Called before a file is cut, renamed or removed, with no lock held.
    pub(super) fn before_change(&self, path: &Path) {
        if let Some(fault @ Fault::HangAfter(count)) = self.at(path)
            && self.counted.fetch_add(1, Ordering::Relaxed) >= count
        {
            tell(HANGS_AT, path);
            self.wait_while(fault, path);
        }
    }

    /// Called before a write, with no lock held.
    pub(super) fn before_write(&self, path: &Path, grows: impl FnOnce() -> bool) -> io::Result<()> {
        self.before_change(path);
        if self.is_full(path) && grows() {
            tell(NO_SPACE, path);
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        Ok(())
    }

    pub(super) fn is_full(&self, path: &Path) -> bool {
        self.at(path) == Some(Fault::Full)
    }

    /// Blocks while `fault` applies to `path`. Returns the fault that applies afterwards, if any.
    fn wait_while(&self, fault: Fault, path: &Path) -> Option<Fault> {
        loop {
            let now = self.at(path);
            if now != Some(fault) {
                return now;
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "a disk that hangs blocks its thread"
            )]
            thread::sleep(LOOK_EVERY);
        }
    }

    fn at(&self, path: &Path) -> Option<Fault> {
        // The file does not exist unless a fault was injected.
        let asked = fs::read_to_string(&self.file).ok()?;
        fault_of(&asked, path.strip_prefix(&self.live).unwrap_or(path))
    }
}

fn tell(what: &str, path: &Path) {
    // Use a single write, because the node's log goes to the same file.
    let _ = io::stderr().write_all(format!("{what} {}\n", path.display()).as_bytes());
}

/// The first of the requested faults that applies to this path.
fn fault_of(asked: &str, path: &Path) -> Option<Fault> {
    asked.lines().find_map(|line| {
        let (kind, at) = line.trim().split_once(' ')?;
        let fault = match kind {
            "fail-sync" => Fault::Fail,
            "hang-sync" => Fault::Hang,
            "slow-sync" => Fault::Slow,
            "full" => Fault::Full,
            "hang-at" => {
                let (count, text) = at.split_once(' ')?;
                let fault = Fault::HangAfter(count.parse().ok()?);
                return path.to_str()?.contains(text).then_some(fault);
            }
            _ => return None,
        };
        path.starts_with(at).then_some(fault)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_of_one_directory() {
        let asked = "hang-sync b\nfail-sync a/t-0\nfull c\nhang-at 2 .swap\n";
        let of = |path: &str| fault_of(asked, Path::new(path));
        assert_eq!(of("b/t-0/0.log"), Some(Fault::Hang));
        assert_eq!(of("b"), Some(Fault::Hang));
        assert_eq!(of("a/t-0"), Some(Fault::Fail));
        assert_eq!(of("a/t-00"), None);
        assert_eq!(of("a"), None);
        assert_eq!(of("c/t-0/0.log"), Some(Fault::Full));
        assert_eq!(of("a/t-1/0.log.swap"), Some(Fault::HangAfter(2)));
    }
}
