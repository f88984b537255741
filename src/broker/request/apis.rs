//! One row for each API: which node answers it, whether a read-only cluster refuses it, and whether
//! it is audited. The table is exhaustive, so a new API does not compile without its row.

use ottla_wire::api::ApiKey;

use crate::request::audit::interventions::{
    Recognizer, credential_export, member_removal, offset_reset, producer_takeover,
};
use crate::request::audit::targets::{self, TargetExtractor};

/// Which node answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AnsweredBy {
    /// The broker that receives it. The quorum's listener does not serve the API.
    Broker,
    /// The node that receives it, on any listener. The API needs no replicas or coordinators.
    AnyNode,
    /// The controller. Every other node forwards the request.
    Controller,
}

/// What a read-only cluster does with a client's request (invariant X7). `read_only` says what else
/// such a cluster refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhenReadOnly {
    Allowed,
    Refused,
    /// On a standby, deleting a topic is how an operator makes the mirror copy it again.
    RefusedExceptOnStandby,
    /// A standby that does not copy its source's users manages its own.
    RefusedUnlessUsersAreLocal,
}

/// Which requests the audit log records.
#[derive(Clone, Copy)]
pub(crate) enum Audit {
    Never,
    Always(TargetExtractor),
    /// Applications use the API all the time, so only an operator's requests are recorded.
    Only(Recognizer),
}

#[derive(Clone, Copy)]
pub(crate) struct Rules {
    answered_by: AnsweredBy,
    pub(crate) when_read_only: WhenReadOnly,
    pub(crate) audit: Audit,
}

/// Whether brokers normally forward requests of `api` to the controller.
pub fn is_for_controller(api: ApiKey) -> bool {
    rules(api).answered_by == AnsweredBy::Controller
}

/// Whether the quorum's listener serves `api` to clients (KIP-919).
pub(crate) fn is_served_on_quorum_listener(api: ApiKey) -> bool {
    rules(api).answered_by != AnsweredBy::Broker
}

/// The rows ascend by API key.
#[rustfmt::skip]
#[expect(clippy::match_same_arms, reason = "each API has a row of its own")]
pub(crate) const fn rules(api: ApiKey) -> Rules {
    use AnsweredBy::{AnyNode, Broker, Controller};
    use Audit::{Always, Never, Only};
    use WhenReadOnly::{Allowed, Refused, RefusedExceptOnStandby, RefusedUnlessUsersAreLocal};

    let (answered_by, when_read_only, audit) = match api {
        ApiKey::Produce                      => (Broker,     Refused, Never),
        ApiKey::Fetch                        => (Broker,     Allowed, Never),
        ApiKey::ListOffsets                  => (Broker,     Allowed, Never),
        ApiKey::Metadata                     => (Broker,     Allowed, Never),
        ApiKey::OffsetCommit                 => (Broker,     Refused, Only(offset_reset)),
        ApiKey::OffsetFetch                  => (Broker,     Allowed, Never),
        ApiKey::FindCoordinator              => (Broker,     Allowed, Never),
        ApiKey::JoinGroup                    => (Broker,     Allowed, Never),
        ApiKey::Heartbeat                    => (Broker,     Allowed, Never),
        ApiKey::LeaveGroup                   => (Broker,     Allowed, Only(member_removal)),
        ApiKey::SyncGroup                    => (Broker,     Allowed, Never),
        ApiKey::DescribeGroups               => (Broker,     Allowed, Never),
        ApiKey::ListGroups                   => (Broker,     Allowed, Never),
        ApiKey::SaslHandshake                => (AnyNode,    Allowed, Never),
        ApiKey::ApiVersions                  => (AnyNode,    Allowed, Never),
        ApiKey::CreateTopics                 => (Controller, Refused, Always(targets::CREATE_TOPICS)),
        ApiKey::DeleteTopics                 => (Controller, RefusedExceptOnStandby, Always(targets::DELETE_TOPICS)),
        ApiKey::DeleteRecords                => (Broker,     Refused, Always(targets::DELETE_RECORDS)),
        ApiKey::InitProducerId               => (Broker,     Allowed, Only(producer_takeover)),
        ApiKey::OffsetForLeaderEpoch         => (Broker,     Allowed, Never),
        ApiKey::AddPartitionsToTxn           => (Broker,     Allowed, Never),
        ApiKey::AddOffsetsToTxn              => (Broker,     Refused, Never),
        ApiKey::EndTxn                       => (Broker,     Allowed, Never),
        ApiKey::WriteTxnMarkers              => (Broker,     Allowed, Always(targets::WRITE_TXN_MARKERS)),
        ApiKey::TxnOffsetCommit              => (Broker,     Refused, Never),
        ApiKey::DescribeAcls                 => (AnyNode,    Allowed, Never),
        ApiKey::CreateAcls                   => (Controller, Refused, Always(targets::CREATE_ACLS)),
        ApiKey::DeleteAcls                   => (Controller, Refused, Always(targets::DELETE_ACLS)),
        ApiKey::DescribeConfigs              => (AnyNode,    Allowed, Never),
        ApiKey::AlterConfigs                 => (Controller, Allowed, Always(targets::ALTER_CONFIGS)),
        ApiKey::AlterReplicaLogDirs          => (Broker,     Allowed, Always(targets::ALTER_REPLICA_LOG_DIRS)),
        ApiKey::DescribeLogDirs              => (Broker,     Allowed, Never),
        ApiKey::SaslAuthenticate             => (AnyNode,    Allowed, Never),
        ApiKey::CreatePartitions             => (Controller, Refused, Always(targets::CREATE_PARTITIONS)),
        ApiKey::DeleteGroups                 => (Broker,     Refused, Always(targets::DELETE_GROUPS)),
        ApiKey::ElectLeaders                 => (Controller, Allowed, Always(targets::ELECT_LEADERS)),
        ApiKey::IncrementalAlterConfigs      => (Controller, Allowed, Always(targets::INCREMENTAL_ALTER_CONFIGS)),
        ApiKey::AlterPartitionReassignments  => (Controller, Allowed, Always(targets::ALTER_PARTITION_REASSIGNMENTS)),
        ApiKey::ListPartitionReassignments   => (Controller, Allowed, Never),
        ApiKey::OffsetDelete                 => (Broker,     Refused, Always(targets::OFFSET_DELETE)),
        ApiKey::DescribeClientQuotas         => (Broker,     Allowed, Never),
        ApiKey::AlterClientQuotas            => (Controller, Refused, Always(targets::ALTER_CLIENT_QUOTAS)),
        ApiKey::DescribeUserScramCredentials => (AnyNode,    Allowed, Never),
        ApiKey::AlterUserScramCredentials    => (Controller, RefusedUnlessUsersAreLocal, Always(targets::ALTER_USER_SCRAM_CREDENTIALS)),
        ApiKey::DescribeQuorum               => (Controller, Allowed, Never),
        ApiKey::UpdateFeatures               => (Controller, Allowed, Always(targets::UPDATE_FEATURES)),
        ApiKey::DescribeCluster              => (AnyNode,    Allowed, Never),
        ApiKey::DescribeProducers            => (Broker,     Allowed, Never),
        ApiKey::UnregisterBroker             => (Controller, Allowed, Always(targets::UNREGISTER_BROKER)),
        ApiKey::DescribeTransactions         => (Broker,     Allowed, Never),
        ApiKey::ListTransactions             => (Broker,     Allowed, Never),
        ApiKey::ConsumerGroupHeartbeat       => (Broker,     Allowed, Never),
        ApiKey::ConsumerGroupDescribe        => (Broker,     Allowed, Never),
        ApiKey::GetTelemetrySubscriptions    => (Broker,     Allowed, Never),
        ApiKey::PushTelemetry                => (Broker,     Allowed, Never),
        ApiKey::ListConfigResources          => (Broker,     Allowed, Never),
        ApiKey::DescribeTopicPartitions      => (Broker,     Allowed, Never),
        ApiKey::ShareGroupHeartbeat          => (Broker,     Allowed, Never),
        ApiKey::ShareGroupDescribe           => (Broker,     Allowed, Never),
        ApiKey::ShareFetch                   => (Broker,     Refused, Never),
        ApiKey::ShareAcknowledge             => (Broker,     Refused, Never),
        ApiKey::AddRaftVoter                 => (Controller, Allowed, Always(targets::ADD_RAFT_VOTER)),
        ApiKey::RemoveRaftVoter              => (Controller, Allowed, Always(targets::REMOVE_RAFT_VOTER)),
        ApiKey::DescribeShareGroupOffsets    => (Broker,     Allowed, Never),
        ApiKey::AlterShareGroupOffsets       => (Broker,     Refused, Always(targets::ALTER_SHARE_GROUP_OFFSETS)),
        ApiKey::DeleteShareGroupOffsets      => (Broker,     Refused, Always(targets::DELETE_SHARE_GROUP_OFFSETS)),
        ApiKey::DescribeLogs                 => (Broker,     Allowed, Never),
        ApiKey::ReadLogRange                 => (Broker,     Allowed, Never),
        ApiKey::RepairLogs                   => (Broker,     Allowed, Always(targets::REPAIR_LOGS)),
        ApiKey::ElectReplica                 => (Controller, Allowed, Always(targets::ELECT_REPLICA)),
        ApiKey::ListKeptTopics               => (Broker,     Allowed, Never),
        ApiKey::RestoreTopic                 => (Controller, Allowed, Always(targets::RESTORE_TOPIC)),
        ApiKey::PurgeTopic                   => (Controller, Allowed, Always(targets::PURGE_TOPIC)),
        ApiKey::DeferTxnMarker               => (Controller, Allowed, Always(targets::DEFER_TXN_MARKER)),
        ApiKey::TransferQuorum               => (Controller, Allowed, Always(targets::TRANSFER_QUORUM)),
        ApiKey::DescribeNodes                => (Controller, Allowed, Never),
        ApiKey::ManageMirror                 => (Broker,     Allowed, Always(targets::MANAGE_MIRROR)),
        ApiKey::DescribeMirrors              => (Broker,     Allowed, Only(credential_export)),
        ApiKey::UpdateMirror                 => (Controller, Allowed, Always(targets::UPDATE_MIRROR)),
        ApiKey::DescribeRemote               => (Broker,     Allowed, Never),
        ApiKey::ManageRemote                 => (Broker,     Allowed, Always(targets::MANAGE_REMOTE)),
        ApiKey::UpdateRemote                 => (Controller, Allowed, Never),
        ApiKey::CoordinateRemote             => (Broker,     Allowed, Never),
        ApiKey::ReadProducers                => (Broker,     Allowed, Never),
        ApiKey::StoreShareState              => (Broker,     Allowed, Never),
        ApiKey::InspectSharePartitions       => (Broker,     Allowed, Never),
        ApiKey::CallRegistry                 => (Broker,     Allowed, Never),
        ApiKey::TakeShareTurn                => (Broker,     Allowed, Never),
        ApiKey::DescribeSchedules            => (Broker,     Allowed, Never),
        ApiKey::SkipScheduledRecord          => (Broker,     Refused, Always(targets::SKIP_SCHEDULED_RECORD)),
    };
    Rules { answered_by, when_read_only, audit }
}
