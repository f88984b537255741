//! Tests the assignors' guarantees, with examples and with random inputs.

use proptest::prelude::*;
use uuid::Uuid;

use super::*;

/// A test input for an assignor. `members` has each member's id, instance id and subscribed topics.
/// A topic is identified by its index in `counts`, which has the topics' partition counts.
#[derive(Clone, Debug)]
struct AssignorTestCase {
    members: Vec<(String, Option<InstanceId>, BTreeSet<u8>)>,
    counts: Vec<usize>,
}

fn topic_id(number: u8) -> TopicId {
    TopicId::new(Uuid::from_u128(u128::from(number) + 1000))
}

fn partition_indexes(indexes: impl IntoIterator<Item = usize>) -> BTreeSet<PartitionIndex> {
    let indexes = indexes.into_iter();
    indexes
        .map(|index| PartitionIndex::from_position(index).unwrap())
        .collect()
}

/// Flattens sets of partitions into pairs of a topic and an index.
fn flatten_partitions<'a>(
    partitions: impl Iterator<Item = (&'a TopicId, &'a BTreeSet<PartitionIndex>)>,
) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
    partitions.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
}

impl AssignorTestCase {
    fn new(counts: &[usize], members: &[(&str, &[u8])]) -> Self {
        let members = members.iter();
        Self {
            members: members
                .map(|(id, topics)| ((*id).to_owned(), None, topics.iter().copied().collect()))
                .collect(),
            counts: counts.to_vec(),
        }
    }

    fn run_assignor(&self, assignor: Assignor, targets: &Assignment) -> Assignment {
        let mut subscribers = AssignorInput::default();
        for (id, instance, topics) in &self.members {
            let topics = topics
                .iter()
                .filter(|topic| usize::from(**topic) < self.counts.len());
            let topics: BTreeSet<TopicId> = topics.map(|number| topic_id(*number)).collect();
            let id = MemberId::from(id.as_str());
            for number in 0..self.counts.len() {
                let number = u8::try_from(number).unwrap();
                if topics.contains(&topic_id(number)) {
                    subscribers
                        .partition_counts
                        .insert(topic_id(number), self.counts[usize::from(number)]);
                }
            }
            subscribers.members.insert(
                id.clone(),
                Subscriber {
                    instance: instance.as_ref(),
                    topics: Arc::new(topics),
                    target: targets.get(&id),
                },
            );
        }
        assign(assignor, &subscribers)
    }

    fn check_one_owner_per_partition(&self, assignment: &Assignment) -> Result<(), TestCaseError> {
        let mut seen = BTreeSet::new();
        let mut wanted = BTreeSet::new();
        for (id, _, topics) in &self.members {
            let partitions = &assignment[id.as_str()];
            for (of, index) in flatten_partitions(partitions.iter()) {
                prop_assert!(topics.iter().any(|number| topic_id(*number) == of));
                prop_assert!(seen.insert((of, index)), "a partition of two members");
            }
            prop_assert!(partitions.values().all(|indexes| !indexes.is_empty()));
            for number in topics {
                let count = self.counts.get(usize::from(*number)).copied();
                let count = count.unwrap_or(0);
                wanted.extend(all_partition_indexes(count).map(|index| (topic_id(*number), index)));
            }
        }
        prop_assert_eq!(seen, wanted);
        Ok(())
    }
}

fn moved_partition_count(before: &Assignment, after: &Assignment) -> usize {
    let owner = |assignment: &Assignment| -> BTreeMap<(TopicId, PartitionIndex), MemberId> {
        let all = assignment.iter();
        all.flat_map(|(id, partitions)| {
            flatten_partitions(partitions.iter()).map(|of| (of, id.clone()))
        })
        .collect()
    };
    let after = owner(after);
    owner(before)
        .into_iter()
        .filter(|(of, id)| after.get(of).is_some_and(|now| now != id))
        .count()
}

#[test]
fn the_uniform_assignor_divides_the_partitions_evenly() {
    let question = AssignorTestCase::new(&[3, 2], &[("a", &[0, 1]), ("b", &[0, 1])]);
    let assignment = question.run_assignor(Assignor::Uniform, &Assignment::new());
    assert_eq!(count_partitions(&assignment["a"]), 3);
    assert_eq!(count_partitions(&assignment["b"]), 2);
}

#[test]
fn the_uniform_assignor_moves_only_the_partitions_that_a_new_member_needs() {
    let two = AssignorTestCase::new(&[6], &[("a", &[0]), ("b", &[0])]);
    let before = two.run_assignor(Assignor::Uniform, &Assignment::new());
    let three = AssignorTestCase::new(&[6], &[("a", &[0]), ("b", &[0]), ("c", &[0])]);
    let after = three.run_assignor(Assignor::Uniform, &before);
    assert_eq!(moved_partition_count(&before, &after), 2);
    assert_eq!(count_partitions(&after["c"]), 2);
}

#[test]
fn the_uniform_assignor_does_not_move_the_remainder_of_an_uneven_split() {
    let before: Assignment = [
        ("a".into(), [(topic_id(0), partition_indexes([0]))].into()),
        (
            "b".into(),
            [(topic_id(0), partition_indexes([1, 2]))].into(),
        ),
    ]
    .into();
    let question = AssignorTestCase::new(&[3], &[("a", &[0]), ("b", &[0])]);
    assert_eq!(question.run_assignor(Assignor::Uniform, &before), before);
}

#[test]
fn the_uniform_assignor_balances_members_with_different_subscriptions() {
    let question = AssignorTestCase::new(&[4, 2], &[("a", &[0]), ("b", &[0, 1]), ("c", &[1])]);
    let assignment = question.run_assignor(Assignor::Uniform, &Assignment::new());
    let counts: Vec<usize> = assignment.values().map(count_partitions).collect();
    assert_eq!(counts, [2, 2, 2]);
}

#[test]
fn the_range_assignor_gives_a_member_the_same_partitions_of_each_topic() {
    let question = AssignorTestCase::new(&[3, 3], &[("a", &[0, 1]), ("b", &[0, 1])]);
    let assignment = question.run_assignor(Assignor::Range, &Assignment::new());
    let a = [
        (topic_id(0), partition_indexes([0, 1])),
        (topic_id(1), partition_indexes([0, 1])),
    ];
    let b = [
        (topic_id(0), partition_indexes([2])),
        (topic_id(1), partition_indexes([2])),
    ];
    assert_eq!(assignment["a"], a.into());
    assert_eq!(assignment["b"], b.into());
}

#[test]
fn the_range_assignor_keeps_the_partitions_of_a_restarted_static_member() {
    let mut question = AssignorTestCase::new(&[3], &[("x", &[0]), ("y", &[0])]);
    question.members[0].1 = Some("i2".into());
    question.members[1].1 = Some("i1".into());
    let before = question.run_assignor(Assignor::Range, &Assignment::new());
    assert_eq!(
        before["y"],
        [(topic_id(0), partition_indexes([0, 1]))].into()
    );
    question.members[1].0 = "z".to_owned();
    let after = question.run_assignor(Assignor::Range, &Assignment::new());
    assert_eq!(after["z"], before["y"]);
}

#[test]
fn empty_inputs_give_empty_assignments() {
    let question = AssignorTestCase::new(&[], &[("a", &[])]);
    for assignor in [Assignor::Uniform, Assignor::Range] {
        let assignment = question.run_assignor(assignor, &Assignment::new());
        assert_eq!(assignment, [("a".into(), Partitions::new())].into());
        let nobody = assign(assignor, &AssignorInput::default());
        assert_eq!(nobody, Assignment::new());
    }
}

fn random_input(same: bool) -> impl Strategy<Value = AssignorTestCase> {
    let topics = || prop::collection::btree_set(0_u8..4, 0..4);
    let member = (0_u8..12, topics());
    let members = prop::collection::btree_map(0_u8..12, topics(), 1..8);
    (
        prop::collection::vec(1_usize..12, 1..5),
        members,
        member,
        topics(),
    )
        .prop_map(move |(counts, members, _, all)| AssignorTestCase {
            members: members
                .into_iter()
                .map(|(id, topics)| {
                    let topics = if same { all.clone() } else { topics };
                    (format!("m{id}"), None, topics)
                })
                .collect(),
            counts,
        })
}

proptest! {
    /// All members subscribe to the same topics. Whatever the previous assignment was, each
    /// subscribed partition gets exactly one owner (invariant C1), and the members' partition
    /// counts differ by at most one.
    #[test]
    fn the_uniform_assignor_balances_equal_subscriptions_without_needless_moves(
        before in random_input(true),
        after in random_input(true),
    ) {
        let old = before.run_assignor(Assignor::Uniform, &Assignment::new());
        let new = after.run_assignor(Assignor::Uniform, &old);
        after.check_one_owner_per_partition(&new)?;
        let counts: Vec<usize> = new.values().map(count_partitions).collect();
        let most = counts.iter().max().copied().unwrap_or(0);
        let least = counts.iter().min().copied().unwrap_or(0);
        prop_assert!(most - least <= 1);
        prop_assert_eq!(&after.run_assignor(Assignor::Uniform, &new), &new, "asked again, nothing moves");
        // Stickiness: no member both gains a partition and loses one that it could have kept.
        for (id, partitions) in &new {
            let Some(had) = old.get(id) else { continue };
            let valid = flatten_partitions(had.iter()).filter(|(of, index)| {
                after.members.iter().any(|(other, _, topics)| {
                    other == id.as_str()
                        && topics.iter().any(|number| {
                            topic_id(*number) == *of
                                && index.position()
                                    < after.counts.get(usize::from(*number)).copied().unwrap_or(0)
                        })
                })
            });
            let valid: BTreeSet<_> = valid.collect();
            let stays: BTreeSet<_> = flatten_partitions(partitions.iter()).filter(|of| valid.contains(of)).collect();
            prop_assert!(stays.len() == valid.len() || stays.len() == count_partitions(partitions));
        }
    }

    /// Each subscribed partition has exactly one owner (invariant C1). The owner has at most one
    /// partition more than any other subscriber of the partition's topic.
    #[test]
    fn the_uniform_assignor_balances_random_mixed_subscriptions(before in random_input(false), after in random_input(false)) {
        let old = before.run_assignor(Assignor::Uniform, &Assignment::new());
        let new = after.run_assignor(Assignor::Uniform, &old);
        after.check_one_owner_per_partition(&new)?;
        for (id, partitions) in &new {
            for of in partitions.keys() {
                for (other, _, topics) in &after.members {
                    let may = topics.iter().any(|number| topic_id(*number) == *of);
                    let theirs = count_partitions(&new[other.as_str()]);
                    prop_assert!(!may || count_partitions(partitions) < theirs + 2, "{id} has too much");
                }
            }
        }
        prop_assert_eq!(&after.run_assignor(Assignor::Uniform, &new), &new, "asked again, nothing moves");
    }

    /// Each subscribed partition has exactly one owner (invariant C1), and each member's partitions
    /// of a topic are contiguous.
    #[test]
    fn the_range_assignor_assigns_all_partitions_in_contiguous_ranges(question in random_input(false)) {
        let assignment = question.run_assignor(Assignor::Range, &Assignment::new());
        question.check_one_owner_per_partition(&assignment)?;
        for indexes in assignment.values().flat_map(BTreeMap::values) {
            let first = indexes.first().unwrap();
            let last = indexes.last().unwrap();
            prop_assert_eq!(last.position() - first.position() + 1, indexes.len());
        }
    }
}
