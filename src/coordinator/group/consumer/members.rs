//! The members of a consumer group, with counts of the topics, patterns and assignors that they
//! use.
//!
//! - The counts are updated incrementally, so adding or removing a member never scans the other
//!   members.
//! - Members that subscribe to the same topics share one set in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::group::classic::Votes;
use crate::group::counts::Counts;
use crate::group::heap;
use crate::group::names::{InstanceId, MemberId};
use crate::group::record::{ConsumerClassicValue, ConsumerMemberValue};
use crate::group::request::{Client, Protocol};

/// A member's metadata in memory. Unlike in [`ConsumerMemberValue`], the set of topics can be
/// shared with other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) instance: Option<InstanceId>,
    pub(super) rack: Option<Arc<str>>,
    pub(super) client: Client,
    pub(super) topics: Arc<BTreeSet<Arc<str>>>,
    pub(super) topics_regex: Option<Arc<str>>,
    pub(super) rebalance_timeout: Duration,
    pub(super) assignor: Option<Arc<str>>,
    pub(super) classic: Option<ConsumerClassicValue>,
}

impl Member {
    pub(super) fn from_record_value(value: ConsumerMemberValue) -> Self {
        Self {
            instance: value.instance,
            rack: value.rack,
            client: value.client,
            topics: Arc::new(value.topics),
            topics_regex: value.topics_regex,
            rebalance_timeout: value.rebalance_timeout,
            assignor: value.assignor,
            classic: value.classic,
        }
    }

    /// The member's estimated memory use, without its topics.
    fn heap_bytes(&self) -> usize {
        let protocols = self.classic.iter().flat_map(|it| &it.protocols);
        let protocols: usize = protocols.map(Protocol::bytes).sum();
        let texts = [&self.rack, &self.topics_regex].into_iter().flatten();
        let texts: usize = texts.map(|text| text.len()).sum();
        self.client.bytes() + protocols + texts
    }

    /// Converts the member to the value that is stored in the member's log record.
    pub(super) fn into_record_value(self) -> ConsumerMemberValue {
        ConsumerMemberValue {
            instance: self.instance,
            rack: self.rack,
            client: self.client,
            topics: Arc::unwrap_or_clone(self.topics),
            topics_regex: self.topics_regex,
            rebalance_timeout: self.rebalance_timeout,
            assignor: self.assignor,
            classic: self.classic,
        }
    }
}

/// The members by id, and the indexes and counts that are derived from them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    by_id: BTreeMap<MemberId, Member>,
    instances: BTreeMap<InstanceId, MemberId>,
    /// The number of members that subscribe to each distinct set of topics.
    topic_sets: Counts<Arc<BTreeSet<Arc<str>>>>,
    /// For each topic, the number of distinct subscriptions (the keys of `topic_sets`) that include
    /// it. This is not a count of members.
    topics: Counts<Arc<str>>,
    patterns: Counts<Arc<str>>,
    assignors: Counts<Arc<str>>,
    /// The number of members that use the classic protocol.
    classic_count: usize,
    /// The sum, over all classic members, of the size of the member's largest `JoinGroup` protocol
    /// entry. It estimates how large the group's record would be after a downgrade to a classic
    /// group.
    classic_bytes: usize,
    classic_votes: Votes,
    heap_bytes: usize,
}

impl Members {
    /// Adds, replaces or removes a member. Returns whether the group's combined set of topics or
    /// patterns has changed.
    pub(super) fn set_or_remove(&mut self, id: MemberId, mut member: Option<Member>) -> bool {
        // Add the new metadata to the counts before subtracting the old metadata. Otherwise the
        // count of a topic in both subscriptions could briefly drop to zero, which would be
        // reported as a change.
        let has_more = member
            .as_mut()
            .is_some_and(|member| self.add_to_counts(member));
        let old = self.by_id.remove(&id);
        let has_fewer = old.as_ref().is_some_and(|old| self.remove_from_counts(old));
        if let Some(instance) = old.and_then(|old| old.instance)
            && self.instances.get(&instance) == Some(&id)
        {
            self.instances.remove(&instance);
        }
        if let Some(member) = member {
            if let Some(instance) = &member.instance {
                self.instances.insert(instance.clone(), id.clone());
            }
            self.by_id.insert(id, member);
        }
        has_more || has_fewer
    }

    /// Adds the member to the group's counts, such as the number of subscribers per topic. Returns
    /// whether the member is the first subscriber of any topic or pattern. If another member
    /// subscribes to the same topics, `member.topics` is changed to share that member's allocation.
    fn add_to_counts(&mut self, member: &mut Member) -> bool {
        if let Some(shared) = self.topic_sets.stored_key(&member.topics) {
            member.topics = Arc::clone(shared);
        }
        let mut has_more = false;
        self.heap_bytes += member.heap_bytes();
        if self.topic_sets.add(&member.topics) {
            self.heap_bytes += heap::topic_names_bytes(&member.topics);
            for topic in member.topics.iter() {
                has_more |= self.topics.add(topic);
            }
        }
        if let Some(pattern) = &member.topics_regex {
            has_more |= self.patterns.add(pattern);
        }
        if let Some(assignor) = &member.assignor {
            self.assignors.add(assignor);
        }
        if let Some(classic) = &member.classic {
            self.classic_count += 1;
            self.classic_bytes += Protocol::size_of_largest(&classic.protocols);
            self.classic_votes.add(&classic.protocols);
        }
        has_more
    }

    /// Subtracts the member from the group's totals of subscriptions, assignors, classic protocols
    /// and memory use. Returns whether it was the last subscriber of a topic or a pattern.
    fn remove_from_counts(&mut self, member: &Member) -> bool {
        let mut has_fewer = false;
        self.heap_bytes -= member.heap_bytes();
        if self.topic_sets.remove(&member.topics) {
            self.heap_bytes -= heap::topic_names_bytes(&member.topics);
            for topic in member.topics.iter() {
                has_fewer |= self.topics.remove(topic);
            }
        }
        if let Some(pattern) = &member.topics_regex {
            has_fewer |= self.patterns.remove(pattern);
        }
        if let Some(assignor) = &member.assignor {
            self.assignors.remove(assignor);
        }
        if let Some(classic) = &member.classic {
            self.classic_count -= 1;
            self.classic_bytes -= Protocol::size_of_largest(&classic.protocols);
            self.classic_votes.remove(&classic.protocols);
        }
        has_fewer
    }

    pub(super) const fn by_id(&self) -> &BTreeMap<MemberId, Member> {
        &self.by_id
    }

    pub(super) fn member_id_of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// The topics that members subscribe to by name, sorted by name.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    /// The regular expressions that members subscribe to, whether or not they have been matched
    /// against the topics yet.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &Arc<str>> {
        self.patterns.keys()
    }

    pub(super) fn uses_pattern(&self, pattern: &str) -> bool {
        self.patterns.count_of(pattern) > 0
    }

    /// How many members ask for the assignor.
    pub(super) fn votes_for_assignor(&self, assignor: &str) -> usize {
        self.assignors.count_of(assignor)
    }

    pub(super) fn are_all_classic(&self) -> bool {
        self.classic_count == self.by_id.len()
    }

    /// The estimated memory use of the members' metadata. A shared set of topics counts once.
    pub(super) const fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    pub(super) const fn classic_metadata_bytes(&self) -> usize {
        self.classic_bytes
    }

    /// Whether every classic member supports `protocol`.
    pub(super) fn all_classic_members_support(&self, protocol: &Protocol) -> bool {
        self.classic_votes
            .is_supported_by_all(&protocol.name, self.classic_count)
    }
}
