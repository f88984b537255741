//! Turns this broker's reports about mirrors into entries of the list of problems.

use ottla_client::mirror::{PartitionState, PartitionStatus};
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::MirrorState;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem, Reporter};

use super::BrokerReport;

pub(super) fn publish(reports: &[BrokerReport], image: &MetadataImage, reporter: &mut Reporter) {
    let mut found = Vec::new();
    let mut unchecked = Vec::new();
    for report in reports {
        let name = &report.mirror;
        let is_stopped = |it: &PartitionStatus| it.state == PartitionState::Stopped;
        found.extend(of_partitions(
            report,
            Code::MirrorStopped,
            "has stopped copying",
            is_stopped,
        ));
        found.extend(of_partitions(
            report,
            Code::MirrorStalled,
            "cannot copy",
            |it| it.stalled,
        ));
        if !report.late_writes.is_empty() {
            let topics = report.late_writes.keys();
            let text = format!(
                "was promoted without records that the source has in {}",
                listed(topics.clone())
            );
            found.push(problem(name, Code::MirrorLateWrites, &text).affecting("topic", topics));
        }
        let Some(sync) = &report.sync else { continue };
        for (ranges, text) in [
            (
                &sync.missed,
                "could not copy records before its source deleted them",
            ),
            (&sync.lacking, "lacks records that its source has"),
        ] {
            if !ranges.is_empty() {
                found.push(problem(
                    name,
                    Code::MirrorIncomplete,
                    &format!("{text}: {}", listed(ranges)),
                ));
            }
        }
        if image.mirrors().standby() == Some(name) && !sync.differences.is_empty() {
            let text = format!("is not an exact copy: {}", sync.differences.join("; "));
            found.push(problem(name, Code::MirrorIncomplete, &text));
        }
        let is_running = image
            .mirrors()
            .find(name)
            .is_some_and(|it| it.state == MirrorState::Running);
        if image.mirrors().standby() == Some(name) && !is_running {
            found.push(problem(
                name,
                Code::StandbyPaused,
                "is paused, so this standby falls behind",
            ));
        }
        if !sync.problems.is_empty() {
            let text = format!("cannot sync with its source: {}", sync.problems.join("; "));
            found.push(problem(name, Code::MirrorSyncFailed, &text));
        } else if is_running && sync.synced_at_ms.is_none() {
            unchecked.push(format!(
                "mirror {name} has not been compared with its source yet"
            ));
        }
    }
    reporter.replace(found, unchecked);
}

/// One problem about all affected partitions of a mirror, with the reason of the first.
fn of_partitions(
    report: &BrokerReport,
    code: Code,
    verb: &str,
    is_affected: fn(&PartitionStatus) -> bool,
) -> Option<Problem> {
    let affected = report
        .partitions
        .iter()
        .filter(|it| is_affected(&it.status));
    let reason = affected
        .clone()
        .next()?
        .status
        .reason
        .as_deref()
        .unwrap_or_default();
    let names = affected.map(|it| format!("{}-{}", it.topic, it.status.partition));
    let text = format!("{verb} {}: {reason}", listed(names.clone()));
    Some(problem(&report.mirror, code, &text).affecting("partition", names))
}

fn problem(mirror: &str, code: Code, text: &str) -> Problem {
    Problem::new(code, format!("mirror {mirror} {text}")).affecting("mirror", [mirror])
}
