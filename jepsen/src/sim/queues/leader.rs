//! A leader that has loaded the group's progress. It has a window and the requests that wait for a
//! save, as in `broker::share`.

use ottla::coordinator::group::names::MemberId;
use ottla::coordinator::share::{
    Acknowledgements, Appetite, DeadLetters, Extent, Revision, Window,
};
use ottla_storage::time::MonoMillis;

use super::ledger::{ACCEPT, Checked, Ledger, Term, require};

/// The partition's log.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) batches: Vec<Extent>,
}

#[derive(Debug)]
pub(super) struct SimSharePartition {
    pub(super) window: Window,
    term: Term,
    fetches: Vec<(Revision, usize, MonoMillis)>,
    acceptances: Vec<(Revision, i64)>,
    letters: (Revision, Vec<DeadLetters>),
}

fn id(member: usize) -> MemberId {
    member.to_string().into()
}

impl SimSharePartition {
    pub(super) fn new(window: Window, term: Term) -> Self {
        Self {
            window,
            term,
            fetches: Vec::new(),
            acceptances: Vec::new(),
            letters: Default::default(),
        }
    }

    /// The read begins `behind` offsets too early, as it does when another fetch overtakes this
    /// one.
    pub(super) fn fetch(
        &mut self,
        member: usize,
        appetite: Appetite,
        behind: i64,
        log: &Log,
        ledger: &mut Ledger,
    ) -> Checked {
        let Some(next) = self.window.next_offset(&ledger.rules) else {
            ledger.note("fetch found the window full", 0);
            return Ok(());
        };
        if next < log.start {
            ledger.note("retention passed the start offset", next);
            self.window.follow_log_start(log.start);
        }
        let from = (next - behind).max(log.start);
        let batches = &log.batches[log.batches.partition_point(|it| it.offsets.end <= from)..];
        let Some(reserved) = self.window.reserve(
            from,
            &batches[..batches.len().min(8)],
            appetite,
            &ledger.rules,
        ) else {
            return Ok(());
        };
        self.fetches.push((reserved.revision, member, ledger.now));
        require(
            !(appetite.has_records && reserved.is_rationed),
            "delivery",
            from,
            "is rationed, but joins the records of another partition",
        )?;
        require(
            !appetite.is_strict || reserved.count <= appetite.records,
            "delivery",
            from,
            "starts a fetch that exceeds its limit",
        )
    }

    /// `verdicts` are ascending offsets, each with its type.
    pub(super) fn acknowledge(
        &mut self,
        member: usize,
        verdicts: &[(i64, i8)],
        ledger: &mut Ledger,
    ) -> Checked {
        let mut acks = Acknowledgements::default();
        let added = verdicts
            .chunk_by(|a, b| a.0 + 1 == b.0)
            .try_for_each(|range| {
                let types: Vec<_> = range.iter().map(|it| it.1).collect();
                acks.add(range[0].0, range[range.len() - 1].0, &types, true)
            });
        let Ok(revision) = added.and_then(|()| {
            self.window
                .acknowledge(&id(member), &acks, ledger.now, &ledger.rules)
        }) else {
            ledger.note("acknowledgement refused", verdicts[0].0);
            let holds_all = verdicts
                .iter()
                .all(|it| ledger.holder(self.term, it.0) == Some(member));
            return require(
                !holds_all,
                "C5",
                verdicts[0].0,
                "was taken from its holder before the lock expired",
            );
        };
        for &(offset, kind) in verdicts {
            ledger.acknowledged(self.term, offset, member, kind)?;
            self.acceptances
                .extend((kind == ACCEPT).then_some((revision, offset)));
        }
        Ok(())
    }

    pub(super) fn disconnect(&mut self, member: usize, ledger: &Ledger) {
        for (revision, ..) in self.fetches.extract_if(.., |it| it.1 == member) {
            self.window.cancel(revision);
        }
        self.window.release(&id(member), &ledger.rules);
    }

    /// Answers the requests whose saves are done, or all fetches if their time is up. Members add
    /// their records to `held`.
    pub(super) fn answer(
        &mut self,
        is_time_up: bool,
        ledger: &mut Ledger,
        held: &mut [Vec<i64>],
    ) -> Checked {
        let window = &mut self.window;
        for (_, offset) in self.acceptances.extract_if(.., |it| window.is_saved(it.0)) {
            ledger.confirmed(self.term, offset);
        }
        let due: Vec<_> = self
            .fetches
            .extract_if(.., |it| is_time_up || window.is_saved(it.0))
            .collect();
        for (revision, member, asked_at) in due {
            let lent = window.hand_over(revision, &id(member), ledger.now, &ledger.rules);
            if lent.is_empty() {
                ledger.note("fetch given up", 0);
            }
            let count: i64 = lent
                .iter()
                .map(|it| it.offsets.end - it.offsets.start)
                .sum();
            for range in lent {
                if range.delivery_count == ledger.rules.delivery_limit {
                    ledger.note("last delivery", range.offsets.start);
                    require(
                        count == 1,
                        "delivery",
                        range.offsets.start,
                        "is not alone in its last delivery",
                    )?;
                }
                for offset in range.offsets {
                    ledger.lent(self.term, offset, member, range.delivery_count, asked_at)?;
                    held[member].push(offset);
                }
            }
        }
        Ok(())
    }

    pub(super) fn write_dead_letters(&mut self, ledger: &mut Ledger) -> Checked {
        if self.letters.1.is_empty() {
            self.letters = self.window.dead_letters();
        } else if self.window.is_saved(self.letters.0) {
            let letters = std::mem::take(&mut self.letters.1);
            for letter in &letters {
                letter
                    .offsets
                    .clone()
                    .try_for_each(|offset| ledger.dead_letter(self.term, offset, letter.cause))?;
            }
            self.window.bury(&letters);
        }
        Ok(())
    }
}
