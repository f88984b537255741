//! What a move is for, in the words of the controller's log and of `ottla reassign status`.

use std::collections::{BTreeMap, BTreeSet};

/// What is known of the brokers while moves are explained.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    /// How many replicas each broker has, without those that are being added.
    pub replicas: BTreeMap<i32, usize>,
    /// The brokers that are being decommissioned.
    pub leaving: BTreeSet<i32>,
    /// The rack of each broker that has one.
    pub racks: BTreeMap<i32, String>,
}

impl Standing {
    /// What a move between these lists of replicas achieves, if the numbers of replicas show it.
    /// The partition's replicas on the brokers `offline` are unavailable.
    pub fn purpose(&self, from: &[i32], to: &[i32], offline: &[i32]) -> Option<String> {
        let count = |id: &i32| self.replicas.get(id).copied().unwrap_or(0);
        let removed = from.iter().filter(|id| !to.contains(id));
        let added = to.iter().filter(|id| !from.contains(id));
        if let Some(id) = removed.clone().find(|id| self.leaving.contains(id)) {
            return Some(format!("broker {id} is being decommissioned"));
        }
        if from.len() != to.len() {
            return Some(format!("replication factor {} to {}", from.len(), to.len()));
        }
        if let Some(id) = removed.clone().find(|id| offline.contains(id)) {
            return Some(format!("replaces the offline replica on broker {id}"));
        }
        let rack_count = |ids: &[i32]| {
            let racks = ids.iter().filter_map(|id| self.racks.get(id));
            racks.collect::<BTreeSet<_>>().len()
        };
        if rack_count(to) > rack_count(from) {
            return Some("spreads the replicas over more racks".to_owned());
        }
        let giver = removed.max_by_key(|id| count(id));
        let Some((giver, taker)) = giver.zip(added.min_by_key(|id| count(id))) else {
            return Some("another preferred leader".to_owned());
        };
        let more = count(giver);
        let fewer = count(taker);
        (more > fewer + 1)
            .then(|| format!("broker {giver} has {more} replicas, broker {taker} has {fewer}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_is_explained_by_what_it_achieves() {
        let standing = Standing {
            replicas: [(1, 9), (2, 8), (3, 9)].into(),
            leaving: [3].into(),
            racks: [(5, "a"), (6, "a"), (7, "b")]
                .map(|(id, rack)| (id, rack.to_owned()))
                .into(),
        };
        let purpose =
            |from: &[i32], to: &[i32]| standing.purpose(from, to, &[]).unwrap_or_default();
        assert_eq!(
            purpose(&[1, 3], &[1, 4]),
            "broker 3 is being decommissioned"
        );
        assert_eq!(purpose(&[1], &[1, 2]), "replication factor 1 to 2");
        assert_eq!(purpose(&[1, 2], &[2, 1]), "another preferred leader");
        assert_eq!(
            purpose(&[1, 2], &[4, 2]),
            "broker 1 has 9 replicas, broker 4 has 0"
        );
        assert_eq!(purpose(&[1], &[2]), "");
        assert_eq!(
            purpose(&[5, 6], &[5, 7]),
            "spreads the replicas over more racks"
        );
        assert_eq!(
            standing.purpose(&[1], &[2], &[1]).unwrap(),
            "replaces the offline replica on broker 1"
        );
    }
}
