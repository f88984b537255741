//! `ottla mirror verify`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::output::{Report, print, printable};
use ottla_cli_base::value;
use ottla_cli_base::waiting::Waiting;
use ottla_client::Client;
use ottla_client::mirror::{Holder, KeyedRecord, Order, PartitionState, PartitionStatus};
use serde::Serialize;

use super::progress::must_be_exact;
use super::{Named, counted, find, kind, send, write_remarks};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Compare only the records of this topic (repeatable)
    #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// How long to wait for a partition that lags behind the source
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    mirror: Named,
}

#[derive(Serialize)]
struct Verification<'a> {
    mirror: &'a str,
    standby: bool,
    complete: bool,
    partitions: usize,
    equal_records: u64,
    missing: Vec<String>,
    notes: Vec<String>,
    differences: Vec<String>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mirror = options.mirror.name.as_str();
    let mut client = options.mirror.reporting.connect.client()?;
    let synced = send(&mut client, mirror, &Order::Sync).await?;
    let status = find(&mut client, mirror).await?;
    let has_hidden_topics = status.sync.hidden_topics > 0;
    let is_inexact =
        (must_be_exact(&status) || has_hidden_topics) && !synced.differences.is_empty();
    let mut topics = status.topics;
    for name in &options.topics {
        ensure!(
            topics.iter().any(|it| it.name == *name),
            "topic {name} is not among the mirrored topics"
        );
    }
    topics.retain(|it| options.topics.is_empty() || options.topics.contains(&it.name));
    let mut report = Verification {
        mirror,
        standby: status.standby,
        complete: false,
        partitions: 0,
        equal_records: 0,
        missing: synced.missing,
        notes: synced.notes,
        differences: synced.differences,
    };
    for topic in &topics {
        report.missing.extend(topic.late_writes.iter().map(|it| {
            format!(
                "{}-{}: the source has the offsets {} to {}, which were not copied before the \
                 promotion",
                topic.name,
                it.partition,
                it.start,
                it.end - 1
            )
        }));
        // A partition that was added after the promotion has nothing to compare.
        for one in topic
            .partitions
            .iter()
            .filter(|it| topic.promotion.is_none() || it.end_offset.is_some())
        {
            report.partitions += 1;
            if let Err(error) = report
                .compare(&mut client, &topic.name, one, options.within)
                .await
            {
                report
                    .missing
                    .push(format!("{}-{}: {error:#}", topic.name, one.partition));
            }
        }
    }
    report.complete = report.missing.is_empty() && !is_inexact;
    print(&report, options.mirror.reporting.format())?;
    ensure!(
        report.complete,
        "the copy is not complete, or could not be compared"
    );
    Ok(())
}

impl Verification<'_> {
    /// Compares a partition at least up to the end offset that the source had when the comparison
    /// started.
    async fn compare(
        &mut self,
        client: &mut Client,
        topic: &str,
        status: &PartitionStatus,
        within: Duration,
    ) -> Result<()> {
        ensure!(
            !status.stalled,
            "the records were not compared: {}",
            status.reason.as_deref().unwrap_or_default()
        );
        let mut from = 0;
        let mut goal = i64::MAX;
        let mut waiting = None;
        let mut different = 0;
        let mut first = None;
        let mut unmatched = Unmatched::default();
        loop {
            let order = Order::Verify {
                topic: topic.to_owned(),
                partition: status.partition,
                from,
            };
            let piece = send(client, self.mirror, &order)
                .await?
                .compared
                .context("the broker returned no result of the comparison")?;
            self.equal_records += piece.equal;
            (from, goal, different, first) = (
                piece.next,
                goal.min(piece.source_end),
                different + piece.different,
                first.or(piece.first_difference),
            );
            for record in piece.keyed {
                unmatched.take(record);
            }
            if from >= goal && (piece.is_at_end || unmatched.0.is_empty()) {
                break;
            }
            let can_catch_up = !matches!(
                status.state,
                PartitionState::Paused | PartitionState::Stopped
            );
            if piece.is_at_end
                && !(can_catch_up
                    && waiting
                        .get_or_insert_with(|| Waiting::new(within))
                        .pause(&format!(
                            "{topic}-{} lags behind the source",
                            status.partition
                        ))
                        .await)
            {
                break;
            }
        }
        if from >= goal {
            different += unmatched.0.len() as u64;
            first = first.into_iter().chain(unmatched.0.into_values()).min();
        }
        ensure!(
            different == 0,
            "the copy differs from the source in {different} of its records, first at offset {}: \
             save what you need, and delete the local topic to copy it again",
            first.unwrap_or_default()
        );
        ensure!(
            from >= goal,
            "the copy lacks the source's records from offset {from} on"
        );
        Ok(())
    }
}

/// The offset of each key's last value, if only one cluster has it. Each cluster compacts at its
/// own pace.
#[derive(Default)]
struct Unmatched(BTreeMap<(u64, Holder), i64>);

impl Unmatched {
    fn take(&mut self, record: KeyedRecord) {
        let (offset, key, holder, is_tombstone) = record;
        for side in [Holder::Source, Holder::Copy] {
            if holder == side || holder == Holder::Both {
                self.0.remove(&(key, side));
            }
        }
        if holder != Holder::Both && !is_tombstone {
            self.0.insert((key, holder), offset);
        }
    }
}

impl Report for Verification<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let verdict = if self.complete {
            "complete"
        } else {
            "not complete"
        };
        writeln!(
            out,
            "{} {} is {verdict}: {} records in {} are equal to the source's",
            kind(self.standby),
            printable(self.mirror),
            self.equal_records,
            counted(self.partitions, "partition")
        )?;
        write_remarks(out, "note", &self.notes)?;
        write_remarks(out, "difference", &self.differences)?;
        write_remarks(out, "missing", &self.missing)
    }
}
