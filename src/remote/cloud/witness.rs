//! Detects that another history of the cluster sweeps the same directory. That happens when a
//! node's disks are copied, or restored from a snapshot.
//!
//! Each sweep writes a *witness*, an empty object that is named after the sweep. Only one of the
//! two histories can have the latest witness in its metadata.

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
    /// Lists the witnesses that sweeps have written.
    pub async fn witnesses(&self) -> Result<Vec<String>> {
        let names = self
            .list(WITNESSES)
            .try_filter_map(async |it| Ok(generation_of(&it.name).map(|_| it.name)));
        names.try_collect().await
    }

    /// The highest generation among the witnesses, or 0.
    pub async fn swept_generation(&self) -> Result<u64> {
        Ok(self
            .witnesses()
            .await?
            .iter()
            .filter_map(|it| generation_of(it))
            .max()
            .unwrap_or(0))
    }

    /// Fails if one of `witnesses` is from a sweep that the metadata do not know. `store` must come
    /// from an image that was current after the witnesses were listed.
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

    /// Writes a witness that no history knows, so that the sweeps of all histories fail. Only a
    /// quorum recovery raises the generation beyond that witness.
    pub async fn stop_other_sweeps(&self, store: &RemoteStore) -> Result<()> {
        touch(self, &name(store.generation + GENERATION_MARGIN / 2, store)).await
    }

    /// Writes the witness of the latest sweep in `store`, and deletes the `earlier` witnesses.
    pub async fn replace_witnesses(&self, earlier: Vec<String>, store: &RemoteStore) -> Result<()> {
        match touch(self, &name(store.generation, store)).await {
            Ok(()) => tidy(self, earlier).await,
            // A store that is full must still be swept.
            Err(_) => Ok(()),
        }
    }
}
