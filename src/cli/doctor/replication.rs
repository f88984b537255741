//! Judges whether the topics survive the loss of a broker: replication factors,
//! `min.insync.replicas` and racks.

use std::collections::BTreeSet;

use ottla_cli_base::output::joined;
use ottla_client::{Metadata, Topic};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use super::report::{Check, Notes};

/// The fewest replicas that a partition of the topic has.
fn factor(topic: &Topic) -> Option<usize> {
    let partitions = topic.partitions.values();
    partitions
        .map(ottla_client::Partition::replication_factor)
        .min()
}

/// Notes one finding about all of `topics`, if there are any.
fn find(notes: &mut Notes, problem: &str, topics: &[String], cure: &str) {
    if !topics.is_empty() {
        let problem = format!("{problem}: {}", listed(topics));
        notes.find(Check::Replication, problem, cure);
    }
}

fn names(metadata: &Metadata, is_meant: impl Fn(&Topic) -> bool) -> Vec<String> {
    let topics = metadata.topics.iter().filter(|(_, topic)| is_meant(topic));
    topics.map(|(name, _)| name.clone()).collect()
}

pub(super) fn factors(metadata: &Metadata, brokers: usize, notes: &mut Notes) {
    let wanted = brokers.min(3);
    let cure = format!("run `ottla topic alter TOPIC --replication-factor {wanted}`");
    let single = names(metadata, |topic| {
        !topic.is_internal && brokers > 1 && factor(topic) == Some(1)
    });
    let problem = "these topics have one replica, so they are unavailable while its broker is down and lost with its disk";
    find(notes, problem, &single, &cure);
    let internal = names(metadata, |topic| {
        topic.is_internal && factor(topic).is_some_and(|factor| factor < wanted)
    });
    let problem = format!(
        "these internal topics have fewer than {wanted} replicas, although all groups or transactions depend on them"
    );
    find(notes, &problem, &internal, &cure);
}

/// Internal topics are left out: their default minimum is meant for three replicas, and is capped
/// in a smaller cluster.
pub(super) fn minimums<'a>(
    metadata: &Metadata,
    minimums: impl Iterator<Item = (&'a str, usize)>,
    notes: &mut Notes,
) {
    let mut unmet = Vec::new();
    let mut tight = Vec::new();
    for (name, minimum) in minimums {
        let topic = metadata.topics.get(name).filter(|one| !one.is_internal);
        match topic.and_then(factor) {
            Some(factor) if minimum > factor => unmet.push(name.to_owned()),
            Some(factor) if minimum == factor && factor > 1 => tight.push(name.to_owned()),
            _ => {}
        }
    }
    let cure = "add replicas with `ottla topic alter TOPIC --replication-factor N`, or lower the minimum with \
                `ottla topic alter TOPIC --set min.insync.replicas=N`";
    let problem = "these topics have fewer replicas than min.insync.replicas, so records are \
        acknowledged with fewer copies than it promises";
    find(notes, problem, &unmet, cure);
    let problem = "min.insync.replicas equals the replication factor of these topics, so they reject writes whenever a broker restarts";
    find(notes, problem, &tight, cure);
}

pub(super) fn default_factor(factor: usize, brokers: usize, notes: &mut Notes) {
    if factor > brokers {
        notes.find(
            Check::Replication,
            format!(
                "default.replication.factor is {factor}, but the number of brokers is {brokers}, \
                 so creating a topic with the default fails"
            ),
            "add brokers, or lower default.replication.factor and restart the node",
        );
    }
}

pub(super) fn racks(metadata: &Metadata, notes: &mut Notes) {
    let brokers = &metadata.brokers;
    let without = brokers.iter().filter(|(_, broker)| broker.rack.is_none());
    let without: Vec<_> = without.map(|(id, _)| *id).collect();
    if without.len() == brokers.len() {
        return;
    }
    if !without.is_empty() {
        let problem = format!(
            "some brokers have a rack, but broker {} has none, so replicas cannot be spread over racks",
            joined(&without)
        );
        let cure = "set broker.rack on every node, and restart those that lacked it";
        return notes.find(Check::Replication, problem, cure);
    }
    let spellings = brokers.values().filter_map(|it| it.rack.as_deref());
    let spellings: BTreeSet<_> = spellings.collect_tree();
    let has_twin = |name: &&&str| {
        spellings
            .iter()
            .any(|other| other != *name && other.eq_ignore_ascii_case(name))
    };
    let twins: Vec<_> = spellings
        .iter()
        .filter(has_twin)
        .map(ToString::to_string)
        .collect();
    let problem = "these racks differ only in case, and count as different racks";
    find(
        notes,
        problem,
        &twins,
        "if they are one rack, correct broker.rack and restart those nodes",
    );
    // A broker that is down is not listed, and counts as a rack of its own.
    let rack_count = |ids: &[i32]| {
        let racks = ids
            .iter()
            .map(|id| brokers.get(id).map(|one| &one.rack).ok_or(*id));
        racks.collect_tree::<BTreeSet<_>>().len()
    };
    if rack_count(&brokers.keys().copied().collect::<Vec<_>>()) > 1 {
        let crowded = names(metadata, |topic| {
            let mut partitions = topic.partitions.values();
            partitions.any(|one| one.replicas.len() > 1 && rack_count(&one.replicas) == 1)
        });
        let problem = "these topics have partitions whose replicas are all in one rack";
        let cure = "run `ottla reassign plan --balance --out plan.json` and `ottla reassign apply plan.json`";
        find(notes, problem, &crowded, cure);
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::{Broker, Partition};
    use ottla_wire::Uuid;
    use ottla_wire::error_code::ErrorCode;

    use super::super::report::verdict;
    use super::*;

    /// Builds a cluster with one single-partition topic and one broker per entry of `racks`. An
    /// empty string means no rack.
    fn cluster(topic: &str, replicas: &[i32], racks: &[&str]) -> Metadata {
        let partition = Partition {
            error: ErrorCode::None,
            leader: None,
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: Vec::new(),
            offline: Vec::new(),
            adding: Vec::new(),
        };
        let described = Topic {
            error: ErrorCode::None,
            id: Uuid::nil(),
            is_internal: topic.starts_with("__"),
            partitions: [(0, partition)].into(),
        };
        let brokers = racks.iter().map(|rack| Broker {
            address: "h:1".parse().unwrap(),
            rack: (!rack.is_empty()).then(|| (*rack).to_owned()),
        });
        Metadata {
            brokers: (1..).zip(brokers).collect(),
            topics: [(topic.to_owned(), described)].into(),
        }
    }

    #[test]
    fn a_factor_is_judged_by_the_size_of_the_cluster() {
        let of = |topic, replicas: &[i32], brokers| {
            verdict(|notes| factors(&cluster(topic, replicas, &[]), brokers, notes))
        };
        assert_eq!(of("t", &[1], 1) + &of("__t", &[1], 1), "");
        assert_eq!(of("t", &[1, 2], 5) + &of("__t", &[1, 2, 3], 5), "");
        assert!(of("t", &[1], 2).contains("one replica"));
        assert!(of("__t", &[1, 2], 3).contains("fewer than 3"));
    }

    #[test]
    fn a_minimum_must_leave_room_for_a_restart() {
        let of = |topic, replicas: &[i32], minimum| {
            let metadata = cluster(topic, replicas, &[]);
            verdict(|notes| minimums(&metadata, [(topic, minimum)].into_iter(), notes))
        };
        assert_eq!(of("t", &[1], 1) + &of("t", &[1, 2, 3], 2), "");
        assert_eq!(of("__t", &[1], 2), "");
        assert!(of("t", &[1], 2).contains("fewer replicas"));
        assert!(of("t", &[1, 2], 2).contains("equals"));
    }

    #[test]
    fn replicas_should_span_racks_if_there_are_several() {
        let of = |replicas: &[i32], names: &[&str]| {
            verdict(|notes| racks(&cluster("t", replicas, names), notes))
        };
        assert_eq!(of(&[1, 2], &["", ""]) + &of(&[1, 2], &["a", "a"]), "");
        assert_eq!(of(&[1, 3], &["a", "a", "b"]), "");
        assert_eq!(of(&[8, 9], &["a", "b"]), "");
        assert!(of(&[1, 2], &["a", "a", "b"]).contains("one rack"));
        assert!(of(&[1, 2], &["a", ""]).contains("broker 2 has none"));
        assert!(of(&[1, 2], &["a", "b", "A"]).contains("racks: A, a"));
    }
}
