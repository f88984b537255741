//! The group's coordinator with its log, and a deposed coordinator that can no longer commit
//! anything.

use std::collections::BTreeMap;

use ottla::config::GroupConfig;
use ottla::coordinator::batch::{self, LogRecord as _};
use ottla::coordinator::core::{AskId, Cx, Event};
use ottla::coordinator::group::record::{Fact, Record};
use ottla::coordinator::group::request::{Request, Response};
use ottla::coordinator::group::share::ShareFact;
use ottla::coordinator::{GroupMachine, Machine as _, Output};
use ottla::metadata::MetadataImage;
use ottla::metadata::record::{self, Entry, FEATURE, FEATURE_MAX};
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::ledger::{Checked, Ledger};
use crate::rng::Rng;
use crate::sim::check::Violation;

#[derive(Debug, Default)]
pub(super) struct Coordinator {
    image: MetadataImage,
    settings: GroupConfig,
    current: GroupMachine,
    deposed: Option<GroupMachine>,
    /// Each batch counts as one offset.
    log: Vec<Vec<u8>>,
    committed: usize,
    pub(super) answers: Vec<(AskId, Response)>,
}

fn malformed(error: impl std::fmt::Debug) -> Violation {
    Violation::new("format", format!("{error:?}"))
}

fn offset(count: usize) -> Offset {
    Offset::ZERO.saturating_add(count as u64)
}

impl Coordinator {
    pub(super) fn new() -> Self {
        let records = vec![record::Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level: FEATURE_MAX,
        }];
        let image = MetadataImage::default()
            .apply(&Entry {
                decided_on: 0,
                records,
            })
            .image;
        Self {
            image,
            ..Self::default()
        }
    }

    pub(super) fn has_deposed(&self) -> bool {
        self.deposed.is_some()
    }

    pub(super) fn handle(&mut self, event: Event<Request>, is_for_deposed: bool) -> Checked {
        let cx = Cx {
            now: MonoMillis::ZERO,
            wall: WallMillis::ZERO,
            expiry: WallMillis::ZERO,
            image: &self.image,
            settings: &self.settings,
        };
        let machine = self
            .deposed
            .as_mut()
            .filter(|_| is_for_deposed)
            .unwrap_or(&mut self.current);
        machine.handle(&cx, event);
        for output in machine.flush(&cx).map_err(malformed)? {
            match output {
                Output::Append(batch) if !is_for_deposed => {
                    self.log.push(batch.bytes);
                    machine.handle(&cx, Event::Appended(batch.id, offset(self.log.len())));
                }
                Output::Answer(ask, response) => self.answers.push((ask, response)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Commits up to this many more batches.
    pub(super) fn commit(&mut self, count: usize) -> Checked {
        self.committed = self.committed.saturating_add(count).min(self.log.len());
        self.handle(Event::Committed(offset(self.committed)), false)
    }

    /// Moves the coordinator to another broker, which keeps a random prefix of the uncommitted
    /// batches.
    pub(super) fn fail_over(&mut self, rng: &mut Rng, ledger: &mut Ledger) -> Checked {
        ledger.note("coordinator move", 0);
        let kept = self.committed + rng.index(self.log.len() - self.committed + 1);
        if kept < self.log.len() {
            ledger.note("coordinator move that lost a batch", 0);
        }
        self.log.truncate(kept);
        if rng.chance(50) {
            ledger.note("compacted load", 0);
            self.compact(ledger)?;
        }
        self.committed = self.log.len();
        self.deposed = Some(std::mem::take(&mut self.current));
        for bytes in &self.log {
            self.current
                .replay(&BatchView::parse(bytes).map_err(malformed)?)
                .map_err(malformed)?;
        }
        Ok(())
    }

    fn compact(&mut self, ledger: &mut Ledger) -> Checked {
        let mut records: Vec<Record> = Vec::new();
        for bytes in &self.log {
            batch::replay(
                &BatchView::parse(bytes).map_err(malformed)?,
                &mut |record| records.push(record),
            )
            .map_err(malformed)?;
        }
        let is_supplement = |it: &Record| matches!(it.fact, Fact::Share(ShareFact::Supplement(..)));
        if records
            .last_chunk::<2>()
            .is_some_and(|last| last.iter().all(is_supplement))
        {
            ledger.note("load of changes since a snapshot", 0);
        }
        let mut last = BTreeMap::new();
        for (position, record) in records.into_iter().enumerate() {
            last.insert(record.encode().map_err(malformed)?.0, (position, record));
        }
        let in_order: BTreeMap<_, _> = last.into_values().collect();
        let records: Vec<_> = in_order.into_values().collect();
        self.log = vec![batch::encode(&records, WallMillis::ZERO).map_err(malformed)?];
        Ok(())
    }
}
