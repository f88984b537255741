//! Classifies the changes that `ottla apply` makes only with `--allow`.

use clap::ValueEnum;
use ottla_config::security::acl_groups;
use ottla_config::share::DEAD_LETTER_TOPIC;
use ottla_metadata::mirror::DELETE_PROTECTION;

use super::Edit;
use crate::declared::settings::{self, SoonerDeletion};
use crate::queue::COPIES_RECORD;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::declared) enum Risk {
    /// Delete topics with their records, or turn delete.protection off
    DeleteTopics,
    /// Delete users, ACLs that allow, quotas, schemas, and the settings of queues and groups
    Delete,
    /// Let records go sooner: lower a retention, a compaction lag or a segment size, or turn
    /// tiering, backups or dead letters off
    ShorterRetention,
    /// Change cleanup.policy
    CleanupPolicy,
    /// Add partitions, which sends most keys to another partition
    MorePartitions,
    /// Add or remove replicas
    ReplicationFactor,
    /// Remove ACLs that deny, or change the settings that give users the groups of such ACLs
    RemoveDeny,
}

impl std::fmt::Display for Risk {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = self.to_possible_value().ok_or(std::fmt::Error)?;
        out.write_str(value.get_name())
    }
}

/// Compares the values in effect: a setting that is not set has the `inherited` value. If that is
/// unknown, the worst is assumed.
pub(super) fn of_edit(edit: &Edit, inherited: Option<&str>) -> Option<Risk> {
    let before = edit.from.as_deref().or(inherited);
    let after = edit.to.as_deref().or(inherited);
    if before == after {
        return None;
    }
    if settings::is_cleanup_policy(&edit.key) {
        return Some(Risk::CleanupPolicy);
    }
    // Members would lose their groups, and with them the groups' Denies.
    let was_on = before.is_some_and(|it| !it.is_empty());
    if (edit.key == acl_groups::CLAIM && was_on) || edit.key == acl_groups::ISSUERS {
        return Some(Risk::RemoveDeny);
    }
    if edit.key == DELETE_PROTECTION && before == Some("true") {
        return Some(Risk::DeleteTopics);
    }
    let may_be_below = |low, high| limit(low).unwrap_or(0.0) < limit(high).unwrap_or(f64::INFINITY);
    let is_sooner = match settings::sooner_deletion(&edit.key)? {
        SoonerDeletion::Lower => may_be_below(after, before),
        SoonerDeletion::Higher => may_be_below(before, after),
        SoonerDeletion::Leaving(value) => before == Some(value),
        SoonerDeletion::Becoming(value) => after == Some(value),
    };
    is_sooner.then_some(Risk::ShorterRetention)
}

/// Whether a queue stops keeping its failed jobs.
pub(super) fn drops_failed_jobs(edit: &Edit) -> bool {
    let keeps = |value: Option<&str>| match edit.key.as_str() {
        DEAD_LETTER_TOPIC => value.is_some_and(|it| !it.is_empty()),
        COPIES_RECORD => value == Some("true"),
        _ => false,
    };
    keeps(edit.from.as_deref()) && !keeps(edit.to.as_deref())
}

/// A negative value means no limit.
fn limit(value: Option<&str>) -> Option<f64> {
    let number: f64 = value?.parse().ok()?;
    Some(if number < 0.0 { f64::INFINITY } else { number })
}
