//! Stores the findings that a broker could not make again after a restart
//! (docs/formats/findings.md).
//!
//! Each data directory has a copy, and a start joins all copies. An outdated finding does no harm,
//! because its owner checks it again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;
use ottla_storage::fs::{self, StdFs};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::Broker;

const VERSION: u32 = 1;
const BYTES_MAX: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
struct Content<T> {
    version: u32,
    findings: T,
}

/// One file of findings.
pub struct FindingsFile<T> {
    broker: Arc<Broker>,
    name: &'static str,
    /// What the disks hold.
    pub saved: BTreeMap<String, T>,
    is_failing: bool,
}

impl<T: PartialEq + Serialize + DeserializeOwned + Send + 'static> FindingsFile<T> {
    pub async fn load(broker: &Arc<Broker>, name: &'static str) -> Self {
        let paths = paths(broker, name);
        let read_all = move || {
            let copies = paths.iter().filter_map(|path| match read(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::error!(target: "ottla::findings", path = %path.display(), %error,
                        "cannot read the stored problems, so they are no longer reported");
                    None
                }
                copy => copy.ok(),
            });
            copies.flatten().collect_tree()
        };
        Self {
            broker: broker.clone(),
            name,
            saved: spawn_blocking(read_all).await.unwrap_or_default(),
            is_failing: false,
        }
    }

    /// Writes the findings if they have changed. Call it at intervals, so that it tries again after
    /// a failure or an upgrade.
    pub async fn save(&mut self, findings: BTreeMap<String, T>) {
        if findings == self.saved || !self.broker.metadata.load().supports(Feature::Findings) {
            return;
        }
        let content = Content {
            version: VERSION,
            findings: &findings,
        };
        let bytes = serde_json::to_vec(&content).unwrap_or_default();
        let paths = paths(&self.broker, self.name);
        let write_all = move || {
            paths
                .iter()
                .filter(|it| fs::replace(&StdFs, it, &bytes).is_ok())
                .count()
        };
        if spawn_blocking(write_all)
            .await
            .is_ok_and(|copies| copies > 0)
        {
            (self.saved, self.is_failing) = (findings, false);
        } else if !std::mem::replace(&mut self.is_failing, true) {
            tracing::warn!(
                target: "ottla::findings",
                file = self.name,
                "no data directory can store the problems, so a restart would forget them"
            );
        }
    }
}

fn paths(broker: &Broker, name: &str) -> Vec<PathBuf> {
    let all = broker.replicas.directories().iter();
    all.filter(|dir| broker.replicas.answers(dir))
        .map(|dir| dir.path().join(name))
        .collect()
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<BTreeMap<String, T>> {
    let content: Content<_> = serde_json::from_slice(&fs::read_all(&StdFs, path, BYTES_MAX)?)?;
    (content.version == VERSION)
        .then_some(content.findings)
        .ok_or_else(|| io::Error::other("a newer release has written the file"))
}
