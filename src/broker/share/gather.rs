//! Gathers the records for one share fetch.
//!
//! The fetch makes *passes* over its session's partitions until it finds records, and reserves
//! them. Once the coordinator has saved the reservation, the fetch hands the records to the member.
//! If the fetch is dropped or the save fails, the records become available again, and the attempt
//! does not count as a delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_config::share::ShareRules;
use ottla_coordinator::share::{Appetite, Lent, Revision};
use ottla_metadata::feature::Feature;
use ottla_replica::view::Led;
use ottla_security::shortened;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::partition::{Availability, SharePartition};
use super::permission::{DeliveryPermissionState, LockedRecordsKind};
use super::session::Session;
use super::{Refusal, TopicIdPartition, downloads, find_readable_leader, log, permission_requests};
use crate::reply::FileSlice;
use crate::request::context::Context;
use crate::request::partitions::PartitionLookupError;

/// While a group's progress is being loaded, a fetch may wait this long for records, even if its
/// own maximum wait is shorter.
const WAIT_FOR_STATE_LOAD_MIN: Duration = Duration::from_secs(2);
/// How often a fetch polls a partition when no notification will come, for example while the
/// partition's log is being opened.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A fetch that is waiting for `min_bytes` checks its partitions at least this often.
const RECHECK_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Before a record's last delivery attempt, a broker waits for a multiple of this time. The
/// multiple depends on the broker's rank by id. Otherwise two brokers could each put a last attempt
/// into the same client poll, and one bad record would make both records fail. The delay applies
/// only if the cluster does not support `Feature::ShareTurns`.
const FINAL_ATTEMPT_DELAY_STEP: Duration = Duration::from_millis(40);
const FINAL_ATTEMPT_DELAY_STEP_COUNT: usize = 6;
/// After visiting this many partitions, a fetch yields to the other tasks of its thread.
const PARTITIONS_PER_YIELD: usize = 128;

/// The limits of a fetch. The record and byte limits decrease as records are reserved.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    pub(crate) appetite: Appetite,
    pub(crate) min_bytes: u64,
    pub(crate) max_bytes: u64,
    pub(crate) max_wait: Duration,
}

/// One partition's result: the batches to send, and the records in them that are now locked for the
/// member.
pub(crate) type Delivery = Result<(FileSlice, Vec<Lent>), Refusal>;

struct ReservedRecords {
    share_partition: Arc<SharePartition>,
    /// The id under which the records are reserved. Dropping this struct cancels the reservation.
    /// The id is `None` once it has been passed to `Window::hand_over`, after which there is
    /// nothing to cancel.
    reservation: Option<Revision>,
    records: FileSlice,
}

impl Drop for ReservedRecords {
    fn drop(&mut self) {
        if let Some(reservation) = self.reservation {
            self.share_partition
                .update_and_request_save(|window, _| window.cancel(reservation));
        }
    }
}

/// When a fetch checks its partitions again if nothing wakes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NextCheck {
    Never,
    /// Check again after a delay. There are records, but they amount to less than the fetch's
    /// `min_bytes`.
    Later,
    Soon,
    Now,
    /// There are records, but this broker was refused permission to deliver them to the member.
    AfterRefusal,
}

pub(crate) struct RecordGatherer<'a> {
    cx: &'a Context,
    session: &'a Session,
    limits: FetchLimits,
    reserved: BTreeMap<TopicIdPartition, ReservedRecords>,
    refusals: BTreeMap<TopicIdPartition, Refusal>,
    loading: BTreeSet<TopicIdPartition>,
    /// A pass over the partitions may skip a partition that has fewer than `min_bytes` available.
    /// This is the total of the bytes that the current pass has skipped in that way. If the total
    /// reaches `min_bytes`, the fetch makes another pass without that minimum.
    deferred_bytes: u64,
    /// Whether the member must acknowledge the records that it holds before it gets more. This is
    /// set if a record must be the only one that the member holds. It is also set if this broker
    /// was refused permission to deliver to the member.
    must_drain: bool,
    is_last_delivery: bool,
}

impl<'a> RecordGatherer<'a> {
    pub(crate) fn new(cx: &'a Context, session: &'a Session, limits: FetchLimits) -> Self {
        Self {
            cx,
            session,
            limits,
            reserved: BTreeMap::new(),
            refusals: BTreeMap::new(),
            loading: BTreeSet::new(),
            deferred_bytes: 0,
            must_drain: false,
            is_last_delivery: false,
        }
    }

    /// Waits until the coordinator has saved the reservations, or until `deadline`. Locks the
    /// records of each saved reservation for the member. The lock timeouts start during this call,
    /// so send the response without delay.
    pub(crate) async fn acquire_reserved_records(
        mut self,
        deadline: MonoMillis,
    ) -> Vec<(TopicIdPartition, Delivery)> {
        for reserved in self.reserved.values() {
            // Ignore errors. If the coordinator has not saved a reservation, `Window::hand_over`
            // below cancels it, and the member fetches again.
            let _ = reserved
                .share_partition
                .await_save(reserved.reservation.unwrap_or_default(), deadline)
                .await;
        }
        if self.is_last_delivery && !self.cx.broker.metadata.load().supports(Feature::ShareTurns) {
            let broker = &self.cx.broker;
            let rank = broker
                .metadata
                .load()
                .brokers()
                .iter()
                .filter(|it| it.id < broker.id)
                .count();
            tokio::time::sleep(
                FINAL_ATTEMPT_DELAY_STEP
                    * u32::try_from(rank % FINAL_ATTEMPT_DELAY_STEP_COUNT).unwrap_or(0),
            )
            .await;
        }
        let refusals = std::mem::take(&mut self.refusals).into_iter();
        let mut deliveries: Vec<_> = refusals.map(|(key, refusal)| (key, Err(refusal))).collect();
        let mut highest_count: Option<i8> = None;
        for (key, reserved) in &mut self.reserved {
            let lent = self.session.run_if_open(|| {
                let reservation = reserved.reservation.take()?;
                reserved
                    .share_partition
                    .update_and_request_delayed_save(|window, rules| {
                        window.hand_over(reservation, &self.session.member, clock::mono(), rules)
                    })
            });
            if let Some(lent) = lent.filter(|lent| !lent.is_empty()) {
                self.session.note_locked_records(*key);
                highest_count = highest_count.max(lent.iter().map(|it| it.delivery_count).max());
                let traffic = reserved.share_partition.replica.traffic();
                traffic.add(|flows| &flows.fetches, 1);
                traffic.consumed(reserved.records.len.into());
                deliveries.push((*key, Ok((reserved.records.clone(), lent))));
            }
        }
        if let Some(count) = highest_count {
            self.session
                .with_permission_state(|state| state.note_delivery(clock::mono(), count > 1));
        }
        deliveries
    }

    /// Waits for records and reserves them. May return without any, for example after `max_wait` or
    /// if every partition has an error.
    pub(crate) async fn wait_and_reserve_records(&mut self) {
        let start = clock::mono();
        let max_wait = self.limits.max_wait;
        self.must_drain = self.session.locked_records_kind() == LockedRecordsKind::LoneRecord;
        loop {
            if self.must_drain {
                // The member must acknowledge the records that it holds before it gets more, so
                // respond without records. Respond soon, because a client that prefetches sends its
                // acknowledgements only after it has this response.
                return tokio::time::sleep(max_wait.min(POLL_INTERVAL)).await;
            }
            let waited = clock::mono().since(start);
            if waited >= max_wait {
                self.limits.min_bytes = 0;
            }
            let next_check = self.reserve_from_ready_partitions().await;
            self.wake_next_fetch();
            let is_busy = next_check == NextCheck::Now || !self.loading.is_empty();
            let patience = if is_busy {
                max_wait.max(WAIT_FOR_STATE_LOAD_MIN)
            } else {
                max_wait
            };
            if !self.reserved.is_empty()
                || waited >= patience
                || self.refusals.len() >= self.session.partition_count()
                || self
                    .refusals
                    .values()
                    .any(|it| it.code == ErrorCode::NotLeaderOrFollower)
            {
                return;
            }
            if next_check < NextCheck::Now {
                self.session
                    .with_permission_state(DeliveryPermissionState::release_permission);
            }
            let until = match next_check {
                NextCheck::Never => patience,
                NextCheck::Later => {
                    patience.min(waited + (max_wait / 4).clamp(POLL_INTERVAL, RECHECK_INTERVAL_MAX))
                }
                NextCheck::Soon => patience.min(waited + POLL_INTERVAL),
                NextCheck::AfterRefusal => {
                    self.must_drain =
                        self.session.locked_records_kind() != LockedRecordsKind::Nothing;
                    patience.min(
                        waited
                            + self
                                .session
                                .with_permission_state(|state| state.permission_retry_pause()),
                    )
                }
                NextCheck::Now => {
                    tokio::task::yield_now().await;
                    continue;
                }
            };
            if !self.wait_for_records(start.saturating_add(until)).await {
                return self.wake_next_fetch();
            }
        }
    }

    /// Waits until a partition may have records, or until `deadline`. Returns `false` if the
    /// purgatory is full or the node is stopping.
    async fn wait_for_records(&self, deadline: MonoMillis) -> bool {
        let Some(mut slot) = self.cx.broker.purgatory.try_reserve_slot() else {
            return false;
        };
        let mut timer = None;
        poll_fn(|task| {
            if slot.closing.as_mut().poll(task).is_ready() {
                return Poll::Ready(false);
            }
            if clock::mono() >= deadline
                || self.session.inbox.poll_notified(task.waker()).is_ready()
            {
                return Poll::Ready(true);
            }
            timer = Some(self.cx.core.timer(deadline, task.waker().clone()));
            Poll::Pending
        })
        .await
    }

    fn wake_next_fetch(&self) {
        if let Some(share_partition) = self.session.inbox.unregister_waker() {
            share_partition.wake_next_fetch();
        }
    }

    /// Tries once to reserve records in each partition that may have some. It stops early if the
    /// fetch is full or has to wait.
    async fn reserve_from_ready_partitions(&mut self) -> NextCheck {
        let rules = super::rules_of_group(&self.cx.broker, &self.session.group);
        let mut next_check = NextCheck::Never;
        self.deferred_bytes = 0;
        for count in 1..=self.session.inbox.begin_pass() {
            if count % PARTITIONS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
            let Some(key) = self.session.next_ready_partition() else {
                break;
            };
            if self.reserved.contains_key(&key) || self.refusals.contains_key(&key) {
                continue;
            }
            self.loading.remove(&key);
            match self.reserve_from_partition(key, rules).await {
                Ok(when) => next_check = next_check.max(when),
                Err(refusal) => drop(self.refusals.insert(key, refusal)),
            }
            if self.must_drain
                || next_check == NextCheck::AfterRefusal
                || (!self.reserved.is_empty()
                    && (self.limits.appetite.records <= 0 || self.limits.max_bytes == 0))
            {
                break;
            }
        }
        if self.limits.min_bytes > 0 && self.deferred_bytes >= self.limits.min_bytes {
            self.limits.min_bytes = 0;
            return NextCheck::Now;
        }
        next_check
    }

    async fn reserve_from_partition(
        &mut self,
        key: TopicIdPartition,
        rules: ShareRules,
    ) -> Result<NextCheck, Refusal> {
        let replica = match find_readable_leader(self.cx, key) {
            Ok(replica) => replica,
            Err(PartitionLookupError::NotApplied) => return Ok(NextCheck::Soon),
            Err(missing) => {
                self.session.detach_from_partition(key);
                return Err(missing.error_code().into());
            }
        };
        let Some(share_partition) = self.session.attach_to_partition(self.cx, key, &replica) else {
            return Ok(NextCheck::Never);
        };
        match share_partition.poll_availability(&self.session.inbox, rules) {
            Availability::From(offset, led) => Ok(self
                .read_and_reserve_records(key, share_partition, offset, &led, rules)
                .await?),
            Availability::Nothing => Ok(NextCheck::Never),
            Availability::Loading => {
                self.loading.insert(key);
                Ok(NextCheck::Never)
            }
            Availability::Unsettled => {
                replica.ask_open();
                share_partition.driver_wakeup.notify_one();
                Ok(NextCheck::Soon)
            }
            Availability::Ended(refusal) => {
                self.session.detach_from_partition(key);
                refusal.map_or(Ok(NextCheck::Now), Err)
            }
        }
    }

    /// Reads batches from one partition and tries to reserve their records. The partition's
    /// delivery state is not locked during the read, so another fetch may reserve the records
    /// first.
    async fn read_and_reserve_records(
        &mut self,
        key: TopicIdPartition,
        share_partition: Arc<SharePartition>,
        from: i64,
        led: &Led,
        rules: ShareRules,
    ) -> Result<NextCheck, ErrorCode> {
        let cx = self.cx;
        let limits = &mut self.limits;
        let log_start = log::start_offset(&cx.broker, &share_partition.replica, led);
        if from < log_start {
            let skipped = share_partition
                .update_and_request_save(|window, _| window.follow_log_start(log_start));
            if let Some(count @ 1..) = skipped {
                let group = shortened(share_partition.group.as_str());
                let topic = &**share_partition.replica.topic();
                tracing::warn!(
                    group,
                    topic,
                    partition = key.1,
                    count,
                    "share groups: skipped offsets that were deleted before the group had processed them"
                );
            }
            return Ok(NextCheck::Now);
        }
        if share_partition.read_delivery_state(|window, _| window.is_next_alone(&rules))
            == Some(true)
            && self.session.locked_records_kind() != LockedRecordsKind::Nothing
        {
            self.session.inbox.revisit_last_partition();
            self.must_drain = true;
            return Ok(NextCheck::Now);
        }
        let is_rationed = share_partition
            .read_delivery_state(|window, _| window.is_next_rationed(&rules))
            == Some(true);
        if self.reserved.is_empty()
            && !permission_requests::obtain_delivery_permission(
                &cx.broker,
                self.session,
                is_rationed,
            )
            .await
        {
            self.session.inbox.revisit_last_partition();
            return Ok(NextCheck::AfterRefusal);
        }
        let wanted = log::ReadRequest {
            from,
            end: log::visible_end_offset(led, &rules),
            records: limits.appetite.records.min(rules.locks_max),
            bytes: limits.max_bytes,
            skips_aborted: rules.is_read_committed,
        };
        let found = log::read_batches(cx, &share_partition.replica, led, wanted).await?;
        if from < led.log.log_start().get() {
            match found {
                Some(_) => {
                    downloads::forget_cache_misses(
                        &cx.broker,
                        &share_partition.group,
                        share_partition.replica.key(),
                    );
                }
                None => downloads::note_cache_miss(
                    &cx.broker,
                    &share_partition.group,
                    share_partition.replica.key(),
                    from,
                ),
            }
        }
        let Some(found) = found else {
            return Ok(NextCheck::Soon);
        };
        if self.reserved.is_empty() && !found.has_more && found.byte_count() < limits.min_bytes {
            self.deferred_bytes += found.byte_count();
            return Ok(NextCheck::Later);
        }
        if !self.reserved.is_empty() && found.byte_count() > limits.max_bytes {
            // Only the first batch of a response may exceed `max_bytes`. Leave this partition to
            // the next fetch, which visits it first.
            self.session.inbox.revisit_last_partition();
            limits.max_bytes = 0;
            return Ok(NextCheck::Never);
        }
        let extents = found.offset_ranges();
        // Records that have failed repeatedly ("rationed" records) may have become available during
        // the read. This fetch may take them only if it expected them before the read
        // (`is_rationed`). Otherwise pretend that the fetch already has records, because
        // `Window::reserve` gives rationed records only to an empty fetch.
        let appetite = Appetite {
            has_records: limits.appetite.has_records || !is_rationed,
            ..limits.appetite
        };
        let reserved = share_partition
            .update_and_request_save(|window, _| window.reserve(from, &extents, appetite, &rules));
        if let Some(reserved) = reserved.flatten() {
            let records = found.into_file_slice(&reserved.offsets);
            limits.appetite.records -= reserved.count;
            limits.appetite.has_records = true;
            if reserved.is_rationed {
                limits.appetite.records = 0;
                self.is_last_delivery = share_partition.update_delivery_state(|window, _| {
                    window.is_last_delivery(reserved.revision, &rules)
                }) == Some(true);
            }
            limits.max_bytes = limits.max_bytes.saturating_sub(records.len.into());
            self.reserved.insert(
                key,
                ReservedRecords {
                    share_partition,
                    reservation: Some(reserved.revision),
                    records,
                },
            );
        } else if limits.appetite.has_records {
            // The response already has records, and this partition added none. Its next records may
            // have failed so often that they must be delivered separately. So end this fetch, and
            // let the next fetch visit this partition first.
            self.session.inbox.revisit_last_partition();
            limits.appetite.records = 0;
        }
        Ok(NextCheck::Now)
    }
}

impl Drop for RecordGatherer<'_> {
    fn drop(&mut self) {
        self.session
            .with_permission_state(DeliveryPermissionState::release_permission);
        self.wake_next_fetch();
    }
}
