//! Finds out which backups need a lost object, without reading any records.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::{StreamExt, stream};
use ottla_metadata::remote::{ObjectRef, RemoteLog};

use crate::backup::{Backup, LogBackup};
use crate::mend::Sizes;
use crate::name::{Directory, Kind};
use crate::{Bucket, Error, Result};

const LOGS_AT_ONCE: usize = 8;

/// The most listed objects and intact logs that are cached in memory.
const REMEMBERED_MAX: usize = 500_000;

/// Checks backups against the store's listings.
///
/// Backups share most of their objects, so an inspection caches listings and results. It must
/// therefore not be used for a backup that was made after its first check.
pub struct Inspection<'a> {
    bucket: &'a Bucket,
    /// The nonces of the objects that a verification has found damaged.
    damaged: &'a BTreeSet<u64>,
    cache: RefCell<InspectionCache>,
}

#[derive(Default)]
struct InspectionCache {
    listings: BTreeMap<Directory, Rc<Sizes>>,
    /// The logs that have all their objects, each as its manifest's nonce and its start offset.
    intact: BTreeSet<(u64, i64)>,
    count: usize,
}

impl InspectionCache {
    fn make_room(&mut self, count: usize) {
        if self.count > REMEMBERED_MAX {
            *self = Self::default();
        }
        self.count += count;
    }
}

impl<'a> Inspection<'a> {
    pub fn new(bucket: &'a Bucket, damaged: &'a BTreeSet<u64>) -> Self {
        Self {
            bucket,
            damaged,
            cache: RefCell::default(),
        }
    }

    /// The name of the first lost object that the backup needs in the wanted directories.
    pub async fn first_loss(
        &self,
        backup: &Backup,
        is_wanted: &dyn Fn(Directory) -> bool,
    ) -> Result<Option<String>> {
        let logs = backup.logs.iter().flat_map(LogBackup::logs);
        let mut checks = stream::iter(logs.filter(|it| is_wanted(it.0)))
            .map(async |(directory, log)| self.check(directory, &log).await)
            .buffered(LOGS_AT_ONCE);
        while let Some(checked) = checks.next().await {
            match checked {
                Ok(()) => {}
                Err(Error::Missing(name) | Error::Damaged(name)) => return Ok(Some(name)),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn check(&self, directory: Directory, log: &RemoteLog) -> Result<()> {
        let Some(manifest) = log.manifest else {
            return Ok(());
        };
        let key = (manifest.nonce, log.start);
        if self.cache.borrow().intact.contains(&key) {
            return Ok(());
        }
        let sizes = self.listing(directory).await?;
        let check = |objects: &[(Kind, ObjectRef)]| {
            let lost = objects
                .iter()
                .find(|(_, it)| self.damaged.contains(&it.nonce) || self.bucket.lacks(&sizes, it));
            lost.map_or(Ok(()), |(kind, it)| {
                Err(Error::Missing(directory.name(*kind, it).to_string()))
            })
        };
        // Look up the manifest and the pages in the listing before reading them, because the
        // download of a missing object is retried for seconds.
        check(&[(Kind::Manifest, manifest)])?;
        check(&self.bucket.pages(directory, log).await?)?;
        check(&self.bucket.references(directory, log).await?)?;
        let mut cache = self.cache.borrow_mut();
        cache.make_room(1);
        cache.intact.insert(key);
        Ok(())
    }

    async fn listing(&self, directory: Directory) -> Result<Rc<Sizes>> {
        if let Some(known) = self.cache.borrow().listings.get(&directory) {
            return Ok(known.clone());
        }
        let sizes = Rc::new(self.bucket.sizes(directory).await?);
        let mut cache = self.cache.borrow_mut();
        cache.make_room(1 + sizes.len());
        cache.listings.insert(directory, sizes.clone());
        Ok(sizes)
    }
}
