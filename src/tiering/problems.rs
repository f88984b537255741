//! Tracks the current failures. A problem is logged when it begins and when it ends, and is part of
//! the status in between.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::remote::RemoteStatus;
use ottla_metadata::TopicId;
use ottla_remote::{Error, Result};
use ottla_replica::ReplicaKey;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_telemetry::listing::sentences;
use ottla_telemetry::problems::{Code, Problem};

use super::Agent;

/// A store that is down fails every partition, so only this many problems are logged and shown.
const SHOWN_MAX: usize = 10;

/// A failed read is forgotten after this time, because its reader may have gone.
const READS_REMEMBERED_FOR: Duration = Duration::from_mins(1);

/// The work that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Store,
    Settings,
    Backup,
    Sweep,
    Read(ReplicaKey),
    Upload(ReplicaKey),
    Retention(ReplicaKey),
    Restore(ReplicaKey),
}

/// The latest failure of some work.
struct Failure {
    text: String,
    at: MonoMillis,
    /// Whether the store holds objects of a later state of this cluster.
    is_behind_store: bool,
}

#[derive(Default)]
pub(super) struct Problems(RefCell<BTreeMap<Subject, Failure>>);

impl Problems {
    /// Records the outcome of some work. `introduction` returns the text that precedes the error in
    /// the problem's message.
    pub(super) fn note<T>(
        &self,
        subject: Subject,
        introduction: impl FnOnce() -> String,
        result: &Result<T>,
    ) {
        match result {
            Ok(_) => self.clear(subject),
            Err(Error::Outdated) => {}
            Err(error) => self.set(
                subject,
                Failure {
                    text: format!("{}{error}", introduction()),
                    at: clock::mono(),
                    is_behind_store: matches!(error, Error::OtherHistory),
                },
            ),
        }
    }

    fn set(&self, subject: Subject, failure: Failure) {
        let mut all = self.0.borrow_mut();
        if !all.contains_key(&subject) && (all.len() < SHOWN_MAX || subject <= Subject::Sweep) {
            tracing::warn!(
                problem = failure.text,
                "an operation on the object store has failed, and will be retried; see `ottla remote status`"
            );
        }
        all.insert(subject, failure);
    }

    pub(super) fn clear(&self, subject: Subject) {
        let mut all = self.0.borrow_mut();
        if let Some(failure) = all.remove(&subject).filter(|_| all.len() < SHOWN_MAX) {
            tracing::info!(
                problem = failure.text,
                "a problem with the object store is resolved"
            );
        }
    }

    pub(super) fn of(&self, subject: Subject) -> Option<String> {
        self.0.borrow().get(&subject).map(|it| it.text.clone())
    }

    pub(super) fn shown(&self) -> Vec<String> {
        let mut all = self.0.borrow_mut();
        let now = clock::mono();
        all.retain(|subject, failure| {
            !matches!(subject, Subject::Read(_)) || now.since(failure.at) < READS_REMEMBERED_FOR
        });
        let more = (all.len() > SHOWN_MAX)
            .then(|| format!("{} more partitions have problems", all.len() - SHOWN_MAX));
        all.values()
            .take(SHOWN_MAX)
            .map(|it| it.text.clone())
            .chain(more)
            .collect()
    }
}

/// This broker's entries in the list of problems. `status` is its own status.
pub(super) fn entries(agent: &Agent, status: &RemoteStatus) -> Vec<Problem> {
    let mut found = agent.unreadable.problems(agent);
    for (subject, failure) in agent.problems.0.borrow().iter().take(SHOWN_MAX) {
        let (code, key) = match *subject {
            Subject::Store => (Code::StoreUnavailable, None),
            Subject::Settings => (Code::BackupSettingsDiffer, None),
            Subject::Backup => (Code::BackupFailed, None),
            Subject::Sweep => (Code::SweepFailed, None),
            Subject::Read(key)
            | Subject::Upload(key)
            | Subject::Retention(key)
            | Subject::Restore(key) => (Code::TieringFailed, Some(key)),
        };
        let problem = Problem::new(code, &failure.text)
            .affecting("partition", key.map(|it| agent.name_of(it)));
        found.push(if failure.is_behind_store {
            problem.with_cure("see \"After a return to a disk snapshot\" in docs/tiered-storage.md")
        } else {
            problem
        });
    }
    if !agent.is_in_charge() {
        return found;
    }
    let of_store =
        |code, message: &str| Problem::new(code, message).affecting("store", &status.url);
    if let Some(missing) = agent
        .scheduler
        .findings
        .borrow()
        .as_ref()
        .filter(|it| !it.problems.is_empty())
    {
        let names = missing.partitions.iter().map(|it| agent.name_of(*it));
        found.push(
            of_store(Code::ObjectsMissing, &missing.problems.join("; "))
                .affecting("partition", names),
        );
    }
    let image = agent.image();
    let overtaken = image
        .remote()
        .history()
        .overtaken
        .iter()
        .filter_map(|&(topic, index)| {
            Some(format!(
                "{}-{index}",
                image.topics().by_id(TopicId::from_wire(topic)?)?.name()
            ))
        });
    if overtaken.clone().next().is_some() {
        found.push(
            of_store(
                Code::StoreAhead,
                &format!(
                    "these partitions refuse writes, because the object store has records at their \
                     next offsets: {}",
                    sentences(&overtaken.clone().collect::<Vec<_>>())
                ),
            )
            .affecting("partition", overtaken),
        );
    }
    let delays = agent.scheduler.delays.borrow();
    found
        .extend((!delays.is_empty()).then(|| of_store(Code::DeletionDelayed, &sentences(&delays))));
    found.extend(
        agent
            .scheduler
            .earlier_backups
            .borrow()
            .iter()
            .map(|it| of_store(Code::StoreHasBackups, it)),
    );
    if status.sweeps_held {
        found.push(of_store(
            Code::SweepsHeld,
            "nothing has been deleted from the store since the quorum was recovered",
        ));
    }
    let backup = &status.backup;
    if backup.enabled && backup.is_overdue(clock::wall().as_millis()) {
        let message = match backup.newest {
            Some(_) => "the age of the newest backup is more than twice backup.interval.ms",
            None => "there is no backup yet",
        };
        found.push(of_store(Code::BackupOverdue, message));
    }
    if backup.enabled && backup.newest.as_ref().is_some_and(|it| it.lacks_secrets) {
        found.push(of_store(
            Code::BackupLacksSecrets,
            "the newest backup leaves out users and passwords",
        ));
    }
    found
}
