//! Checks that a store works, and that it is the one that holds the cluster's directory.

use bytes::Bytes;
use futures_util::TryStreamExt;

use super::Cloud;
use crate::bucket::{Attempts, put_and_compare};
use crate::store::{exists, tidy, touch};
use crate::{Error, Result, Store};

/// The object that marks a cluster's directory. Its text lets operators, and a recovered cluster,
/// tell the directories apart.
const OWNER: &str = "owner";

const PROBES: &str = "probes";

impl Cloud {
    /// Fails if the parent directory of a `file://` store does not exist, which suggests a typo or
    /// a missing mount.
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

    /// Writes, reads, lists and deletes an object. A store may refuse the deletion, because a
    /// retention policy protects new objects.
    pub async fn probe(&self) -> Result<()> {
        let mut attempts = Attempts::default();
        let mut names = Vec::new();
        while let Err(error) = self.probe_once(&mut names).await {
            attempts.failed(self, error).await?;
        }
        if self.is_versioned() {
            tracing::warn!(
                url = self.url,
                "the bucket is versioned, so sweeps free no space and erase nothing unless a lifecycle rule expires noncurrent versions"
            );
        }
        Ok(())
    }

    /// Whether the store gave the last upload a version, in which case a deletion only hides an
    /// object.
    pub fn is_versioned(&self) -> bool {
        self.uploads.are_versioned.get()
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

    /// Deletes the objects that interrupted probes left behind. A running probe that loses its
    /// object tries again.
    pub async fn remove_probes(&self) -> Result<()> {
        let names = self
            .list(PROBES)
            .try_filter_map(async |it| Ok(Some(it.name).filter(|name| name.starts_with(PROBES))));
        tidy(self, names.try_collect().await?).await
    }

    /// Keeps a new object in the store while `ask` runs, and passes the object's nonce to `ask`.
    /// Another broker finds the object only if it uses the same store.
    pub async fn with_token<T>(&self, ask: impl AsyncFnOnce(u64) -> T) -> Result<T> {
        let nonce = self.nonce();
        let name = format!("{PROBES}/{nonce:016x}");
        touch(self, &name).await?;
        let answer = ask(nonce).await;
        // A sweep may have deleted the object before the other brokers looked for it.
        if !exists(self, &name).await? {
            return Err(Error::Outdated);
        }
        drop(tidy(self, vec![name]).await);
        Ok(answer)
    }

    /// Whether this store has the object of another broker's [`Self::with_token`].
    pub async fn has_token(&self, nonce: u64) -> Result<bool> {
        exists(self, &format!("{PROBES}/{nonce:016x}")).await
    }

    /// The id of the cluster that has marked this prefix, if the mark states one.
    pub async fn owner(&self) -> Result<Option<String>> {
        let mut text = Vec::new();
        match self
            .get(OWNER, &mut |part| {
                text.extend(part);
                text.len() < 4096
            })
            .await
        {
            Err(Error::Missing(_)) => return Ok(None),
            read => read?,
        }
        let text = String::from_utf8_lossy(&text);
        Ok(text
            .split_once("ottla cluster ")
            .and_then(|(_, rest)| Some(rest.rsplit_once(". `")?.0.to_owned())))
    }

    /// Marks this prefix as the directory of a cluster.
    pub async fn mark(&self, cluster_id: &str) -> Result<()> {
        let text = format!(
            "This directory belongs to the ottla cluster {cluster_id}. `ottla cluster restore --list` shows its backups.\n"
        );
        put_and_compare(self, OWNER, &text.into()).await
    }

    /// Removes the mark from a directory that the cluster has marked but does not use.
    pub async fn unmark(&self) -> Result<()> {
        tidy(self, vec![OWNER.to_owned()]).await
    }

    /// Fails unless this node sees the mark. Otherwise it would upload records to a place where no
    /// other node finds them.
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
