//! The state of one group member in the consumer protocol (KIP-848): its current partitions, its
//! target assignment, and the content of its next heartbeat.
//!
//! - The member takes a new partition only when it has none left to release. It reports a partition
//!   as released only after it has stopped reading it, so two members never read the same
//!   partition.
//! - A fenced member drops all its partitions and rejoins.
//! - If a heartbeat gets no response, the next one repeats the member's full state.

use std::collections::BTreeSet;

use ottla_platform::collect::CollectTree as _;
use ottla_wire::Uuid;

/// A topic id and a partition index.
pub(super) type TopicIdPartition = (Uuid, i32);

/// The epoch of a member that has not joined yet.
const JOINING: i32 = 0;

#[derive(Debug)]
pub(super) struct Member {
    epoch: i32,
    /// The partitions that the member is reading.
    held: BTreeSet<TopicIdPartition>,
    /// The partitions that the coordinator has assigned to the member.
    target: BTreeSet<TopicIdPartition>,
    next_heartbeat: HeartbeatDetail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeartbeatDetail {
    /// The heartbeat only shows that the member is alive.
    Nothing,
    /// The heartbeat reports a change in the member's partitions.
    Held,
    Everything,
}

/// The content of a heartbeat.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Heartbeat {
    pub(super) epoch: i32,
    /// Whether the heartbeat includes the subscription and the other fields needed for joining.
    pub(super) is_full: bool,
    /// `None` means unchanged.
    pub(super) held: Option<Vec<TopicIdPartition>>,
}

impl Member {
    pub(super) fn new() -> Self {
        Self {
            epoch: JOINING,
            held: BTreeSet::new(),
            target: BTreeSet::new(),
            next_heartbeat: HeartbeatDetail::Everything,
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(super) fn has_joined(&self) -> bool {
        self.epoch != JOINING
    }

    pub(super) fn held(&self) -> &BTreeSet<TopicIdPartition> {
        &self.held
    }

    /// Whether the member has a change to report before the next heartbeat is due.
    pub(super) fn has_news(&self) -> bool {
        self.next_heartbeat != HeartbeatDetail::Nothing
    }

    /// Builds the next heartbeat. Only one may be in flight at a time.
    pub(super) fn heartbeat(&mut self) -> Heartbeat {
        let detail = std::mem::replace(&mut self.next_heartbeat, HeartbeatDetail::Nothing);
        Heartbeat {
            epoch: self.epoch,
            is_full: detail == HeartbeatDetail::Everything,
            held: (detail != HeartbeatDetail::Nothing).then(|| self.held.iter().copied().collect()),
        }
    }

    /// Applies the coordinator's response to a heartbeat. If it has no assignment, the previous one
    /// stays in effect.
    pub(super) fn accepted(&mut self, epoch: i32, assignment: Option<BTreeSet<TopicIdPartition>>) {
        self.epoch = epoch;
        if let Some(assignment) = assignment {
            self.target = assignment;
        }
    }

    /// Called when it is unknown whether the coordinator received the heartbeat.
    pub(super) fn on_heartbeat_failed(&mut self) {
        self.next_heartbeat = HeartbeatDetail::Everything;
    }

    /// The next heartbeat has to carry a new subscription.
    pub(super) fn resubscribe(&mut self) {
        self.next_heartbeat = HeartbeatDetail::Everything;
    }

    /// Resets a member that the coordinator no longer knows. Other members may already be reading
    /// its partitions.
    pub(super) fn fenced(&mut self) {
        *self = Self::new();
    }

    /// The partitions to release now.
    pub(super) fn to_release(&self) -> BTreeSet<TopicIdPartition> {
        self.held.difference(&self.target).copied().collect_tree()
    }

    /// The partitions to start reading now.
    pub(super) fn to_start(&self) -> BTreeSet<TopicIdPartition> {
        if self.held.is_subset(&self.target) {
            self.target.difference(&self.held).copied().collect_tree()
        } else {
            BTreeSet::new()
        }
    }

    /// Called once the member has stopped reading the partitions and has committed their offsets.
    pub(super) fn released(&mut self, id_partitions: &BTreeSet<TopicIdPartition>) {
        self.held
            .retain(|id_partition| !id_partitions.contains(id_partition));
        self.report_held();
    }

    /// Marks the partition as being read. Returns false if the member should no longer start it.
    pub(super) fn start(&mut self, id_partition: TopicIdPartition) -> bool {
        let is_wanted = self.to_start().contains(&id_partition);
        if is_wanted {
            self.held.insert(id_partition);
            self.report_held();
        }
        is_wanted
    }

    /// Whether the member has joined and holds exactly its target assignment.
    pub(super) fn is_settled(&self) -> bool {
        self.has_joined() && self.held == self.target
    }

    fn report_held(&mut self) {
        if self.next_heartbeat == HeartbeatDetail::Nothing {
            self.next_heartbeat = HeartbeatDetail::Held;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id_partition(index: i32) -> TopicIdPartition {
        (Uuid::from_u128(7), index)
    }

    fn id_partitions(indexes: &[i32]) -> BTreeSet<TopicIdPartition> {
        indexes.iter().copied().map(id_partition).collect()
    }

    fn member_of(indexes: &[i32]) -> Member {
        let mut member = Member::new();
        member.heartbeat();
        member.accepted(1, Some(id_partitions(indexes)));
        for index in indexes {
            assert!(member.start(id_partition(*index)));
        }
        member.heartbeat();
        member
    }

    #[test]
    fn joining_says_everything_and_holds_nothing() {
        let heartbeat = Member::new().heartbeat();
        let expected = Heartbeat {
            epoch: 0,
            is_full: true,
            held: Some(Vec::new()),
        };
        assert_eq!(heartbeat, expected);
    }

    #[test]
    fn nothing_is_taken_before_what_was_revoked_is_given_up() {
        let mut member = member_of(&[0, 1]);
        member.accepted(2, Some(id_partitions(&[1, 2])));
        assert_eq!(member.to_release(), id_partitions(&[0]));
        assert_eq!(member.to_start(), id_partitions(&[]));
        assert!(!member.start(id_partition(2)), "0 is still read");
        assert!(!member.has_news(), "it is not said before it is so");
        member.released(&id_partitions(&[0]));
        let said = member.heartbeat();
        assert_eq!(
            (said.is_full, said.held),
            (false, Some(vec![id_partition(1)]))
        );
        assert_eq!(member.to_start(), id_partitions(&[2]));
        assert!(member.start(id_partition(2)) && member.is_settled());
        assert_eq!(
            member.heartbeat().held,
            Some(vec![id_partition(1), id_partition(2)])
        );
        assert_eq!(member.heartbeat().held, None);
    }

    #[test]
    fn an_answer_without_assignment_changes_none() {
        let mut member = member_of(&[0]);
        member.accepted(2, None);
        assert_eq!((member.epoch(), member.is_settled()), (2, true));
        member.accepted(3, Some(id_partitions(&[])));
        assert_eq!(member.to_release(), id_partitions(&[0]));
    }

    #[test]
    fn a_partition_that_is_not_wanted_any_more_is_not_started() {
        let mut member = member_of(&[]);
        member.accepted(2, Some(id_partitions(&[0])));
        member.accepted(3, Some(id_partitions(&[1])));
        assert!(!member.start(id_partition(0)));
        assert!(member.start(id_partition(1)));
    }

    #[test]
    fn a_fenced_member_joins_with_nothing() {
        let mut member = member_of(&[0, 1]);
        member.fenced();
        assert!(!member.has_joined() && member.held().is_empty());
        assert_eq!(member.heartbeat(), Member::new().heartbeat());
    }

    #[test]
    fn what_nobody_answered_is_said_again_in_full() {
        let mut member = member_of(&[0]);
        member.heartbeat();
        member.on_heartbeat_failed();
        let said = member.heartbeat();
        assert_eq!(
            (said.is_full, said.held),
            (true, Some(vec![id_partition(0)]))
        );
    }
}
