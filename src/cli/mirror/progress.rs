//! Derives a mirror's lag and health from its status (pure).

use ottla_cli_base::output::optional;
use ottla_client::mirror::{MirrorStatus, PartitionState, PartitionStatus};
use ottla_metadata::mirror::MirrorState;
use serde::Serialize;

use super::counted;

/// A paused or stopped partition asks for the source's end every two seconds. An older answer means
/// that the source is unreachable.
const CONFIRMED_WITHIN_MS: u64 = 10_000;

/// The lag of a set of partitions, ignoring promoted ones. It is unknown if the lag of any of them
/// is unknown.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Lag {
    /// The sum over the partitions.
    #[serde(rename = "lag")]
    pub(super) records: Option<u64>,
    /// The maximum over the partitions.
    #[serde(rename = "lag_ms")]
    pub(super) ms: Option<u64>,
}

impl Lag {
    pub(super) fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionStatus>) -> Self {
        let mut records = Some(0_u64);
        let mut ms = Some(0_u64);
        for one in partitions {
            if one.state != PartitionState::Promoted {
                records = records
                    .zip(one.lag)
                    .map(|(sum, lag)| sum.saturating_add(lag));
                ms = ms.zip(one.lag_ms).map(|(most, lag)| most.max(lag));
            }
        }
        Self { records, ms }
    }
}

/// Turns a lag of 0 into an unknown lag unless the source has confirmed it recently. Brokers report
/// the distance to the last end offset that they have seen.
pub(super) fn drop_unconfirmed_lags(mirrors: &mut [MirrorStatus]) {
    let topics = mirrors.iter_mut().flat_map(|it| &mut it.topics);
    for one in topics.flat_map(|it| &mut it.partitions) {
        let is_stale =
            one.state == PartitionState::Waiting || one.lag_ms > Some(CONFIRMED_WITHIN_MS);
        one.lag.take_if(|lag| *lag == 0 && is_stale);
    }
}

/// Milliseconds as seconds with one decimal, for a table.
pub(super) fn seconds(ms: Option<u64>) -> String {
    optional(ms.map(|ms| format!("{}.{}", ms / 1000, ms % 1000 / 100)))
}

pub(super) const fn state_name(state: MirrorState) -> &'static str {
    match state {
        MirrorState::Running => "running",
        MirrorState::Paused => "paused",
        MirrorState::Promoted => "promoted",
    }
}

pub(super) fn partitions(mirror: &MirrorStatus) -> impl Iterator<Item = &PartitionStatus> {
    mirror.topics.iter().flat_map(|topic| &topic.partitions)
}

pub(super) fn stopped(mirror: &MirrorStatus) -> usize {
    partitions(mirror)
        .filter(|it| it.state == PartitionState::Stopped)
        .count()
}

/// Whether the mirror promises an exact copy, so that a difference counts against it.
pub(super) fn must_be_exact(mirror: &MirrorStatus) -> bool {
    mirror.standby && mirror.state != MirrorState::Promoted
}

/// Why the mirror needs an operator, if it does.
pub(super) fn unhealthy_reason(mirror: &MirrorStatus) -> Option<String> {
    if must_be_exact(mirror) {
        return describe_problems(mirror, mirror.sync.differences.len());
    }
    faults(mirror)
}

/// Like [`unhealthy_reason`], but ignores differences, which never block a switch.
pub(super) fn faults(mirror: &MirrorStatus) -> Option<String> {
    describe_problems(mirror, 0)
}

fn describe_problems(mirror: &MirrorStatus, differences: usize) -> Option<String> {
    let late = mirror.topics.iter().filter(|it| !it.late_writes.is_empty());
    let stalled = partitions(mirror).filter(|it| it.stalled);
    let counts = [
        (mirror.sync.problems.len(), "problem", ""),
        (
            mirror.sync.missed.len(),
            "partition",
            " in which the source deleted records before they were copied",
        ),
        (
            partitions(mirror)
                .filter(|it| !it.missing.is_empty())
                .count(),
            "partition",
            " with missing records",
        ),
        (stopped(mirror), "stopped partition", ""),
        (stalled.count(), "stalled partition", ""),
        (late.count(), "topic", " with late writes at the source"),
        (differences, "difference", " from its source"),
    ];
    let found = counts.into_iter().filter(|(count, ..)| *count > 0);
    let found: Vec<_> = found
        .map(|(count, noun, rest)| format!("{}{rest}", counted(count, noun)))
        .collect();
    (!found.is_empty()).then(|| format!("mirror {} has {}", mirror.name, found.join(" and ")))
}

/// Why the mirror has not caught up with its source, if it has not.
pub(super) fn outstanding(mirror: &MirrorStatus) -> Option<String> {
    let name = &mirror.name;
    let is_behind = |it: &&PartitionStatus| match it.state {
        PartitionState::Promoted => false,
        PartitionState::Mirroring => it.lag != Some(0) || !it.missing.is_empty(),
        _ => true,
    };
    let behind: Vec<_> = partitions(mirror).filter(is_behind).collect();
    let is_failing_over = mirror.standby && mirror.topics.iter().any(|it| it.promotion.is_some());
    if mirror.state == MirrorState::Paused && is_failing_over {
        return Some(format!(
            "the failover is not finished; `ottla mirror promote {name} --force` promotes the remaining topics"
        ));
    }
    if mirror.state == MirrorState::Paused {
        return Some(format!(
            "mirror {name} is paused; `ottla mirror resume {name}` continues it"
        ));
    }
    if behind.is_empty() {
        let is_due = mirror.state == MirrorState::Running && mirror.sync.synced_at_ms.is_none();
        let why = mirror
            .sync
            .problems
            .first()
            .map(|problem| format!(": {problem}"));
        return is_due.then(|| {
            format!(
                "mirror {name} has not completed a sync yet{}",
                optional(why)
            )
        });
    }
    let why = behind
        .iter()
        .find_map(|it| it.reason.as_ref())
        .map(|reason| format!(": {reason}"));
    let count = counted(behind.len(), "partition");
    let lag = Lag::of(behind)
        .records
        .map(|lag| format!(", with a lag of {lag}"));
    Some(format!(
        "mirror {name} is behind in {count}{}{}",
        optional(lag),
        optional(why)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_lag_is_not_counted_as_zero_unless_the_partition_is_promoted() {
        let partition = |state, lag| PartitionStatus {
            state,
            lag,
            lag_ms: lag,
            ..PartitionStatus::default()
        };
        let mut all = vec![
            partition(PartitionState::Mirroring, Some(2)),
            partition(PartitionState::Paused, Some(3)),
            partition(PartitionState::Promoted, None),
        ];
        let lag = Lag::of(&all);
        assert_eq!((lag.records, lag.ms), (Some(5), Some(3)));
        all.push(partition(PartitionState::Waiting, None));
        let lag = Lag::of(&all);
        assert_eq!((lag.records, lag.ms), (None, None));
    }
}
