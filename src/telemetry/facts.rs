//! What a node reports about itself and its machine for `ottla doctor`
//! (docs/formats/protocol-extensions.md).
//!
//! Nodes and command lines of different releases meet, so a field that is added later must be
//! optional. A node applies the limits in this file to itself, and the command line applies them to
//! a node that is too old to list its problems.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::problems::{Code, Problem};

/// The resource type of `DescribeConfigs`. The resource's name is one of the following
/// constants, and its one entry is JSON.
pub const FACTS_RESOURCE: i8 = 115;
/// Asks for the [`Identity`]. The node answers without waiting for anything, so that its clock can
/// be compared.
pub const IDENTITY: &str = "identity";
/// Asks for the [`Machine`], which may take some seconds.
pub const MACHINE: &str = "machine";
/// Asks for the version of the node's program, as a string.
pub const RELEASE: &str = "release";
/// Asks for the node's [`Storage`].
pub const STORAGE: &str = "storage";
/// Asks for a list with the [`Position`] of each node in the cluster.
pub const POSITIONS: &str = "positions";
/// Asks for the number of topics that the user may not describe.
pub const HIDDEN_TOPICS: &str = "hidden-topics";

/// Each connection needs a descriptor, and segment files may take up to three quarters of them.
const OPEN_FILES_MIN: u64 = 4096;
/// A certificate is due in the last tenth of its life, within these limits. The lower one is that
/// of the alert `OttlaCertificateExpiring`.
const RENEW_WITHIN_MS_MIN: i64 = 14 * 86_400_000;
const RENEW_WITHIN_MS_MAX: i64 = 60 * 86_400_000;
/// A disk is short of space if it has less than this, and less than a tenth of its size.
const FREE_BYTES_MIN: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub node: i32,
    /// Its clock, in milliseconds since 1970.
    pub time_ms: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    /// The names of other brokers that this node cannot resolve.
    pub unresolved: Vec<Unresolved>,
    pub disks: Vec<Disk>,
    /// `None` if the system does not say.
    pub open_files: Option<u64>,
    /// `None` if there is no limit.
    pub open_files_max: Option<u64>,
    pub certificates: Vec<Certificate>,
    pub idle_settings: Vec<IdleSetting>,
    pub exposure: Option<Exposure>,
    /// Whether the node's settings name no other node, so that it would create a cluster if it had
    /// no data.
    pub is_standalone: Option<bool>,
}

/// What `DescribeLogDirs` does not say about a node's data directories.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Storage {
    /// The directories that work, by absolute path.
    pub directories: BTreeMap<String, Directory>,
    /// Whether a replica has stopped to protect its records.
    pub has_stopped_replica: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Directory {
    /// The node's directories with the same number share their space.
    pub file_system: u64,
    /// The size of the file system, without the blocks that are reserved for root.
    pub capacity_bytes: u64,
    /// The size of the logs that no replica uses.
    pub stray_bytes: u64,
}

/// A broker or a separate controller.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    pub node: i32,
    pub rack: Option<String>,
    /// Whether the quorum's leader may give it a vote.
    pub may_vote: bool,
    /// A broker's values of the settings that decide what becomes of a replica there.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// Whether the node has yet to declare its settings.
    #[serde(default)]
    pub is_undeclared: bool,
}

/// Who can use a node's most open client listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exposure {
    /// Only the node's own machine.
    Local,
    /// Other machines, with a login or a certificate.
    Authenticated,
    /// Anybody who reaches it.
    Open,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unresolved {
    /// The broker that advertises the name for replication.
    pub broker: i32,
    pub host: String,
}

/// A data directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Disk {
    pub path: String,
    /// The fastest of a few syncs of a small file, or why none could be timed.
    pub fsync_ms: Result<u64, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Certificate {
    pub listener: String,
    /// When the first certificate of the chain expires, in milliseconds since 1970.
    pub expires_ms: i64,
    /// When that certificate became valid.
    pub begins_ms: Option<i64>,
}

/// Nodes of every release mark an expired certificate only with these words, so they must not change.
const EXPIRED_AT: &str = " expired at ";

/// Whether a node's problem is about a certificate that has already expired.
pub fn is_expired_certificate(problem: &Problem) -> bool {
    problem.known_code() == Some(Code::CertificateExpiring) && problem.message.contains(EXPIRED_AT)
}

impl Certificate {
    /// The problem, if the certificate has expired or is about to.
    pub fn problem(&self, now_ms: i64) -> Option<Problem> {
        let left_ms = self.expires_ms.saturating_sub(now_ms);
        let notice_ms = match self.begins_ms {
            Some(begins_ms) => (self.expires_ms.saturating_sub(begins_ms) / 10)
                .clamp(RENEW_WITHIN_MS_MIN, RENEW_WITHIN_MS_MAX),
            None => RENEW_WITHIN_MS_MIN,
        };
        (left_ms < notice_ms).then(|| {
            let verb = if left_ms < 0 {
                EXPIRED_AT
            } else {
                " expires at "
            };
            let time = jiff::Timestamp::from_millisecond(self.expires_ms).unwrap_or_default();
            let listener = &self.listener;
            let message = format!("the certificate of the listener {listener}{verb}{time:.3}");
            Problem::new(Code::CertificateExpiring, message).affecting("listener", [listener])
        })
    }
}

/// A setting that does not do what it seems to do. Only the node knows which settings its release
/// acts on, so it supplies the words.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IdleSetting {
    pub problem: String,
    pub cure: String,
}

/// The number of file descriptors that this process has open.
pub fn open_descriptors() -> Option<u64> {
    ottla_platform::process::open_descriptors()
}

/// The problem, if a node's limit on open files is low or nearly reached.
pub fn descriptor_problem(open: Option<u64>, limit: u64) -> Option<Problem> {
    let message = if limit < OPEN_FILES_MIN {
        format!("the node may open only {limit} files and connections")
    } else {
        let open = open.filter(|open| *open > limit / 5 * 4)?;
        format!("the node uses {open} of its {limit} file descriptors")
    };
    Some(Problem::new(Code::DescriptorsLow, message))
}

/// The problem, if the disk of a data directory is short of space.
pub fn space_problem(path: &str, free: u64, total: u64) -> Option<Problem> {
    (free < FREE_BYTES_MIN.min(total / 10)).then(|| {
        let message = format!("the disk of {path} has only {} MiB free", free >> 20);
        Problem::new(Code::DiskLow, message).affecting("directory", [path])
    })
}

/// The warning, if the system may empty this data directory. It is not a [`Problem`], because such
/// a place is right for a test cluster.
pub fn temporary_data_warning(path: &Path) -> Option<String> {
    // On macOS, /tmp and /var are links into /private, and each user's temporary directory is below
    // /var/folders.
    let root = ["/tmp", "/var/tmp", "/var/folders", "/dev/shm"]
        .into_iter()
        .find(|it| path.starts_with(it) || path.starts_with(format!("/private{it}")))?;
    Some(format!(
        "a data directory is below {root}, where the system may delete it at a reboot or when the \
         service stops: to keep the records, move it and change log.dirs"
    ))
}
