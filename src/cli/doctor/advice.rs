//! Advice on choices that are right for a trial and wrong for production. Pure.

use ottla_telemetry::facts::Exposure;

/// The setup that one broker has reported. A field is `None` if the broker did not report it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Setup {
    pub(super) exposure: Option<Exposure>,
    pub(super) makes_backups: Option<bool>,
    pub(super) flushes_on_ack: Option<bool>,
    /// Whether its release supports a higher feature level than the cluster has.
    pub(super) can_upgrade: Option<bool>,
    pub(super) is_healing_off: Option<bool>,
}

/// `brokers` has an entry for every registered broker.
pub(super) fn about(brokers: &[Setup]) -> Vec<&'static str> {
    let exposure = brokers.iter().filter_map(|it| it.exposure).max();
    let is_reachable = exposure > Some(Exposure::Local);
    let rules = [
        (
            exposure == Some(Exposure::Open),
            "other machines can use this cluster without a login; `ottla cluster init` writes the files that secure it \
             (docs/security.md)",
        ),
        (
            is_reachable && brokers.iter().filter_map(|it| it.makes_backups).max() == Some(false),
            "this cluster makes no backups; set remote.storage.url and backup.enable=true, as `ottla cluster init --store` does \
             (docs/backup.md)",
        ),
        (
            is_reachable && matches!(brokers, [only] if only.flushes_on_ack == Some(false)),
            "a power failure of this single node can lose acknowledged records; run \
             `ottla broker config set flush.on.ack=true` (docs/durability.md)",
        ),
        (
            brokers.iter().map(|it| it.can_upgrade).min() == Some(Some(true)),
            "every broker supports a higher feature level; run `ottla cluster upgrade` once you no longer want to roll back \
             (docs/upgrade.md)",
        ),
        (
            brokers.len() > 1 && brokers.iter().any(|it| it.is_healing_off == Some(true)),
            "the replicas of a dead broker are not replaced; to turn healing on, run \
             `ottla broker config set balance.repair.after.ms=1800000` (docs/zones.md)",
        ),
    ];
    rules
        .into_iter()
        .filter_map(|(applies, advice)| applies.then_some(advice))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_given_only_where_it_is_known_to_apply() {
        let bare = |exposure| Setup {
            exposure: Some(exposure),
            makes_backups: Some(false),
            flushes_on_ack: Some(false),
            can_upgrade: Some(false),
            is_healing_off: Some(false),
        };
        let local = bare(Exposure::Local);
        let secured = bare(Exposure::Authenticated);
        let ready = Setup {
            makes_backups: Some(true),
            flushes_on_ack: Some(true),
            ..secured
        };
        let newer = Setup {
            can_upgrade: Some(true),
            ..local
        };
        let silent = Setup::default();
        let upgraded = Setup {
            is_healing_off: Some(true),
            ..local
        };
        let table: [(&[Setup], &[&str]); 10] = [
            (&[upgraded], &[]),
            (&[upgraded, silent], &["turn healing on"]),
            (&[], &[]),
            (&[local], &[]),
            (&[ready], &[]),
            (
                &[bare(Exposure::Open)],
                &["without a login", "no backups", "flush.on.ack"],
            ),
            (&[secured, silent], &["no backups"]),
            (&[newer, newer], &["cluster upgrade"]),
            (&[newer, local], &[]),
            (&[newer, silent], &[]),
        ];
        for (brokers, expected) in table {
            let advice = about(brokers);
            assert_eq!(advice.len(), expected.len(), "{brokers:?}");
            assert!(
                advice
                    .iter()
                    .zip(expected)
                    .all(|(text, words)| text.contains(words)),
                "{advice:?}"
            );
        }
    }
}
