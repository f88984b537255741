//! Decides whether one setting of a group follows the source. Pure.

/// The inputs of the decision about one key of one group. A value is `None` where the key is not
/// set.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub(super) there: Option<&'a str>,
    pub(super) here: Option<&'a str>,
    /// The value that both clusters had at the last sync.
    pub(super) shared: Option<&'a str>,
    pub(super) is_standby: bool,
    /// Whether the local group reads a promoted topic.
    pub(super) has_moved: bool,
    /// Whether the source's value is a dead-letter topic that the mirror does not copy.
    pub(super) names_foreign_topic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Equal,
    Follow,
    Keep(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Reason {
    #[error("this cluster keeps its own value")]
    OwnValue,
    /// The dead-letter topic is not mirrored, and the group's members could write to it by
    /// rejecting jobs.
    #[error("the mirror does not copy that topic")]
    ForeignTopic,
}

pub(super) fn judge(facts: Facts<'_>) -> Verdict {
    if facts.here == facts.there {
        return Verdict::Equal;
    }
    if facts.is_standby {
        return Verdict::Follow;
    }
    let is_changed_here = facts.here.is_some() && facts.here != facts.shared;
    if facts.has_moved || is_changed_here {
        return Verdict::Keep(Reason::OwnValue);
    }
    if facts.names_foreign_topic {
        return Verdict::Keep(Reason::ForeignTopic);
    }
    Verdict::Follow
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_standby_gives_up_values_of_its_own() {
        let copied = Facts {
            there: Some("new"),
            here: Some("old"),
            shared: Some("old"),
            is_standby: false,
            has_moved: false,
            names_foreign_topic: false,
        };
        let with = |change: fn(&mut Facts<'_>)| {
            let mut facts = copied;
            change(&mut facts);
            facts
        };
        let own = Verdict::Keep(Reason::OwnValue);
        let foreign = Verdict::Keep(Reason::ForeignTopic);
        for (facts, expected) in [
            (copied, Verdict::Follow),
            (with(|it| it.there = None), Verdict::Follow),
            (with(|it| it.here = None), Verdict::Follow),
            (with(|it| it.here = Some("mine")), own),
            (with(|it| it.shared = None), own),
            (with(|it| it.has_moved = true), own),
            (with(|it| it.names_foreign_topic = true), foreign),
        ] {
            assert_eq!(judge(facts), expected, "{facts:?}");
            let standby = Facts {
                is_standby: true,
                ..facts
            };
            assert_eq!(judge(standby), Verdict::Follow, "{facts:?}");
        }
        assert_eq!(judge(with(|it| it.here = it.there)), Verdict::Equal);
    }
}
