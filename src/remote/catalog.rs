//! Lists the backups in the store, and determines which of them have expired (decision 0046).
//!
//! B3: a backup counts whether or not the metadata record it, and it expires only when all brokers
//! agree that it has expired.

mod judge;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use ottla_metadata::MetadataImage;
use ottla_metadata::remote::{BackupRef, RemoteChange};
use serde::{Deserialize, Serialize};

use crate::backup::Backup;
use crate::name::{Directory, Kind, Name};
use crate::store::{exists, touch};
use crate::{Bucket, Error, Quorum, Result};

const PINS: &str = "pins";

/// Sweeps wait while the brokers' clocks differ by more than this many milliseconds.
const SKEW_MAX: u64 = 60_000;

/// One backup.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// The backup's moment, in milliseconds since the Unix epoch.
    pub id: i64,
    pub generation: u64,
    pub is_partial: bool,
    /// The backup's record in the metadata. `None` for a partial backup, and for a backup from a
    /// history that was lost in a quorum recovery.
    pub recorded: Option<BackupRef>,
    /// The listed objects and their sizes. Each attempt to upload the backup may have left one.
    pub(crate) objects: Vec<(Name, u64)>,
}

impl Entry {
    /// Returns the backup, and the object from which it was read.
    pub async fn read(&self, bucket: &Bucket) -> Result<(Backup, Name)> {
        if let Some(recorded) = &self.recorded {
            return Ok((
                bucket.backup(recorded).await?,
                Directory::Backups.name(Kind::Backup, &recorded.object),
            ));
        }
        let mut failure = Error::Missing(format!("of backup {}", self.id));
        for (name, _) in &self.objects {
            match bucket.listed_backup(name).await {
                Ok(backup) => return Ok((backup, *name)),
                Err(Error::Missing(_)) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// The backups that the store lists or the metadata record, oldest first.
pub async fn entries(bucket: &Bucket, image: &MetadataImage) -> Result<Vec<Entry>> {
    let mut all: BTreeMap<i64, Entry> = BTreeMap::new();
    for backup in image.remote().backups() {
        let id = backup.object.number;
        let generation = backup.object.generation;
        all.insert(
            id,
            Entry {
                id,
                generation,
                recorded: Some(*backup),
                ..Entry::default()
            },
        );
    }
    let mut listing = bucket.store.list(&Directory::Backups.to_string());
    while let Some(listed) = listing.try_next().await? {
        if let Some(name) =
            Name::parse(&listed.name).filter(|it| matches!(it.kind, Kind::Backup | Kind::Partial))
        {
            let new = || Entry {
                id: name.number,
                generation: name.generation,
                is_partial: name.kind == Kind::Partial,
                ..Entry::default()
            };
            all.entry(name.number)
                .or_insert_with(new)
                .objects
                .push((name, listed.size));
        }
    }
    let mut all: Vec<_> = all.into_values().collect();
    // Sort by generation, because a moment depends on a clock that may have been wrong.
    all.sort_by_key(|it| it.generation);
    Ok(all)
}

/// Pins or unpins a backup. The pin is an object in the store, so it survives a loss of the
/// metadata.
pub async fn set_pin(bucket: &Bucket, id: i64, is_pinned: bool) -> Result<()> {
    let name = format!("{PINS}/{id}");
    if is_pinned {
        touch(&*bucket.store, &name).await
    } else {
        bucket.store.delete(vec![name]).await
    }
}

/// The ids of the pinned backups.
pub async fn pins(bucket: &Bucket) -> Result<BTreeSet<i64>> {
    let id = |name: &str| name.split_once('/')?.1.parse::<i64>().ok();
    bucket
        .store
        .list(PINS)
        .try_filter_map(async |it| Ok(id(&it.name)))
        .try_collect()
        .await
}

/// One broker's view of the expiry of backups, based on its clock and its settings.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// The broker's time, or `None` if it does not trust its clock.
    pub now_ms: Option<i64>,
    /// `backup.retention.ms`.
    pub setting_ms: Option<u64>,
    /// Backups whose moments are before this time have expired.
    pub from_ms: i64,
    /// `backup.enable`.
    pub keeps_newest: bool,
}

impl Retention {
    /// Combines the answers of all live brokers. If they disagree, returns the reason why sweeps
    /// must wait.
    pub fn agreed(all: &[Self]) -> Result<Self, &'static str> {
        let mut agreed = *all.first().ok_or("no broker is live")?;
        for other in all {
            if agreed
                .now_ms
                .zip(other.now_ms)
                .is_none_or(|(one, other)| one.abs_diff(other) > SKEW_MAX)
            {
                return Err("the clock of a broker is wrong or not confirmed");
            }
            if agreed.setting_ms != other.setting_ms {
                return Err("the brokers differ in backup.retention.ms");
            }
            agreed.from_ms = agreed.from_ms.min(other.from_ms);
            agreed.keeps_newest |= other.keeps_newest;
        }
        Ok(agreed)
    }
}

/// The backups that are older than their retention.
#[derive(Debug, Default)]
pub struct Expiry {
    pub expired: BTreeSet<i64>,
    /// The backups that are kept despite their age, each with the reason.
    pub spared: BTreeMap<i64, &'static str>,
}

impl Expiry {
    pub async fn of(bucket: &Bucket, image: &MetadataImage, retention: &Retention) -> Result<Self> {
        let restoring: Vec<_> = image
            .restoring_topics()
            .map(|(_, it)| it.complete_at)
            .collect();
        let mut expiry = judge::expiry(&entries(bucket, image).await?, retention, &restoring);
        // Each pin is looked up by its name, because a listing may be out of date.
        for id in expiry.expired.clone() {
            if exists(&*bucket.store, &format!("{PINS}/{id}")).await? {
                expiry.expired.remove(&id);
                expiry.spared.insert(id, "it is pinned");
            }
        }
        Ok(expiry)
    }

    /// Removes the expired backups from the metadata, so that no further backup builds on them.
    pub async fn record(&self, quorum: &dyn Quorum) -> Result<()> {
        let image = quorum.image();
        for id in image
            .remote()
            .backups()
            .map(|it| it.object.number)
            .filter(|id| self.expired.contains(id))
        {
            quorum.record(RemoteChange::DropBackup(id)).await?;
        }
        Ok(())
    }
}
