//! Decides from which offset to which offset each partition is read.
//!
//! The user is told when the range is not what the command line asked for, or holds records that
//! may still be aborted.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, bail};
use ottla_cli_base::say;
use ottla_client::{At, Client, Isolation, ListedOffsets};
use ottla_telemetry::listing::listed;

use super::cursor::{Cursor, Key};
use super::position::{Bounds, StartAt};

/// What the command line asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub(super) start: StartAt,
    /// The first position that is not read, or `None` to wait for new records.
    pub(super) until: Option<StartAt>,
    /// `None` if the user has not chosen a level, which means `read_uncommitted`.
    pub(super) isolation: Option<Isolation>,
}

/// The offsets of one partition that is read up to a limit.
struct Bounded {
    name: String,
    position: i64,
    until: i64,
    high_watermark: i64,
    stable_end: i64,
}

impl Range {
    pub(super) async fn cursors(
        self,
        client: &mut Client,
        partitions: Vec<(String, i32)>,
    ) -> Result<BTreeMap<Key, Cursor>> {
        let level = self.isolation.unwrap_or_default();
        let mut query = async |at: Option<At>, level| match at {
            Some(at) => client.all_offsets(&partitions, at, level).await,
            None => Ok(ListedOffsets::new()),
        };
        let needs_start = |at| !matches!(at, StartAt::End | StartAt::Offset(_));
        let needs_start = needs_start(self.start) || self.until.is_some_and(needs_start);
        let needs_end = !matches!(self.start, StartAt::Start | StartAt::Offset(_));
        let is_bounded = self.until.is_some();
        let is_committed = level == Isolation::ReadCommitted;
        let starts = query(needs_start.then_some(At::Earliest), level).await?;
        // Request the last stable offset last, so that it lags only if a transaction is open, and
        // not because the log grew in between.
        let latest = (is_bounded || needs_end && !is_committed).then_some(At::Latest);
        let high_watermarks = query(latest, Isolation::ReadUncommitted).await?;
        let latest = (is_bounded || needs_end && is_committed).then_some(At::Latest);
        let stable_ends = query(latest, Isolation::ReadCommitted).await?;
        let start_times = query(time_of(self.start), level).await?;
        let until_times = query(self.until.and_then(time_of), level).await?;

        let mut cursors = BTreeMap::new();
        let mut bounded = Vec::new();
        for key in partitions {
            let of = |answers: &ListedOffsets| answers.get(&key).copied().flatten();
            let high_watermark = of(&high_watermarks).unwrap_or_default();
            let stable_end = of(&stable_ends).unwrap_or_default();
            let end = if is_committed {
                stable_end
            } else {
                high_watermark
            };
            let bounds = |times| Bounds {
                start: of(&starts).unwrap_or_default(),
                end,
                at_timestamp: of(times),
            };
            let position = self.start.resolve(bounds(&start_times));
            let until = self
                .until
                .map(|at| at.resolve(bounds(&until_times)).min(end));
            let (topic, partition) = key;
            bounded.extend(until.map(|until| Bounded {
                name: format!("{topic}-{partition}"),
                position,
                until,
                high_watermark,
                stable_end,
            }));
            cursors.insert((Arc::from(topic), partition), Cursor::new(position, until));
        }
        for warning in self.review(&bounded)? {
            say(&format!("warning: {warning}"));
        }
        Ok(cursors)
    }

    /// Returns warnings about the ranges, and fails if the start lies beyond the end of every
    /// partition.
    fn review(self, partitions: &[Bounded]) -> Result<Vec<String>> {
        let names = |is_wanted: &dyn Fn(&Bounded) -> bool| {
            let wanted = partitions.iter().filter(|one| is_wanted(one));
            let names: Vec<_> = wanted.map(|one| one.name.clone()).collect();
            (!names.is_empty()).then(|| listed(&names))
        };
        let Some(longest) = partitions.iter().max_by_key(|one| one.high_watermark) else {
            return Ok(Vec::new());
        };
        let name = &longest.name;
        let end = longest.high_watermark;
        let mut warnings = Vec::new();
        if let StartAt::Offset(offset) = self.start {
            if offset > end {
                bail!(
                    "offset {offset} is beyond the end of {name}, which is at {end}; use a smaller offset, or --offset -N for \
                     the last N records"
                );
            }
            let short = names(&|one| offset > one.high_watermark);
            warnings
                .extend(short.map(|names| format!("offset {offset} is beyond the end of {names}")));
        }
        if matches!(self.until, Some(StartAt::Offset(offset)) if offset > end) {
            warnings.push(format!(
                "--until is beyond the end of {name}, which is at {end}; the command does not wait for more records"
            ));
        }
        let is_empty = partitions.iter().all(|one| one.position >= one.until);
        if is_empty && self.until != Some(StartAt::End) {
            warnings.push("no record lies between --offset and --until".to_owned());
        }
        warnings.extend(match self.isolation {
            None => names(&|one| one.position.max(one.stable_end) < one.until).map(|names| {
                format!(
                    "a transaction is open in {names}, and its records are printed although it may be aborted; add \
                     `--isolation read_committed` to leave them out"
                )
            }),
            Some(Isolation::ReadCommitted) => {
                let is_cut = |one: &Bounded| {
                    one.until == one.stable_end && one.position.max(one.until) < one.high_watermark
                };
                names(&is_cut).map(|names| {
                    format!(
                        "a transaction is open in {names}, so reading stops at its first record; `ottla txn list` shows it"
                    )
                })
            }
            Some(Isolation::ReadUncommitted) => None,
        });
        Ok(warnings)
    }
}

fn time_of(position: StartAt) -> Option<At> {
    match position {
        StartAt::TimestampMs(ms) => Some(At::TimestampMs(ms)),
        _ => None,
    }
}
