//! The inputs and outputs of a partition's state machine: its events, its effects, and the outcomes
//! of requests.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_config::MinInsyncReplicas;
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, PartitionEpoch};
use ottla_storage::ids::{LeaderEpoch, Offset};
use ottla_storage::time::MonoMillis;

use super::judge::Removal;
use super::policy::{LogPolicy, RemoteLogRestrictions, WriteOrigin};
use crate::isr_change::IsrAnswer;

/// Identifies one pending request of this partition. Tickets are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestTicket(pub u64);

/// A producer's `acks` setting, which determines when its request completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: the request completes as soon as the batch has been appended or refused.
    None,
    /// `acks=1`: the request completes when the leader has appended the batch and, with
    /// `flush.on.ack`, flushed it. While the leader is about to be replaced, it may also wait for
    /// the followers.
    Leader,
    /// `acks=all`: the request completes when every member of the ISR has the batch.
    All,
}

/// The metadata of a partition that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderMetadata {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// All brokers that have a replica, including this one.
    pub replicas: BTreeSet<BrokerId>,
    /// The number of replicas, excluding those that a reassignment is still adding. This number
    /// caps `min.insync.replicas`.
    pub settled_count: usize,
    /// The committed in-sync set.
    pub isr: BTreeSet<BrokerId>,
    /// Whether the controller has asked this leader to hand its leadership over to another replica.
    pub is_handing_over: bool,
}

impl LeaderMetadata {
    /// Builds the ISR proposal with which the leader `me` agrees to hand its leadership over: the
    /// current ISR without `me`.
    pub(crate) fn isr_proposal_without_leader(&self, me: BrokerId) -> Effect {
        let others = self.isr.iter().filter(|id| **id != me);
        Effect::ProposeIsr {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: others.map(|id| (*id, None)).collect(),
        }
    }
}

/// The metadata of a partition that another broker leads, or that has no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FollowerMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The leader epoch of the last unclean election that an operator or the topic's setting
    /// authorized.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last election from outside the ISR and the ELR.
    pub outsider_epoch: Option<LeaderEpoch>,
    /// Whether the leader was elected from outside the ISR and the ELR, and may lack records.
    pub is_recovering: bool,
    /// Whether the controller has marked this replica as damaged, it is in neither the ISR nor the
    /// ELR, and another replica is the leader. If so, this replica cannot be elected.
    pub is_replaced: bool,
    pub membership: IsrMembership,
}

/// Whether a follower is in the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IsrMembership {
    InSync,
    OutOfSync,
    /// The follower is out of sync, and a reassignment is adding it.
    Adding,
}

/// A follower's fetch request, as the leader sees it. By fetching at `offset`, the follower
/// acknowledges the records below `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The broker that fetches.
    pub follower: BrokerId,
    /// The follower's broker epoch, or `None` if the fetch did not include it.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Whether the metadata allow the follower in the ISR. The follower's broker must be registered
    /// with `broker_epoch`, and be neither fenced nor shutting down.
    pub is_eligible: bool,
    /// The version of the metadata from which `is_eligible` was computed.
    pub judged_by: ImageVersion,
    /// The leader epoch that the follower believes to be current.
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset. The follower acknowledges the records below it.
    pub offset: Offset,
    /// The follower's log start offset. It tells the leader whether a pending `DeleteRecords` has
    /// taken effect on the follower.
    pub log_start: Offset,
    /// The leader's log end offset when it handled this fetch.
    pub leader_end: Offset,
    /// With pipelined fetches, the end offset of the records already sent to the follower. They may
    /// still be in flight: only `offset` shows which records the follower has received.
    pub sent_end: Option<Offset>,
}

/// The offsets that a leader reports in its fetch response to this follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderState {
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// Where the leader's log starts.
    pub log_start: Offset,
}

/// The topic and broker settings that a partition's state machine uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `min.insync.replicas`. The effective minimum is this value or the replica count, whichever
    /// is lower. The high watermark does not advance while the ISR is below the effective minimum.
    pub min_insync_replicas: MinInsyncReplicas,
    /// `flush.on.ack`. If set, only the records that this replica has flushed count towards
    /// acknowledgements.
    pub flush_on_ack: bool,
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long is out of sync.
    pub lag_max: Duration,
    pub policy: LogPolicy,
}

/// The start and end of a partition's log, and how far they are flushed. The driver reports their
/// changes to the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogBounds {
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// All records below this offset are on stable storage.
    pub flushed_end: Offset,
    /// No record below this offset returns after a power failure. It advances only with
    /// `flush.on.ack`.
    pub flushed_start: Offset,
}

/// An input of a partition's state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The metadata make this broker the leader, or update a partition that it already leads.
    Lead {
        leadership: LeaderMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
    },
    /// The metadata make another broker the leader, or leave the partition without a leader.
    Follow {
        following: FollowerMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
    },
    /// A follower has asked this leader for records.
    FollowerFetch(FollowerFetch),
    /// As of this metadata version, the follower is not allowed in the ISR. Only a later fetch can
    /// make it eligible again.
    FollowerGone(BrokerId, ImageVersion),
    /// The broker starts or stops giving way: it expects this leader to be replaced without a
    /// handover.
    GiveWay(bool),
    /// The leader epochs up to this one have ended, although the metadata do not show that yet.
    /// `None` withdraws an earlier report.
    Deposed(Option<LeaderEpoch>),
    /// It is time to look for followers that lag.
    CheckIsr,
    /// The controller has answered the ISR change that this leader proposed at `partition_epoch`.
    IsrAnswered {
        partition_epoch: PartitionEpoch,
        answer: IsrAnswer,
    },
    /// This follower has received a fetch response. The driver has already tried to append its
    /// records. `bounds` and the log's `last_epoch` show the result.
    Replicated {
        leader_epoch: LeaderEpoch,
        state: LeaderState,
        bounds: LogBounds,
        last_epoch: Option<LeaderEpoch>,
    },
    /// The leader reports that this follower's log has diverged. In the leader's log, `epoch` ends
    /// at the offset `end`. `own` is the follower's largest epoch that does not exceed `epoch`,
    /// together with its end offset in the follower's log.
    Diverged {
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        end: Offset,
        own: Option<(LeaderEpoch, Offset)>,
    },
    /// This follower's fetch offset is outside the leader's log, which spans `start..end`. The
    /// event is also used to skip records that are in tiered storage: both `start` and `end` are
    /// then the offset at which to continue.
    OutOfRange {
        leader_epoch: LeaderEpoch,
        start: Offset,
        end: Offset,
    },
    /// The log was emptied and restarted, or the leader of a mirrored topic has truncated its own
    /// log. Holds the log's new bounds.
    Restarted(LogBounds),
    /// The topic's or the broker's settings changed.
    Configure(Settings),
    /// The state of the remote log according to the metadata. This event precedes the `Lead` event
    /// for the same metadata.
    RemoteLog(RemoteLogRestrictions),
    /// A client's batches wait to be appended.
    Produce {
        ticket: RequestTicket,
        origin: WriteOrigin,
        acks: Acks,
        deadline: MonoMillis,
    },
    /// The batches of the request `ticket` are in the log. `end` is the offset after their last
    /// record.
    Appended {
        ticket: RequestTicket,
        acks: Acks,
        deadline: MonoMillis,
        end: Offset,
    },
    /// A client asks to delete the records below `before`. `None` stands for the high watermark.
    DeleteRecords {
        ticket: RequestTicket,
        before: Option<Offset>,
        deadline: MonoMillis,
    },
    /// It is time to apply retention.
    Retain,
    /// The log's bounds have changed, for example through an append, a flush or a new log start.
    Moved(LogBounds),
    /// Time has passed, so pending requests may have timed out.
    Tick,
    /// The log or its directory is offline until the process restarts (invariant S7).
    Offline,
    /// The replica stops permanently. All further requests get the given refusal.
    Stop(Refusal),
    /// The replica stops, for example because the node is shutting down. Further requests get
    /// `Refusal::NotLeader`.
    Resign,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The write has succeeded, with the guarantee that the producer's `acks` requires.
    Done,
    /// The records below `log_start` have been deleted.
    Deleted {
        log_start: Offset,
    },
    Refused(Refusal),
}

/// Why a request on a partition is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Hash)]
pub enum Refusal {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the partition is not on this broker")]
    Gone,
    #[error("the partition's directory is offline")]
    Offline,
    #[error("fewer replicas are in sync than min.insync.replicas requires")]
    NotEnoughReplicas,
    #[error("timed out waiting for all in-sync replicas to acknowledge the write")]
    TimedOut,
    #[error("the offset is out of the partition's range")]
    OffsetOutOfRange,
    #[error(
        "the topic is a read-only mirror: write to its source, or make it writable with \
         `ottla mirror promote`. If it is being restored from a backup, wait until that has \
         finished"
    )]
    Mirrored,
}

/// An action for the driver, which carries out the effects in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Append the batches of the request `ticket`, stamped with `leader_epoch`. Consecutive appends
    /// share one write.
    Append {
        ticket: RequestTicket,
        acks: Acks,
        deadline: MonoMillis,
        leader_epoch: LeaderEpoch,
    },
    /// Record the start of the epoch in the log, even if nothing is ever appended in that epoch.
    StartEpoch(LeaderEpoch),
    /// Remove these records from the log, if the removal passes the safety checks in
    /// `decide_removal`.
    Remove(Removal),
    /// Ask the controller to change the ISR.
    ProposeIsr {
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        isr: Vec<(BrokerId, Option<BrokerEpoch>)>,
    },
    /// Complete the ticket's request with this outcome.
    Answer {
        ticket: RequestTicket,
        outcome: RequestOutcome,
    },
}

/// The actions that the state machine asks the driver to carry out, in order.
pub type Effects = Vec<Effect>;
