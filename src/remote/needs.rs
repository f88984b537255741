//! Works out which objects the backups and the tiered partitions need. Sweeps keep these, and
//! verifications read them.

use std::collections::BTreeMap;

use ottla_metadata::MetadataImage;
use ottla_metadata::remote::{ObjectRef, RemoteLog};

use crate::backup::{Backup, LogBackup};
use crate::catalog::Entry;
use crate::name::{Directory, Kind};
use crate::{Bucket, Result};

/// The objects of one directory, by their nonces.
pub(crate) type Objects = BTreeMap<u64, (Kind, ObjectRef)>;

#[derive(Default)]
pub(crate) struct Needs(pub(crate) BTreeMap<Directory, DirectoryNeeds>);

/// The remote logs in one directory.
#[derive(Default)]
pub(crate) struct DirectoryNeeds {
    pub(crate) manifests: Objects,
    /// A subset of the recorded logs that references all the chunks and pages of the recorded logs.
    chain: Vec<RemoteLog>,
    /// The logs of backups that are not recorded. They may have other chunks than recorded logs of
    /// the same lineage.
    others: Vec<RemoteLog>,
}

impl Needs {
    /// Adds a backup. Recorded backups must be added oldest first.
    pub(crate) fn add_backup(&mut self, entry: &Entry, backup: &Backup) {
        for (directory, log) in backup.logs.iter().flat_map(LogBackup::logs) {
            self.0
                .entry(directory)
                .or_default()
                .add(log, entry.recorded.is_some());
        }
    }

    pub(crate) fn add_remote_logs(&mut self, image: &MetadataImage) {
        for ((topic, partition), log) in image.remote().logs() {
            self.0
                .entry(Directory::Tier(topic, partition))
                .or_default()
                .add(*log, true);
        }
    }
}

impl DirectoryNeeds {
    /// Adds a log. A recorded log is dropped from `chain` if its predecessor and its successor
    /// cover all of its offsets in the same lineage. The cost of a sweep therefore hardly depends
    /// on the number of backups.
    fn add(&mut self, log: RemoteLog, is_recorded: bool) {
        let Some(manifest) = log.manifest else { return };
        self.manifests
            .insert(manifest.nonce, (Kind::Manifest, manifest));
        if !is_recorded {
            self.others.pop_if(|it| *it == log);
            return self.others.push(log);
        }
        if let [.., first, middle] = self.chain.as_slice()
            && [first.lineage, middle.lineage] == [log.lineage; 2]
            && [
                first.start,
                middle.start,
                log.start,
                first.end,
                middle.end,
                log.end,
            ]
            .is_sorted()
        {
            self.chain.pop();
        }
        self.chain.push(log);
    }

    pub(crate) fn logs(&self) -> impl Iterator<Item = &RemoteLog> {
        self.chain.iter().chain(&self.others)
    }

    /// The objects that the logs need. If a manifest or a page is lost, returns that error together
    /// with the objects of the other logs.
    pub(crate) async fn objects(
        &self,
        bucket: &Bucket,
        directory: Directory,
    ) -> (Objects, Result<()>) {
        let mut all = self.manifests.clone();
        let mut result = Ok(());
        for log in self.logs() {
            match bucket.references(directory, log).await {
                Ok(objects) => all.extend(objects.into_iter().map(|it| (it.1.nonce, it))),
                Err(error) if error.is_loss() => result = Err(error),
                Err(error) => return (all, Err(error)),
            }
        }
        (all, result)
    }
}
