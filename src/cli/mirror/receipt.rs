//! The report of a command that creates, converts or promotes a mirror.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::confirm;
use ottla_cli_base::consequences::{self, Consequence, Loss};
use ottla_cli_base::output::{OutputFormat, Report, Table, joined, optional, print, printable};
use ottla_client::mirror::{OffsetRange, Receipt};
use ottla_metadata::mirror::Promotion;
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::{besides_topics, counted, kind, write_remarks};

pub(super) const STILL_WRITTEN: &str = "the future standby cluster has accepted more records since the check, so nothing was \
     changed: stop its producers, and run the command again";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Reverse,
    Promote,
    Force,
    Accept,
    Convert,
}

#[derive(Debug, Serialize)]
pub(super) struct Outcome<'a> {
    pub(super) mirror: &'a str,
    pub(super) standby: bool,
    pub(super) dry_run: bool,
    #[serde(flatten)]
    pub(super) receipt: Receipt,
    #[serde(skip)]
    pub(super) action: Action,
}

impl Outcome<'_> {
    /// Shows the result of a dry run on the standard error, and asks whether to go ahead.
    pub(super) fn confirm(&self, question: &str) -> Result<()> {
        self.write_table(&mut io::stderr().lock())?;
        confirm::ask(question, "nothing was changed")
    }

    /// Asks only if becoming a standby removes something.
    pub(super) fn confirm_removals(&self) -> Result<()> {
        if self.receipt.removals.is_empty() {
            return Ok(());
        }
        self.confirm("Remove these, and make this cluster an exact copy of the source?")
    }

    /// The records that a reversal takes out of the topics.
    pub(super) fn cuts(&self) -> Vec<(&String, &OffsetRange)> {
        self.receipt
            .topics
            .iter()
            .flat_map(|topic| topic.set_aside.iter().map(|it| (&topic.name, it)))
            .collect()
    }

    pub(super) fn print(&self, format: OutputFormat) -> Result<()> {
        consequences::record(self.consequences());
        print(self, format)
    }

    /// Sums up what the table shows.
    pub(super) fn consequences(&self) -> Vec<Consequence> {
        let topics = &self.receipt.topics;
        let mut all = Vec::new();
        if self.action == Action::Force {
            let message = "an unknown number of records that only the source has are given up";
            all.push(Loss::Records.of(None, message.to_owned()));
        }
        let ranges = topics
            .iter()
            .flat_map(|it| it.set_aside.iter().chain(&it.trimmed));
        let count: u64 = ranges.map(|it| it.end.abs_diff(it.start)).sum();
        if count > 0 {
            let message = format!(
                "this takes {} out of their topics",
                consequences::records(Some(count))
            );
            all.push(Loss::Records.of(Some(count), message));
        }
        let deleted: Vec<_> = topics
            .iter()
            .filter(|it| it.kept.is_some())
            .map(|it| &it.name)
            .collect();
        if !deleted.is_empty() {
            let message = format!(
                "this deletes {} with an unknown number of records",
                listed(deleted)
            );
            all.push(Loss::Records.of(None, message));
        }
        let removals = match self.action {
            Action::Accept => &self.receipt.changes,
            _ => &self.receipt.removals,
        };
        if !removals.is_empty() {
            let message = format!("this removes or replaces: {}", listed(removals));
            all.push(Loss::Metadata.of_exactly(removals.len(), message));
        }
        all
    }

    fn headline(&self) -> String {
        let Receipt {
            topics,
            groups,
            acls,
            quotas,
            ..
        } = &self.receipt;
        let name = printable(self.mirror);
        let kind = kind(self.standby);
        let topics = counted(topics.len(), "topic");
        let rest = besides_topics(*groups, *acls, *quotas);
        let (create, promote) = if self.dry_run {
            ("would create", "would promote")
        } else {
            ("created", "promoted")
        };
        match self.action {
            Action::Create | Action::Reverse => {
                format!("{create} {kind} {name} for {topics}, {rest}")
            }
            Action::Accept => format!(
                "mirror {name} {} its source as it is now",
                if self.dry_run {
                    "would follow"
                } else {
                    "follows"
                }
            ),
            Action::Convert if self.dry_run => format!("mirror {name} would become a standby"),
            Action::Convert => format!("mirror {name} is a standby"),
            // A repeated order copies nothing, and so has no counts.
            Action::Promote if groups + acls + quotas == 0 => {
                format!("{promote} {topics} of {kind} {name}")
            }
            Action::Promote => format!("{promote} {topics} of {kind} {name}, with {rest}"),
            Action::Force => format!("{promote} {topics} of {kind} {name} by force"),
        }
    }

    fn promotions(&self) -> impl Iterator<Item = (&String, &Promotion)> {
        let topics = self.receipt.topics.iter();
        topics.filter_map(|topic| Some((&topic.name, topic.promotion.as_ref()?)))
    }

    fn write_split(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.receipt.split_transactions.is_empty() {
            return Ok(());
        }
        writeln!(
            out,
            "\nThe last transactions of these producers may be split: committed in some partitions, and aborted or missing in others."
        )?;
        let mut table = Table::new(&["PRODUCER-ID", "OPEN-IN", "ENDED-IN"]);
        for it in &self.receipt.split_transactions {
            table.row([&it.producer_id, &joined(&it.open_in), &joined(&it.ended_in)]);
        }
        table.write(out)
    }

    fn write_reversed(&self, out: &mut dyn Write) -> io::Result<()> {
        let topics = &self.receipt.topics;
        let are = if self.dry_run { "would be" } else { "are" };
        let (kept, cut): (Vec<_>, Vec<_>) = topics.iter().partition(|it| it.kept.is_some());
        if !kept.is_empty() {
            writeln!(
                out,
                "\nThese local topics {are} deleted, and copied again if the source has them. For \
                 at least 7 days, `ottla topic restore TOPIC --id ID --as NAME` brings one back:"
            )?;
            let mut table = Table::new(&["TOPIC", "ID", "REASON"]);
            for (name, it) in kept
                .iter()
                .filter_map(|it| Some((&it.name, it.kept.as_ref()?)))
            {
                table.row([name, &it.id, &it.reason]);
            }
            table.write(out)?;
        } else if topics.iter().all(|it| it.set_aside.is_empty()) {
            writeln!(
                out,
                "\nThe source has received all records, so none have to be set aside."
            )?;
        }
        write_ranges(
            out,
            &format!("The source has deleted these records, so they {are} removed here too:"),
            topics.iter().map(|it| (&it.name, &it.trimmed)),
        )?;
        write_ranges(
            out,
            "The forced promotion aborted transactions among these records, which this cluster may \
             have committed. After the reversal, only read_uncommitted consumers get them:",
            topics.iter().map(|it| (&it.name, &it.aborted)),
        )?;
        write_ranges(
            out,
            "These records never reached the source, and remain only in the deleted topics:",
            kept.iter().map(|it| (&it.name, &it.set_aside)),
        )?;
        write_ranges(
            out,
            &format!(
                "These records never reached the source. They {are} set aside in *.aside files, which are kept for a day:"
            ),
            cut.iter().map(|it| (&it.name, &it.set_aside)),
        )
    }

    fn write_forced(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut ends = Table::new(&["TOPIC", "PARTITION", "LAST-MIRRORED-OFFSET"]);
        let mut aborted =
            Table::new(&["TOPIC", "PARTITION", "PRODUCER-ID", "EPOCH", "FIRST-OFFSET"]);
        for (topic, promotion) in self.promotions() {
            for (partition, end) in promotion.end_offsets.iter().enumerate() {
                ends.row([topic, &partition, &optional((*end > 0).then(|| end - 1))]);
            }
            for open in &promotion.aborted {
                aborted.row([
                    topic,
                    &open.partition,
                    &open.producer_id,
                    &open.producer_epoch,
                    &open.first_offset,
                ]);
            }
        }
        ends.write(out)?;
        if self.promotions().all(|(_, it)| it.aborted.is_empty()) {
            return writeln!(out, "\nNo transaction was open.");
        }
        let verb = if self.dry_run { "would be" } else { "were" };
        writeln!(
            out,
            "\nThese open transactions {verb} aborted, although the source may have committed them:"
        )?;
        aborted.write(out)
    }
}

impl Report for Outcome<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(reason) = &self.receipt.waiting_for {
            return writeln!(out, "the changes are not known yet: {}", printable(reason));
        }
        let topics = &self.receipt.topics;
        writeln!(out, "{}", self.headline())?;
        write_remarks(out, "note", &self.receipt.notes)?;
        write_remarks(out, "missing", &self.receipt.missing)?;
        write_remarks(out, "difference", &self.receipt.differences)?;
        write_remarks(out, "remove", &self.receipt.removals)?;
        let mut changes = self.receipt.changes.clone();
        changes.retain(|it| !self.receipt.removals.contains(it));
        write_remarks(out, "change", &changes)?;
        if topics.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        if self.action == Action::Force {
            self.write_forced(out)?;
            return self.write_split(out);
        }
        let mut table = Table::new(&["TOPIC", "PARTITIONS"]);
        for topic in topics {
            table.row([&topic.name, &topic.partitions]);
        }
        table.write(out)?;
        if self.action == Action::Reverse {
            self.write_reversed(out)?;
        }
        Ok(())
    }
}

/// Writes ranges of offsets under a title, or nothing if there are none.
pub(super) fn write_ranges<'a>(
    out: &mut dyn Write,
    title: &str,
    topics: impl Iterator<Item = (&'a String, &'a Vec<OffsetRange>)>,
) -> io::Result<()> {
    let mut topics = topics.filter(|(_, ranges)| !ranges.is_empty()).peekable();
    if topics.peek().is_none() {
        return Ok(());
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "FIRST-OFFSET", "LAST-OFFSET", "COUNT"]);
    for (topic, ranges) in topics {
        for OffsetRange {
            partition,
            start,
            end,
        } in ranges
        {
            table.row([
                topic,
                partition,
                start,
                &end.saturating_sub(1),
                &end.saturating_sub(*start),
            ]);
        }
    }
    writeln!(out, "\n{title}")?;
    table.write(out)
}
