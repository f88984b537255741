//! Notices that another history sweeps the same directory. That happens when a node's disks are copied, or put back to a snapshot.
//!
//! Each sweep leaves an empty object that is named after it. The two histories cannot both have the latest one.

use futures_util::TryStreamExt;
use ottla_metadata::remote::{GENERATION_MARGIN, RemoteStore};

use super::Cloud;
use crate::store::{exists, tidy, touch};
use crate::{Error, Result, Store};

const WITNESSES: &str = "sweeps";

fn name(generation: u64, store: &RemoteStore) -> String {
    format!("{WITNESSES}/{generation}-{}", store.swept_at_ms)
}

fn generation_of(name: &str) -> Option<u64> {
    name.split_once('/')?.1.split_once('-')?.0.parse().ok()
}

impl Cloud {
    /// The objects that sweeps have left.
    pub async fn witnesses(&self) -> Result<Vec<String>> {
        let names = self
            .list(WITNESSES)
            .try_filter_map(async |it| Ok(generation_of(&it.name).map(|_| it.name)));
        names.try_collect().await
    }

    /// The highest generation that a sweep has left.
    pub async fn swept_generation(&self) -> Result<u64> {
        Ok(self
            .witnesses()
            .await?
            .iter()
            .filter_map(|it| generation_of(it))
            .max()
            .unwrap_or(0))
    }

    /// Fails if one of them is from a sweep that the metadata do not know. `store` must have been current after the listing.
    pub async fn check_witnesses(&self, witnesses: &[String], store: &RemoteStore) -> Result<()> {
        let own = name(store.generation, store);
        for other in witnesses
            .iter()
            .filter(|it| generation_of(it) >= Some(store.generation) && **it != own)
        {
            if !exists(self, other).await? {
                continue;
            }
            self.stop_other_sweeps(store).await?;
            return Err(Error::Local(format!(
                "{0}/{WITNESSES} shows a sweep that this cluster has not made. If a copy of the \
                 cluster uses that directory, stop the copy and delete {0}/{WITNESSES}. If the \
                 disks were put back to an older state, run `ottla quorum recover`",
                self.url
            )));
        }
        Ok(())
    }

    /// Leaves an object that no history knows. Only a recovery of the quorum jumps further.
    pub async fn stop_other_sweeps(&self, store: &RemoteStore) -> Result<()> {
        touch(self, &name(store.generation + GENERATION_MARGIN / 2, store)).await
    }

    /// Replaces the earlier objects with the one of the sweep that `store` shows.
    pub async fn replace_witnesses(&self, earlier: Vec<String>, store: &RemoteStore) -> Result<()> {
        match touch(self, &name(store.generation, store)).await {
            Ok(()) => tidy(self, earlier).await,
            // A store that is full must still be swept.
            Err(_) => Ok(()),
        }
    }
}
