//! The coordinator's thread. It takes the contents of its inbox, passes them to the partitions, and
//! sleeps until more work is due.
//!
//! Each iteration of the thread's loop has three phases:
//!
//! 1. Handle requests.
//! 2. Send the resulting appends and responses.
//! 3. Do background work, such as timers and loading partitions. A busy thread skips this phase in
//!    some iterations.
//!
//! Phases 1 and 3 serve the partitions round-robin and stop after [`LOOP_PHASE_TIME_LIMIT`], so
//! that no kind of work can starve the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex};
use ottla_replica::Replicas;
use ottla_telemetry::{clock, steps};

use super::Machine;
use super::inbox::{Inbox, Inputs, MetadataUpdate, QueuedRequest};
use super::partition::Partition;
use super::round_robin::RoundRobinQueue;
use crate::core::deadlines::Deadlines;
use crate::core::{Cx, Unserved};

/// The longest time that the thread sleeps, even without a deadline. Such rare wake-ups cost almost
/// nothing.
const SLEEP_MAX: Duration = Duration::from_mins(1);
/// How long one iteration of the thread's loop may keep starting requests. Background work gets the
/// same amount of time separately.
const LOOP_PHASE_TIME_LIMIT: Duration = Duration::from_millis(1);
/// The pause between runs of background work while the thread has other input. An offset commit
/// takes several loop iterations, and background work in every iteration would add to the commit's
/// latency.
const BACKGROUND_WORK_INTERVAL_UNDER_LOAD: Duration = Duration::from_millis(5);

pub(super) struct CoordinatorThread<M: Machine> {
    me: BrokerId,
    settings: M::Settings,
    replicas: Arc<Replicas>,
    inbox: Arc<Inbox<M>>,
    image: Arc<MetadataImage>,
    partitions: BTreeMap<PartitionIndex, Partition<M>>,
    deadlines: Deadlines<PartitionIndex>,
    requests: RoundRobinQueue<QueuedRequest<M>>,
    /// The partitions whose deadline has passed, in the order in which their background work runs.
    due: VecDeque<PartitionIndex>,
    /// When the phase for background work last ran.
    background_ran_at: Duration,
}

impl<M: Machine> CoordinatorThread<M> {
    pub(super) fn new(
        me: BrokerId,
        settings: M::Settings,
        replicas: Arc<Replicas>,
        inbox: Arc<Inbox<M>>,
    ) -> Self {
        Self {
            me,
            settings,
            replicas,
            inbox,
            image: Arc::default(),
            partitions: BTreeMap::new(),
            deadlines: Deadlines::default(),
            requests: RoundRobinQueue::new(),
            due: VecDeque::new(),
            background_ran_at: Duration::ZERO,
        }
    }

    pub(super) fn run(mut self) {
        self.replicas.counters().steps.attach();
        loop {
            let inputs = self
                .inbox
                .receive(self.sleep_time(), self.requests.item_count());
            if inputs.is_stopping {
                return self.stop(inputs.requests);
            }
            self.run_iteration(inputs);
        }
    }

    /// How long the thread may sleep while its inbox is empty.
    fn sleep_time(&self) -> Duration {
        if self.requests.item_count() > 0 || !self.due.is_empty() {
            return Duration::ZERO;
        }
        let next = self.deadlines.next();
        next.map_or(SLEEP_MAX, |next| next.since(clock::mono()).min(SLEEP_MAX))
    }

    fn run_iteration(&mut self, inputs: Inputs<M>) {
        let mut touched = inputs.changed;
        if let Some(mut update) = inputs.metadata_update {
            update.concerns_shards |= update.image.feature_level() < self.image.feature_level();
            update.concerns_shards |= update.image.read_only() != self.image.read_only();
            steps::time(&"a change of the metadata", || {
                self.apply_metadata_update(&update, &mut touched);
            });
        }
        let image = self.image.clone();
        let cx = Cx {
            now: clock::mono(),
            wall: clock::wall(),
            expiry: clock::expiry(),
            image: &image,
            settings: &self.settings,
        };
        // Handle finished appends first, so that the shards know their results when they handle the
        // new requests.
        for appended in inputs.append_results {
            touched.insert(appended.partition);
            if let Some(partition) = self.partitions.get_mut(&appended.partition) {
                partition.handle_append_result(&cx, appended);
            }
        }
        for job in inputs.finished_jobs {
            touched.insert(job.partition);
            if let Some(partition) = self.partitions.get_mut(&job.partition) {
                partition.handle_finished_job(&cx, job);
            }
        }
        for queued in inputs.requests {
            self.requests.push(queued.partition, queued);
        }
        for queued in take_until_time_limit(|| self.requests.pop()) {
            match self.partitions.get_mut(&queued.partition) {
                Some(partition) => {
                    touched.insert(queued.partition);
                    partition.handle_request(&cx, queued);
                }
                None => queued.refuse(Unserved::NotCoordinator),
            }
        }
        for index in touched {
            if let Some(partition) = self.partitions.get_mut(&index) {
                let cause = format_args!("the writes and answers of {}-{index}", M::TOPIC);
                let next = steps::time(&cause, || partition.do_work_for_waiting_requests(&cx));
                self.deadlines.put(index, next);
            }
        }
        while let Some(index) = self.deadlines.pop_due(cx.now) {
            if !self.due.contains(&index) {
                self.due.push_back(index);
            }
        }
        let is_needed = self.requests.item_count() > 0 || self.inbox.has_input();
        if is_needed
            && clock::uptime() < self.background_ran_at + BACKGROUND_WORK_INTERVAL_UNDER_LOAD
        {
            return;
        }
        for index in take_until_time_limit(|| self.due.pop_front()) {
            if let Some(partition) = self.partitions.get_mut(&index) {
                let cause = format_args!("the loading or the timers of {}-{index}", M::TOPIC);
                let next = steps::time(&cause, || partition.do_background_work(&cx));
                self.deadlines.put(index, next);
            }
        }
        self.background_ran_at = clock::uptime();
    }

    /// Applies a metadata update. Adds the partitions that this broker now leads, and unloads all
    /// others.
    fn apply_metadata_update(
        &mut self,
        update: &MetadataUpdate<M>,
        touched: &mut BTreeSet<PartitionIndex>,
    ) {
        self.image = update.image.clone();
        self.settings = update.settings.clone();
        let topic = self.image.topics().by_name(M::TOPIC);
        let all = topic.into_iter().flat_map(|topic| {
            let led = topic
                .partitions()
                .filter(|(_, p)| p.leader == Some(self.me));
            led.filter_map(|(index, _)| Some((index, self.replicas.find(topic.id(), index)?)))
        });
        let led: BTreeMap<_, _> = all.collect();
        self.partitions.retain(|index, partition| {
            let stays = led
                .get(index)
                .is_some_and(|replica| partition.uses_replica(replica));
            if !stays {
                partition.resign_as_coordinator();
                self.deadlines.cancel(index);
            }
            stays
        });
        let cx = Cx {
            now: clock::mono(),
            wall: clock::wall(),
            expiry: clock::expiry(),
            image: &update.image,
            settings: &self.settings,
        };
        let counters = self.replicas.counters();
        for (index, replica) in led {
            let partition = self.partitions.entry(index);
            let partition =
                partition.or_insert_with(|| Partition::new(index, replica, &self.inbox, counters));
            partition.apply_metadata_update(&cx, update);
            touched.insert(index);
        }
    }

    fn stop(mut self, requests: impl IntoIterator<Item = QueuedRequest<M>>) {
        for queued in std::iter::from_fn(|| self.requests.pop()).chain(requests) {
            queued.refuse(Unserved::NotCoordinator);
        }
        self.partitions
            .values_mut()
            .for_each(Partition::resign_as_coordinator);
    }
}

/// Yields items from `next` until [`LOOP_PHASE_TIME_LIMIT`] has passed, counted from the first
/// item. The first item is always yielded.
fn take_until_time_limit<T>(mut next: impl FnMut() -> Option<T>) -> impl Iterator<Item = T> {
    let mut began = None;
    std::iter::from_fn(move || {
        let now = clock::uptime();
        let spent = now.saturating_sub(*began.get_or_insert(now));
        if spent < LOOP_PHASE_TIME_LIMIT {
            next()
        } else {
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_stay_queued_once_the_time_limit_has_passed() {
        let mut waiting = VecDeque::from([1, 2, 3]);
        let mut taken = Vec::new();
        for item in take_until_time_limit(|| waiting.pop_front()) {
            taken.push(item);
            let began = clock::uptime();
            while clock::uptime() < began + LOOP_PHASE_TIME_LIMIT {
                std::thread::yield_now();
            }
        }
        assert_eq!(taken, [1]);
        assert_eq!(waiting, [2, 3]);
    }
}
