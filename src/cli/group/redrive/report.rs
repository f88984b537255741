//! What `ottla group redrive` has sent, or would send.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use ottla_cli_base::output::{Report, Table};
use ottla_client::printable;
use serde::Serialize;

use crate::queries::logs::Place;

/// The number of lost records that are reported individually. Further ones are only counted.
const NAMED_LOSSES_MAX: u64 = 10;

#[derive(Debug, Default, Serialize)]
pub(super) struct Redriven {
    group: String,
    dead_letter_topic: String,
    executed: bool,
    #[serde(skip)]
    how_to_send: &'static str,
    pub(super) records: u64,
    /// The number of records for each topic.
    pub(super) topics: BTreeMap<String, u64>,
    /// The letters that have no copy, and whose record is gone.
    pub(super) lost: u64,
    /// The offsets of the dead-letter topic that were deleted before any run had read them.
    pub(super) deleted: u64,
    /// The letters about a record that this run has already sent.
    pub(super) repeated: u64,
    /// The records of the dead-letter topic that are not letters of this group.
    pub(super) foreign: u64,
    /// Whether the run stopped before the last letter.
    pub(super) has_more: bool,
    pub(super) warnings: BTreeSet<String>,
}

impl Redriven {
    pub(super) fn new(group: &str, topic: &str, executed: bool, how_to_send: &'static str) -> Self {
        Self {
            group: group.to_owned(),
            dead_letter_topic: topic.to_owned(),
            executed,
            how_to_send,
            ..Self::default()
        }
    }

    pub(super) fn add_lost(&mut self, place: &Place, offset: i64) {
        let (topic, index) = place;
        self.lost += 1;
        if self.lost <= NAMED_LOSSES_MAX {
            self.warnings.insert(format!(
                "offset {offset} of {topic}-{index} cannot be sent back: its letter has no copy, and the record has been deleted"
            ));
        }
    }
}

impl Report for Redriven {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let from = printable(&self.dead_letter_topic);
        let mut table = Table::new(&["FROM", "TO", if self.executed { "SENT" } else { "TO-SEND" }]);
        for (topic, count) in &self.topics {
            table.row([&from, topic, count]);
        }
        if self.records > 0 {
            table.write(out)?;
        } else if self.lost == 0 && self.deleted == 0 && !self.has_more {
            writeln!(
                out,
                "{from} has no new dead letters of group {}.",
                printable(&self.group)
            )?;
        }
        let skipped = [
            ("Letters whose records are gone", self.lost),
            ("Letters that were deleted unread", self.deleted),
            ("Letters that repeat an earlier one", self.repeated),
            ("Records that are not letters of this group", self.foreign),
        ];
        for (what, count) in skipped.into_iter().filter(|it| it.1 > 0) {
            writeln!(out, "{what}: {count}")?;
        }
        if self.has_more {
            writeln!(out, "More letters are left.")?;
        }
        if !self.executed && self.records > 0 {
            writeln!(
                out,
                "Nothing was sent. {} to send the records.",
                self.how_to_send
            )?;
        }
        Ok(())
    }
}
