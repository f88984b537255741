//! The problems of the schedule topics that this broker leads. Pure.

use std::time::Duration;

use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_platform::shell::command_for;
use ottla_replica::ReplicaKey;
use ottla_storage::time::WallMillis;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};

use super::{Hindrance, Status};

const LATE_AFTER: Duration = Duration::from_mins(1);

/// At most one problem of each code for a topic. It gives the reason of the first partition.
pub(crate) fn problems(
    image: &MetadataImage,
    statuses: &[(ReplicaKey, Status)],
    now: WallMillis,
) -> Vec<Problem> {
    let mut found = Vec::new();
    for partitions in statuses.chunk_by(|(one, _), (other, _)| one.topic == other.topic) {
        let Some(topic) = image.topics().by_id(partitions[0].0.topic) else {
            continue;
        };
        for code in [Code::ScheduleBlocked, Code::ScheduleLate] {
            let all = partitions.iter();
            let affected = all.filter(|(_, status)| code_of(status, now) == Some(code));
            let Some((first, status)) = affected.clone().next() else {
                continue;
            };
            let name = topic.name();
            let which = listed(affected.map(|(key, _)| format!("{name}-{}", key.partition)));
            found.push(describe(code, name, &which, first.partition, status));
        }
    }
    found
}

fn code_of(status: &Status, now: WallMillis) -> Option<Code> {
    match status.hindrance {
        Some(Hindrance::Target(_) | Hindrance::Refused(..) | Hindrance::Unreadable(_)) => {
            Some(Code::ScheduleBlocked)
        }
        _ => (status.lateness(now) > LATE_AFTER).then_some(Code::ScheduleLate),
    }
}

fn describe(
    code: Code,
    topic: &str,
    which: &str,
    first: PartitionIndex,
    status: &Status,
) -> Problem {
    let state = match code {
        Code::ScheduleBlocked => "delivers nothing",
        _ => "is more than a minute late",
    };
    let reason = match &status.hindrance {
        Some(hindrance) => format!("{topic}-{first} waits, because {hindrance}"),
        None => "More records are due than its leader and its target can take".to_owned(),
    };
    let message = format!("the schedule {topic} {state} in {which}. {reason}");
    let problem = Problem::new(code, message).affecting("topic", [topic]);
    let run = |command, flags: &str| command_for(command, topic, flags);
    let cure = match &status.hindrance {
        Some(Hindrance::Refused(offset, _)) => format!(
            "make the target accept the record, or give the record up with `{}`",
            run(
                "schedule skip",
                &format!("--partition {first} --offset {offset}")
            )
        ),
        Some(Hindrance::Target(_)) => {
            "repair the target as the message says; the records wait until then".to_owned()
        }
        Some(Hindrance::Unreadable(_)) => {
            "wait for the repair of the log, which `ottla cluster health` reports too".to_owned()
        }
        Some(Hindrance::Paused) => format!(
            "run `{}` if the overdue records are still wanted; a restored schedule also has those that were delivered or \
             cancelled after its backup",
            run("schedule resume", "")
        ),
        Some(Hindrance::Transaction(_)) => {
            "end the transaction, or wait for its timeout; `ottla txn list` shows it".to_owned()
        }
        Some(Hindrance::Clock) => {
            "correct the node's clock; deliveries go on by themselves once it is trusted again"
                .to_owned()
        }
        _ => return problem,
    };
    problem.with_cure(cure)
}

#[cfg(test)]
mod tests {
    use ottla_storage::Offset;

    use super::*;

    #[test]
    fn a_partition_is_late_after_a_minute_and_blocked_at_once() {
        let now = WallMillis::from_millis(100_000);
        let at = |millis| Some(WallMillis::from_millis(millis));
        let refused = Hindrance::Refused(Offset::ZERO, String::new());
        for (next_due, unread_since, hindrance, code) in [
            (None, None, Some(Hindrance::Paused), None),
            (at(200_000), at(40_000), None, None),
            (
                at(39_999),
                None,
                Some(Hindrance::Paused),
                Some(Code::ScheduleLate),
            ),
            (at(200_000), at(39_999), None, Some(Code::ScheduleLate)),
            (
                at(100_000),
                None,
                Some(refused),
                Some(Code::ScheduleBlocked),
            ),
        ] {
            let status = Status {
                next_due,
                unread_since,
                hindrance,
                ..Status::default()
            };
            assert_eq!(code_of(&status, now), code, "{status:?}");
        }
    }
}
