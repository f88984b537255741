//! One attempt to restore the offset ranges (holes) that a damaged replica lacks.
//! The attempt carries out the steps of a [`MissingRangeSearch`] and logs the results.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_metadata::BrokerId;
use ottla_replica::Replica;
use ottla_replica::repair::{Lent, Need, lend_from};
use ottla_storage::Offset;

use super::donor::{self, RANGE_RESPONSE_BYTES_MAX};
use super::search::{Answer, MissingRangeSearch, Step};
use super::{ranges, replicas_to_ask};
use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::repair::attempt";

/// After each failed attempt, a repair asks for responses of half the previous size, so that a
/// response can cross a slow link before the timeout. The size is halved at most this many times.
const RESPONSE_SIZE_HALVINGS_MAX: u32 = 5;
/// How many consecutive repair attempts may fail without a warning. These attempts take several
/// seconds in total. The next failure logs why the repair is stuck.
const FAILURES_BEFORE_WARNING: u32 = 6;

/// Tries once to repair the replica's missing offset ranges, and returns whether the attempt made
/// progress. `failures` is the number of consecutive earlier attempts without progress.
pub(super) async fn run(broker: &Broker, replica: &Replica, failures: u32) -> bool {
    if replica.condition().is_none() {
        replica.ask_open();
    }
    let Some(donors) = replicas_to_ask(&broker.metadata.load(), replica.key(), broker.id) else {
        return false;
    };
    let mut attempt = Attempt {
        broker,
        replica,
        piece_bytes: RANGE_RESPONSE_BYTES_MAX >> failures.min(RESPONSE_SIZE_HALVINGS_MAX),
        has_repaired: false,
        lost: Vec::new(),
        obstacles: BTreeMap::new(),
        source_obstacle: None,
    };
    for need in replica.needs() {
        attempt.repair_missing_range(need, donors.clone()).await;
    }
    attempt.record_and_log_losses();
    if failures == FAILURES_BEFORE_WARNING && !attempt.has_repaired {
        attempt.warn_of_stuck_repair();
    }
    attempt.has_repaired
}

struct Attempt<'a> {
    broker: &'a Broker,
    replica: &'a Replica,
    piece_bytes: i32,
    has_repaired: bool,
    lost: Vec<Range<Offset>>,
    /// The replicas to which a request has failed, by broker id, each with the reason. The reasons
    /// are logged if the repair stays stuck.
    obstacles: BTreeMap<BrokerId, String>,
    /// Why the repair from the source cluster of a mirrored topic has failed.
    source_obstacle: Option<String>,
}

impl Attempt<'_> {
    async fn repair_missing_range(&mut self, hole: Need, donors: Vec<BrokerId>) {
        let leader_epoch = hole.leader_epoch;
        let need = |offsets| Need {
            leader_epoch,
            offsets,
        };
        let mut search = MissingRangeSearch::new(hole.offsets, donors);
        while let Some(step) = search.next_step() {
            match step {
                Step::Ask(donor, offsets) => {
                    let answer = self.repair_from_replica(donor, need(offsets)).await;
                    search.record_answer(answer.unwrap_or_else(|reason| {
                        self.obstacles.insert(donor, reason);
                        Answer::None
                    }));
                }
                Step::Deleted(donor, offsets) => {
                    self.skip_range_deleted_by_peer(donor, need(offsets)).await;
                }
                Step::Lost(offsets) => {
                    let rest = self.repair_from_remote_log(need(offsets)).await;
                    let rest = self.repair_from_backups(need(rest)).await;
                    let lost = self.repair_from_mirror_source(need(rest)).await;
                    self.lost.extend(lost.filter(|it| !it.is_empty()));
                }
                Step::Unanswered(_, offsets) => {
                    let rest = self.repair_from_remote_log(need(offsets)).await;
                    let rest = self.repair_from_backups(need(rest)).await;
                    self.repair_from_mirror_source(need(rest)).await;
                }
            }
        }
    }

    /// Asks the replica on broker `donor` for the missing offsets, and writes the batches that it
    /// sends into the log.
    async fn repair_from_replica(&mut self, donor: BrokerId, need: Need) -> Result<Answer, String> {
        let key = self.replica.key();
        let lent = donor::request_batches(self.broker, donor, key, &need, self.piece_bytes).await?;
        let (bytes, end) = match &lent {
            Lent::Records { records, end } => (records.len(), *end),
            &Lent::Deleted { log_start } => return Ok(Answer::Deleted { log_start }),
            &Lent::Lacks { until } => return Ok(Answer::Lacks { until }),
        };
        let offsets = ranges::format_inclusive(&(need.offsets.start..end));
        if self.replica.patch(need, lent).await != Ok(true) {
            return Err("its batches could not be written to the log".to_owned());
        }
        self.has_repaired = true;
        tracing::info!(
            target: LOG_TARGET,
            topic = &**self.replica.topic(),
            partition = key.partition.get(),
            %offsets,
            bytes,
            source = donor.get(),
            "repaired a damaged range from another replica"
        );
        Ok(Answer::Supplied { end })
    }

    /// Restores as much of `need` as possible from tiered storage. Returns the part of `need` that
    /// lies beyond the uploaded offsets.
    async fn repair_from_remote_log(&mut self, mut need: Need) -> Range<Offset> {
        let key = self.replica.key();
        let remote = &self.broker.remote;
        let uploaded = remote
            .log(key)
            .and_then(|it| Offset::from_wire(it.end))
            .unwrap_or_default();
        let beyond = uploaded.max(need.offsets.start)..need.offsets.end;
        while need.offsets.start < uploaded.min(need.offsets.end)
            && let Ok(Some(chunk)) = tokio::time::timeout(
                self.broker.config.remote.request_timeout,
                remote.wait_for_chunk(key, need.offsets.start),
            )
            .await
            && let Some(lent @ Lent::Records { end, .. }) =
                lend_from(&chunk, &need.offsets, u64::MAX)
            && self.replica.patch(need.clone(), lent).await == Ok(true)
        {
            self.has_repaired = true;
            let offsets = ranges::format_inclusive(&(need.offsets.start..end));
            tracing::info!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = key.partition.get(),
                %offsets,
                "repaired a damaged range from the object store"
            );
            need.offsets.start = end;
        }
        beyond
    }

    /// Restores as many of the missing offsets in `need` as possible from the backups. Returns the
    /// offsets after the last restored record, or the whole range if nothing was restored. Gaps
    /// before the last restored record are left to the next repair attempt.
    async fn repair_from_backups(&mut self, mut need: Need) -> Range<Offset> {
        let key = self.replica.key();
        while let Ok(Some((start, lent @ Lent::Records { end, .. }))) = self
            .broker
            .find_records_in_backups(key, need.offsets.clone(), false)
            .await
            && let part = (Need {
                offsets: start..need.offsets.end,
                ..need
            })
            && self.replica.patch(part, lent).await == Ok(true)
        {
            self.has_repaired = true;
            let offsets = ranges::format_inclusive(&(start..end));
            tracing::info!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = key.partition.get(),
                %offsets,
                "repaired a damaged range from a backup"
            );
            need.offsets.start = end;
        }
        need.offsets
    }

    /// Restores as much of `need` as possible from the source cluster of a mirrored topic. Returns
    /// the offsets that are still missing. Returns `None` after a failure: the source may still
    /// have the records, so they must not be reported as lost.
    async fn repair_from_mirror_source(&mut self, mut need: Need) -> Option<Range<Offset>> {
        let key = self.replica.key();
        let obstacle = loop {
            let (lent, end) = match self
                .broker
                .fetch_from_mirror_source(key, need.offsets.clone())
                .await
            {
                Ok(Some(lent @ Lent::Records { end, .. })) => (lent, end),
                Ok(_) => return Some(need.offsets),
                Err(reason) => break reason,
            };
            if self.replica.patch(need.clone(), lent).await != Ok(true) {
                break "its batches could not be written to the log".to_owned();
            }
            self.has_repaired = true;
            let offsets = ranges::format_inclusive(&(need.offsets.start..end));
            tracing::info!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = key.partition.get(),
                %offsets,
                "repaired a damaged range from the mirror's source"
            );
            need.offsets.start = end;
        };
        self.source_obstacle = Some(obstacle);
        None
    }

    async fn skip_range_deleted_by_peer(&mut self, donor: BrokerId, need: Need) {
        let offsets = ranges::format_inclusive(&need.offsets);
        let log_start = need.offsets.end;
        if self.replica.patch(need, Lent::Deleted { log_start }).await == Ok(true) {
            self.has_repaired = true;
            tracing::info!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = self.replica.key().partition.get(),
                %offsets,
                source = donor.get(),
                "dropped a damaged range that retention has deleted on another replica"
            );
        }
    }

    fn record_and_log_losses(&self) {
        let Some(condition) = self.replica.condition() else {
            return;
        };
        let topic = &**self.replica.topic();
        let key = self.replica.key();
        let partition = key.partition.get();
        for lost in self
            .broker
            .lost_ranges
            .record_lost(key, &self.lost, &condition.holes)
        {
            tracing::error!(
                target: LOG_TARGET,
                topic,
                partition,
                offsets = %ranges::format_inclusive(&lost),
                "records are lost: no replica has an intact copy, and consumers stop at them; to \
                 let consumers continue, run `ottla log repair {topic} -p {partition} --skip-lost`"
            );
        }
    }

    fn warn_of_stuck_repair(&self) {
        if let Some(reason) = &self.source_obstacle {
            tracing::warn!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = self.replica.key().partition.get(),
                reason,
                "the repair of a damaged log is waiting for the mirror's source"
            );
        }
        for (donor, reason) in &self.obstacles {
            tracing::warn!(
                target: LOG_TARGET,
                topic = &**self.replica.topic(),
                partition = self.replica.key().partition.get(),
                broker = donor.get(),
                reason,
                "the repair of a damaged log is waiting for another replica"
            );
        }
    }
}
