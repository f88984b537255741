//! Decides which prefix in the store is the cluster's, and whether a broker has proved that the
//! others share it (B2, decision 0046).

use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_metadata::remote::RemoteStore;
use ottla_storage::time::WallMillis;

/// How long a cluster counts as new after it has claimed its prefix.
const NEW_FOR: Duration = Duration::from_hours(24);

/// What a broker does to give the cluster its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    /// Takes a new prefix.
    Claim,
    /// Searches the store for the prefix that the recovered metadata have forgotten.
    Find,
    /// Looks in the known prefix for tiered topics that the recovered metadata have forgotten.
    Attach(&'a str),
    Keep,
}

/// Decides the next step. `knows_stamps` is whether the feature level allows attaching a prefix.
/// `is_probed` is whether this process has used the prefix before.
pub(crate) fn next_step(store: &RemoteStore, knows_stamps: bool, is_probed: bool) -> Step<'_> {
    let is_recovered = store.is_held && knows_stamps;
    match &store.id {
        None if is_recovered => Step::Find,
        None => Step::Claim,
        Some(id) if is_recovered && !is_probed => Step::Attach(id),
        Some(_) => Step::Keep,
    }
}

/// Whether the cluster is known to have claimed its first prefix recently. Until the first sweep,
/// `swept_at_ms` is the time of that claim.
pub(crate) fn is_newly_claimed(store: &RemoteStore, now: WallMillis) -> bool {
    store.generation == 0 && now.saturating_sub(NEW_FOR).as_millis() < store.swept_at_ms
}

/// What a prefix has in common with this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resemblance {
    /// It has records of one of the cluster's topics.
    Topics,
    /// Only the cluster id in the prefix's mark matches.
    Id,
    Nothing,
}

/// The prefix that a recovered cluster had, or else the candidates from which the operator must
/// choose.
///
/// Many clusters copy their id from an example, and a restored cluster has the topics of its
/// original. A prefix is therefore chosen only if no other prefix matches in either way.
pub(crate) fn forgotten_prefix(prefixes: &[(String, Resemblance)]) -> Result<String, Vec<String>> {
    let with = |wanted: Resemblance| -> Vec<String> {
        let found = prefixes.iter().filter(|(_, it)| *it == wanted);
        found.map(|(id, _)| id.clone()).collect()
    };
    let with_topics = with(Resemblance::Topics);
    let with_id = with(Resemblance::Id);
    match &with_topics[..] {
        [id] if with_id.is_empty() => Ok(id.clone()),
        _ => Err([with_topics, with_id].concat()),
    }
}

/// Why a broker may not upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The named broker does not see the new object, so either it or this broker uses a copy of the
    /// store.
    Denied(BrokerId),
    Unconfirmed,
}

/// The result of asking the other brokers to look for a new object.
#[derive(Clone, Debug)]
pub(crate) struct Proof {
    /// Whether each live broker sees the object, or `None` if it did not answer. Such a broker
    /// uploads nothing until its own proof succeeds.
    pub(crate) answers: Vec<(BrokerId, Option<bool>)>,
    /// The number of other brokers, live or not.
    pub(crate) other_count: usize,
    /// Whether an earlier proof of this process still stands.
    pub(crate) is_renewal: bool,
}

impl Proof {
    /// Fails if any broker does not see the object. The first proof also needs at least half of all
    /// brokers to see it, counting this one, and at least one other broker if any is live.
    pub(crate) fn judge(&self) -> Result<(), Doubt> {
        let who_said = |answer| self.answers.iter().filter(move |it| it.1 == Some(answer));
        if let Some((id, _)) = who_said(false).next() {
            return Err(Doubt::Denied(*id));
        }
        let witnesses = who_said(true).count();
        let has_half = 2 * (witnesses + 1) > self.other_count;
        let has_witness = witnesses > 0 || self.answers.is_empty();
        if self.is_renewal || (has_half && has_witness) {
            return Ok(());
        }
        Err(Doubt::Unconfirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_new_for_a_day_after_its_claim() {
        const HOUR_MS: i64 = 3_600_000;
        for (generation, hours, is_new) in [(0, 23, true), (0, 24, false), (1, 0, false)] {
            let store = RemoteStore {
                generation,
                swept_at_ms: 100 * HOUR_MS,
                ..RemoteStore::default()
            };
            let now = WallMillis::from_millis((100 + hours) * HOUR_MS);
            assert_eq!(is_newly_claimed(&store, now), is_new, "{store:?} {hours}");
        }
    }

    #[test]
    fn b2_a_recovered_cluster_takes_no_new_prefix() {
        for (id, is_held, knows_stamps, is_probed, step) in [
            (None, false, true, false, Step::Claim),
            (None, true, true, false, Step::Find),
            (None, true, false, false, Step::Claim),
            (Some("a"), true, true, false, Step::Attach("a")),
            (Some("a"), true, true, true, Step::Keep),
            (Some("a"), true, false, false, Step::Keep),
            (Some("a"), false, true, false, Step::Keep),
        ] {
            let store = RemoteStore {
                id: id.map(str::to_owned),
                is_held,
                ..RemoteStore::default()
            };
            let found = next_step(&store, knows_stamps, is_probed);
            assert_eq!(found, step, "{store:?}");
        }
    }

    #[test]
    fn b2_a_forgotten_prefix_is_attached_only_if_no_other_one_fits() {
        use Resemblance::{Id, Nothing, Topics};
        for (a, b, expected) in [
            (Nothing, Topics, Ok("b")),
            (Topics, Topics, Err("a b")),
            (Id, Topics, Err("b a")),
            (Id, Nothing, Err("a")),
            (Nothing, Nothing, Err("")),
        ] {
            let found = forgotten_prefix(&[("a".to_owned(), a), ("b".to_owned(), b)]);
            let found = found.map_err(|candidates| candidates.join(" "));
            assert_eq!(found.as_deref().map_err(String::as_str), expected);
        }
    }

    #[test]
    fn a_store_is_shared_if_nobody_denies_it_and_half_of_the_brokers_see_it() {
        let id = |raw| BrokerId::from_wire(raw).unwrap();
        let unconfirmed = Err(Doubt::Unconfirmed);
        for (answers, other_count, is_renewal, verdict) in [
            (vec![], 0, false, Ok(())),
            (vec![], 1, false, Ok(())),
            (vec![], 2, false, unconfirmed),
            (vec![None], 1, false, unconfirmed),
            (vec![Some(true), None], 3, false, Ok(())),
            (vec![Some(true), None], 4, false, unconfirmed),
            (vec![None, None], 4, true, Ok(())),
            (
                vec![Some(true), Some(false)],
                2,
                false,
                Err(Doubt::Denied(id(2))),
            ),
            (vec![Some(false)], 1, true, Err(Doubt::Denied(id(1)))),
        ] {
            let proof = Proof {
                answers: (1..).map(id).zip(answers).collect(),
                other_count,
                is_renewal,
            };
            assert_eq!(proof.judge(), verdict, "{proof:?}");
        }
    }
}
