//! Follows a node's log to find the events that a run counts, the lines that no healthy node
//! writes, and the node's broker epoch.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use ottla::metadata::BrokerEpoch;

use super::scenario::{REGISTERED, TRUNCATES, met};
use crate::{lossy, relay};

/// Texts in log lines, each with the event that it indicates.
const EVENTS: [(&str, &str); 10] = [
    ("removing the twin", met::TWIN),
    ("has moved to another directory", met::DIRECTORY_MOVE),
    (TRUNCATES, met::TRUNCATION),
    ("isr_shrunk=", met::ISR_SHRINK),
    ("isr_grown=", met::ISR_GROWTH),
    (relay::CALL, met::CALL),
    (relay::LOST, met::LOST_CALL),
    (relay::REPEATED, met::REPEATED_CALL),
    (lossy::HANGS_AT, met::HALF_DONE),
    (lossy::NO_SPACE, met::NO_SPACE),
];
/// Texts that a healthy node never logs.
const BUGS: [&str; 7] = [
    "panicked at",
    "a log breaks an invariant",
    "the log is offline",
    "UNKNOWN_SERVER_ERROR",
    "metadata differ from the controller's",
    "a decision does not apply",
    "an entry of the metadata log was rejected",
];
/// Texts that a node may log only after its files were damaged on purpose. The loss of unsynced
/// writes is not damage.
const DAMAGE: [&str; 3] = [
    "was on stable storage",
    "is damaged",
    "how far logs were cleaned is not known",
];
/// Lines that sound like damage and occur without it.
const NO_DAMAGE: [&str; 2] = [
    // The controller gives this reason for any change that a broker's storage causes, including a
    // full disk.
    "or a replica is damaged or repaired",
    // A crash between the writes of a checkpoint and of its checksum leaves a mismatch, and the
    // node rebuilds the checkpoint.
    "-checkpoint error=the file does not match its checksum",
];

/// The log of one node, over all its restarts.
#[derive(Debug)]
pub(super) struct NodeLog {
    path: PathBuf,
    file: File,
    /// The beginning of a line that is still being written.
    partial: Vec<u8>,
    /// The number of lines that have reported each event.
    pub(super) met: BTreeMap<&'static str, u64>,
    /// The broker epoch that the node was given last.
    pub(super) epoch: Option<BrokerEpoch>,
    /// Whether the last line is the error of a process that had no disk space to start. A process
    /// that has registered must survive a full disk.
    pub(super) had_no_room_to_start: bool,
}

impl NodeLog {
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        Ok(Self {
            file: File::create_new(&path)?,
            path,
            partial: Vec::new(),
            met: BTreeMap::new(),
            epoch: None,
            had_no_room_to_start: false,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the new lines, and returns those that indicate a bug.
    pub(super) fn read(&mut self, expects_damage: bool) -> io::Result<Vec<String>> {
        self.file.read_to_end(&mut self.partial)?;
        let last = self.partial.iter().rposition(|byte| *byte == b'\n');
        let whole: Vec<_> = self.partial.drain(..last.map_or(0, |at| at + 1)).collect();
        let mut bugs = Vec::new();
        for line in String::from_utf8_lossy(&whole).lines() {
            for (_, event) in EVENTS.iter().filter(|(text, _)| line.contains(text)) {
                *self.met.entry(event).or_default() += 1;
            }
            self.epoch = epoch_in(line).or(self.epoch);
            let holds_any = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
            self.had_no_room_to_start = self.epoch.is_none()
                && line.starts_with("error: ")
                && holds_any(&["is full: free", "No space left on device"]);
            let is_damage = holds_any(&DAMAGE) && !holds_any(&NO_DAMAGE);
            if holds_any(&BUGS) || !expects_damage && is_damage {
                bugs.push(line.to_owned());
            }
        }
        Ok(bugs)
    }
}

fn epoch_in(line: &str) -> Option<BrokerEpoch> {
    let (_, fields) = line.split_once(REGISTERED)?;
    BrokerEpoch::from_wire(fields.trim().strip_prefix("epoch=")?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn only_a_node_that_has_not_registered_may_exit_for_lack_of_space() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = NodeLog::create(dir.path().join("node-1.log")).unwrap();
        let mut node = File::options().append(true).open(log.path()).unwrap();
        let full = "error: the disk that holds /data is full: free up space or use a larger disk";
        let registered = "INFO ottla::broker: registered with the controller epoch=1";
        let excused = [full, "error: the address is in use", registered, full].map(|line| {
            writeln!(node, "{line}").unwrap();
            log.read(false).unwrap();
            log.had_no_room_to_start
        });
        assert_eq!(excused, [true, false, false, false]);
    }

    #[test]
    fn whole_lines_tell_of_events_bugs_and_the_epoch() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = NodeLog::create(dir.path().join("node-1.log")).unwrap();
        let mut node = File::options().append(true).open(log.path()).unwrap();
        let lines = "INFO ottla::replica: truncated the log topic=w1 partition=3 from=10 to=8\n\
                     thread 'x' panicked at src/a.rs:1\n\
                     INFO ottla::broker: registered with the controller epoch=1";
        node.write_all(lines.as_bytes()).unwrap();
        assert_eq!(
            log.read(false).unwrap(),
            ["thread 'x' panicked at src/a.rs:1"]
        );
        assert_eq!(log.epoch, None);
        node.write_all(b"7\n").unwrap();
        assert!(log.read(false).unwrap().is_empty());
        assert_eq!(log.epoch, BrokerEpoch::from_wire(17));
        assert_eq!(log.met, [(met::TRUNCATION, 1)].into());
    }
}
