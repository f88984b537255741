//! One look at a fetch's partitions: what each has for this reader, from one view each.

mod tiered;

use ottla_metadata::{BrokerId, ImageVersion};
use ottla_replica::request::FollowerFetch;
use ottla_replica::view::{Followed, Led, View};
use ottla_storage::index::AbortedTransaction;
use ottla_storage::{FileRange, LeaderEpoch, LogView, Offset, ReadError, ReadLimits};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::EpochEndOffset;

use super::{Admitted, Fetch, Follower, Target};
use crate::ToErrorCode as _;
use crate::fetch_session::{Offsets, PartitionAnswer, PartitionAsk, Sent};
use crate::partitions::check_epoch;

/// What a partition has for the reader, in the wire's terms (-1: none).
#[derive(Debug)]
pub struct PartitionRead {
    pub error_code: ErrorCode,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    pub diverging_epoch: EpochEndOffset,
    pub range: Option<FileRange>,
    /// The transactions in the range that a `read_committed` consumer skips.
    pub aborted: Vec<AbortedTransaction>,
    /// Another replica that the consumer should read from.
    pub nearby: Option<BrokerId>,
    /// The follower has to hear of the log start, also if its fetch session has told it before.
    must_tell_start: bool,
    /// The reader has everything that it may read.
    is_at_end: bool,
    /// Where the records end, if they belong to a stream.
    sent: Option<Sent>,
    /// There are records for the reader, but this look has not read them.
    pub(super) is_put_off: bool,
}

/// What a partition shows to readers, whether this broker leads it or follows.
#[derive(Debug)]
struct Moment<'v> {
    leader_epoch: LeaderEpoch,
    high_watermark: Offset,
    last_stable_offset: Offset,
    log: &'v LogView,
    led: Option<&'v Led>,
}

impl<'v> From<&'v Led> for Moment<'v> {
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

impl<'v> From<&'v Followed> for Moment<'v> {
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

/// Who reads a partition, and how much.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// A replica: it gets what is not committed, too.
    pub is_follower: bool,
    /// A consumer that waits for transactions to end.
    pub is_read_committed: bool,
    /// Bytes that the whole answer may still take.
    pub bytes_left: u64,
    /// Whether the first batch comes whole, however long it is.
    pub is_one_batch_due: bool,
}

/// What the partitions have that are awake.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) partitions: Vec<PartitionRead>,
    pub(super) bytes: u64,
    /// Partitions that may have more later.
    awaited_count: usize,
    /// Some partition has an answer for which waiting brings nothing better.
    pub(super) is_urgent: bool,
    /// Some partition's log is not open yet.
    pub(super) is_opening: bool,
    /// Some partition waits for the object store. The number counts the downloads that had ended before the first miss.
    pub(super) missed_at: Option<u64>,
    /// Some read has waited for the disk.
    pub(super) has_needed_disk: bool,
}

impl Reading {
    /// A reading that has not looked at any partition yet.
    pub(super) fn new(admitted: &Admitted) -> Self {
        Self {
            partitions: Vec::with_capacity(admitted.targets.len()),
            bytes: 0,
            awaited_count: admitted.resting_count,
            is_urgent: false,
            is_opening: false,
            missed_at: None,
            has_needed_disk: false,
        }
    }

    /// The partitions that are still to be read, in their order.
    pub(super) fn unread<'a>(&self, admitted: &'a Admitted) -> &'a [Target] {
        admitted
            .targets
            .get(self.partitions.len()..)
            .unwrap_or_default()
    }

    pub(super) fn is_complete(&self, admitted: &Admitted) -> bool {
        self.unread(admitted).is_empty()
    }

    /// Takes in what the next partition has.
    pub(super) fn add(&mut self, target: &Target, found: PartitionRead) {
        if !target.is_unknown {
            self.awaited_count += 1;
            self.bytes += found.range.as_ref().map_or(0, FileRange::len);
            // Waiting brings no more of a partition whose answer is as full as it gets.
            self.is_urgent |=
                found.is_put_off || found.range.as_ref().is_some_and(FileRange::has_more);
            self.is_urgent |= found.error_code.is_error() && !is_opening(&found)
                || found.diverging_epoch != EpochEndOffset::default()
                || found.nearby.is_some();
        }
        self.partitions.push(found);
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = &FileRange> {
        self.partitions
            .iter()
            .filter_map(|read| read.range.as_ref())
    }

    /// Whether this is what the client wants to hear now.
    pub(super) fn is_due(&self, fetch: &Fetch) -> bool {
        let is_enough = self.bytes >= fetch.min_bytes || fetch.max_wait.is_zero();
        let is_worth_more = self.waits_to_open(fetch);
        self.is_urgent || self.awaited_count == 0 || (is_enough && !is_worth_more)
    }

    /// Whether the answer is worth more time than the client gives: there is nothing yet for a consumer, and a log
    /// that is being opened may have it.
    ///
    /// Never a follower's: its next fetch acknowledges its other partitions, so `acks=all` waits there.
    pub(super) fn waits_to_open(&self, fetch: &Fetch) -> bool {
        self.is_opening && self.bytes == 0 && fetch.viewpoint.follower.is_none()
    }
}

impl PartitionRead {
    /// What the reader's session needs to know of it.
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
            must_be_named: is_diverging || self.nearby.is_some() || self.must_tell_start,
        }
    }

    /// The answer for a partition that can't be read.
    pub fn error(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            ..Self::without_records(Offsets::NONE)
        }
    }

    fn of(moment: &Moment<'_>) -> Self {
        Self::without_records(Offsets {
            high_watermark: moment.high_watermark.get(),
            last_stable_offset: moment.last_stable_offset.get(),
            log_start_offset: moment.log.log_start().get(),
        })
    }

    pub(super) fn without_records(offsets: Offsets) -> Self {
        Self {
            error_code: ErrorCode::None,
            high_watermark: offsets.high_watermark,
            last_stable_offset: offsets.last_stable_offset,
            log_start_offset: offsets.log_start_offset,
            diverging_epoch: EpochEndOffset::default(),
            range: None,
            aborted: Vec::new(),
            nearby: None,
            must_tell_start: false,
            is_at_end: false,
            sent: None,
            is_put_off: false,
        }
    }
}

/// Reads a log as [`LogView::read`] does, or puts the read off by returning `None`.
pub(super) type Look = fn(&LogView, Offset, ReadLimits) -> Result<Option<FileRange>, ReadError>;

/// The answer to a wait that ends before the log is open: retriable, and not a change of leader.
const OPENING: ErrorCode = ErrorCode::OffsetNotAvailable;

fn is_opening(read: &PartitionRead) -> bool {
    read.error_code == OPENING
}

pub(super) fn read_target(
    target: &Target,
    admitted: &Admitted,
    reading: &mut Reading,
    look: Look,
) -> PartitionRead {
    let fetch = &admitted.fetch;
    let replica = match &target.replica {
        Ok(replica) => replica,
        Err(code) => return PartitionRead::error(*code),
    };
    let reader = Reader {
        is_follower: fetch.viewpoint.follower.is_some(),
        is_read_committed: fetch.viewpoint.is_read_committed,
        bytes_left: fetch.max_bytes.saturating_sub(reading.bytes),
        // The first records of a response come whole, however long their batch is.
        is_one_batch_due: reading.bytes == 0,
    };
    let ask = target.ask.continued();
    let mut read_tiers = |moment: Moment<'_>| {
        let read = match &admitted.remote {
            Some(remote) => tiered::read((remote, replica), &moment, &ask, (reader, look), reading),
            None => read_moment(&moment, &ask, reader, look),
        };
        read.unwrap_or_else(PartitionRead::error)
    };
    match &**replica.view() {
        View::Led(led) => {
            let mut read = read_tiers(led.into());
            // Whoever is in sync has all that is committed, but for what it has deleted before others did.
            let start = led.state.common_start.get();
            let is_there = (start..=read.high_watermark).contains(&target.ask.fetch_offset);
            if target.nearby.is_some() && is_there && !read.error_code.is_error() {
                read.nearby = target.nearby;
                read.range = None;
            }
            // A follower that has everything with this answer may be let in for it, and producers wait for it from then on.
            let is_far_behind = read.range.as_ref().is_some_and(FileRange::has_more);
            let throttle = target.throttle.as_ref().filter(|_| is_far_behind);
            if throttle.is_some_and(|throttle| throttle.closed_for(clock::mono()).is_some()) {
                (read.range, read.sent) = (None, None);
            }
            read
        }
        View::Refused(refusal) => PartitionRead::error(refusal.code()),
        View::Followed(followed) if target.is_followed => read_tiers(followed.into()),
        View::Followed(_) => PartitionRead::error(ErrorCode::NotLeaderOrFollower),
        View::Closed => {
            replica.ask_open();
            reading.is_opening = true;
            PartitionRead::error(OPENING)
        }
    }
}

/// What a leader has for a reader. Everything in the answer comes from this one view: what it says of the offsets belongs
/// to the records in it.
///
/// # Errors
/// The code that the fetch of the partition is answered with.
pub fn read_led(led: &Led, ask: &PartitionAsk, reader: Reader) -> Result<PartitionRead, ErrorCode> {
    let look: Look = |log, offset, limits| log.read(offset, limits).map(Some);
    read_moment(&led.into(), &ask.continued(), reader, look)
}

fn read_moment(
    moment: &Moment<'_>,
    ask: &PartitionAsk,
    reader: Reader,
    look: Look,
) -> Result<PartitionRead, ErrorCode> {
    check_epoch(moment.leader_epoch, ask.current_leader_epoch)?;
    let mut read = PartitionRead::of(moment);
    let log = moment.log;
    let offset = Offset::from_wire(ask.fetch_offset).ok_or(ErrorCode::OffsetOutOfRange)?;
    if offset < log.log_start() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    if let Some(diverging_epoch) = divergence(moment, offset, ask.last_fetched_epoch)? {
        return Ok(PartitionRead {
            diverging_epoch,
            ..read
        });
    }
    read.must_tell_start = reader.is_follower && is_unverifiable(moment, ask);
    let limits = ReadLimits {
        bytes_max: u64::try_from(ask.max_bytes)
            .unwrap_or(0)
            .min(reader.bytes_left),
        upper_bound: if reader.is_follower {
            log.log_end()
        } else if reader.is_read_committed {
            moment.last_stable_offset
        } else {
            moment.high_watermark
        },
        is_one_batch_due: reader.is_one_batch_due,
    };
    read.is_at_end = offset >= limits.upper_bound;
    let found = look(log, offset, limits).and_then(|range| {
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
    // A follower waits at the leader's hole. The answer tells it that its log agrees so far, so it may lend what it has.
    if reader.is_follower && matches!(found, Err(ReadError::Lost { .. })) {
        return Ok(read);
    }
    let range = found.map_err(|error| {
        let code = error.code();
        // Damage is logged once, by the log that finds it.
        if !matches!(error, ReadError::OutOfRange { .. } | ReadError::Lost { .. })
            && !log.is_suspect()
        {
            let error = &error as &dyn std::error::Error;
            tracing::error!(offset = offset.get(), error, "could not read a log");
        }
        code
    })?;
    read.is_put_off = range.is_none();
    read.range = range;
    Ok(read)
}

/// Tells the leaders how far the follower is, by where it goes on: once per fetch, before it is read. The
/// leaders of the partitions that rest know it already.
///
/// A fetch that asks for what the leader does not have, or whose log parts from the leader's, shows nothing.
pub(super) fn note_progress(admitted: &Admitted) {
    let Some(follower) = admitted.fetch.viewpoint.follower else {
        return;
    };
    for target in &admitted.targets {
        let Ok(replica) = &target.replica else {
            continue;
        };
        let fetched = match &**replica.view() {
            View::Led(led) => {
                let judgement = (target.is_eligible, admitted.judged_by);
                progress_of(led, &target.ask, follower, judgement)
            }
            _ => None,
        };
        if let Some(fetched) = fetched {
            replica.follower_fetched(fetched);
        }
    }
}

/// How far a follower's fetch shows it to be; and whether it may be in sync, by which metadata.
pub fn progress_of(
    led: &Led,
    ask: &PartitionAsk,
    follower: Follower,
    (is_eligible, judged_by): (bool, ImageVersion),
) -> Option<FollowerFetch> {
    check_epoch(led.state.leader_epoch, ask.current_leader_epoch).ok()?;
    let offset = Offset::from_wire(ask.fetch_offset)?;
    let is_within = (led.log.log_start()..=led.log.log_end()).contains(&offset);
    let is_same_log = divergence(&led.into(), offset, ask.last_fetched_epoch)
        .ok()?
        .is_none();
    (is_within && is_same_log && !is_unverifiable(&led.into(), ask)).then(|| FollowerFetch {
        follower: follower.id,
        broker_epoch: follower.epoch,
        is_eligible,
        judged_by,
        leader_epoch: led.state.leader_epoch,
        offset,
        log_start: Offset::from_wire(ask.log_start_offset).unwrap_or_default(),
        leader_end: led.log.log_end(),
        sent_end: ask.sent.and_then(|sent| Offset::from_wire(sent.end)),
    })
}

/// Whether a follower's records are from earlier leaders and end where this log starts. The epochs to compare them with are
/// deleted, so they may have diverged: the follower counts once it has dropped them.
fn is_unverifiable(moment: &Moment<'_>, ask: &PartitionAsk) -> bool {
    ask.fetch_offset == moment.log.log_start().get()
        && (0..ask.fetch_offset).contains(&ask.log_start_offset)
        && ask.last_fetched_epoch < moment.leader_epoch.get()
}

/// Where the reader's log parts from this one, if it does: it asks with the epoch of what it has.
fn divergence(
    moment: &Moment<'_>,
    offset: Offset,
    last_fetched_epoch: i32,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    let Some(last) = LeaderEpoch::from_wire(last_fetched_epoch) else {
        return Ok(None);
    };
    let found = match moment.led {
        Some(led) => led.end_offset_for(last),
        None => moment.log.end_offset_for(last),
    };
    let found = found.ok_or(ErrorCode::OffsetOutOfRange)?;
    let (epoch, end) = (found.epoch, found.end);
    let is_diverging = epoch < last || end < offset;
    Ok(is_diverging.then(|| EpochEndOffset {
        epoch: epoch.get(),
        end_offset: end.get(),
    }))
}

#[cfg(test)]
mod tests;
