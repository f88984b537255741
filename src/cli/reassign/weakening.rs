//! Says when a change makes the cluster depend on a node or a rack. Pure.
//!
//! A partition or a quorum that depends on some rack already gets no worse by depending on another.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::survival::{Members, Outage, REDUNDANCY_MIN, outages};
use ottla_cli_base::output::printable;
use ottla_config::MinInsyncReplicas;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_raft::NodeId;
use ottla_raft::members::choose_voters;
use ottla_telemetry::facts::Position;
use ottla_telemetry::listing::listed;

use super::flaws;
use super::layout::{Layout, broker_ids};
use super::plan_file::Target;

fn racks<'a>(
    nodes: impl Iterator<Item = (i32, &'a Option<String>)>,
) -> BTreeMap<BrokerId, Option<String>> {
    let racks = nodes.filter_map(|(id, rack)| Some((BrokerId::from_wire(id)?, rack.clone())));
    racks.collect_tree()
}

/// The warnings about these moves.
pub(super) fn of_moves(layout: &Layout, targets: &[Target]) -> Vec<String> {
    [
        new_dependencies(layout, targets),
        flaws::of_moves(layout, targets),
    ]
    .concat()
}

/// One warning for each loss that would stop partitions only after these moves.
fn new_dependencies(layout: &Layout, targets: &[Target]) -> Vec<String> {
    let mut names = Vec::new();
    let mut before = Vec::new();
    let mut after = Vec::new();
    for target in targets
        .iter()
        .filter(|it| it.replicas.len() >= REDUNDANCY_MIN)
    {
        let members = |replicas: &[i32]| {
            let factor = replicas.len();
            let given = layout.minimums.get(&target.topic).copied();
            let minimum = given.unwrap_or_else(|| MinInsyncReplicas::Derived.of(factor));
            Members::of_partition(broker_ids(replicas), factor, minimum)
        };
        if let Some(now) = layout.partitions.get(&target.name()) {
            names.push(format!("{}-{}", target.topic, target.partition));
            before.push(members(&now.replicas));
            after.push(members(&target.replicas));
        }
    }
    let racks = racks(layout.brokers.iter().map(|(id, it)| (*id, &it.rack)));
    let no_quorum = Members::of_quorum(Vec::new(), 0);
    let mut weak = BTreeSet::new();
    for outage in outages(&racks, &no_quorum, &before) {
        weak.extend(
            outage
                .partitions
                .iter()
                .map(|position| (outage.loss.kind(), *position)),
        );
    }
    let mut warnings = Vec::new();
    for Outage {
        loss,
        mut partitions,
        ..
    } in outages(&racks, &no_quorum, &after)
    {
        partitions.retain(|position| !weak.contains(&(loss.kind(), *position)));
        if !partitions.is_empty() {
            let names = listed(
                partitions
                    .iter()
                    .filter_map(|position| names.get(*position)),
            );
            warnings.push(printable(&format!(
                "after this change, the loss of {loss} would stop {names}"
            )));
        }
    }
    warnings
}

/// The warning, if the quorum depends on a node or a rack only after `leaving` has given up its
/// vote.
pub(super) fn of_departure(nodes: &[Position], voters: &[i32], leaving: i32) -> Option<String> {
    let racks = racks(nodes.iter().map(|it| (it.node, &it.rack)));
    let fatal = |voters: &[i32]| {
        let quorum = Members::of_quorum(broker_ids(voters), voters.len());
        let outages = outages(&racks, &quorum, &[]).into_iter();
        outages
            .filter(|it| it.stops_quorum)
            .map(|it| it.loss)
            .collect::<Vec<_>>()
    };
    let before = fatal(voters);
    let remaining = voters_without(nodes, voters, leaving);
    let mut after = fatal(&remaining);
    after.retain(|loss| before.iter().all(|it| it.kind() != loss.kind()));
    let is_running = nodes.iter().any(|it| it.node == leaving && it.may_vote);
    let when = if is_running && voters.len() % 2 == 1 && remaining.len() < voters.len() {
        format!("once the replicas of broker {leaving} have moved")
    } else {
        "from the start of the decommission".to_owned()
    };
    let losses = printable(&listed(&after));
    (!after.is_empty())
        .then(|| format!("{when}, the quorum would stop without any one of: {losses}"))
}

/// The voters that the leader can choose at best. It keeps their number odd where it can.
fn voters_without(nodes: &[Position], voters: &[i32], leaving: i32) -> Vec<i32> {
    let staying = super::moves::without(voters, &[leaving]);
    if staying.len() == voters.len() || staying.len() % 2 == 1 {
        return staying;
    }
    let node_id = |id: i32| NodeId(id.unsigned_abs().into());
    let able = nodes
        .iter()
        .filter(|it| it.may_vote && !voters.contains(&it.node));
    let observers: Vec<_> = able.map(|it| node_id(it.node)).collect();
    let racks = nodes
        .iter()
        .filter_map(|it| Some((node_id(it.node), it.rack.clone()?)))
        .collect_tree();
    let staying: Vec<_> = staying.into_iter().map(node_id).collect();
    let chosen = if observers.is_empty() && staying.len() > 2 {
        choose_voters(BTreeSet::new(), &staying, staying.len() - 1, &racks)
    } else {
        choose_voters(
            staying.into_iter().collect_tree(),
            &observers,
            voters.len(),
            &racks,
        )
    };
    let ids = nodes.iter().map(|it| it.node);
    ids.filter(|id| chosen.contains(&node_id(*id))).collect()
}

#[cfg(test)]
mod tests {
    use super::super::layout::{Broker, Located};
    use super::*;

    fn nodes(racks: &str) -> Vec<Position> {
        let nodes = (1..).zip(racks.chars());
        nodes
            .map(|(node, rack)| Position {
                node,
                rack: Some(rack.to_string()),
                may_vote: true,
                ..Position::default()
            })
            .collect()
    }

    #[test]
    fn only_a_move_that_adds_a_dependency_is_warned_of() {
        let table: [(&[i32], &[i32], &str); 5] = [
            (&[1, 2, 3], &[4, 2, 3], ""),
            (
                &[1, 2, 3],
                &[1, 2, 4],
                "after this change, the loss of rack a would stop t-0",
            ),
            (&[1, 2, 4], &[1, 2, 5], ""),
            (&[1, 2, 3], &[1, 4], ""),
            (&[1], &[1, 2, 4], ""),
        ];
        for (before, after, expected) in table {
            let broker = |it: Position| {
                (
                    it.node,
                    Broker {
                        rack: it.rack,
                        ..Broker::default()
                    },
                )
            };
            let located = Located {
                replicas: before.to_vec(),
                ..Located::default()
            };
            let layout = Layout {
                brokers: nodes("abcab").into_iter().map(broker).collect(),
                partitions: [(("t".to_owned(), 0), located)].into(),
                ..Layout::default()
            };
            let targets = [Target::new("t".to_owned(), 0, after.to_vec())];
            assert_eq!(of_moves(&layout, &targets).concat(), expected);
        }
    }

    #[test]
    fn a_departure_is_warned_of_if_no_other_voters_are_as_safe() {
        for (racks, voter_count, leaving, expected) in [
            ("abcabc", 3, 3, None),
            ("abcab", 3, 4, None),
            ("abcab", 5, 2, None),
            ("abcab", 3, 3, Some("rack a")),
            ("aaa", 3, 3, Some("node 1, node 2")),
        ] {
            let voters: Vec<_> = (1..=voter_count).collect();
            let warning = of_departure(&nodes(racks), &voters, leaving);
            let losses = warning.as_deref().and_then(|it| it.rsplit(": ").next());
            assert_eq!(losses, expected, "{racks}");
        }
    }

    #[test]
    fn the_warning_says_when_the_vote_is_given_up() {
        for (racks, is_running, expected) in [
            ("aaa", true, "once the replicas of broker 3 have moved,"),
            ("aaa", false, "from the start of the decommission,"),
            ("abcab", true, "from the start of the decommission,"),
        ] {
            let mut nodes = nodes(racks);
            nodes[2].may_vote = is_running;
            let warning = of_departure(&nodes, &[1, 2, 3], 3).unwrap();
            assert!(warning.starts_with(expected), "{warning}");
        }
    }
}
