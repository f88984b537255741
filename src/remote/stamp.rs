//! Detects that another history of the cluster has written to its directory (decision 0046). That
//! happens when the nodes' disks are copied, or restored from a snapshot.
//!
//! T5: a new stamp is written to the metadata and then to the store, before any upload, backup or
//! sweep is recorded. So if the metadata know the store's latest stamp, they come from disks that
//! had all the records whose uploads were recorded.

use futures_util::{StreamExt, TryStreamExt};
use ottla_metadata::feature::Feature;
use ottla_metadata::remote::{RemoteChange, Stamp};

use crate::bucket::Attempts;
use crate::store::{exists, tidy, touch};
use crate::{Bucket, Error, Quorum, Result};

const STAMPS: &str = "sweeps/stamps";

/// A store with a retention policy keeps many old stamps. Their names put the newest ones first, so
/// a short listing is enough.
const LISTED_MAX: usize = 100;

/// The most attempts that a broker makes while other brokers keep renewing the stamp first.
const RACES_MAX: u64 = 50;

fn name(stamp: Stamp) -> String {
    format!("{STAMPS}/{:020}-{:016x}", !stamp.number, stamp.nonce)
}

fn parse(name: &str) -> Option<Stamp> {
    let (number, nonce) = name
        .strip_prefix(STAMPS)?
        .strip_prefix('/')?
        .split_once('-')?;
    Some(Stamp {
        number: !number.parse::<u64>().ok()?,
        nonce: u64::from_str_radix(nonce, 16).ok()?,
    })
}

async fn listed(bucket: &Bucket, count_max: usize) -> Result<Vec<Stamp>> {
    let mut attempts = Attempts::default();
    loop {
        let stamps = bucket
            .store
            .list(STAMPS)
            .try_filter_map(async |it| Ok(parse(&it.name)));
        match stamps.take(count_max).try_collect().await {
            Ok(stamps) => return Ok(stamps),
            Err(error) => attempts.failed(&*bucket.store, error).await?,
        }
    }
}

fn recorded(quorum: &dyn Quorum) -> Option<Stamp> {
    quorum.image().remote().history().stamp
}

/// Fails with [`Error::OtherHistory`] unless the metadata know the latest stamp. Returns the
/// highest number so far.
async fn check(bucket: &Bucket, quorum: &dyn Quorum, stamps: &[Stamp]) -> Result<u64> {
    let is_unknown =
        |it: &Stamp| recorded(quorum).is_some_and(|own| it.number >= own.number && *it != own);
    for stamp in stamps.iter().filter(|it| is_unknown(it)) {
        quorum.catch_up().await?;
        if is_unknown(stamp) && exists(&*bucket.store, &name(*stamp)).await? {
            return Err(Error::OtherHistory);
        }
    }
    Ok(stamps
        .iter()
        .copied()
        .chain(recorded(quorum))
        .map(|it| it.number)
        .max()
        .unwrap_or(0))
}

/// Checks the stamps, and makes a new one. Below feature level 15, this does nothing.
pub async fn renew(bucket: &Bucket, quorum: &dyn Quorum) -> Result<()> {
    if !quorum.image().supports(Feature::Stamps) {
        return Ok(());
    }
    let store = &*bucket.store;
    for race in 1..=RACES_MAX {
        let base = recorded(quorum);
        let stamps = listed(bucket, LISTED_MAX).await?;
        let next = Stamp {
            number: check(bucket, quorum, &stamps).await?.saturating_add(1),
            nonce: store.nonce(),
        };
        match quorum.record(RemoteChange::Stamp { base, next }).await {
            Ok(()) => {
                touch(store, &name(next)).await?;
                drop(tidy(store, Vec::from_iter(base.map(name))).await);
                return Ok(());
            }
            Err(Error::Outdated) => {
                store
                    .pause(std::time::Duration::from_millis(
                        store.nonce() % (10 * race),
                    ))
                    .await;
            }
            Err(error) => return Err(error),
        }
    }
    Err(Error::Outdated)
}

/// Whether the store still has the recorded stamp. Another history deletes it when it makes its
/// own.
pub async fn is_in_place(bucket: &Bucket, quorum: &dyn Quorum) -> Result<bool> {
    match recorded(quorum) {
        Some(stamp) => exists(&*bucket.store, &name(stamp)).await,
        None => Ok(!quorum.image().supports(Feature::Stamps)),
    }
}

/// Checks all stamps, renews the stamp, and deletes the outdated ones. A failure of the store
/// during the renewal is ignored, because a full store must still be swept.
pub async fn before_sweep(bucket: &Bucket, quorum: &dyn Quorum) -> Result<()> {
    let stamps = listed(bucket, usize::MAX).await?;
    check(bucket, quorum, &stamps).await?;
    match renew(bucket, quorum).await {
        Ok(()) => tidy(&*bucket.store, stamps.into_iter().map(name).collect()).await,
        Err(Error::Store(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
