//! Tracks the topics that a consumer group subscribes to, and bumps the group epoch when they
//! change. A *pattern* is a subscription by regular expression, and to *resolve* a pattern is to
//! find the topics that match it.
//!
//! - A new pattern is normally resolved immediately, so that its member need not wait for a
//!   refresh.
//! - A *refresh* resolves all patterns again when topics have changed or the results are old, but
//!   at most every ten seconds.
//! - As in Kafka, a pattern matches only the topics that the sender of the current heartbeat is
//!   authorized to see. The join of a classic member resolves no patterns.
//! - Resolving blocks all groups of the broker, and a member can send a new pattern with every
//!   heartbeat. After a few new patterns, further ones therefore wait for the next refresh. A
//!   refresh resolves only a few patterns in each heartbeat.
//! - The group epoch rises when a subscribed topic is created, deleted, expanded or recreated. The
//!   group detects this with a hash of the topics, which it stores with the epoch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::pattern::Pattern;
use ottla_metadata::{MetadataImage, TopicId};
use ottla_storage::time::MonoMillis;

use super::ConsumerGroup;
use super::members::Member;
use crate::group::effects::{Cx, Effects};
use crate::group::record::{ConsumerEpochValue, ConsumerRegexValue, Fact};
use crate::group::request::Sight;

/// The minimum time between two refreshes. A refresh matches all of a group's subscription patterns
/// against the topics again.
const PATTERN_REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// A new subscription pattern is normally matched against the topics at once. After this many new
/// patterns, further ones must wait for the next refresh, which matches all of the group's patterns
/// again.
const PATTERNS_RESOLVED_BETWEEN_REFRESHES_MAX: usize = 4;
/// When a group's subscription patterns are matched against the topics again, each heartbeat
/// handles at most this many of them. All patterns are still handled soon, because each member
/// sends heartbeats and has at most one pattern.
const PATTERNS_RESOLVED_PER_HEARTBEAT_MAX: usize = 4;

/// Tracks the refreshes in which a group's subscription patterns are matched against the topics
/// again. This state is not persisted, so a refresh is due after the group is loaded from the log.
#[derive(Clone, Debug)]
pub(super) struct PatternRefreshState {
    /// Whether the group's subscription patterns must be matched against the topics again. The flag
    /// starts out set. It is set again when the topics change, and when a new pattern is waiting to
    /// be resolved.
    pub(super) is_due: bool,
    /// When the last refresh started. If there has been none yet, this is when the group first
    /// matched a new pattern against the topics.
    last_started_at: Option<MonoMillis>,
    /// How many new patterns were matched against the topics at once, without waiting for a
    /// refresh. Each refresh resets this count.
    immediately_resolved_count: usize,
    /// The subscription patterns that the current refresh must still match against the topic names.
    waiting: Vec<Arc<str>>,
}

impl Default for PatternRefreshState {
    fn default() -> Self {
        Self {
            is_due: true,
            last_started_at: None,
            immediately_resolved_count: 0,
            waiting: Vec::new(),
        }
    }
}

/// A subscription pattern that is new to the group. `sight` selects the topics that the subscribing
/// member is authorized to see.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnresolvedPattern<'a> {
    pub(super) pattern: &'a Pattern,
    pub(super) sight: Option<&'a Sight>,
}

impl ConsumerGroup {
    /// The names of all topics that members subscribe to, including topics that do not exist.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&Arc<str>> {
        self.durable_state.subscribed_topics()
    }

    /// The ids of the existing topics that the member subscribes to, by name or by pattern.
    pub(super) fn subscribed_topic_ids(
        &self,
        member: &Member,
        image: &MetadataImage,
    ) -> BTreeSet<TopicId> {
        let pattern = member.topics_regex.as_ref();
        let resolved =
            pattern.and_then(|pattern| self.durable_state.resolved_patterns().get(pattern));
        let names = member.topics.iter();
        let names = names.chain(resolved.into_iter().flat_map(|value| &value.topics));
        names
            .filter_map(|name| image.topics().by_name(name))
            .map(|topic| topic.id())
            .collect()
    }

    /// Whether the topic exists and the member subscribes to it.
    pub(super) fn is_subscribed_to(
        &self,
        member: &Member,
        topic: TopicId,
        image: &MetadataImage,
    ) -> bool {
        let Some(name) = image.topics().by_id(topic).map(|topic| topic.name()) else {
            return false;
        };
        let pattern = member.topics_regex.as_ref();
        let resolved =
            pattern.and_then(|pattern| self.durable_state.resolved_patterns().get(pattern));
        member.topics.contains(name) || resolved.is_some_and(|value| value.topics.contains(name))
    }

    /// Handles a change of a member's subscription pattern. Drops the `old` pattern if no member
    /// uses it any more, and matches the `new` pattern against the topics. If
    /// `PATTERNS_RESOLVED_BETWEEN_REFRESHES_MAX` new patterns have already been matched since the
    /// last refresh, this one waits for the next refresh.
    pub(super) fn handle_pattern_change(
        &mut self,
        cx: &Cx<'_>,
        old: Option<&Arc<str>>,
        new: Option<(&Arc<str>, UnresolvedPattern<'_>)>,
        fx: &mut Effects,
    ) {
        if let Some(old) = old {
            self.drop_pattern_if_unused(old, fx);
        }
        let Some((text, UnresolvedPattern { pattern, sight })) = new else {
            return;
        };
        if self.pattern_refresh.immediately_resolved_count < PATTERNS_RESOLVED_BETWEEN_REFRESHES_MAX
        {
            self.store_matching_topics(cx, text, topics_matching(pattern, cx.image, sight), fx);
            self.pattern_refresh.immediately_resolved_count += 1;
            self.pattern_refresh.last_started_at.get_or_insert(cx.now);
        } else {
            self.pattern_refresh.is_due = true;
        }
    }

    /// Deletes the stored list of topics that match `pattern`, if no member subscribes to the
    /// pattern.
    pub(super) fn drop_pattern_if_unused(&mut self, pattern: &Arc<str>, fx: &mut Effects) {
        if self.durable_state.resolved_patterns().contains_key(pattern)
            && !self.durable_state.indexed_members().uses_pattern(pattern)
        {
            self.write_fact(Fact::ConsumerRegex(pattern.clone(), None), fx);
        }
    }

    /// Starts a new group epoch if the ids, names or partition counts of the subscribed topics have
    /// changed. If `must` is set, starts one in any case.
    pub(super) fn bump_epoch_if_needed(&mut self, cx: &Cx<'_>, must: bool, fx: &mut Effects) {
        if !must && !self.are_topics_stale {
            return;
        }
        self.are_topics_stale = false;
        let hash = self.topics_hash(cx.image);
        if must || hash != self.durable_state.metadata_hash() {
            self.bump_epoch(hash, fx);
        }
    }

    /// Raises the group epoch, and stores the hash of the subscribed topics with it.
    pub(super) fn bump_epoch(&mut self, metadata_hash: i64, fx: &mut Effects) {
        let value = ConsumerEpochValue {
            epoch: self.durable_state.epoch().saturating_add(1),
            metadata_hash,
        };
        let epoch = value.epoch;
        let count = self.durable_state.members().len();
        fx.note(format_args!(
            "group epoch {epoch} starts with {count} member(s)"
        ));
        self.write_fact(Fact::ConsumerEpoch(Some(value)), fx);
    }

    /// Refreshes the lists of topics that match the group's subscription patterns, if a refresh is
    /// due or in progress. One call handles at most `PATTERNS_RESOLVED_PER_HEARTBEAT_MAX` patterns.
    /// Returns whether any list has changed.
    pub(super) fn refresh_patterns(
        &mut self,
        cx: &Cx<'_>,
        sight: Option<&Sight>,
        fx: &mut Effects,
    ) -> bool {
        if self.pattern_refresh.waiting.is_empty() && self.is_pattern_refresh_due(cx) {
            self.pattern_refresh = PatternRefreshState {
                is_due: false,
                last_started_at: Some(cx.now),
                immediately_resolved_count: 0,
                waiting: self
                    .durable_state
                    .indexed_members()
                    .patterns()
                    .cloned()
                    .collect(),
            };
        }
        let rest = self
            .pattern_refresh
            .waiting
            .len()
            .saturating_sub(PATTERNS_RESOLVED_PER_HEARTBEAT_MAX);
        let mut texts = self.pattern_refresh.waiting.split_off(rest);
        texts.retain(|text| self.durable_state.indexed_members().uses_pattern(text));
        let mut has_changed = false;
        for text in texts {
            // A stored pattern can fail to compile if it was stored by another release that accepts
            // more syntax. In that case, keep the stored list of matching topics.
            if let Ok(pattern) = Pattern::new(&text) {
                has_changed |= self.store_matching_topics(
                    cx,
                    &text,
                    topics_matching(&pattern, cx.image, sight),
                    fx,
                );
            }
        }
        has_changed
    }

    fn is_pattern_refresh_due(&self, cx: &Cx<'_>) -> bool {
        let Some(last_started_at) = self.pattern_refresh.last_started_at else {
            return true;
        };
        let age = cx.now.since(last_started_at);
        let interval = cx.settings.consumer.regex_refresh_interval;
        age > PATTERN_REFRESH_INTERVAL_MIN && (self.pattern_refresh.is_due || age > interval)
    }

    /// Stores the topics that a pattern matches, and returns whether they have changed.
    fn store_matching_topics(
        &mut self,
        cx: &Cx<'_>,
        text: &Arc<str>,
        topics: BTreeSet<Arc<str>>,
        fx: &mut Effects,
    ) -> bool {
        let before = self.durable_state.resolved_patterns().get(text);
        if before.is_some_and(|before| before.topics == topics) {
            return false;
        }
        let value = ConsumerRegexValue {
            topics,
            version: i64::try_from(cx.image.version().0).unwrap_or(i64::MAX),
            at: cx.wall,
        };
        self.write_fact(Fact::ConsumerRegex(text.clone(), Some(value)), fx);
        true
    }

    /// A hash of the ids, names and partition counts of the subscribed topics, or 0 if none of them
    /// exists.
    pub(super) fn topics_hash(&mut self, image: &MetadataImage) -> i64 {
        let hash = self
            .cached_topics_hash
            .unwrap_or_else(|| self.compute_topics_hash(image));
        self.cached_topics_hash = Some(hash);
        hash
    }

    fn compute_topics_hash(&self, image: &MetadataImage) -> i64 {
        let mut hash = FnvHasher::new();
        let mut is_any = false;
        let names = self.durable_state.subscribed_topics().into_iter();
        for topic in names.filter_map(|name| image.topics().by_name(name)) {
            is_any = true;
            hash.write_bytes(&topic.id().to_bytes());
            hash.write_bytes(&(topic.name().len() as u64).to_be_bytes());
            hash.write_bytes(topic.name().as_bytes());
            hash.write_bytes(&(topic.partition_count() as u64).to_be_bytes());
        }
        if is_any { hash.0.cast_signed() } else { 0 }
    }
}

/// The 64-bit FNV-1a hash. Hashes are stored in the log, so every release must compute the same
/// values.
struct FnvHasher(u64);

impl FnvHasher {
    const fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    fn write_bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

/// The names of the topics that match the pattern and that the client may see. As in Kafka, this
/// includes internal topics.
fn topics_matching(
    pattern: &Pattern,
    image: &MetadataImage,
    sight: Option<&Sight>,
) -> BTreeSet<Arc<str>> {
    let names = image.topics().iter_by_name().map(|topic| topic.name());
    names
        .filter(|name| pattern.matches(name))
        .filter(|name| sight.is_none_or(|sight| sight.sees(name)))
        .cloned()
        .collect()
}
