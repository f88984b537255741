//! Chooses the backup from which a topic is restored. Pure.
//!
//! A name may have belonged to several topics. The newest one is often a successor that a producer
//! has created by accident, so the operator has to choose.

use ottla_metadata::TopicId;

/// What a backup has under the wanted name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Unreadable,
    Absent,
    /// The topic without the records of some partitions.
    Incomplete(TopicId),
    Whole(TopicId),
}

/// The result of `choose`. The numbers are indexes into the list of backups.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Take {
        chosen: usize,
        /// The newer backups that lack records of the topic.
        passed_over: Vec<usize>,
        /// The older backups that cannot be read, and so may hold another topic of this name.
        unread: Vec<usize>,
    },
    /// The best backup of each topic that has had the name.
    SeveralTopics(Vec<usize>),
    /// Only these backups have the topic, and they may be another cluster's.
    Unproven(Vec<usize>),
    /// This backup cannot be read, but may be the right one.
    Unreadable(usize),
    NoBackup,
}

impl Content {
    const fn topic(self) -> Option<TopicId> {
        match self {
            Self::Incomplete(id) | Self::Whole(id) => Some(id),
            Self::Unreadable | Self::Absent => None,
        }
    }
}

/// Chooses among `backups`, which must be ordered newest first. If the operator has named a backup,
/// the list has only that one.
///
/// Only the first `trusted` backups are this cluster's own or were named by the operator. The
/// others merely have the same cluster id, which proves nothing (decision 0039).
pub(super) fn choose(backups: &[Content], trusted: usize) -> Verdict {
    let best = best_of_each_topic(backups);
    if best.len() > 1 {
        return Verdict::SeveralTopics(best);
    }
    let mut passed_over = Vec::new();
    for (position, content) in backups.iter().enumerate() {
        match content {
            Content::Absent => {}
            Content::Incomplete(_) => passed_over.push(position),
            Content::Unreadable => return Verdict::Unreadable(position),
            Content::Whole(_) if position >= trusted => {
                let whole = (position..backups.len()).filter(|it| backups[*it] == *content);
                return Verdict::Unproven(whole.collect());
            }
            Content::Whole(_) => {
                let older = position..backups.len();
                let unread = older.filter(|it| backups[*it] == Content::Unreadable);
                return Verdict::Take {
                    chosen: position,
                    passed_over,
                    unread: unread.collect(),
                };
            }
        }
    }
    Verdict::NoBackup
}

/// For each topic, the newest backup that has all its records, or else the newest one that has the
/// topic.
fn best_of_each_topic(backups: &[Content]) -> Vec<usize> {
    let mut seen = Vec::new();
    let mut best = Vec::new();
    for (position, content) in backups.iter().enumerate() {
        let Some(id) = content.topic().filter(|id| !seen.contains(id)) else {
            continue;
        };
        seen.push(id);
        let whole = backups.iter().position(|it| *it == Content::Whole(id));
        best.push(whole.unwrap_or(position));
    }
    best
}

#[cfg(test)]
mod tests {
    use super::Content::{Absent, Incomplete, Unreadable, Whole};
    use super::*;

    #[test]
    fn a_backup_is_chosen_only_if_the_name_means_one_topic() {
        let old = TopicId::from_wire([1; 16]).unwrap();
        let new = TopicId::from_wire([2; 16]).unwrap();
        let take = |chosen, passed_over: &[usize], unread: &[usize]| Verdict::Take {
            chosen,
            passed_over: passed_over.to_vec(),
            unread: unread.to_vec(),
        };
        let several = |best: [usize; 2]| Verdict::SeveralTopics(best.to_vec());
        for (backups, expected) in [
            (vec![], Verdict::NoBackup),
            (vec![Absent, Incomplete(old)], Verdict::NoBackup),
            (vec![Whole(old), Whole(old)], take(0, &[], &[])),
            (vec![Absent, Whole(old), Absent], take(1, &[], &[])),
            (vec![Incomplete(old), Whole(old)], take(1, &[0], &[])),
            (vec![Whole(old), Unreadable], take(0, &[], &[1])),
            (vec![Absent, Unreadable, Whole(old)], Verdict::Unreadable(1)),
            (vec![Whole(new), Whole(new), Whole(old)], several([0, 2])),
            (vec![Whole(new), Absent, Whole(old)], several([0, 2])),
            (vec![Incomplete(new), Whole(old)], several([0, 1])),
            (
                vec![Whole(new), Incomplete(old), Whole(old)],
                several([0, 2]),
            ),
        ] {
            assert_eq!(choose(&backups, backups.len()), expected, "{backups:?}");
        }
    }

    /// A restore must not silently take the topic of another cluster that has the same id and
    /// shares the store.
    #[test]
    fn a_backup_in_an_earlier_prefix_is_taken_only_if_it_is_named() {
        let old = Whole(TopicId::from_wire([1; 16]).unwrap());
        let new = Whole(TopicId::from_wire([2; 16]).unwrap());
        let first = || Verdict::Take {
            chosen: 0,
            passed_over: Vec::new(),
            unread: Vec::new(),
        };
        for (backups, trusted, expected) in [
            (vec![old], 0, Verdict::Unproven(vec![0])),
            (
                vec![Absent, old, Absent, old],
                1,
                Verdict::Unproven(vec![1, 3]),
            ),
            (vec![old, old], 1, first()),
            (vec![new, old], 1, Verdict::SeveralTopics(vec![0, 1])),
        ] {
            assert_eq!(choose(&backups, trusted), expected, "{backups:?}");
        }
    }
}
