//! Connects the procedures of `ottla_remote` to a partition that this broker leads.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::apply::partition_config;
use ottla_metadata::remote::{LogChange, RemoteChange, RemoteLog};
use ottla_metadata::{TopicId, TopicImage};
use ottla_remote::name::Directory;
use ottla_remote::plan::Survey;
use ottla_remote::tier::Leader;
use ottla_remote::upload::{CHUNK_BYTES, Source};
use ottla_remote::{Error, Result, async_trait};
use ottla_replica::view::{Led, View};
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::time::WallMillis;
use ottla_storage::{Excerpt, LeaderEpoch, LogView, Offset, ReadError};
use ottla_telemetry::clock;

use super::connection::Connection;
use super::judge::losses;
use super::{Agent, local_error, mirrored, run_blocking, transfers};

const OPEN_WITHIN: Duration = Duration::from_secs(20);
const OPEN_POLL: Duration = Duration::from_millis(10);

/// A partition in one leader epoch.
#[derive(Clone)]
pub(super) struct Partition {
    agent: Rc<Agent>,
    pub(super) replica: Arc<Replica>,
    pub(super) epoch: LeaderEpoch,
    /// The connection over which its uploads go.
    pub(super) connection: Option<Rc<Connection>>,
    /// The fixed view that uploads read. If this is `None`, they read the latest view.
    pub(super) frozen_view: Option<Arc<LogView>>,
}

pub(super) fn change(key: ReplicaKey, epoch: LeaderEpoch, change: LogChange) -> RemoteChange {
    RemoteChange::Log {
        topic: key.topic.to_bytes(),
        partition: key.partition.get(),
        leader_epoch: epoch.get(),
        change,
    }
}

/// Validates an offset from the metadata, the store or another broker.
pub(super) fn offset(raw: i64) -> Result<Offset> {
    Offset::from_wire(raw)
        .ok_or_else(|| local_error(format!("a remote log has the invalid offset {raw}")))
}

fn unreadable(error: ReadError) -> Error {
    match error {
        // Retention or `DeleteRecords` has overtaken the upload.
        ReadError::OutOfRange { .. } => Error::Outdated,
        error => local_error(anyhow::Error::new(error).context("the local log cannot be read")),
    }
}

impl Agent {
    /// The partitions of the chosen topics that this broker leads.
    pub(super) fn led(self: &Rc<Self>, is_chosen: &dyn Fn(&TopicImage) -> bool) -> Vec<Partition> {
        let mut led = Vec::new();
        for topic in self.image().topics().iter().filter(|it| is_chosen(it)) {
            for (index, state) in topic
                .partitions()
                .filter(|(_, it)| it.leader == Some(self.broker.id))
            {
                let replica = self.broker.replicas.find(topic.id(), index);
                led.extend(replica.map(|replica| Partition {
                    agent: self.clone(),
                    replica,
                    epoch: state.leader_epoch,
                    connection: None,
                    frozen_view: None,
                }));
            }
        }
        led
    }

    /// The partition's name for messages, in the form `topic-index`.
    pub(super) fn name_of(&self, ReplicaKey { topic, partition }: ReplicaKey) -> String {
        format!("{}-{partition}", self.topic_name(topic))
    }

    /// The name of a topic that exists or was deleted lately, or else its id.
    pub(super) fn topic_name(&self, topic: TopicId) -> String {
        let image = self.image();
        let name = image
            .existing_or_kept(topic)
            .map(TopicImage::name)
            .or_else(|| Some(&image.deletions().find(topic)?.name));
        name.map_or_else(|| topic.to_string(), ToString::to_string)
    }
}

impl Partition {
    pub(super) fn key(&self) -> ReplicaKey {
        self.replica.key()
    }

    pub(super) fn view(&self) -> Result<Led> {
        match &**self.replica.view() {
            View::Led(led) if led.state.leader_epoch == self.epoch => Ok(led.clone()),
            _ => Err(Error::Outdated),
        }
    }

    /// Like [`Self::view`], but opens the log if necessary.
    pub(super) async fn open(&self) -> Result<Led> {
        let deadline = clock::mono().saturating_add(OPEN_WITHIN);
        while matches!(**self.replica.view(), View::Closed) {
            if clock::mono() > deadline {
                return Err(local_error("its log is not open yet"));
            }
            self.replica.ask_open();
            tokio::time::sleep(OPEN_POLL).await;
        }
        self.view()
    }

    fn log(&self) -> Result<Arc<LogView>> {
        self.frozen_view
            .clone()
            .map_or_else(|| Ok(self.view()?.log), Ok)
    }
}

#[async_trait(?Send)]
impl Source for Partition {
    async fn excerpt(&self, offsets: Range<i64>) -> Result<Excerpt> {
        let log = self.log()?;
        run_blocking(move || {
            log.excerpt(offset(offsets.start)?..offset(offsets.end)?, CHUNK_BYTES)
                .map_err(unreadable)
        })
        .await
    }

    fn epoch_at(&self, at: i64) -> i32 {
        LeaderEpoch::to_wire(
            self.log()
                .ok()
                .and_then(|log| log.epoch_at(Offset::from_wire(at)?)),
        )
    }

    async fn pace(&self, bytes: u64) {
        transfers::pace(&self.agent.transfers.upload_rate, bytes).await;
    }

    fn now(&self) -> WallMillis {
        clock::wall()
    }

    async fn measure(&self, offsets: Range<i64>) -> Result<Option<(u64, usize)>> {
        let log = self.log()?;
        run_blocking(move || Ok(log.measure(offset(offsets.start)?..offset(offsets.end)?))).await
    }

    async fn has_gaps(&self, offsets: Range<i64>) -> Result<bool> {
        let log = self.log()?;
        run_blocking(move || {
            log.has_gaps(offset(offsets.start)?..offset(offsets.end)?)
                .map_err(unreadable)
        })
        .await
    }
}

#[async_trait(?Send)]
impl Leader for Partition {
    fn directory(&self) -> Directory {
        Directory::Tier(self.key().topic, self.key().partition)
    }

    async fn survey(&self) -> Result<Survey> {
        // Until the replica knows that it is tiered, its own retention may move its start.
        self.replica
            .is_tiered()
            .then_some(())
            .ok_or(Error::Outdated)?;
        let led = self.open().await?;
        let ReplicaKey { topic, partition } = self.key();
        let image = self.agent.image();
        let local_start = led.log.log_start();
        let recorded = image.remote().log(topic, partition).copied();
        let mut survey = Survey {
            now: clock::wall(),
            expiry: clock::expiry(),
            tiering: partition_config(self.agent.broker.here(), &image, self.key())
                .tiering
                .ok_or(Error::Outdated)?,
            generation: image.remote().store().map_or(0, |it| it.generation),
            log: recorded.unwrap_or_else(|| RemoteLog::empty_at(local_start.get())),
            is_recorded: recorded.is_some(),
            may_have_forgotten: image.may_have_forgotten_uploads(topic, partition),
            local_start: local_start.get(),
            stable_end: led.last_stable_offset().get(),
            high_watermark: led.high_watermark().get(),
            segments: Vec::new(),
            pending: Vec::new(),
            lost: self.agent.unreadable.of(self.key()),
            trusts_store: self.agent.trusts_store(),
        };
        if let Some(state) = image.mirrors().topic(topic) {
            let end = led.log.log_end().get();
            let last_epoch = led.log.last_epoch();
            let awaits_cut = mirrored::is_reversed(state, partition, end, last_epoch);
            survey.tiering =
                mirrored::restricted(survey.tiering, state, awaits_cut).ok_or(Error::Outdated)?;
        }
        if local_start == led.log.log_end() {
            return Ok(survey);
        }
        run_blocking(move || {
            survey.segments = led
                .log
                .outlines(local_start, survey.now)
                .map_err(unreadable)?;
            survey.pending = led
                .log
                .outlines(offset(survey.log.end)?, survey.now)
                .map_err(unreadable)?;
            Ok(survey)
        })
        .await
    }

    async fn record(&self, wanted: LogChange) -> Result<()> {
        if let (LogChange::Replace { base, log, .. }, Some(connection)) =
            (&wanted, &self.connection)
        {
            if log.manifest.is_some_and(|it| Some(it) != *base) {
                self.agent.confirm(connection).await?;
                self.agent.stamp(connection).await?;
            } else {
                self.agent.confirm_without_upload(connection).await?;
            }
        }
        self.agent
            .record(change(self.key(), self.epoch, wanted))
            .await
    }

    async fn contradicts(&self, chunk: &[u8], at: i64) -> Result<bool> {
        // A damaged local record proves nothing.
        let own = self
            .excerpt(at..i64::MAX)
            .await
            .map_or_default(|it| it.bytes);
        let Some((own, uploaded)) = Excerpt::records(&own).zip(Excerpt::records(chunk)) else {
            return Ok(false);
        };
        let ReplicaKey { topic, partition } = self.key();
        let is_overtaken = self.agent.image().remote().is_overtaken(topic, partition);
        Ok(losses::contradicts(
            own,
            uploaded,
            offset(at)?,
            is_overtaken,
        ))
    }

    fn has_taken_back(&self, log: &RemoteLog) -> bool {
        let image = self.agent.image();
        let ReplicaKey { topic, partition } = self.key();
        let last_epoch = LeaderEpoch::from_wire(log.last_epoch);
        let state = image.mirrors().topic(topic);
        state.is_some_and(|it| mirrored::is_reversed(it, partition, log.end, last_epoch))
    }

    fn start_locally_at(&self, start: i64) {
        // Tiering may have been switched off and on again since the survey.
        if let Some(recorded) = self.agent.broker.remote.log(self.key())
            && let Some(start) = Offset::from_wire(start)
        {
            self.replica.drop_uploaded(self.epoch, start, &recorded);
        }
    }
}
