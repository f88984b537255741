//! Fetching: a follower asks from where its log ends, a leader answers by the node's own rules.

use std::sync::Arc;

use bytes::Bytes;
use ottla::broker::fetch_session::PartitionAsk;
use ottla::broker::handler::fetch::read::{PartitionRead, Reader, progress_of, read_led};
use ottla::broker::handler::fetch::{Follower, standing};
use ottla::fetcher::said;
use ottla::metadata::BrokerId;
use ottla::replica::following::{Answer, FromLeader};
use ottla::replica::view::View;
use ottla::replica::{Replica, ReplicaKey};
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{EpochEndOffset, PartitionData};
use ottla::wire::records::Records;
use ottla_storage::{LeaderEpoch, Offset};

use super::node::Process;

/// A partition that is fetched.
pub(super) struct Followed {
    pub(super) replica: Arc<Replica>,
    pub(super) leader: BrokerId,
    pub(super) leader_epoch: LeaderEpoch,
    /// The fetch that is out: its number, and from where.
    pub(super) out: Option<(u64, Position)>,
}

/// From where a follower goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// What a leader answers.
#[derive(Clone, Debug)]
pub(super) enum Fetched {
    /// What a response says of the partition.
    Answered(Box<PartitionData<'static>>),
    OutOfRange {
        start: Offset,
        end: Offset,
    },
    Refused,
}

impl Fetched {
    /// Bytes of its records.
    pub(super) fn bytes(&self) -> u64 {
        let Self::Answered(data) = self else { return 0 };
        data.records
            .as_ref()
            .and_then(Records::as_slice)
            .map_or(0, |records| records.len() as u64)
    }

    pub(super) fn is_worth_sending(&self) -> bool {
        let is_empty = |data: &PartitionData<'_>| {
            self.bytes() == 0 && data.diverging_epoch == EpochEndOffset::default()
        };
        !matches!(self, Self::Answered(data) if is_empty(data))
    }
}

/// What the follower asks now; `None` if it has to wait, or follows somebody else.
pub(super) fn ask(followed: &Followed) -> Option<(Position, PartitionAsk)> {
    match &**followed.replica.view() {
        View::Followed(view) if view.leader_epoch == followed.leader_epoch && view.is_fetchable => {
            let (offset, last_epoch) = view.goes_on_at();
            let position = Position {
                leader_epoch: view.leader_epoch,
                offset,
            };
            let ask = PartitionAsk {
                fetch_offset: offset.get(),
                max_bytes: 1 << 20,
                current_leader_epoch: view.leader_epoch.get(),
                last_fetched_epoch: LeaderEpoch::to_wire(last_epoch),
                log_start_offset: view.log.log_start().get(),
            };
            Some((position, ask))
        }
        View::Closed => {
            followed.replica.ask_open();
            None
        }
        _ => None,
    }
}

/// What a process answers to a follower's fetch. `is_first`: the fetch has just come, and shows how far the follower is.
pub(super) fn serve(
    process: &Process,
    key: ReplicaKey,
    ask: &PartitionAsk,
    follower: Follower,
    is_first: bool,
) -> Fetched {
    let image = process.publisher.image();
    let Some(topic) = image.topics().by_id(key.topic) else {
        return Fetched::Refused;
    };
    let Ok(is_eligible) = standing(&image, topic, key.partition.get(), follower, ask) else {
        return Fetched::Refused;
    };
    let Some(replica) = process.replica(key) else {
        return Fetched::Refused;
    };
    if is_first && let View::Led(led) = &**replica.view() {
        let judgement = (is_eligible, image.version());
        if let Some(fetched) = progress_of(led, ask, follower, judgement) {
            replica.follower_fetched(fetched);
        }
    }
    match &**replica.view() {
        View::Led(led) => {
            let reader = Reader {
                is_follower: true,
                is_read_committed: false,
                bytes_left: 1 << 20,
                is_one_batch_due: true,
            };
            match read_led(led, ask, reader) {
                Ok(read) => answer(read),
                Err(ErrorCode::OffsetOutOfRange) => Fetched::OutOfRange {
                    start: led.log.log_start(),
                    end: led.log.log_end(),
                },
                Err(_) => Fetched::Refused,
            }
        }
        View::Closed => {
            replica.ask_open();
            Fetched::Refused
        }
        View::Followed(_) | View::Refused(_) => Fetched::Refused,
    }
}

fn answer(read: PartitionRead) -> Fetched {
    let bytes = read
        .range
        .as_ref()
        .map(ottla_storage::FileRange::read_to_vec);
    match bytes.transpose() {
        Ok(bytes) => Fetched::Answered(Box::new(PartitionData {
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            diverging_epoch: read.diverging_epoch,
            records: Some(Records::Shared(Bytes::from(bytes.unwrap_or_default()))),
            ..PartitionData::default()
        })),
        Err(_) => Fetched::Refused,
    }
}

/// Brings an answer to the follower that asked from `position`.
pub(super) fn hear(replica: &Replica, position: Position, fetched: Fetched) {
    let answer = match fetched {
        Fetched::Answered(data) => {
            let frame = match &data.records {
                Some(Records::Shared(bytes)) => bytes.clone(),
                _ => Bytes::new(),
            };
            said(&frame, &data)
        }
        Fetched::OutOfRange { start, end } => Answer::OutOfRange { start, end },
        Fetched::Refused => return,
    };
    replica.leader_said(FromLeader {
        leader_epoch: position.leader_epoch,
        offset: position.offset,
        answer,
    });
}
