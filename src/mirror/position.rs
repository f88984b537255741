//! Decides whether a source's metadata continue the history that the mirror has seen. Pure.
//!
//! A cluster that is rolled back to a disk snapshot keeps its ids, and soon reuses metadata
//! versions. However, its brokers restart and register with new random ids. The mirror detects the
//! rollback because it has already seen those versions without those registrations.

use ottla_metadata::mirror::{BrokerStart, SourcePosition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continuity {
    Continues,
    /// The version is older than the one seen, but the broker that answered may only be lagging.
    Behind,
    Contradicts,
}

pub(super) fn judge(seen: &SourcePosition, now: &SourcePosition) -> Continuity {
    // A downgrade makes a cluster forget its incarnation, but a process that is still running shows
    // that it is the same cluster.
    let shares_a_process = now.starts.iter().any(|it| seen.starts.contains(it));
    let is_other_incarnation = seen.incarnation.is_some() && now.incarnation != seen.incarnation;
    if is_other_incarnation && !shares_a_process {
        return Continuity::Contradicts;
    }
    let is_behind = now.version < seen.version;
    let is_unseen =
        |start: &&BrokerStart| start.version <= seen.version && !seen.starts.contains(start);
    // A broker that lags still has registrations that were replaced or removed later.
    let may_be_outdated = |start: &BrokerStart| {
        let known = seen.starts.iter().find(|it| it.broker == start.broker);
        is_behind && known.is_none_or(|it| it.version > start.version)
    };
    let mut unseen = now.starts.iter().filter(is_unseen);
    if unseen.any(|start| !may_be_outdated(start)) {
        return Continuity::Contradicts;
    }
    if is_behind {
        Continuity::Behind
    } else {
        Continuity::Continues
    }
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Behind, Continues, Contradicts};
    use super::*;

    /// Each start is a broker, the version of its registration and a number for its process.
    fn at(incarnation: Option<u8>, version: u64, starts: &[(i32, u64, u8)]) -> SourcePosition {
        let starts = starts
            .iter()
            .map(|&(broker, version, process)| BrokerStart {
                broker,
                version,
                process: [process; 16],
            });
        SourcePosition {
            incarnation: incarnation.map(|it| [it; 16]),
            version,
            starts: starts.collect(),
        }
    }

    /// X8
    #[test]
    fn only_a_later_state_of_the_same_history_continues() {
        let seen = at(Some(1), 50, &[(1, 10, 1), (2, 40, 2)]);
        for (story, now, expected) in [
            ("nothing happened", seen.clone(), Continues),
            (
                "a restart",
                at(Some(1), 60, &[(1, 51, 3), (2, 40, 2)]),
                Continues,
            ),
            (
                "a broker has left",
                at(Some(1), 60, &[(1, 10, 1)]),
                Continues,
            ),
            (
                "a downgrade",
                at(None, 60, &[(1, 10, 1), (2, 40, 2)]),
                Continues,
            ),
            (
                "created anew, and not asked yet",
                at(None, 60, &[(1, 55, 3)]),
                Contradicts,
            ),
            (
                "a downgrade and an upgrade",
                at(Some(2), 60, &[(1, 10, 1), (2, 40, 2)]),
                Continues,
            ),
            ("created anew", at(Some(2), 60, &[(1, 55, 3)]), Contradicts),
            (
                "a lagging broker",
                at(Some(1), 45, &[(1, 10, 1), (2, 40, 2)]),
                Behind,
            ),
            (
                "lagging since a restart",
                at(Some(1), 30, &[(1, 10, 1), (2, 5, 9)]),
                Behind,
            ),
            (
                "lagging since a removal",
                at(Some(1), 30, &[(1, 10, 1), (3, 5, 9)]),
                Behind,
            ),
            (
                "a running snapshot",
                at(Some(1), 47, &[(1, 46, 3), (2, 40, 2)]),
                Contradicts,
            ),
            (
                "a stopped snapshot",
                at(Some(1), 41, &[(1, 10, 1), (2, 40, 4)]),
                Contradicts,
            ),
            (
                "one lost change",
                at(Some(1), 53, &[(1, 50, 3), (2, 40, 2)]),
                Contradicts,
            ),
            (
                "an old snapshot has caught up",
                at(Some(1), 90, &[(1, 10, 1), (2, 21, 4)]),
                Contradicts,
            ),
        ] {
            assert_eq!(judge(&seen, &now), expected, "{story}");
        }
    }
}
