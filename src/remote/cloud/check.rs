//! Checks that a store works, and that it is the one that holds the cluster's directory.

use bytes::Bytes;
use futures_util::TryStreamExt;

use super::Cloud;
use crate::bucket::{Attempts, put_and_compare};
use crate::{Error, Result, Store};

/// The object that marks a cluster's directory. Only its existence counts, and its text is for people.
const OWNER: &str = "owner";

const PROBES: &str = "probes";

impl Cloud {
    /// Fails if a `file://` store would need more than its own directory to be created, which suggests a typo or a missing mount.
    pub fn check_parent(&self) -> Result<()> {
        match self
            .files
            .as_ref()
            .and_then(|it| it.parent())
            .filter(|it| !it.is_dir())
        {
            Some(parent) => Err(Error::Store(format!(
                "cannot use {}: {} is not a directory",
                self.url,
                parent.display()
            ))),
            None => Ok(()),
        }
    }

    /// Writes, reads, lists and deletes an object. A store may refuse the deletion, because a retention policy protects new objects.
    pub async fn probe(&self) -> Result<()> {
        let (mut attempts, mut names) = (Attempts::default(), Vec::new());
        while let Err(error) = self.probe_once(&mut names).await {
            attempts.failed(self, error).await?;
        }
        if self.uploads.are_versioned.get() {
            tracing::warn!(
                url = self.url,
                "the bucket is versioned, so sweeps free no space and erase nothing unless a lifecycle rule expires noncurrent versions"
            );
        }
        Ok(())
    }

    async fn probe_once(&self, names: &mut Vec<String>) -> Result<()> {
        let name = format!("{PROBES}/{:016x}", self.nonce());
        names.push(name.clone());
        put_and_compare(
            self,
            &name,
            &Bytes::from_static(b"ottla checks that it can use this store.\n"),
        )
        .await?;
        let is_listed = self
            .list(PROBES)
            .try_any(|it| std::future::ready(it.name == name))
            .await?;
        match self.delete(names.clone()).await {
            Err(error @ Error::Refused { .. }) => tracing::warn!(
                url = self.url,
                "{error}. Unless the bucket has a retention policy, allow this node to delete objects"
            ),
            deleted => deleted?,
        }
        is_listed.then_some(()).ok_or_else(|| {
            Error::Store(format!(
                "{} does not list an object that was just written",
                self.url
            ))
        })
    }

    /// Deletes what interrupted probes have left. A probe that is under way tries again.
    pub async fn remove_probes(&self) -> Result<()> {
        let names = self
            .list(PROBES)
            .try_filter_map(async |it| Ok(Some(it.name).filter(|name| name.starts_with(PROBES))));
        let names: Vec<_> = names.try_collect().await?;
        if names.is_empty() {
            Ok(())
        } else {
            self.delete(names).await
        }
    }

    /// Marks this prefix as the directory of a cluster.
    pub async fn mark(&self, cluster_id: &str) -> Result<()> {
        let text = format!(
            "This directory belongs to the ottla cluster {cluster_id}. `ottla cluster restore --list` shows its backups.\n"
        );
        put_and_compare(self, OWNER, &text.into()).await
    }

    /// Removes the mark of a directory that the cluster has not taken.
    pub async fn unmark(&self) -> Result<()> {
        self.delete(vec![OWNER.to_owned()]).await
    }

    /// Fails unless this node sees the mark. Otherwise it would upload records to a place where no other node finds them.
    pub async fn check_mark(&self) -> Result<()> {
        let mut attempts = Attempts::default();
        loop {
            match self.get(OWNER, &mut |_| true).await {
                result @ (Ok(()) | Err(Error::Missing(_))) => return result,
                Err(error) => attempts.failed(self, error).await?,
            }
        }
    }
}
