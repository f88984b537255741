//! `ottla queue redrive` and `ottla group redrive`: write the records of a share group's dead
//! letters back to their topics.
//!
//! - The bookmark advances past a letter only after its record is replicated, so a failure can
//!   duplicate a record but not lose it.
//! - A run handles only the letters that existed when it started, so a record that fails again
//!   cannot cause an endless loop.

mod bookmark;
mod letter;
mod readers;
mod report;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::inspect::{inspect, no_such_group};
use ottla_cli_base::output::print;
use ottla_cli_base::share::{self, SharePartitions};
use ottla_cli_base::stops::Stops;
use ottla_cli_base::{Reporting, embedded, say};
use ottla_client::{Client, message, printable};
use ottla_config::share::DEAD_LETTER_TOPIC;
use ottla_platform::shell::command_for;

use self::bookmark::Bookmark;
use self::letter::Letter;
use self::report::Redriven;
use crate::queries::logs::{self, Logs, Place, Record};

/// The bookmark is saved after this many letters. A run that is killed repeats at most this many.
const LETTERS_PER_SAVE: usize = 100;
/// A run remembers this many letters, to recognize those that a failover has written twice.
const REMEMBERED_MAX: usize = 100_000;
/// A run in the console stops after this time, well before the node would cancel it.
const CONSOLE_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(crate) struct GroupOptions {
    /// Send the records. Without this flag, the command only shows what it would send
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The queue's share group
    #[arg(value_name = "GROUP")]
    group: String,
    /// Show what would be sent, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    max_messages: Option<u64>,
    /// Read the letters from this topic instead of the group's current dead-letter topic
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,
    /// Write the records to this topic instead of their own, for example because other groups must
    /// not see them again
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// For a letter without a copy, send the record at its offset even if that record is newer than
    /// the letter
    #[arg(long)]
    ignore_timestamps: bool,
    #[command(flatten)]
    reporting: Reporting,
}

/// The target topic accepts no records at all, so skipping the letter would only lose it.
#[derive(Debug, thiserror::Error)]
#[error("{}", message(.0))]
struct UnusableTarget(anyhow::Error);

struct Redrive<'a> {
    options: &'a Options,
    logs: Logs,
    bookmark: Bookmark,
    /// The partitions that the group reads.
    partitions: SharePartitions,
    seen: BTreeSet<(Place, i64, u64)>,
    report: Redriven,
    is_stopping: &'a Cell<bool>,
}

pub(super) async fn run_for_group(
    GroupOptions {
        execute,
        mut options,
    }: GroupOptions,
) -> Result<()> {
    options.dry_run = !execute;
    run(options, "Add --execute").await
}

/// `how_to_send` tells the user of a dry run how to change the command line.
pub(crate) async fn run(options: Options, how_to_send: &'static str) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let group = &options.group;
    let topic = dead_letter_topic(&mut client, &options).await?;
    let is_stopping = Cell::new(false);
    let mut redrive = Redrive {
        options: &options,
        partitions: share::partitions(&mut client, group).await?,
        bookmark: Bookmark::load(&mut client, group).await?,
        logs: Logs::new(client),
        seen: BTreeSet::new(),
        report: Redriven::new(group, &topic, !options.dry_run, how_to_send),
        is_stopping: &is_stopping,
    };
    let ranges = redrive.logs.ranges(&topic).await?;
    let outcome = tokio::select! {
        outcome = redrive.redrive_ranges(ranges) => outcome,
        outcome = await_stop(&is_stopping) => outcome,
    };
    let Redrive {
        mut logs,
        mut report,
        ..
    } = redrive;
    report.has_more |= outcome.is_err();
    if outcome.is_ok() && !report.topics.is_empty() {
        let topics: Vec<_> = report.topics.keys().cloned().collect();
        report
            .warnings
            .extend(readers::warning(&mut logs.client, group, &topics).await);
    }
    if report.deleted > 0 {
        report.warnings.insert(format!(
            "retention or a trim deleted {} of the records of {topic} before this command had read \
             them, so dead letters of group {group} may be lost",
            report.deleted
        ));
    }
    for warning in &report.warnings {
        say(&format!("warning: {warning}"));
    }
    if outcome.is_ok() || report.records + report.lost > 0 {
        print(&report, options.reporting.format())?;
    }
    outcome?;
    if !options.dry_run && report.lost > 0 {
        bail!(
            "{} of the letters could not be sent back, because they have no copy and their records are gone; {} others were sent",
            report.lost,
            report.records
        );
    }
    if report.has_more && is_stopping.get() && !embedded::is_inside_node() {
        bail!("interrupted; run the command again to continue");
    }
    if !options.dry_run && report.deleted > 0 && !embedded::is_inside_node() {
        bail!(
            "deleted letters cannot be sent back, and the next run will not report them again; to \
             keep letters longer, raise the retention of {topic}"
        );
    }
    Ok(())
}

async fn dead_letter_topic(client: &mut Client, options: &Options) -> Result<String> {
    let group = &options.group;
    if !inspect(client, group)
        .await?
        .ok_or_else(|| no_such_group(group))?
        .is_share()
    {
        bail!(
            "group {group} is not a share group, so it has no dead letters; `ottla group list --type share` shows the share groups"
        );
    }
    let topic = if let Some(topic) = &options.from {
        topic.clone()
    } else {
        let settings = configs::entries(client, Kind::Group, group).await?;
        let setting = settings.into_iter().find(|it| it.key == DEAD_LETTER_TOPIC);
        setting.and_then(|it| it.value).unwrap_or_default()
    };
    if topic.is_empty() {
        bail!(
            "group {group} has no dead-letter topic, so its dead records were only counted; run \
             `{}` to keep future ones, or name a former topic with --from",
            command_for("queue create", group, "")
        );
    }
    if options.to.as_ref() == Some(&topic) {
        bail!("--to names the dead-letter topic itself; name a topic that your workers read");
    }
    Ok(topic)
}

/// The first signal lets the run save its bookmark and stop. The second one aborts it immediately.
async fn await_stop(is_stopping: &Cell<bool>) -> Result<()> {
    if embedded::is_inside_node() {
        tokio::time::sleep(CONSOLE_TIME).await;
        is_stopping.set(true);
        return std::future::pending().await;
    }
    let mut signals = Stops::listen()?;
    signals.next().await;
    is_stopping.set(true);
    signals.next().await;
    bail!("interrupted; the next run may send up to {LETTERS_PER_SAVE} records again")
}

impl Redrive<'_> {
    async fn redrive_ranges(&mut self, ranges: Vec<(Place, Range<i64>)>) -> Result<()> {
        for (place, mut range) in ranges {
            let missed = self.bookmark.missed(&place, range.start);
            self.report.deleted = self.report.deleted.saturating_add(missed);
            range.start = range.start.max(self.bookmark.position(&place, range.end)?);
            if !range.is_empty() || missed > 0 {
                // Save first, so that a user who may not move the bookmark gets the error before
                // anything is sent.
                self.save(&place, range.start).await?;
            }
            while !range.is_empty() && !self.report.has_more {
                let outcome = self.redrive_next_letters(&place, &mut range).await;
                let saved = self.save(&place, range.start).await;
                if let (Err(_), Err(error)) = (&outcome, &saved) {
                    say(&format!(
                        "warning: the next run may repeat records: {}",
                        message(error)
                    ));
                }
                outcome.and(saved)?;
            }
        }
        Ok(())
    }

    async fn save(&mut self, place: &Place, offset: i64) -> Result<()> {
        if !self.options.dry_run {
            self.bookmark
                .save(&mut self.logs.client, place, offset)
                .await?;
        }
        Ok(())
    }

    /// Handles the first letters of a range, and moves its start past those that are done.
    async fn redrive_next_letters(&mut self, place: &Place, range: &mut Range<i64>) -> Result<()> {
        let (records, next) = self
            .logs
            .read(place, range.clone(), LETTERS_PER_SAVE)
            .await?;
        for (offset, record) in records {
            range.start = offset;
            let letter = Letter::parse(record).filter(|it| it.group == self.options.group);
            let is_full =
                letter.is_some() && Some(self.report.records) == self.options.max_messages;
            if is_full || self.is_stopping.get() {
                self.report.has_more = true;
                return Ok(());
            }
            let Some(letter) = letter else {
                self.report.foreign += 1;
                continue;
            };
            if let Err(error) = self.redrive_letter(letter).await {
                let alternative = if error.is::<UnusableTarget>() {
                    "name another topic with --to".to_owned()
                } else {
                    format!(
                        "skip the letter with `{}`",
                        self.bookmark.how_to_move(place, offset + 1)
                    )
                };
                bail!(
                    "the letter at offset {offset} of {}-{} cannot be sent back: {}; remove the \
                     cause and run the command again, or {alternative}",
                    place.0,
                    place.1,
                    message(&error)
                );
            }
        }
        range.start = next;
        Ok(())
    }

    async fn redrive_letter(&mut self, letter: Letter) -> Result<()> {
        let origin = letter.origin.clone();
        let offset = letter.offset;
        let digest = letter.digest();
        // Anyone who can write a letter could otherwise make the operator read or write an
        // arbitrary topic.
        let is_read = self.partitions.contains_key(&(origin.0.clone(), 0));
        if !is_read && (self.options.to.is_none() || !letter.has_copy) {
            // For a letter without a copy, --to is no alternative.
            if let Err(error) = self.logs.partition_count(&origin.0).await {
                return Err(if letter.has_copy {
                    UnusableTarget(error).into()
                } else {
                    error
                });
            }
            bail!(
                "its topic {} is not read by the group",
                printable(&origin.0)
            );
        }
        let record = if is_read {
            self.restore(letter).await?
        } else {
            Some(letter.record)
        };
        let Some(record) = record else {
            self.report.add_lost(&origin, offset);
            return Ok(());
        };
        if self.seen.len() == REMEMBERED_MAX {
            self.seen.clear();
        }
        if !self.seen.insert((origin.clone(), offset, digest)) {
            self.report.repeated += 1;
            return Ok(());
        }
        let topic = self.options.to.clone().unwrap_or(origin.0);
        let index = origin.1
            % self
                .logs
                .partition_count(&topic)
                .await
                .map_err(UnusableTarget)?;
        if !self.options.dry_run {
            match self.logs.write(&(topic.clone(), index), &record).await {
                Err(error) if !logs::is_about_the_record(&error) => bail!(UnusableTarget(error)),
                outcome => outcome?,
            }
        }
        self.report.records += 1;
        *self.report.topics.entry(topic).or_default() += 1;
        Ok(())
    }

    /// Returns the complete record of a letter, or `None` if that record is lost.
    async fn restore(&mut self, letter: Letter) -> Result<Option<Record>> {
        // Kafka and older releases copy no headers, so a copy without any is compared with its
        // original too.
        if letter.has_copy && !letter.record.headers.is_empty() {
            return Ok(Some(letter.record));
        }
        let original = match self.logs.record_at(&letter.origin, letter.offset).await {
            Err(error) if letter.has_copy && logs::is_denial(&error) => {
                self.report.warnings.insert(format!(
                    "you may not read topic {}, so the letters of releases that copied no headers \
                     are sent back without them",
                    letter.origin.0
                ));
                None
            }
            found => found.context("its original record cannot be read")?,
        };
        let has_deaths = self
            .partitions
            .get(&letter.origin)
            .is_some_and(|it| it.counts.dead != Some(0));
        let original = original.filter(|it| letter.agrees_with(it));
        if !letter.has_copy
            && !self.options.ignore_timestamps
            && original
                .as_ref()
                .is_some_and(|it| letter.is_older_than(it, has_deaths))
        {
            bail!(
                "the record at its offset is newer than the letter, so the topic may have been \
                 recreated (if producers set future timestamps, add --ignore-timestamps)"
            );
        }
        Ok(original.or_else(|| letter.has_copy.then_some(letter.record)))
    }
}
