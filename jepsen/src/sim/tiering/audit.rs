//! The checks. They read the store directly, and compare it with the records that were produced.
//!
//! Every object is read when a metadata record first refers to it, and must not be deleted while
//! any record does. At the end, all objects are read again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::FutureExt as _;
use ottla::metadata::remote::RemoteLog;
use ottla_remote::name::{Directory, Kind, Name};
use ottla_remote::{Error, Result};

use super::leader::SEGMENT_RECORDS;
use super::log::Log;
use super::world::{Cluster, View};

/// The nonces of some objects.
pub(super) type Nonces = BTreeSet<u64>;

#[derive(Default)]
pub(super) struct Audit {
    pub(super) ledger: Ledger,
    /// The moments at which backups were begun. Each is used once.
    pub(super) moments: BTreeSet<i64>,
    /// The records that each backup must hold, by its moment.
    pub(super) cuts: BTreeMap<i64, Log>,
    /// The objects of the backups that must be kept.
    pub(super) backups: BTreeMap<i64, Nonces>,
    /// How many of the store's deletions were checked.
    deletions: usize,
    pub(super) pins: BTreeSet<i64>,
    /// Metadata with this stamp or an earlier one are from before an upload or a backup.
    pub(super) outdated_stamp: Option<u64>,
}

/// The audit's knowledge of the current topic.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) committed_end: i64,
    pub(super) was_unclean: bool,
    /// The log of the leader that a recovery has lost, until the survivor has searched the store.
    pub(super) lost: Option<Log>,
    /// Retention, a client or the operator has allowed the deletion of the records below this
    /// offset.
    released: i64,
    /// The highest end that the remote log has had, also in a history that a recovery has lost.
    recorded_end: i64,
    /// The objects of the remote log.
    pub(super) needed: Nonces,
}

impl Ledger {
    pub(super) fn release(&mut self, before: i64) {
        self.released = self.released.max(before);
    }

    /// Switching tiering off deletes the remote records, which end at `end` or at an end that was
    /// forgotten.
    pub(super) fn give_up_remote_log(&mut self, end: i64) {
        self.release(end.max(self.recorded_end));
        self.needed.clear();
    }
}

/// The result of a call over a direct link.
pub(super) fn at_once<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    call.now_or_never()
        .unwrap_or_else(|| Err(Error::Local("the audit had to wait".to_owned())))
}

/// Whether a chunk ends with these records of `expected`.
pub(super) fn holds(chunk: &[u8], offsets: Range<i64>, expected: &Log) -> bool {
    let bytes = expected.bytes(offsets);
    !bytes.is_empty() && chunk.ends_with(&bytes)
}

impl Cluster {
    /// Computes, record by record, which records retention allows a node to delete now.
    pub(super) fn note_expired(&mut self, node: usize) {
        let log = &self.nodes[node].log;
        let tiering = self.shape.tiering;
        if let Some(size) = tiering.retention_size {
            self.audit.ledger.release(log.end() - size.cast_signed());
        }
        if let Some(age) = tiering.retention {
            let last = log.entries.iter().rposition(|it| {
                u128::from(self.sim.now().abs_diff(it.written_ms)) > age.as_millis()
            });
            self.audit
                .ledger
                .release(last.and_then(|it| i64::try_from(it + 1).ok()).unwrap_or(0));
        }
    }

    /// T1: a node deletes local records only if the controller has recorded their upload. A node
    /// may not know yet that tiering was switched.
    pub(super) fn audit_local_start(&self, node: usize, start: i64) {
        let is_current =
            self.view.is_tiered() && self.nodes[node].view.switches == self.view.switches;
        let allowed = if is_current {
            self.view.log().map_or(0, |it| it.end)
        } else {
            self.audit.ledger.released
        };
        self.sim.check(
            start <= allowed,
            "T1",
            format_args!(
                "node {node} drops its records below {start}, but only those below {allowed} are \
                 safe"
            ),
        );
    }

    /// T4: a new leader has the uploaded records, and no others in their place.
    pub(super) fn audit_successor(&mut self, node: usize, remote: &RemoteLog) {
        let log = &self.nodes[node].log;
        let local = remote.start.max(log.start)..remote.end;
        let agrees =
            log.end() >= remote.end && log.slice(local.clone()) == self.uploaded().slice(local);
        self.sim.check(
            agrees,
            "T4",
            format_args!("node {node} leads with a log that does not continue {remote:?}"),
        );
        // Below its log start, the leader serves the store's records.
        let served = self.uploaded().slice(0..log.start.min(remote.end)).to_vec();
        self.nodes[node].log.entries.splice(..served.len(), served);
    }

    /// T4: the records that the lost history uploaded are found again, unless they were released or
    /// the leader has them.
    pub(super) fn audit_adoption(&self) {
        let ledger = &self.audit.ledger;
        let rest = self.view.log().map_or(0, |it| it.end).max(ledger.released)..ledger.recorded_end;
        self.sim.check(
            self.led().slice(rest.clone()) == self.uploaded().slice(rest.clone()),
            "T4",
            format_args!("the uploaded offsets {rest:?} are lost in a recovery"),
        );
    }

    pub(super) fn audit_change(&mut self, before: &View) {
        let Some(log) = self.view.log().filter(|_| !self.view.may_have_forgotten()) else {
            return;
        };
        let sim = &self.sim;
        let ledger = &self.audit.ledger;
        let old = before.log().unwrap_or_default();
        sim.check(
            log.start <= ledger.released,
            "retention",
            format_args!(
                "the log starts at {}, but the records from {} on must be kept",
                log.start, ledger.released
            ),
        );
        sim.check(
            (old.end..=ledger.committed_end).contains(&log.end) || ledger.lost.is_some(),
            "T1",
            format_args!(
                "the remote log's end moves from {} to {}, with {} committed",
                old.end, log.end, ledger.committed_end
            ),
        );
        sim.count_if(
            log.manifest.is_some() && log.end > old.end,
            if before.may_have_forgotten() {
                "forgotten uploads adopted"
            } else {
                "upload recorded"
            },
        );
        sim.count_if(log.start > old.start, "start of the remote log moved");
        sim.count_if(
            log.start == old.start
                && log.manifest != old.manifest
                && log.inherited_bytes < old.inherited_bytes,
            "inherited chunks copied",
        );
        sim.count_if(
            before.log().is_some() && !before.may_have_forgotten() && old.end < self.led().start,
            "gap of expired records closed by the leader",
        );
        let objects = self.verify(self.view.directory(), log, self.uploaded(), &ledger.needed);
        sim.count_if(
            objects
                .iter()
                .any(|it| it.kind == Kind::Page && !ledger.needed.contains(&it.nonce)),
            "page recorded",
        );
        let ledger = &mut self.audit.ledger;
        ledger.needed = objects.iter().map(|it| it.nonce).collect();
        ledger.recorded_end = ledger.recorded_end.max(log.end);
    }

    /// T3. This runs before every change of the metadata, so it judges each deletion by the objects
    /// that were needed at that time.
    pub(super) fn audit_deletions(&mut self) {
        self.release_backups();
        let deleted = self.prefix.deleted.borrow();
        for name in deleted[self.audit.deletions..]
            .iter()
            .filter_map(|it| Name::parse(it))
        {
            let is_needed = self
                .audit
                .backups
                .values()
                .chain([&self.audit.ledger.needed])
                .any(|it| it.contains(&name.nonce));
            self.sim.check(
                !is_needed,
                "T3",
                format_args!("{name} was deleted although it is needed"),
            );
            self.sim.count("object swept");
        }
        self.audit.deletions = deleted.len();
    }

    /// The offset up to which a stuck leader asks the operator to delete records, provided that
    /// those records were released.
    pub(super) fn expired_gap(&self) -> Option<i64> {
        let remote_end = self.view.log()?.end;
        let local_start = self.led().start;
        let is_stuck = self.view.may_have_forgotten();
        Some(remote_end.max(local_start)).filter(|it| is_stuck && *it <= self.audit.ledger.released)
    }

    /// Every retained record is readable, and the store holds nothing else.
    pub(super) fn audit_end(&self) {
        let local = self.led();
        let none = Nonces::new();
        let log = self
            .view
            .log()
            .unwrap_or_else(|| RemoteLog::empty_at(local.start));
        let is_whole = log.start <= self.audit.ledger.released && local.start <= log.end;
        self.sim.check(
            is_whole,
            "T1",
            format_args!(
                "the local log starts at {}, and the remote one is {log:?}",
                local.start
            ),
        );
        let is_done = !self.view.store().is_held
            && log.inherited_bytes == 0
            && (!self.view.is_tiered()
                || log.end + SEGMENT_RECORDS[self.leader] >= local.stable_end);
        self.sim.check(
            is_done,
            "progress",
            format_args!(
                "without faults, the cluster stays at {log:?} and {:?}",
                self.view.store()
            ),
        );

        self.origin.objects.take();
        let mut needed: Nonces = self
            .verify(self.view.directory(), log, local, &none)
            .iter()
            .map(|it| it.nonce)
            .collect();
        let (backups, kept) = self.kept_by_backups();
        needed.extend(kept);
        for name in self
            .prefix
            .objects
            .borrow()
            .keys()
            .filter(|it| !it.starts_with("pins/") && !it.starts_with("sweeps/"))
        {
            self.sim.check(
                Name::parse(name).is_some_and(|it| {
                    needed.contains(&it.nonce)
                        || (it.kind == Kind::Backup && backups.contains(&it.number))
                }),
                "orphans",
                format_args!("{name} is left after the last sweep"),
            );
        }
    }

    /// Checks that the log holds exactly the expected records, and returns its objects.
    pub(super) fn verify(
        &self,
        directory: Directory,
        log: RemoteLog,
        expected: &Log,
        verified: &Nonces,
    ) -> Vec<Name> {
        let bucket = self.bucket(true);
        let mut next = log.start;
        let read = at_once(async {
            for chunk in bucket
                .chunks(directory, &log, (next, i64::MIN), usize::MAX)
                .await?
            {
                let is_right = chunk.object.number.max(log.start) == next
                    && (verified.contains(&chunk.object.nonce)
                        || holds(
                            &bucket.get(directory, Kind::Chunk, &chunk.object).await?,
                            next..chunk.extent.end,
                            expected,
                        ));
                self.sim.check(
                    is_right,
                    "T1",
                    format_args!("{directory} has wrong records at offset {next}"),
                );
                next = chunk.extent.end;
            }
            self.sim.check(
                next == log.end,
                "T1",
                format_args!("the chunks of {log:?} end at {next}"),
            );
            let objects = bucket.objects(directory, &log).await?;
            Ok(objects.into_iter().map(|(name, _)| name).collect())
        });
        let rule = if matches!(read, Err(Error::Missing(_))) {
            "T3"
        } else {
            "T2"
        };
        self.sim.require(rule, read).unwrap_or_default()
    }
}
