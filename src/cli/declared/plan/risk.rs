//! The changes that `ottla apply` makes only with `--allow`.

use clap::ValueEnum;
use ottla_metadata::mirror::DELETE_PROTECTION;
use ottla_metadata::remote::TIERING;

use super::Edit;
use crate::declared::settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::declared) enum Risk {
    /// Delete topics with their records, or turn delete.protection off
    DeleteTopics,
    /// Delete users, ACLs that allow, quotas, schemas, and the settings of queues and groups
    Delete,
    /// Lower a retention time or size, or turn tiered storage off
    ShorterRetention,
    /// Change cleanup.policy
    CleanupPolicy,
    /// Add partitions, which sends most keys to another partition
    MorePartitions,
    /// Add or remove replicas
    ReplicationFactor,
    /// Remove ACLs that deny
    RemoveDeny,
}

impl std::fmt::Display for Risk {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = self.to_possible_value().ok_or(std::fmt::Error)?;
        out.write_str(value.get_name())
    }
}

/// Compares the values in effect: a setting that is not set has the `inherited` value. If that is unknown, the worst is assumed.
pub(super) fn of_edit(edit: &Edit, inherited: Option<&str>) -> Option<Risk> {
    let before = edit.from.as_deref().or(inherited);
    let after = edit.to.as_deref().or(inherited);
    if before == after {
        return None;
    }
    if settings::is_cleanup_policy(&edit.key) {
        return Some(Risk::CleanupPolicy);
    }
    if edit.key == DELETE_PROTECTION && before == Some("true") {
        return Some(Risk::DeleteTopics);
    }
    let is_shorter = settings::is_retention(&edit.key)
        && limit(after).unwrap_or(0) < limit(before).unwrap_or(u64::MAX);
    let ends_tiering = edit.key == TIERING && before == Some("true");
    (is_shorter || ends_tiering).then_some(Risk::ShorterRetention)
}

/// A negative value means no limit.
fn limit(value: Option<&str>) -> Option<u64> {
    let number: i64 = value?.parse().ok()?;
    Some(u64::try_from(number).unwrap_or(u64::MAX))
}
