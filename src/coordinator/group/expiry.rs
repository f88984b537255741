//! Decides which committed offsets expire (KIP-211), and builds the log message that reports them.
//! Pure: it uses no I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::time::WallMillis;

use super::names::GroupId;
use super::offsets::Expiry;
use super::record::OffsetValue;

/// Expired offsets of many groups are reported in one log message. The message is written once its
/// text reaches about this size.
const EXPIRY_MESSAGE_TARGET_BYTES: usize = 4096;

/// The time, settings and group state that determine whether an offset expires.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetExpiryContext {
    pub(super) now: WallMillis,
    pub(super) retention: Duration,
    /// In a group with members, no offset expires for this long after a membership change.
    /// Otherwise a topic's offsets could expire while its only subscriber restarts.
    pub(super) grace: Duration,
    /// The expiry rule for the group's protocol and state.
    pub(super) expiry: Expiry,
    pub(super) has_members: bool,
    /// The timestamp of the last log record that changed the group's membership state.
    pub(super) members_changed_at: Option<WallMillis>,
}

/// Why an offset expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ExpiryReason {
    Abandoned,
    Unsubscribed,
    NotRenewed,
    Requested,
}

impl OffsetExpiryContext {
    /// Returns the reason why this committed offset has expired, or `None` if it must be kept.
    pub(super) fn expiry_reason(
        &self,
        value: &OffsetValue,
        is_subscribed: bool,
    ) -> Option<ExpiryReason> {
        let has_passed = |since: WallMillis, wait: Duration| since.saturating_add(wait) <= self.now;
        let changed_at = self.members_changed_at;
        let is_settled = changed_at.is_none_or(|at| has_passed(at, self.grace));
        if is_subscribed || (self.has_members && !is_settled) {
            return None;
        }
        let (since, reason) = match self.expiry {
            Expiry::Never => return None,
            Expiry::SinceCommit if self.has_members => {
                (value.committed_at, ExpiryReason::Unsubscribed)
            }
            Expiry::SinceCommit => (value.committed_at, ExpiryReason::NotRenewed),
            Expiry::SinceEmpty(stored) => {
                let empty_since = stored.or(changed_at)?;
                // The retention period starts when the group became empty or when the offset was
                // committed, whichever is later.
                (empty_since.max(value.committed_at), ExpiryReason::Abandoned)
            }
        };
        match value.expires_at {
            Some(at) => (at <= self.now).then_some(ExpiryReason::Requested),
            None => has_passed(since, self.retention).then_some(reason),
        }
    }
}

impl ExpiryReason {
    const fn text(self) -> &'static str {
        match self {
            Self::Abandoned => "the group has had no members for offsets.retention.minutes",
            Self::Unsubscribed => {
                "no member subscribes, and the last commit is older than offsets.retention.minutes"
            }
            Self::NotRenewed => "the last commit is older than offsets.retention.minutes",
            Self::Requested => "the retention time that the client gave with its commit has passed",
        }
    }
}

/// Collects the groups whose committed offsets have expired, until they are reported together in
/// one log message. A separate message for each group would flood the node's log.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpiryLogBuffer {
    groups: BTreeMap<(ExpiryReason, BTreeSet<Arc<str>>), Vec<GroupId>>,
    bytes: usize,
}

impl ExpiryLogBuffer {
    pub(super) fn add(
        &mut self,
        group: &GroupId,
        reason: ExpiryReason,
        topics: BTreeSet<Arc<str>>,
    ) {
        let names: usize = topics.iter().map(|it| it.len()).sum();
        let groups = self.groups.entry((reason, topics)).or_default();
        if groups.is_empty() {
            self.bytes += names + reason.text().len();
        }
        if groups.last() != Some(group) {
            self.bytes += group.as_str().len();
            groups.push(group.clone());
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= EXPIRY_MESSAGE_TARGET_BYTES
    }

    /// Returns the log message for the expiries added since the last call, or `None` if there are
    /// none.
    pub(super) fn take_message(&mut self) -> Option<String> {
        let mut text = String::new();
        for ((reason, topics), groups) in std::mem::take(self).groups {
            let groups: Vec<_> = groups.iter().map(GroupId::as_str).collect();
            let topics: Vec<_> = topics.into_iter().collect();
            let separator = if text.is_empty() { "" } else { "; " };
            let why = reason.text();
            // The names come from clients, so they are escaped with `Debug`. Writing to a string
            // cannot fail.
            let _ = write!(
                text,
                "{separator}groups {groups:?} in topics {topics:?}, because {why}"
            );
        }
        (!text.is_empty()).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_expires_only_when_it_is_unused() {
        use Expiry::{Never, SinceCommit, SinceEmpty};
        use ExpiryReason::{Abandoned, NotRenewed, Requested, Unsubscribed};
        let at = WallMillis::from_millis;
        // The time is 1000, the retention is 100, and the grace period is 10. Columns: expiry rule,
        // has members, is subscribed, last change of the members, time of the commit, expiry time
        // set by the client, expected verdict.
        #[rustfmt::skip]
        let table = [
            (SinceEmpty(None), false, false, Some(901), 0, None, None),
            (SinceEmpty(None), false, false, Some(900), 0, None, Some(Abandoned)),
            (SinceEmpty(None), false, false, Some(0), 901, None, None),
            (SinceEmpty(None), false, false, None, 0, None, None),
            (SinceEmpty(Some(at(901))), false, false, Some(0), 0, None, None),
            (SinceEmpty(Some(at(900))), false, false, Some(999), 0, None, Some(Abandoned)),
            (SinceEmpty(None), false, false, Some(999), 0, Some(1000), Some(Requested)),
            (SinceEmpty(None), false, false, Some(0), 0, Some(1001), None),
            (SinceCommit, false, false, None, 901, None, None),
            (SinceCommit, false, false, None, 900, None, Some(NotRenewed)),
            (SinceCommit, true, true, Some(0), 0, None, None),
            (SinceCommit, true, true, Some(0), 0, Some(1), None),
            (SinceCommit, true, false, Some(990), 900, None, Some(Unsubscribed)),
            (SinceCommit, true, false, Some(990), 901, None, None),
            (SinceCommit, true, false, Some(991), 0, None, None),
            (Never, true, false, Some(0), 0, Some(1), None),
        ];
        for row in table {
            let (expiry, has_members, is_subscribed, changed_at, committed_at, end, verdict) = row;
            let context = OffsetExpiryContext {
                now: at(1000),
                retention: Duration::from_millis(100),
                grace: Duration::from_millis(10),
                expiry,
                has_members,
                members_changed_at: changed_at.map(at),
            };
            let value = OffsetValue {
                offset: 7,
                leader_epoch: -1,
                metadata: "".into(),
                committed_at: at(committed_at),
                expires_at: end.map(at),
                topic: None,
            };
            assert_eq!(
                context.expiry_reason(&value, is_subscribed),
                verdict,
                "{row:?}"
            );
        }
    }
}
