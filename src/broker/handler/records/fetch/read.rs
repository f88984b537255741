//! Reads the partitions of a fetch, and reports a follower's progress to the leader replicas.
//!
//! Each partition is read from a single immutable view, so its offsets and its records are
//! consistent.

mod out_of_sync;
mod stock;
mod tiered;

use ottla_metadata::{BrokerId, ImageVersion};
use ottla_replica::Replica;
use ottla_replica::core::follower::has_diverged;
use ottla_replica::request::FollowerFetch;
use ottla_replica::view::{Followed, Led, View};
use ottla_storage::epoch_cache::EpochEnd;
use ottla_storage::index::AbortedTransaction;
use ottla_storage::{FileRange, LeaderEpoch, LogView, Offset, ReadError, ReadLimits};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::EpochEndOffset;

use super::{AdmittedFetch, Fetch, Follower, PartitionToRead};
use crate::ToErrorCode as _;
use crate::fetch_session::{Offsets, PartitionAnswer, PartitionAsk, Sent};
use crate::remote::Remote;
use crate::request::partitions::{FollowerState, check_leader_epoch};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::fetch::read";

/// The result of reading one partition. As in the protocol, an offset of -1 means that there is no
/// value.
#[derive(Debug)]
pub struct PartitionRead {
    pub error_code: ErrorCode,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    pub diverging_epoch: EpochEndOffset,
    pub range: Option<FileRange>,
    /// The aborted transactions that overlap `range`. A `read_committed` consumer uses them to skip
    /// aborted records.
    pub aborted: Vec<AbortedTransaction>,
    /// The preferred read replica (KIP-392), from which the consumer should fetch instead. A leader
    /// names a replica in the consumer's rack, and a follower that is cut off names the leader.
    pub nearby: Option<BrokerId>,
    /// Whether the response must send the log start offset to the follower, even if the session has
    /// sent it before.
    must_send_log_start: bool,
    /// Whether the fetch offset has reached the end of the range that the client may read, so that
    /// the partition may rest in the client's session.
    is_at_end: bool,
    /// The end of the returned records, where the follower's next fetch continues. Set only for a
    /// follower with several fetches in flight, whose request has a nonzero `stream_id`.
    sent: Option<Sent>,
    /// Whether the read was postponed because it may need the disk. `range` is then `None`.
    pub(super) is_deferred: bool,
    /// Set if the read has met only batches without records, and must go on at this offset.
    pub(super) continues_at: Option<Offset>,
}

/// A view of a partition's log and offsets, on either the leader or a follower.
#[derive(Debug)]
struct PartitionView<'v> {
    leader_epoch: LeaderEpoch,
    high_watermark: Offset,
    last_stable_offset: Offset,
    log: &'v LogView,
    led: Option<&'v Led>,
}

impl<'v> From<&'v Led> for PartitionView<'v> {
    fn from(led: &'v Led) -> Self {
        Self {
            leader_epoch: led.state.leader_epoch,
            high_watermark: led.high_watermark(),
            last_stable_offset: led.last_stable_offset(),
            log: &led.log,
            led: Some(led),
        }
    }
}

impl<'v> From<&'v Followed> for PartitionView<'v> {
    fn from(followed: &'v Followed) -> Self {
        Self {
            leader_epoch: followed.leader_epoch,
            high_watermark: followed.high_watermark,
            last_stable_offset: followed.log.last_stable_offset(followed.high_watermark),
            log: &followed.log,
            led: None,
        }
    }
}

/// The kind of client that reads a partition, and the size limits of the read.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// Whether the client is a follower, which also gets uncommitted records.
    pub is_follower: bool,
    /// Whether the client uses the isolation level `read_committed`.
    pub is_read_committed: bool,
    /// The number of bytes that still fit into the response.
    pub bytes_left: u64,
    /// Whether the first batch is returned even if it exceeds the size limits.
    pub is_one_batch_due: bool,
}

impl Reader {
    /// The offset below which the client may read.
    fn upper_bound(self, view: &PartitionView<'_>) -> Offset {
        if self.is_follower {
            view.log.log_end()
        } else if self.is_read_committed {
            view.last_stable_offset
        } else {
            view.high_watermark
        }
    }
}

/// The results of reading each of a fetch's target partitions once.
#[derive(Debug)]
pub(super) struct FetchResults {
    pub(super) partitions: Vec<PartitionRead>,
    pub(super) bytes: u64,
    /// The number of partitions whose records the fetch may wait for. If it is 0, the fetch is
    /// answered at once. It includes the partitions that the fetch session skipped as unchanged,
    /// but not unknown or unauthorized ones (`is_unknown`).
    awaited_count: usize,
    /// Whether the fetch must respond without waiting for `min_bytes`. For example, a partition has
    /// an error, or its records do not all fit into the response.
    pub(super) is_urgent: bool,
    /// Whether the log of at least one partition is still being opened.
    pub(super) is_opening: bool,
    /// Lets the fetch wait for a download from the object store. When a partition first needs
    /// records that are not in the cache, this is set to the number of downloads that the broker
    /// had finished just before. The fetch wakes up when that number changes.
    pub(super) download_count_at_miss: Option<u64>,
    /// Whether disk access was detected during these reads.
    pub(super) has_needed_disk: bool,
    /// Where the read of the next partition goes on, if it has passed over empty batches.
    continues_at: Option<Offset>,
    /// The part of `bytes` that was copied to leave out empty batches.
    joined_bytes: u64,
}

impl FetchResults {
    /// Returns empty results, before any of the fetch's partitions has been read.
    pub(super) fn new(admitted: &AdmittedFetch) -> Self {
        Self {
            partitions: Vec::with_capacity(admitted.targets.len()),
            bytes: 0,
            awaited_count: admitted.resting_count,
            is_urgent: false,
            is_opening: false,
            download_count_at_miss: None,
            has_needed_disk: false,
            continues_at: None,
            joined_bytes: 0,
        }
    }

    /// The fetch's partitions that have no result yet, in reading order.
    pub(super) fn unread_partitions<'a>(
        &self,
        admitted: &'a AdmittedFetch,
    ) -> &'a [PartitionToRead] {
        admitted
            .targets
            .get(self.partitions.len()..)
            .unwrap_or_default()
    }

    pub(super) fn is_complete(&self, admitted: &AdmittedFetch) -> bool {
        self.unread_partitions(admitted).is_empty()
    }

    /// Adds the result of the next partition. If its read must go on, it stays the next partition.
    pub(super) fn add(&mut self, target: &PartitionToRead, found: PartitionRead) {
        self.continues_at = found.continues_at;
        if self.continues_at.is_some() {
            return;
        }
        if !target.is_unknown {
            self.awaited_count += 1;
            self.bytes += found.range.as_ref().map_or(0, FileRange::len);
            // Respond at once if the partition has more records than this read returned, because
            // waiting would not enlarge the result.
            self.is_urgent |=
                found.is_deferred || found.range.as_ref().is_some_and(FileRange::has_more);
            self.is_urgent |= found.error_code.is_error() && !has_log_opening_error(&found)
                || found.diverging_epoch != EpochEndOffset::default()
                || found.nearby.is_some();
        }
        self.partitions.push(found);
    }

    /// Gives a stock consumer `NotLeaderOrFollower` for a closed log, as Kafka does while it loads a
    /// log. Some libraries fail at [`LOG_OPENING_ERROR`], and an answer without an error would need
    /// offsets. Call this only for the response, because the new code would end a wait.
    pub(super) fn adapt_errors_to(&mut self, fetch: &Fetch) {
        if self.is_opening && fetch.is_stock_consumer {
            for read in &mut self.partitions {
                if has_log_opening_error(read) {
                    read.error_code = ErrorCode::NotLeaderOrFollower;
                }
            }
        }
    }

    pub(super) fn file_ranges(&self) -> impl Iterator<Item = &FileRange> {
        self.partitions
            .iter()
            .filter_map(|read| read.range.as_ref())
    }

    /// Whether the response should be sent now, instead of waiting for more records.
    pub(super) fn should_respond_now(&self, fetch: &Fetch) -> bool {
        let is_enough = self.bytes >= fetch.min_bytes || fetch.max_wait.is_zero();
        let is_worth_more = self.waits_for_log_to_open(fetch);
        self.is_urgent || self.awaited_count == 0 || (is_enough && !is_worth_more)
    }

    /// Whether the fetch should wait for a log to open, even beyond `max_wait`. This applies only
    /// to a consumer that has got no records.
    ///
    /// A follower's wait is never extended. The follower acknowledges the records of its other
    /// partitions with its next fetch, so a delay would hold up `acks=all` producers.
    pub(super) fn waits_for_log_to_open(&self, fetch: &Fetch) -> bool {
        self.is_opening && self.bytes == 0 && fetch.viewpoint.follower.is_none()
    }
}

impl PartitionRead {
    /// Summarizes this result for the client's fetch session.
    pub fn answer(&self) -> PartitionAnswer {
        let is_diverging = self.diverging_epoch != EpochEndOffset::default();
        PartitionAnswer {
            offsets: Offsets {
                high_watermark: self.high_watermark,
                last_stable_offset: self.last_stable_offset,
                log_start_offset: self.log_start_offset,
            },
            is_at_end: self.is_at_end,
            has_records: self.range.as_ref().is_some_and(|range| !range.is_empty()),
            has_error: self.error_code.is_error(),
            is_diverging,
            sent: self.sent,
            must_be_named: is_diverging || self.nearby.is_some() || self.must_send_log_start,
        }
    }

    /// The answer for a partition that can't be read.
    pub fn error(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            ..Self::without_records(Offsets::NONE)
        }
    }

    fn without_records_from_view(view: &PartitionView<'_>) -> Self {
        Self::without_records(Offsets {
            high_watermark: view.high_watermark.get(),
            last_stable_offset: view.last_stable_offset.get(),
            log_start_offset: view.log.log_start().get(),
        })
    }

    fn without_records(offsets: Offsets) -> Self {
        Self {
            error_code: ErrorCode::None,
            high_watermark: offsets.high_watermark,
            last_stable_offset: offsets.last_stable_offset,
            log_start_offset: offsets.log_start_offset,
            diverging_epoch: EpochEndOffset::default(),
            range: None,
            aborted: Vec::new(),
            nearby: None,
            must_send_log_start: false,
            is_at_end: false,
            sent: None,
            is_deferred: false,
            continues_at: None,
        }
    }
}

/// A function that reads a log like [`LogView::read`]. It may return `None` to postpone a read that
/// could block on the disk.
pub(super) type LogReadFn =
    fn(&LogView, Offset, ReadLimits) -> Result<Option<FileRange>, ReadError>;

/// Where the records of one partition come from.
struct Source<'a> {
    remote: Option<&'a Remote>,
    replica: &'a Replica,
    view: PartitionView<'a>,
    read_log: LogReadFn,
}

impl Source<'_> {
    /// Reads the batches as they are stored, from the disk or the object store.
    fn read(
        &self,
        ask: &PartitionAsk,
        reader: Reader,
        results: &mut FetchResults,
    ) -> Result<PartitionRead, ErrorCode> {
        match self.remote {
            Some(remote) => tiered::read(remote, self, ask, reader, results),
            None => read_from_view(&self.view, ask, reader, self.read_log),
        }
    }
}

/// The error code for a partition whose log is not open yet. Followers and ottla's own client retry
/// after it. Stock consumers get another code: see [`FetchResults::adapt_errors_to`].
const LOG_OPENING_ERROR: ErrorCode = ErrorCode::OffsetNotAvailable;

fn has_log_opening_error(read: &PartitionRead) -> bool {
    read.error_code == LOG_OPENING_ERROR
}

pub(super) fn read_partition(
    target: &PartitionToRead,
    admitted: &AdmittedFetch,
    results: &mut FetchResults,
    read_log: LogReadFn,
) -> PartitionRead {
    let fetch = &admitted.fetch;
    let replica = match &target.replica {
        Ok(replica) => replica,
        Err(code) => return PartitionRead::error(*code),
    };
    let reader = Reader {
        is_follower: fetch.viewpoint.follower.is_some(),
        is_read_committed: fetch.viewpoint.is_read_committed,
        bytes_left: fetch.max_bytes.saturating_sub(results.bytes),
        // The first batch of a response is returned even if it exceeds the size limits.
        is_one_batch_due: results.bytes == 0,
    };
    let ask = target.ask.advanced_past_sent_records();
    let mut read_tiers = |view: PartitionView<'_>| {
        let source = Source {
            remote: admitted.remote.as_deref(),
            replica,
            view,
            read_log,
        };
        let read = if fetch.is_stock_consumer {
            stock::read(&source, &ask, reader, results)
        } else {
            source.read(&ask, reader, results)
        };
        read.unwrap_or_else(PartitionRead::error)
    };
    match &**replica.view() {
        View::Led(led) => {
            let mut read = read_tiers(led.into());
            // Redirect the consumer to the replica in its rack only if every in-sync replica has
            // the fetch offset. Replicas delete old records at different times, so the lower bound
            // is `common_start`, the highest log start among the in-sync followers.
            let start = led.state.common_start.get();
            let is_there = (start..=read.high_watermark).contains(&target.ask.fetch_offset);
            // A follower that has the leader's hole too would send the consumer back at once.
            let is_readable = || !read.error_code.is_error() && led.log.holes().next().is_none();
            if target.nearby.is_some() && is_there && is_readable() {
                read.nearby = target.nearby;
                read.range = None;
                read.continues_at = None;
            }
            // Do not throttle a read that reaches the log end. The follower may then join the ISR,
            // and throttling an ISR member would delay `acks=all` producers.
            let far_behind = read.range.as_ref().filter(|range| range.has_more());
            let throttled = target.throttle.as_ref().zip(far_behind);
            if throttled.is_some_and(|(throttle, range)| throttle.holds_back(range.len())) {
                (read.range, read.sent) = (None, None);
            }
            read
        }
        View::Refused(refusal) => PartitionRead::error(refusal.code()),
        View::Followed(followed) => match target.follower_state {
            Some(FollowerState::InSync) => read_tiers(followed.into()),
            Some(state) => out_of_sync::adapt(read_tiers(followed.into()), state, target.fallback),
            None => PartitionRead::error(ErrorCode::NotLeaderOrFollower),
        },
        View::Closed => {
            replica.ask_open();
            results.is_opening = true;
            PartitionRead::error(LOG_OPENING_ERROR)
        }
    }
}

/// Reads a partition that this broker leads. The offsets and the records all come from the view
/// `led`, so they are consistent.
///
/// # Errors
/// Returns the error code for this partition in the fetch response.
pub fn read_led(led: &Led, ask: &PartitionAsk, reader: Reader) -> Result<PartitionRead, ErrorCode> {
    let read_log: LogReadFn = |log, offset, limits| log.read(offset, limits).map(Some);
    read_from_view(
        &led.into(),
        &ask.advanced_past_sent_records(),
        reader,
        read_log,
    )
}

fn read_from_view(
    view: &PartitionView<'_>,
    ask: &PartitionAsk,
    reader: Reader,
    read_log: LogReadFn,
) -> Result<PartitionRead, ErrorCode> {
    check_leader_epoch(view.leader_epoch, ask.current_leader_epoch)?;
    let mut read = PartitionRead::without_records_from_view(view);
    let log = view.log;
    let offset = Offset::from_wire(ask.fetch_offset).ok_or(ErrorCode::OffsetOutOfRange)?;
    if offset < log.log_start() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    if let Some(diverging_epoch) = find_divergence(view, offset, ask.last_fetched_epoch)? {
        return Ok(PartitionRead {
            diverging_epoch,
            ..read
        });
    }
    read.must_send_log_start = reader.is_follower && follower_has_unverifiable_records(view, ask);
    let limits = ReadLimits {
        bytes_max: u64::try_from(ask.max_bytes)
            .unwrap_or(0)
            .min(reader.bytes_left),
        upper_bound: reader.upper_bound(view),
        is_one_batch_due: reader.is_one_batch_due,
    };
    read.is_at_end = offset >= limits.upper_bound;
    let found = read_log(log, offset, limits).and_then(|range| {
        let Some(range) = range else {
            return Ok(None);
        };
        if reader.is_read_committed && !reader.is_follower {
            read.aborted = log.aborted_in(offset, &range)?;
        }
        if ask.stream_id != 0 {
            read.sent = log.offset_after(&range)?.map(|end| Sent {
                end: end.get(),
                last_epoch: LeaderEpoch::to_wire(log.epoch_at(end.saturating_sub(1))),
            });
        }
        Ok(Some(range))
    });
    // If the leader has lost the requested offsets to disk damage, a follower gets an empty result
    // instead of an error. The result confirms that the two logs agree up to the fetch offset,
    // which allows the follower to supply records for the repair.
    if reader.is_follower && matches!(found, Err(ReadError::Lost { .. })) {
        return Ok(read);
    }
    let range = found.map_err(|error| report_read_error(log, offset, &error))?;
    read.is_deferred = range.is_none();
    read.range = range;
    Ok(read)
}

/// Logs an unexpected error, and returns the code for the response. If the log is suspected of
/// corruption, the storage layer logs that itself.
fn report_read_error(log: &LogView, offset: Offset, error: &ReadError) -> ErrorCode {
    let is_expected = matches!(error, ReadError::OutOfRange { .. } | ReadError::Lost { .. });
    if !is_expected && !log.is_suspect() {
        let error = error as &dyn std::error::Error;
        tracing::error!(target: LOG_TARGET, offset = offset.get(), error, "could not read a log");
    }
    error.code()
}

/// Reports a follower's fetch offsets to this broker's leader replicas, before the fetch reads
/// anything. A partition is skipped if the follower has read it to the end and it has not changed
/// since, because its leader already knows the follower's offset.
///
/// Nothing is reported for a partition if the offset is outside the leader's log, or if the
/// follower's log has diverged.
pub(super) fn report_follower_progress(admitted: &AdmittedFetch) {
    let Some(follower) = admitted.fetch.viewpoint.follower else {
        return;
    };
    for target in &admitted.targets {
        let Ok(replica) = &target.replica else {
            continue;
        };
        let fetched = match &**replica.view() {
            View::Led(led) => {
                let judgement = (target.is_eligible, admitted.metadata_version);
                progress_of(led, &target.ask, follower, judgement)
            }
            _ => None,
        };
        if let Some(fetched) = fetched {
            replica.follower_fetched(fetched);
        }
    }
}

/// Returns how far a follower has replicated the log, according to its fetch. Returns `None` if the
/// fetch has the wrong leader epoch or an offset outside the log, or if the follower's log may have
/// diverged. `is_eligible` says whether the follower may be in the ISR, according to the metadata
/// version `judged_by`.
pub fn progress_of(
    led: &Led,
    ask: &PartitionAsk,
    follower: Follower,
    (is_eligible, judged_by): (bool, ImageVersion),
) -> Option<FollowerFetch> {
    check_leader_epoch(led.state.leader_epoch, ask.current_leader_epoch).ok()?;
    let offset = Offset::from_wire(ask.fetch_offset)?;
    let is_within = (led.log.log_start()..=led.log.log_end()).contains(&offset);
    let is_same_log = find_divergence(&led.into(), offset, ask.last_fetched_epoch)
        .ok()?
        .is_none();
    (is_within && is_same_log && !follower_has_unverifiable_records(&led.into(), ask)).then(|| {
        FollowerFetch {
            follower: follower.id,
            broker_epoch: follower.epoch,
            is_eligible,
            judged_by,
            leader_epoch: led.state.leader_epoch,
            offset,
            log_start: Offset::from_wire(ask.log_start_offset).unwrap_or_default(),
            leader_end: led.log.log_end(),
            sent_end: ask.sent.and_then(|sent| Offset::from_wire(sent.end)),
        }
    })
}

/// Whether the follower's records are from earlier leader epochs and end exactly at the leader's
/// log start offset.
///
/// The leader cannot check such records for divergence, because it has deleted its epoch history
/// below that offset. It therefore does not accept the follower's fetch offset as an
/// acknowledgement until the follower has deleted them.
fn follower_has_unverifiable_records(view: &PartitionView<'_>, ask: &PartitionAsk) -> bool {
    ask.fetch_offset == view.log.log_start().get()
        && (0..ask.fetch_offset).contains(&ask.log_start_offset)
        && ask.last_fetched_epoch < view.leader_epoch.get()
}

/// Checks whether the client's log has diverged from this log, given the epoch of the client's last
/// record. If so, returns the epoch and the end offset that the client needs for truncation.
fn find_divergence(
    view: &PartitionView<'_>,
    offset: Offset,
    last_fetched_epoch: i32,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    let Some(last) = LeaderEpoch::from_wire(last_fetched_epoch) else {
        return Ok(None);
    };
    let found = match view.led {
        Some(led) => led.end_offset_for(last),
        None => view.log.end_offset_for(last),
    };
    let found = found.ok_or(ErrorCode::OffsetOutOfRange)?;
    let end = found.end;
    // The client's epoch may be among those that this log has lost. Its records may then be the
    // only copy, and must not be truncated for an epoch that the repair has not brought back yet.
    let may_be_lost = || {
        let start = view.log.start_of_lost_epochs(end);
        start.is_some_and(|start| start < offset)
    };
    let epoch = if found.epoch < last && may_be_lost() {
        last
    } else {
        found.epoch
    };
    let is_diverging = has_diverged(last, offset, EpochEnd { epoch, end });
    Ok(is_diverging.then(|| EpochEndOffset {
        epoch: epoch.get(),
        end_offset: end.get(),
    }))
}

#[cfg(test)]
mod tests;
