//! Decides which backups have expired (B3). The caller exempts the pinned backups. Pure.

use super::{Entry, Expiry, Retention};

/// Returns the expired backups among `all`, which must be ordered oldest first. `restoring` has the
/// ids of the backups from which topics are being restored.
pub(super) fn expiry(all: &[Entry], retention: &Retention, restoring: &[i64]) -> Expiry {
    // A backup that was never recorded may lack objects, so it does not displace the newest
    // recorded one.
    let newest = [
        all.last(),
        all.iter().rfind(|it| !it.is_partial),
        all.iter().rfind(|it| it.recorded.is_some()),
    ];
    let mut expiry = Expiry::default();
    for id in all
        .iter()
        .map(|it| it.id)
        .filter(|id| *id < retention.from_ms)
    {
        let is_newest = newest.iter().flatten().any(|it| it.id == id);
        if retention.keeps_newest && is_newest {
            expiry
                .spared
                .insert(id, "no complete backup has followed it");
        } else if restoring.contains(&id) {
            expiry
                .spared
                .insert(id, "a topic is being restored from it");
        } else {
            expiry.expired.insert(id);
        }
    }
    expiry
}

#[cfg(test)]
mod tests {
    use ottla_metadata::remote::{BackupRef, ObjectRef};

    use super::*;

    const RETENTION: Retention = Retention {
        now_ms: Some(0),
        setting_ms: Some(1),
        from_ms: 9,
        keeps_newest: false,
    };

    /// One backup for each letter, with ids from 1: `r` is recorded, `u` is complete but
    /// unrecorded, and `p` is partial.
    fn backups(kinds: &str) -> Vec<Entry> {
        let recorded = |number| BackupRef {
            object: ObjectRef {
                number,
                generation: 0,
                nonce: 0,
                size: 0,
                checksum: 0,
            },
            bytes: 0,
            lacks_secrets: false,
        };
        let entries = (1..).zip(kinds.chars()).map(|(id, kind)| Entry {
            id,
            is_partial: kind == 'p',
            recorded: (kind == 'r').then(|| recorded(id)),
            ..Entry::default()
        });
        entries.collect()
    }

    #[test]
    fn b3_an_old_backup_expires_unless_it_is_the_newest_of_its_kind_or_in_use() {
        for (kinds, from_ms, keeps_newest, restoring, expired) in [
            ("rrr", 2, true, None, vec![1]),
            ("rrr", 9, true, None, vec![1, 2]),
            ("rrr", 9, false, None, vec![1, 2, 3]),
            ("rrr", 9, false, Some(2), vec![1, 3]),
            ("rrpp", 9, true, None, vec![1, 3]),
            ("rruup", 9, true, None, vec![1, 3]),
        ] {
            let retention = Retention {
                from_ms,
                keeps_newest,
                ..RETENTION
            };
            let found = expiry(&backups(kinds), &retention, restoring.as_slice());
            assert_eq!(
                Vec::from_iter(found.expired),
                expired,
                "{kinds} {retention:?}"
            );
        }
    }

    #[test]
    fn b3_the_brokers_agree_on_the_retention_that_keeps_the_most() {
        for (now_ms, setting_ms, from_ms, expected) in [
            (Some(60_000), Some(1), 8, Some(8)),
            (Some(0), Some(1), 10, Some(9)),
            (Some(60_001), Some(1), 9, None),
            (None, Some(1), 9, None),
            (Some(0), None, 9, None),
        ] {
            let other = Retention {
                now_ms,
                setting_ms,
                from_ms,
                keeps_newest: true,
            };
            let agreed = Retention::agreed(&[RETENTION, other]).ok();
            assert_eq!(agreed.map(|it| it.from_ms), expected, "{other:?}");
            assert!(agreed.is_none_or(|it| it.keeps_newest));
        }
        assert!(Retention::agreed(&[]).is_err());
    }
}
