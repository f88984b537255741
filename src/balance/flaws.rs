//! Finds the settings of a broker that make it a bad place for a replica (invariant H3).
//!
//! Only the holders of a partition decide its retention, so a move to brokers with other defaults can
//! delete records. A setting that the topic has itself is the same everywhere, and a value that is
//! not known counts against nobody.

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::agreement::HAS_STORE;
use ottla_config::keys::broker_keys;
use ottla_config::keys::topic_keys::{self, TopicKey};
use ottla_config::{Overrides, REMOTE_STORAGE_URL, Tiering};
use ottla_metadata::BrokerId;

use crate::Place;

/// One way in which a topic loses records. Each has a number, and a larger one keeps more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// 0 if the cleanup policy deletes old records, and otherwise 1.
    Deletion,
    /// 0 if the cleanup policy compacts, and otherwise 1.
    Compaction,
    RetentionTime,
    RetentionSize,
    TombstoneTime,
    CompactionLag,
}

impl Limit {
    const ALL: [Self; 6] = [
        Self::Deletion,
        Self::Compaction,
        Self::RetentionTime,
        Self::RetentionSize,
        Self::TombstoneTime,
        Self::CompactionLag,
    ];

    const fn topic_key(self) -> &'static TopicKey {
        match self {
            Self::Deletion | Self::Compaction => topic_keys::CLEANUP_POLICY,
            Self::RetentionTime => topic_keys::RETENTION_MS,
            Self::RetentionSize => topic_keys::RETENTION_BYTES,
            Self::TombstoneTime => topic_keys::DELETE_RETENTION_MS,
            Self::CompactionLag => topic_keys::MIN_COMPACTION_LAG_MS,
        }
    }

    fn broker_setting(self) -> &'static str {
        let synonym = self.topic_key().synonyms.first();
        synonym.map_or("", |it| it.broker)
    }

    /// The item of the cleanup policy that this limit stands for.
    const fn policy_item(self) -> Option<&'static str> {
        match self {
            Self::Deletion => Some("delete"),
            Self::Compaction => Some("compact"),
            _ => None,
        }
    }

    /// The part of the cleanup policy without which this limit has no effect.
    const fn policy(self) -> Option<Self> {
        match self {
            Self::Deletion | Self::Compaction => None,
            Self::RetentionTime | Self::RetentionSize => Some(Self::Deletion),
            Self::TombstoneTime | Self::CompactionLag => Some(Self::Compaction),
        }
    }

    /// A negative number means no limit.
    fn parse(self, text: &str) -> u64 {
        match self.policy_item() {
            Some(item) => text.split(',').all(|it| it.trim() != item).into(),
            None => text.parse().unwrap_or(u64::MAX),
        }
    }
}

/// The limits that a broker or a topic has set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Limits([Option<u64>; Limit::ALL.len()]);

impl Limits {
    fn parse(values: &Overrides, name_of: impl Fn(Limit) -> &'static str) -> Self {
        Self(Limit::ALL.map(|limit| values.get(name_of(limit)).map(|it| limit.parse(it))))
    }

    fn get(&self, limit: Limit) -> Option<u64> {
        self.0.get(limit as usize).copied().flatten()
    }
}

/// What a broker's settings do to the topics that have none of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    limits: Limits,
    batch_bytes_max: Option<u64>,
    has_store: Option<bool>,
    is_undeclared: bool,
}

impl Terms {
    /// `values` are the broker's [`replica_settings`](ottla_config::agreement::replica_settings).
    pub fn new(values: &Overrides, is_undeclared: bool) -> Self {
        let batch_bytes_max = values.get(broker_keys::MESSAGE_MAX_BYTES.name);
        Self {
            limits: Limits::parse(values, Limit::broker_setting),
            batch_bytes_max: batch_bytes_max.and_then(|it| it.parse().ok()),
            has_store: values.get(HAS_STORE).map(|it| it == "true"),
            is_undeclared,
        }
    }

    /// Brokers whose terms are all the same have no flaws.
    pub fn differ(mut all: impl Iterator<Item = Self>) -> bool {
        let first = all.next();
        all.any(|it| Some(it) != first)
    }
}

/// What a topic needs of its brokers. The default is a topic without settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The topic's own limits, which no broker's default changes.
    limits: Limits,
    has_batch_limit: bool,
    is_tiered: bool,
}

impl Needs {
    /// The settings of a topic that [`Self::new`] reads.
    pub fn settings() -> impl Iterator<Item = &'static str> {
        let others = [
            topic_keys::MAX_MESSAGE_BYTES,
            topic_keys::REMOTE_STORAGE_ENABLE,
        ];
        let keys = Limit::ALL.map(Limit::topic_key).into_iter().chain(others);
        keys.map(|it| it.key.name)
    }

    /// `own` are the settings that the topic has itself.
    pub fn new(own: &Overrides) -> Self {
        Self {
            limits: Limits::parse(own, |limit| limit.topic_key().key.name),
            has_batch_limit: own.contains_key(topic_keys::MAX_MESSAGE_BYTES.key.name),
            is_tiered: Tiering::is_enabled(own),
        }
    }
}

/// What speaks against a broker, from the mildest flaw on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flaw {
    /// It refuses batches that all present replicas accept.
    RefusesBatches { needed: u64, own: u64 },
    /// It has no rack, so it may be in any.
    NoRack,
    /// Its settings are not known yet.
    Undeclared,
    /// It cannot read the records of a tiered topic.
    NoStore,
    /// It would delete records that are kept now.
    KeepsLess { limit: Limit, needed: u64, own: u64 },
}

fn shown(number: u64) -> String {
    match number {
        u64::MAX => "-1".to_owned(),
        _ => number.to_string(),
    }
}

impl Flaw {
    /// Whether the move would delete records or make them unreadable.
    pub const fn loses_records(self) -> bool {
        matches!(self, Self::NoStore | Self::KeepsLess { .. })
    }

    /// The broker's setting that causes the flaw.
    pub fn setting(self) -> Option<&'static str> {
        match self {
            Self::RefusesBatches { .. } => Some(broker_keys::MESSAGE_MAX_BYTES.name),
            Self::NoRack => Some(broker_keys::BROKER_RACK.name),
            Self::Undeclared => None,
            Self::NoStore => Some(REMOTE_STORAGE_URL),
            Self::KeepsLess { limit, .. } => Some(limit.broker_setting()),
        }
    }

    /// The flaw as a clause about `broker`.
    pub fn reason(self, broker: BrokerId) -> String {
        let setting = self.setting().unwrap_or_default();
        let predicate = match self {
            Self::RefusesBatches { needed, own } => {
                format!("refuses large batches, with {setting}={own} instead of {needed}")
            }
            Self::NoRack => format!("has no {setting}, so it may share a rack with any replica"),
            Self::Undeclared => "has not reported its settings yet".to_owned(),
            Self::NoStore => format!("has no {setting}, so it cannot read tiered records"),
            Self::KeepsLess { limit, needed, own } => match limit.policy_item() {
                Some(item) => format!("keeps fewer records, with \"{item}\" in {setting}"),
                None => format!(
                    "keeps fewer records, with {setting}={own} instead of {}",
                    shown(needed)
                ),
            },
        };
        format!("broker {broker} {predicate}")
    }

    /// What the operator can change.
    pub fn cure(self, broker: BrokerId) -> String {
        let setting = self.setting().unwrap_or_default();
        let on_broker = |needed| {
            format!(
                "set {setting}={} on broker {broker} and restart it, and remove any other value that `ottla broker config \
                 list --id {broker}` shows; if its value is the right one, give that to the others instead",
                shown(needed)
            )
        };
        match self {
            Self::Undeclared => {
                format!(
                    "wait a moment, or check that the other nodes reach the quorum port of broker {broker}"
                )
            }
            Self::NoRack => format!("restart broker {broker} with --rack or {setting}"),
            Self::NoStore => format!("give broker {broker} the others' {setting}, and restart it"),
            Self::KeepsLess { limit, .. } if limit.policy_item().is_some() => format!(
                "set {} on the topic with `ottla topic alter`, or give all brokers the same {setting} with \
                 `ottla broker config set`",
                limit.topic_key().key.name
            ),
            Self::KeepsLess { limit, needed, .. } => format!(
                "set {}={} on the topic with `ottla topic alter`, or choose {setting} for all brokers with \
                 `ottla broker config set`. Or {}",
                limit.topic_key().key.name,
                shown(needed),
                on_broker(needed)
            ),
            Self::RefusesBatches { needed, .. } => on_broker(needed),
        }
    }
}

/// The brokers, as places for the partitions of one topic.
#[derive(Clone, Copy)]
pub struct Inspection<'a> {
    pub places: &'a BTreeMap<BrokerId, Place>,
    pub needs: &'a Needs,
}

impl<'a> Inspection<'a> {
    fn terms(self, id: BrokerId) -> Terms {
        self.places.get(&id).map_or_default(|it| it.terms)
    }

    /// The flaws of a move from the brokers `old` to `new`, from the mildest on.
    pub fn flaws_of_move(self, old: &[BrokerId], new: &[BrokerId]) -> BTreeSet<(Flaw, BrokerId)> {
        let added = || new.iter().copied().filter(|id| !old.contains(id));
        let own = added().flat_map(|id| self.own_flaws(id, old).map(move |it| (it, id)));
        let shortfalls = self.shortfalls(old, new);
        let shortfalls = shortfalls.filter_map(|it| Some((it, self.broker_with(it, old, new)?)));
        own.chain(shortfalls).collect()
    }

    /// The broker to name for a shortfall. All of the new replicas keep less, and the one that comes
    /// closest has the value that applies.
    fn broker_with(self, flaw: Flaw, old: &[BrokerId], new: &[BrokerId]) -> Option<BrokerId> {
        let lacks_flaw = |id| self.shortfalls(old, &[id]).all(|it| it != flaw);
        let brokers = new.iter().copied();
        brokers.min_by_key(|id| (lacks_flaw(*id), old.contains(id)))
    }

    /// The worst flaw through which such a move would lose records.
    pub(crate) fn loss(self, old: &[BrokerId], new: &[BrokerId]) -> Option<(Flaw, BrokerId)> {
        let worst = self.flaws_of_move(old, new).pop_last();
        worst.filter(|(flaw, _)| flaw.loses_records())
    }

    /// The flaw through which such a move would shorten what the partition keeps. A broker that has
    /// not declared its settings may keep nothing, so the others must keep enough without it.
    pub fn shortening(self, old: &[BrokerId], new: &[BrokerId]) -> Option<(Flaw, BrokerId)> {
        let (undeclared, declared): (Vec<_>, Vec<_>) =
            new.iter().partition(|id| self.terms(**id).is_undeclared);
        let flaw = self.shortfalls(old, &declared).max()?;
        Some(match undeclared.first() {
            Some(id) => (Flaw::Undeclared, *id),
            None => (flaw, self.broker_with(flaw, old, new)?),
        })
    }

    /// The brokers that would keep less than the brokers `holders` do together.
    pub fn keeping_less(self, holders: &[BrokerId]) -> Vec<BrokerId> {
        let brokers = self.places.keys().copied();
        let keeps_less = |id: &BrokerId| self.shortfalls(holders, &[*id]).next().is_some();
        brokers.filter(keeps_less).collect()
    }

    /// The flaws that `broker` has whichever replicas stay beside it. `present` are the partition's
    /// replicas before the move.
    pub(crate) fn own_flaws(
        self,
        broker: BrokerId,
        present: &[BrokerId],
    ) -> impl Iterator<Item = Flaw> {
        let terms = self.terms(broker);
        let accepted = present
            .iter()
            .filter_map(|id| self.terms(*id).batch_bytes_max);
        let batches = accepted.min().zip(terms.batch_bytes_max);
        let batches = batches.filter(|(needed, own)| own < needed && !self.needs.has_batch_limit);
        [
            batches.map(|(needed, own)| Flaw::RefusesBatches { needed, own }),
            terms.is_undeclared.then_some(Flaw::Undeclared),
            (self.needs.is_tiered && terms.has_store == Some(false)).then_some(Flaw::NoStore),
        ]
        .into_iter()
        .flatten()
    }

    /// The ways in which the brokers `new` together keep less than the brokers `old`.
    pub(crate) fn shortfalls(
        self,
        old: &'a [BrokerId],
        new: &'a [BrokerId],
    ) -> impl Iterator<Item = Flaw> {
        let value = move |id, limit| self.terms(id).limits.get(limit);
        let in_effect = move |limit| {
            let mut values = new.iter().map(|id| value(*id, limit));
            values.try_fold(0, |most, it| Some(it?.max(most)))
        };
        Limit::ALL.into_iter().filter_map(move |limit| {
            let policy = limit.policy();
            let policy = policy.and_then(|it| self.needs.limits.get(it).or_else(|| in_effect(it)));
            if self.needs.limits.get(limit).is_some() || policy.is_some_and(|it| it > 0) {
                return None;
            }
            let needed = old.iter().filter_map(|id| value(*id, limit)).max()?;
            let own = in_effect(limit).filter(|own| *own < needed)?;
            Some(Flaw::KeepsLess { limit, needed, own })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_that_deletes_records_has_a_limit() {
        let mut limits = Limit::ALL.map(Limit::broker_setting).to_vec();
        limits.sort_unstable();
        limits.dedup();
        let defaults = ottla_config::agreement::deleting_defaults();
        assert_eq!(limits, defaults.map(|(name, _)| name).collect::<Vec<_>>());
    }
}
