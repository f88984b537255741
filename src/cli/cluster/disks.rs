//! Finds the data directories that refuse writes. The metadata do not show a full disk, so the
//! command asks each live broker.

use std::collections::BTreeMap;

use ottla_client::Client;
use ottla_telemetry::problems::{Code, Problem};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use crate::queries::log_dirs::{self, LogDir};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct BadDirectory {
    pub(super) broker: i32,
    pub(super) path: String,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// Produce requests are refused until space is freed.
    Full,
    /// The directory has failed, and the broker no longer uses it.
    Failed,
}

impl State {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Failed => "failed",
        }
    }
}

/// Asks the brokers from the latest metadata. A broker that does not respond counts as having no
/// bad directory, because other checks report its failure.
pub(super) async fn query(client: &Client, brokers: &[i32]) -> Vec<BadDirectory> {
    // Ask for no topics, because listing the contents of the directories can be slow.
    let dirs = log_dirs::query(client, brokers, Some(&BTreeMap::new())).await;
    let mut found: Vec<_> = dirs.into_iter().filter_map(bad_directory).collect();
    found.sort_unstable();
    found
}

fn bad_directory(dir: LogDir) -> Option<BadDirectory> {
    let state = match dir.error {
        ErrorCode::None if dir.free_bytes == Some(0) => State::Full,
        ErrorCode::KafkaStorageError => State::Failed,
        _ => return None,
    };
    Some(BadDirectory {
        broker: dir.broker,
        path: dir.path,
        state,
    })
}

impl BadDirectory {
    pub(super) fn problem(&self) -> Problem {
        let Self { broker, path, .. } = self;
        let mut problem = match self.state {
            State::Full => Problem::new(
                Code::DiskFull,
                format!(
                    "the disk of {path} on broker {broker} is full: free some space, or lower the retention of its \
                     topics unless another program is filling the disk"
                ),
            ),
            State::Failed => Problem::new(
                Code::DiskFailed,
                format!(
                    "{path} on broker {broker} has failed: replace the disk and restart the broker"
                ),
            ),
        };
        problem.node = Some(*broker);
        problem.affecting("directory", [path])
    }
}
