//! Tests which quotas follow the source. Each test uses one user's quota, and 0 means no quota.

use ottla_metadata::quota::EntityName;

use super::*;

impl Cluster {
    fn set_quota(&mut self, value: u16) {
        let entity = QuotaEntity {
            user: Some(EntityName::Named("bob".to_owned())),
            ..QuotaEntity::default()
        };
        self.apply(&[Record::Quota {
            entity,
            key: QuotaKey::ConsumerByteRate,
            value: QuotaValue::new(value.into()),
        }]);
    }

    #[track_caller]
    fn assert_quota(&self, expected: u16) {
        let found = self.image.quotas().iter().next();
        assert_eq!(
            found.map(|(_, _, value)| value),
            QuotaValue::new(expected.into())
        );
    }
}

fn with_quota(value: u16) -> Cluster {
    let mut cluster = Cluster::with("t", "");
    cluster.set_quota(value);
    cluster
}

#[test]
fn a_quota_follows_the_source_unless_it_was_set_here() {
    const KEEPS: &str = "keeps its own value";
    for (before_creation, after_creation, at_source, expected, note) in [
        (0, 1, 2, 2, ""),
        (0, 1, 0, 0, ""),
        (0, 0, 1, 1, ""),
        (0, 5, 2, 5, KEEPS),
        (0, 5, 0, 5, ""),
        (1, 1, 1, 1, ""),
        (1, 1, 2, 1, KEEPS),
        (1, 1, 0, 1, ""),
    ] {
        let mut copy = Cluster::default();
        copy.set_quota(before_creation);
        copy.follow(&with_quota(1), "");
        copy.assert_quota(1);
        copy.set_quota(after_creation);
        copy.sync(&with_quota(at_source));
        copy.assert_quota(expected);
        copy.assert_note(note);
        assert_eq!(
            copy.status.quotas,
            usize::from(at_source != 0 && at_source == expected)
        );
    }
}

#[test]
fn a_reversal_follows_changes_and_removals_and_keeps_a_quota_that_never_arrived() {
    for (mirrored, later_at_east, later_at_west, expected) in
        [(1, 1, 2, 2), (1, 3, 1, 1), (1, 1, 0, 0), (0, 3, 0, 3)]
    {
        let mut east = with_quota(mirrored);
        let mut west = Cluster::default();
        west.follow(&east, "");
        west.promote();
        east.set_quota(later_at_east);
        west.set_quota(later_at_west);
        let notes = east.reverse(&west, "");
        east.assert_quota(expected);
        assert_eq!(
            notes.contains("only this cluster"),
            mirrored == 0,
            "{notes}"
        );
    }
}

#[test]
fn a_reversed_mirror_takes_over_a_quota_that_is_equal_when_it_first_sees_it() {
    for (here, expected) in [(1, 2), (5, 5)] {
        let mut west = with_quota(here);
        west.begin("", true);
        west.sync(&with_quota(1));
        west.sync(&with_quota(2));
        west.assert_quota(expected);
    }
}
