//! What a change destroys. A command announces that before it acts, also in a dry run, and
//! [`print`](crate::output::print) adds it to the command's JSON as `consequences`.

use std::cell::RefCell;
use std::time::Duration;

use ottla_client::Client;
use ottla_telemetry::listing::listed;
use serde::Serialize;

use crate::output::counted;
use crate::{embedded, say};

/// A count that takes longer is unknown.
const SURVEY_WITHIN: Duration = Duration::from_secs(5);

thread_local! {
    /// Those of the command that this process runs.
    static RECORDED: RefCell<Vec<Consequence>> = RefCell::default();
}

/// What is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Loss {
    Records,
    Offsets,
    /// Replicas, backups and other objects in the store.
    Copies,
    Access,
    Schemas,
    /// Settings, ACLs and whatever else the metadata quorum holds.
    Metadata,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Consequence {
    pub kind: Loss,
    /// Null if it is unknown.
    pub count: Option<u64>,
    pub message: String,
}

impl Loss {
    pub const fn of(self, count: Option<u64>, message: String) -> Consequence {
        Consequence {
            kind: self,
            count,
            message,
        }
    }

    pub const fn of_exactly(self, count: usize, message: String) -> Consequence {
        self.of(Some(count as u64), message)
    }
}

pub fn of_unclean_election(partitions: &[String]) -> Consequence {
    let message = format!(
        "an unclean election loses the records that only unavailable replicas have: {}",
        listed(partitions)
    );
    Loss::Records.of(None, message)
}

/// Such as "3 offsets", or "an unknown number of offsets".
pub fn amount(count: Option<u64>, noun: &str) -> String {
    match count {
        Some(count) => counted(count.try_into().unwrap_or(usize::MAX), noun),
        None => format!("an unknown number of {noun}s"),
    }
}

/// Records are counted by their offsets, which include transaction markers and compacted records.
pub fn records(count: Option<u64>) -> String {
    let limit = if count > Some(0) { "up to " } else { "" };
    format!("{limit}{}", amount(count, "record"))
}

/// Warns of each consequence, and records it. The console takes them from the JSON.
pub fn announce(consequences: impl IntoIterator<Item = Consequence>) {
    for consequence in consequences {
        if !embedded::is_inside_node() {
            say(&format!("warning: {}", consequence.message));
        }
        record([consequence]);
    }
}

/// For a command whose own report says the same in detail.
pub fn record(consequences: impl IntoIterator<Item = Consequence>) {
    with_recorded(|recorded| recorded.extend(consequences));
}

pub(crate) fn take_recorded() -> Vec<Consequence> {
    with_recorded(std::mem::take)
}

fn with_recorded<T>(work: impl FnOnce(&mut Vec<Consequence>) -> T) -> T {
    match embedded::consequences() {
        Some(recorded) => work(&mut recorded.borrow_mut()),
        None => RECORDED.with_borrow_mut(work),
    }
}

/// Asks the cluster about something that the command can do without. A broker that hangs delays
/// the command only briefly, and does not fail it.
pub async fn survey<T>(
    client: &Client,
    ask: impl AsyncFnOnce(&mut Client) -> Option<T>,
) -> Option<T> {
    let mut own = client.with_own_connections();
    let limit = SURVEY_WITHIN.min(client.timeout());
    tokio::time::timeout(limit, Box::pin(ask(&mut own)))
        .await
        .ok()?
}
