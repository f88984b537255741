//! The contents of a follower's fetch and of a leader's response, and the leader's read of one
//! partition, which uses the node's real code.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use bytes::Bytes;
use ottla::broker::fetch_session::{Grant, PartitionAsk, PartitionKey, SessionAsk, TopicKey};
use ottla::broker::handler::records::fetch::read::{PartitionRead, Reader, progress_of, read_led};
use ottla::broker::handler::records::fetch::{Follower, standing};
use ottla::fetcher::{Accepted, Ask, Position, said};
use ottla::metadata::{ImageVersion, MetadataImage};
use ottla::replica::following::Answer;
use ottla::replica::view::View;
use ottla::replica::{Replica, ReplicaKey};
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{EpochEndOffset, PartitionData, StreamPosition};
use ottla::wire::records::Records;
use ottla_storage::{LeaderEpoch, Offset};

use super::node::Process;

/// A waker that the simulator checks after each step, so that a lost wake-up is detected.
#[derive(Debug, Default)]
pub(super) struct Alarm(AtomicBool);

impl Alarm {
    pub(super) fn waker(self: &Arc<Self>) -> Waker {
        Waker::from(self.clone())
    }

    pub(super) fn ring(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the alarm has rung since the last call.
    pub(super) fn has_rung(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.ring();
    }
}

/// A follower's fetch.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) boot: u64,
    pub(super) number: u64,
    pub(super) follower: Follower,
    pub(super) ask: Ask,
    /// `None` if one of the two nodes stands for an older release.
    pub(super) grant: Option<Grant>,
    /// For the checks only: every partition of the session, named or not.
    pub(super) all: BTreeMap<ReplicaKey, Position>,
}

impl Request {
    pub(super) fn session_ask(&self) -> SessionAsk {
        let key = |key: &ReplicaKey| PartitionKey {
            topic: TopicKey::Id(key.topic),
            partition: key.partition.get(),
        };
        let named = self.ask.named.iter();
        let ask = |from: &Position| PartitionAsk {
            stream_id: self.grant.map_or(0, |_| from.stream_id),
            ..ask_from(from)
        };
        SessionAsk {
            grant: self.grant,
            session_id: self.ask.session_id,
            session_epoch: self.ask.session_epoch,
            uses_topic_ids: true,
            is_follower: true,
            owner: None,
            partitions: named.map(|(at, from)| (key(at), ask(from))).collect(),
            forgotten: self.ask.forgotten.iter().map(key).collect(),
        }
    }
}

pub(super) fn ask_from(position: &Position) -> PartitionAsk {
    PartitionAsk {
        fetch_offset: position.offset.get(),
        max_bytes: 1 << 20,
        current_leader_epoch: position.leader_epoch.get(),
        last_fetched_epoch: LeaderEpoch::to_wire(position.last_epoch),
        log_start_offset: position.log_start.get(),
        stream_id: 0,
        sent: None,
    }
}

/// A leader's response, if it did not refuse the session.
#[derive(Clone, Debug, Default)]
pub(super) struct Response {
    pub(super) accepted: Accepted,
    pub(super) named: Vec<(ReplicaKey, Fetched)>,
    /// For the checks only: the high watermarks of the partitions that it leaves out.
    pub(super) omitted: Vec<(ReplicaKey, i64)>,
}

/// What a leader answers about one partition.
#[derive(Clone, Debug)]
pub(super) struct Fetched {
    pub(super) data: PartitionData<'static>,
    /// Where the leader's log starts and ends, if the fetch was out of range. A node asks for these
    /// separately.
    pub(super) bounds: Option<(Offset, Offset)>,
    /// Only for the counts. Set if the records follow others that the follower has not acknowledged
    /// yet.
    pub(super) is_ahead: bool,
    /// For the checks only: the leader epoch in which it was read.
    pub(super) leader_epoch: i32,
}

impl Fetched {
    /// Converts the response into the answer that the follower's replica takes.
    pub(super) fn answer(&self) -> Option<Answer> {
        if self.data.error_code.is_error() {
            let bounds = self.bounds;
            return bounds.map(|(start, end)| Answer::OutOfRange { start, end });
        }
        let frame = match &self.data.records {
            Some(Records::Shared(bytes)) => bytes.clone(),
            _ => Bytes::new(),
        };
        Some(said(&frame, &self.data))
    }
}

/// One partition of a fetch at its leader.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) key: ReplicaKey,
    ask: PartitionAsk,
    pub(super) replica: Option<Arc<Replica>>,
    judgement: (bool, ImageVersion),
}

impl Target {
    pub(super) fn find(
        process: &Process,
        image: &MetadataImage,
        key: ReplicaKey,
        ask: PartitionAsk,
        follower: Follower,
    ) -> Self {
        let topic = image.topics().by_id(key.topic);
        let judge = |topic| standing(image, topic, key.partition.get(), follower, &ask).ok();
        let is_eligible = topic.and_then(|topic| judge(topic));
        Self {
            key,
            ask,
            replica: is_eligible.and_then(|_| process.replica(key)),
            judgement: (is_eligible == Some(true), image.version()),
        }
    }

    /// Reports the follower's progress to the leader's replica.
    pub(super) fn note_progress(&self, follower: Follower) {
        if let Some(replica) = &self.replica
            && let View::Led(led) = &**replica.view()
            && let Some(fetched) = progress_of(led, &self.ask, follower, self.judgement)
        {
            replica.follower_fetched(fetched);
        }
    }

    /// Reads the partition for a response that already has `bytes` and is limited to `bytes_max`.
    pub(super) fn read(&self, bytes: u64, bytes_max: u64) -> PartitionRead {
        let Some(replica) = &self.replica else {
            return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
        };
        let reader = Reader {
            is_follower: true,
            is_read_committed: false,
            bytes_left: bytes_max.saturating_sub(bytes),
            is_one_batch_due: bytes == 0,
        };
        match &**replica.view() {
            View::Led(led) => read_led(led, &self.ask, reader).unwrap_or_else(PartitionRead::error),
            View::Closed => {
                replica.ask_open();
                PartitionRead::error(ErrorCode::OffsetNotAvailable)
            }
            View::Followed(_) | View::Refused(_) => {
                PartitionRead::error(ErrorCode::NotLeaderOrFollower)
            }
        }
    }

    /// Builds the partition's part of the response.
    pub(super) fn fetched(&self, read: &PartitionRead) -> Fetched {
        let records = read.range.as_ref();
        let records = records.map(ottla_storage::FileRange::read_to_vec);
        let (records, error_code) = match records.transpose() {
            Ok(records) => (records.unwrap_or_default(), read.error_code),
            Err(_) => (Vec::new(), ErrorCode::KafkaStorageError),
        };
        let view = self.replica.as_ref().map(|replica| replica.view_owned());
        let bounds = match view.as_deref() {
            Some(View::Led(led)) if error_code == ErrorCode::OffsetOutOfRange => {
                Some((led.log.log_start(), led.log.log_end()))
            }
            _ => None,
        };
        let data = PartitionData {
            error_code,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            diverging_epoch: read.diverging_epoch.clone(),
            records: Some(Records::Shared(Bytes::from(records))),
            stream: StreamPosition {
                id: self.ask.stream_id,
                offset: self.ask.read_offset(),
            },
            ..PartitionData::default()
        };
        Fetched {
            data,
            bounds,
            leader_epoch: self.ask.current_leader_epoch,
            is_ahead: self.ask.sent.is_some() && bytes_of(read) > 0,
        }
    }
}

/// The bytes of the records that were read.
pub(super) fn bytes_of(read: &PartitionRead) -> u64 {
    read.range.as_ref().map_or(0, ottla_storage::FileRange::len)
}

/// Whether this read completes a fetch without further waiting.
pub(super) fn is_worth_sending(read: &PartitionRead) -> bool {
    bytes_of(read) > 0
        || read.error_code.is_error()
        || read.diverging_epoch != EpochEndOffset::default()
}
