//! The reasons for stopping a partition that mean that the source contradicts the copy. Pure.
//!
//! X4: such a source may have lost more than records, so the mirror copies nothing from it until an
//! operator has decided. The metadata store only the text of a stop reason, so the opening words of
//! each text are part of the stored format and must never change.

use std::collections::BTreeMap;

use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::Stop;
use ottla_telemetry::listing::listed;

use super::progress::WAYS_OUT;
use crate::local::topics_of;

/// The complete stop reason for [`Contradiction::NewSource`].
pub(crate) const NEW_SOURCE: &str = "the source was recovered, restored or created anew, so the \
    mirror has stopped: keep this copy with `ottla mirror promote --force`, or follow the source \
    with `ottla mirror resume --accept-source`";

const STANDBY_WAYS_OUT: &str = "save the records that only this copy has and delete the local topic to copy it again, \
    or stop the source's clients and fail over to this standby with `ottla mirror promote NAME --force`";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Contradiction {
    NewSource,
    Recreated,
    Truncated,
    OtherRecords,
    OlderEpoch,
}

impl Contradiction {
    const ALL: [Self; 5] = [
        Self::NewSource,
        Self::Recreated,
        Self::Truncated,
        Self::OtherRecords,
        Self::OlderEpoch,
    ];

    pub(crate) const fn opening(self) -> &'static str {
        match self {
            Self::NewSource => "the source was recovered, restored or created anew",
            Self::Recreated => {
                "the source has deleted the topic and created a new one of the same name"
            }
            Self::Truncated => "the source has truncated its log",
            Self::OtherRecords => "the source has other records than this copy",
            Self::OlderEpoch => "the source's leader epoch is older than the records here",
        }
    }

    /// Builds the stop reason. `details` is appended to its opening words.
    pub(crate) fn reason(self, details: &str, is_standby: bool) -> String {
        format!("{}{details}: {}", self.opening(), ways_out(is_standby))
    }

    /// Parses a stop reason, including one that an earlier release has stored.
    pub(crate) fn of(reason: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|it| reason.starts_with(it.opening()))
    }
}

/// The advice for the operator. It differs for a standby, which cannot promote a single topic.
pub(crate) const fn ways_out(is_standby: bool) -> &'static str {
    if is_standby {
        STANDBY_WAYS_OUT
    } else {
        WAYS_OUT
    }
}

/// Returns the reason to halt the whole mirror, if an unpromoted topic has stopped because of a
/// contradiction.
pub(crate) fn halt(image: &MetadataImage, mirror: &str) -> Option<String> {
    let mut stops = Vec::new();
    for (name, (_, state)) in topics_of(image, mirror) {
        if state.promotion().is_none() {
            stops.extend(state.stops.iter().map(|stop| (name, stop)));
        }
    }
    halt_for(&stops, image.mirrors().is_standby(mirror))
}

/// Each stop comes with the name of its topic.
fn halt_for(stops: &[(&str, &Stop)], is_standby: bool) -> Option<String> {
    let mut found = BTreeMap::<Contradiction, Vec<String>>::new();
    for (topic, stop) in stops {
        let Some(contradiction) = Contradiction::of(&stop.reason) else {
            continue;
        };
        // A standby copies the deletion, and then the new topic.
        let is_copied = is_standby && contradiction == Contradiction::Recreated;
        if !is_copied {
            found
                .entry(contradiction)
                .or_default()
                .push(format!("{topic}-{}", stop.partition));
        }
    }
    if found.contains_key(&Contradiction::NewSource) {
        return Some(NEW_SOURCE.to_owned());
    }
    if found.is_empty() {
        return None;
    }
    let causes: Vec<_> = found
        .iter()
        .map(|(it, names)| format!("{} ({})", listed(names), it.opening()))
        .collect();
    Some(format!(
        "the mirror copies nothing, because the source contradicts the copy of {}: for each topic named here, {}",
        causes.join(" and "),
        ways_out(is_standby)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::progress::unusable;

    fn halt_of(reasons: &[&str], is_standby: bool) -> Option<String> {
        let stops = (0..).zip(reasons).map(|(partition, reason)| Stop {
            partition,
            reason: (*reason).to_owned(),
        });
        let stops: Vec<_> = stops.collect();
        let named: Vec<_> = stops.iter().map(|it| ("t", it)).collect();
        halt_for(&named, is_standby)
    }

    #[test]
    fn the_reasons_that_earlier_releases_have_stored_are_recognised() {
        use Contradiction::{NewSource, Recreated, Truncated};
        let stored = [
            (
                "the source was recovered, restored or created anew, so the mirror has stopped: keep",
                Some(NewSource),
            ),
            (
                "the source has deleted the topic and created a new one of the same name: delete",
                Some(Recreated),
            ),
            (
                "the source has truncated its log at offset 2, and this copy has records",
                Some(Truncated),
            ),
            (
                "the source has truncated its log, and no longer has the records before",
                Some(Truncated),
            ),
            (
                "the source has compacted records after offset 7 while the mirror was",
                None,
            ),
            (
                "the source has compacted the transaction at offset 7 while the mirror was",
                None,
            ),
            (
                "the records from offset 7 on never reached the source, and tiered storage",
                None,
            ),
            (&unusable(7.into(), "damaged"), None),
            (NEW_SOURCE, Some(NewSource)),
        ];
        for (reason, expected) in stored {
            assert_eq!(Contradiction::of(reason), expected, "{reason}");
        }
    }

    #[test]
    fn x4_a_contradiction_halts_the_mirror_unless_a_standby_copies_it() {
        use Contradiction::{NewSource, OlderEpoch, OtherRecords, Recreated, Truncated};
        for (contradiction, halts_standby) in [
            (NewSource, true),
            (Recreated, false),
            (Truncated, true),
            (OtherRecords, true),
            (OlderEpoch, true),
        ] {
            let reason = contradiction.reason("", false);
            assert!(halt_of(&[&reason], false).is_some(), "{reason}");
            assert_eq!(
                halt_of(&[&reason], true).is_some(),
                halts_standby,
                "{reason}"
            );
        }
        assert_eq!(halt_of(&[&unusable(7.into(), "damaged")], false), None);
    }

    #[test]
    fn a_halt_names_the_partitions_and_a_way_out_that_works() {
        let truncated = Contradiction::Truncated.reason(" at offset 2", false);
        let reasons = ["another reason", &truncated, &truncated];
        let ordinary = halt_of(&reasons, false).unwrap();
        assert!(
            ordinary.contains("of t-1, t-2 (the source has truncated its log)"),
            "{ordinary}"
        );
        assert!(ordinary.contains("--force --topic"), "{ordinary}");
        assert!(!halt_of(&reasons, true).unwrap().contains("--topic"));
        assert_eq!(
            halt_of(&[&truncated, NEW_SOURCE], false).unwrap(),
            NEW_SOURCE
        );
    }
}
