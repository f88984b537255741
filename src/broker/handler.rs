//! The request handlers. Each API has a module of its own, and the remaining modules hold helpers
//! for them.

mod access_status;
pub(super) mod acl_fields;
mod activity;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod add_raft_voter;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
pub(crate) mod call_registry;
pub(super) mod config_resource;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod coordinate_remote;
mod coordinator_topic;
pub(crate) mod create_acls;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod defer_txn_marker;
pub(crate) mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_topics;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_logs;
pub(crate) mod describe_mirrors;
pub(crate) mod describe_nodes;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_remote;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod elect_replica;
pub(crate) mod end_txn;
pub mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod get_telemetry_subscriptions;
mod group;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod inspect_share_partitions;
pub(crate) mod join_group;
mod kept;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_kept_topics;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod list_transactions;
mod loggers;
pub(crate) mod manage_mirror;
pub(crate) mod manage_remote;
pub(crate) mod metadata;
pub(super) mod named_logs;
mod node_facts;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod own_paths;
pub(crate) mod produce;
pub(crate) mod purge_topic;
pub(crate) mod push_telemetry;
mod quorum_order;
pub(crate) mod read_log_range;
pub(crate) mod read_producers;
pub(crate) mod remove_raft_voter;
pub(crate) mod repair_logs;
mod repeated;
pub(crate) mod restore_topic;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(super) mod security;
mod share;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod store_share_state;
pub(crate) mod sync_group;
pub(crate) mod take_share_turn;
mod telemetry;
mod topic_view;
mod transaction;
pub(crate) mod transfer_quorum;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
pub(crate) mod update_mirror;
pub(crate) mod update_remote;
pub(crate) mod write_txn_markers;

use ottla_wire::api::ApiKey;

use super::context::{Body, Context};
use super::reply::Reply;

/// Answers a request in an unsupported version with an error. This is called only for `Produce` v0
/// to v2, and for an `ApiVersions` request that is newer than this broker supports.
pub(crate) fn refuse_unsupported_version(cx: &Context, body: &Body) -> Reply {
    match cx.api {
        ApiKey::ApiVersions => api_versions::unsupported_version_reply(cx),
        ApiKey::Produce => produce::refuse_unsupported_version(cx, body),
        api => unreachable!("{api} is served in every version that it is read in"),
    }
}

#[cfg(test)]
pub(crate) mod tests;
