//! Decides which quotas follow the source.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::image::QuotasImage;
use ottla_metadata::mirror::MirrorHistory;
use ottla_metadata::quota::QuotaValue;
use ottla_platform::collect::CollectTree as _;

use super::Quota;

/// The quotas that the mirror should own, and notes for the operator about the others.
#[derive(Default)]
pub(super) struct Choice {
    pub(super) owned: Vec<Quota>,
    /// How many of the source's quotas apply here.
    pub(super) copy_count: usize,
    pub(super) notes: Vec<String>,
}

/// The inputs of the decision about one of the source's quotas.
struct Facts {
    at_source: QuotaValue,
    here: Option<QuotaValue>,
    /// The value that the mirror has set last.
    copied: Option<QuotaValue>,
    /// Whether the mirror is a reversal, and sees this quota at its source for the first time.
    is_new_to_reversal: bool,
}

enum Verdict {
    Follows,
    /// An operator has set it here, to the source's value.
    LocalAndEqual,
    /// An operator has set it here, to another value.
    LocalAndDifferent,
}

impl Facts {
    fn judge(&self) -> Verdict {
        let is_untouched = self.here.is_none() || self.here == self.copied;
        if is_untouched {
            return Verdict::Follows;
        }
        if self.here != Some(self.at_source) {
            return Verdict::LocalAndDifferent;
        }
        // Take the quota over now. As with ACLs, a reversal below feature level 16 may not have
        // taken over any quotas.
        if self.is_new_to_reversal {
            return Verdict::Follows;
        }
        Verdict::LocalAndEqual
    }
}

/// Chooses the quotas for one sync. `owned` lists the quotas that the mirror has set so far.
pub(super) fn choose(
    source: &[Quota],
    existing: &QuotasImage,
    owned: &[Quota],
    history: &MirrorHistory,
) -> Choice {
    let owned: BTreeMap<_, _> = owned
        .iter()
        .map(|(entity, key, value)| ((entity, *key), *value))
        .collect_tree();
    let shared: BTreeSet<_> = history
        .shared_quotas
        .iter()
        .map(|(entity, key)| (entity, *key))
        .collect_tree();
    let mut choice = Choice::default();
    for (entity, key, value) in source {
        let place = (entity, *key);
        let facts = Facts {
            at_source: *value,
            here: existing.find(entity.clone(), *key),
            copied: owned.get(&place).copied(),
            is_new_to_reversal: history.is_reversal && !shared.contains(&place),
        };
        match facts.judge() {
            Verdict::Follows => {
                choice.owned.push((entity.clone(), *key, *value));
                choice.copy_count += 1;
            }
            Verdict::LocalAndEqual => choice.copy_count += 1,
            Verdict::LocalAndDifferent => choice.notes.push(format!(
                "the source has the quota {}={} for {entity}, and this cluster keeps its own value",
                key.name(),
                value.get()
            )),
        }
    }
    choice
        .owned
        .sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
    choice
}

/// Decides which quotas a reversal takes over. `removed` names those that the source has removed
/// since its promotion.
pub(super) fn adopt(
    source: &[Quota],
    existing: &QuotasImage,
    removed: &BTreeSet<(String, String)>,
) -> Choice {
    let source: BTreeSet<_> = source
        .iter()
        .map(|(entity, key, _)| (entity, *key))
        .collect_tree();
    let mut choice = Choice::default();
    for (entity, key, value) in existing.iter() {
        let is_removed = removed.contains(&(entity.to_string(), key.name().to_owned()));
        if is_removed || source.contains(&(entity, key)) {
            choice.owned.push((entity.clone(), key, value));
        } else {
            choice.notes.push(format!(
                "only this cluster has the quota {} for {entity}, which stays, because nothing \
                 shows that the source has removed it",
                key.name()
            ));
        }
    }
    choice
}
