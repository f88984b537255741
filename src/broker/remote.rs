//! Connects the handlers to the tiering thread, which makes all requests to the object store
//! (decision 0039).
//!
//! Handlers read tiered records only from the local disk cache. After a cache miss, the tiering
//! thread downloads the chunk (an object with consecutive batches), even if the reader has stopped
//! waiting.

pub mod cache;
mod lookup;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::task::{Poll, Waker};

use arc_swap::ArcSwap;
use ottla_metadata::remote::RemoteLog;
use ottla_metadata::{BrokerId, MetadataImage, Publisher};
use ottla_platform::sync::Mutex;
use ottla_replica::ReplicaKey;
use ottla_replica::repair::Lent;
use ottla_storage::{LeaderEpoch, LogView, Offset};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::coordinate_remote::{CoordinateRemoteRequest, CoordinateRemoteResponse};
use tokio::sync::{Notify, mpsc, oneshot};

use self::cache::Cache;
use crate::Broker;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

/// The channel for the result of a [`Call`]. An error is a message for the operator.
pub type Answer<T> = oneshot::Sender<Result<T, String>>;

/// A request to the tiering thread.
pub enum Call {
    /// A `DescribeRemote` request. The answer is JSON.
    Describe(Answer<Vec<u8>>),
    /// A `ManageRemote` request, with its action. The answer is JSON.
    Manage(String, Answer<Vec<u8>>),
    /// A `CoordinateRemote` request, with the encoded step that this broker should perform, such as
    /// part of a backup. The answer is JSON.
    Coordinate(Vec<u8>, Answer<Vec<u8>>),
    /// Records a new log start offset for a tiered partition.
    StartAt(ReplicaKey, LeaderEpoch, Offset, Answer<()>),
    /// Searches a partition's remote log by timestamp. The pair is `(offset, timestamp)`. Starting
    /// at `offset`, the search finds the first chunk of the log that has a record at or after
    /// `timestamp`. The answer is that chunk's first offset and highest timestamp.
    Locate(ReplicaKey, (i64, i64), Answer<Option<(Offset, i64)>>),
    /// Searches the backups for records that a replica has lost. The answer has the first records
    /// of the given offset range. The `bool` is `true` if an operator has asked for the search. If
    /// it is `false`, a search that found nothing earlier is not repeated.
    Lend(ReplicaKey, Range<Offset>, bool, Answer<Option<Lent>>),
    /// Uploads the partition's records that are due for tiering, and applies the retention limits
    /// of the local log.
    Upload(ReplicaKey, Answer<()>),
}

/// The state that the request handlers share with the tiering thread, which accesses the object
/// store.
#[derive(Debug)]
pub struct Remote {
    metadata: Publisher,
    pub calls: OnceLock<mpsc::Sender<Call>>,
    cache: Mutex<Cache>,
    /// Wakes the tiering thread when readers have requested chunks.
    pub wanted: Notify,
    /// For each remote log, the offset ranges that cannot be read from the object store, because
    /// this broker has found the objects that hold them missing or damaged.
    pub lost: ArcSwap<BTreeMap<ReplicaKey, Vec<Range<Offset>>>>,
}

impl Remote {
    pub(crate) fn new(metadata: Publisher) -> Self {
        Self {
            metadata,
            calls: OnceLock::new(),
            cache: Mutex::default(),
            wanted: Notify::new(),
            lost: ArcSwap::default(),
        }
    }

    pub fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }

    /// Returns the metadata of the partition's log in the object store.
    ///
    /// A caller that also needs a `LogView` of the local log must get that view first. Otherwise
    /// records could be uploaded and deleted locally between the two calls, and appear in neither
    /// result. On a leader, getting the view first guarantees that there is no such gap.
    pub fn log(&self, key: ReplicaKey) -> Option<RemoteLog> {
        self.metadata
            .load()
            .remote()
            .log(key.topic, key.partition)
            .copied()
    }

    /// The log start offset that clients see. It takes both the local log and the object store into
    /// account.
    pub fn log_start(&self, key: ReplicaKey, local: &LogView) -> Offset {
        self.visible_start(key, local.log_start())
    }

    /// The log start offset that clients see, given the start offset `local` of the local log. See
    /// [`Self::log_start`].
    pub(crate) fn visible_start(&self, key: ReplicaKey, local: Offset) -> Offset {
        let image = self.metadata.load();
        image
            .remote()
            .visible_start(key.topic, key.partition, local)
    }

    /// Returns the cached chunk of tiered records that contains `offset`. On a cache miss, requests
    /// the download and returns `None`. Also returns `None` if the remote log does not contain
    /// `offset`.
    pub(crate) fn get_or_request_chunk_at(
        &self,
        key: ReplicaKey,
        offset: Offset,
    ) -> Option<Arc<LogView>> {
        let log = self
            .log(key)
            .filter(|it| (it.start..it.end).contains(&offset.get()))?;
        self.get_or_request_chunk_of_log(key, &log, offset, true)
    }

    fn get_or_request_chunk_of_log(
        &self,
        key: ReplicaKey,
        log: &RemoteLog,
        offset: Offset,
        reads_on: bool,
    ) -> Option<Arc<LogView>> {
        let mut cache = self.cache();
        let found = cache.get_or_request(clock::mono(), (key, log.lineage, offset), reads_on);
        if cache.has_chunk_requests() {
            self.wanted.notify_one();
        }
        found
    }

    /// If a reader has found only batches without records from `offset` on, returns where they end.
    pub(crate) fn end_of_empty_batches(&self, key: ReplicaKey, offset: Offset) -> Option<Offset> {
        let log = self
            .log(key)
            .filter(|it| (it.start..it.end).contains(&offset.get()))?;
        self.cache()
            .end_of_empty_batches((key, log.lineage, offset))
    }

    pub(crate) fn note_empty_batches(&self, key: ReplicaKey, offsets: Range<Offset>) {
        if let Some(log) = self.log(key) {
            let start = (key, log.lineage, offsets.start);
            self.cache().note_empty_batches(start, offsets.end);
        }
    }

    /// A counter that increases when the cache wakes its readers, for example after a download.
    /// Read the counter before a cache lookup, and pass the value to [`Self::poll_wakeup`] after a
    /// miss.
    pub(crate) fn wakeup_count(&self) -> u64 {
        self.cache().wakeup_count()
    }

    /// Returns `Ready` once the cache has woken its readers, for example because a download has
    /// ended. `seen` is an earlier result of `wakeup_count`, and any wakeup since then is enough.
    pub(crate) fn poll_wakeup(&self, seen: u64, waker: &Waker) -> Poll<()> {
        self.cache().poll_wakeup(seen, waker)
    }

    /// Waits until the chunk that contains `offset` is cached, without reading ahead. Returns
    /// `None` if the remote log lacks `offset`. The caller must apply a timeout, because the wait
    /// continues for as long as the object store keeps failing.
    pub(crate) async fn wait_for_chunk(
        &self,
        key: ReplicaKey,
        offset: Offset,
    ) -> Option<Arc<LogView>> {
        loop {
            let seen = self.wakeup_count();
            let log = self
                .log(key)
                .filter(|it| (it.start..it.end).contains(&offset.get()))?;
            if let Some(view) = self.get_or_request_chunk_of_log(key, &log, offset, false) {
                return Some(view);
            }
            std::future::poll_fn(|task| self.poll_wakeup(seen, task.waker())).await;
        }
    }

    pub(crate) async fn ask_tiering_thread<T>(
        &self,
        call: impl FnOnce(Answer<T>) -> Call,
    ) -> Result<T, (ErrorCode, String)> {
        let (answer, answered) = oneshot::channel();
        match self.calls.get() {
            Some(calls) => drop(calls.send(call(answer)).await),
            None => drop(answer),
        }
        let answer = answered.await.map_err(|_| {
            (
                ErrorCode::BrokerNotAvailable,
                "this broker is starting or stopping".to_owned(),
            )
        })?;
        answer.map_err(|reason| (ErrorCode::InvalidRequest, reason))
    }
}

/// Authorizes `operation` on the cluster and passes the call to the tiering thread. Returns the
/// response's error code, message and JSON.
pub(crate) async fn ask_tiering_thread_for_client(
    cx: &Context,
    operation: Operation,
    call: impl FnOnce(Answer<Vec<u8>>) -> Call,
) -> (ErrorCode, Option<Cow<'static, str>>, Vec<u8>) {
    if !authorize(cx, operation, Resource::Cluster) {
        return (
            ErrorCode::ClusterAuthorizationFailed,
            Some(format!("this needs the {operation} permission on the cluster").into()),
            Vec::new(),
        );
    }
    match cx.broker.remote.ask_tiering_thread(call).await {
        Ok(json) => (ErrorCode::None, None, json),
        Err((code, reason)) => (code, Some(reason.into()), Vec::new()),
    }
}

impl Broker {
    /// Searches the backups for the earliest available records within `offsets`. Returns the start
    /// offset and the records. `is_ordered` means that an operator asked for the search. Otherwise
    /// a search that found nothing earlier is not repeated.
    pub(crate) async fn find_records_in_backups(
        &self,
        key: ReplicaKey,
        mut offsets: Range<Offset>,
        is_ordered: bool,
    ) -> Result<Option<(Offset, Lent)>, String> {
        while !offsets.is_empty() {
            match self
                .search_backups_once(key, offsets.clone(), is_ordered)
                .await?
            {
                Some(lent @ Lent::Records { .. }) => return Ok(Some((offsets.start, lent))),
                Some(Lent::Lacks { until }) if until > offsets.start => offsets.start = until,
                _ => break,
            }
        }
        Ok(None)
    }

    /// Asks the tiering thread to search the backups for the records at the start of `offsets`, a
    /// range that a replica has lost. `is_ordered` is true if an operator has asked for the search.
    /// See [`Call::Lend`].
    async fn search_backups_once(
        &self,
        key: ReplicaKey,
        offsets: Range<Offset>,
        is_ordered: bool,
    ) -> Result<Option<Lent>, String> {
        if self.metadata.load().remote().store().is_none() {
            return Ok(None);
        }
        let asked = self
            .remote
            .ask_tiering_thread(|answer| Call::Lend(key, offsets, is_ordered, answer));
        let answer =
            tokio::time::timeout(self.config.remote.request_timeout.saturating_mul(4), asked).await;
        answer
            .map_err(|_| "the object store does not answer")?
            .map_err(|(_, reason)| reason)
    }

    /// Asks the tiering thread of broker `to` to perform the encoded `step`, such as part of a
    /// backup. `to` may be the local broker.
    ///
    /// # Errors
    /// Why the broker has not answered, or why the step has failed.
    pub async fn coordinate_remote(&self, to: BrokerId, step: Vec<u8>) -> Result<Vec<u8>, String> {
        if to == self.id {
            return self
                .remote
                .ask_tiering_thread(|answer| Call::Coordinate(step, answer))
                .await
                .map_err(|(_, reason)| reason);
        }
        let is_live =
            |image: &MetadataImage| image.brokers().find(to).is_some_and(|it| !it.is_fenced);
        let read = |response: CoordinateRemoteResponse<'_>| match response.error_code {
            ErrorCode::None => Ok(response.outcome.into_owned()),
            code => Err(response
                .error_message
                .map_or_else(|| code.to_string(), Cow::into_owned)),
        };
        self.ask_peer(
            to,
            CoordinateRemoteRequest { step: step.into() },
            is_live,
            read,
        )
        .await?
    }
}
