//! The APIs that create, describe, delete and restore topics.

pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_topics;
pub(crate) mod describe_schedules;
pub(crate) mod describe_topic_partitions;
pub(super) mod kept;
pub(crate) mod list_kept_topics;
pub(crate) mod metadata;
pub(crate) mod purge_topic;
pub(crate) mod restore_topic;
pub(crate) mod skip_scheduled_record;
pub(super) mod topic_view;
