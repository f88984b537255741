//! Erases mirror credentials from the quorum's files once no mirror uses them.
//!
//! The node searches the files at startup and whenever a mirror's definition is written, instead of
//! keeping a list of pending erasures. So it also finds credentials that were replaced while the
//! node was down, just before a crash, or under an older release.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use memchr::memmem;
use ottla_client::mirror::login::BEGINNINGS;
use ottla_raft::Raft;
use ottla_raft::fs::Fs;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::metadata::{MetadataImage, Publisher};

/// The minimum interval between two searches of the quorum's files for obsolete credentials.
const SEARCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const SEARCH_RETRY_DELAY: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub(super) struct ObsoleteSecretEraser {
    pub(super) disk: Arc<dyn Fs>,
    /// The quorum's directory.
    pub(super) dir: PathBuf,
    pub(super) metadata: Publisher,
}

impl ObsoleteSecretEraser {
    pub(super) async fn run(self, raft: Raft, mut mirror_writes: watch::Receiver<()>) {
        // Wait for the metadata, because without it all credentials would look obsolete.
        drop(raft.applied().wait_for(Option::is_some).await);
        mirror_writes.mark_changed();
        while mirror_writes.changed().await.is_ok() {
            sleep(SEARCH_INTERVAL_MIN).await;
            mirror_writes.mark_unchanged();
            let this = self.clone();
            let found = tokio::task::spawn_blocking(move || this.sweep_files()).await;
            match found.map_err(io::Error::other).flatten() {
                Ok(false) => {}
                Ok(true) => {
                    if raft.erase_history().await.is_err() {
                        return;
                    }
                    tracing::info!(
                        "removed the replaced credentials of mirrors from the quorum's files"
                    );
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot search {} for the replaced credentials of \
                        mirrors, and will try again", self.dir.display());
                    sleep(SEARCH_RETRY_DELAY).await;
                    mirror_writes.mark_changed();
                }
            }
        }
    }

    /// Runs `sweep_file` on the quorum's files.
    /// Returns whether a file that Raft still uses holds obsolete credentials.
    fn sweep_files(&self) -> io::Result<bool> {
        let mut is_found = false;
        for path in Raft::files(&*self.disk, &self.dir)? {
            match self.sweep_file(&path) {
                Ok(has_some) => is_found |= has_some,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) if is_repair_leftover(&path) => {
                    tracing::warn!(%error, "{} may hold the replaced credentials of a mirror: delete it", path.display());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(is_found)
    }

    /// Returns whether the file holds obsolete credentials that Raft must erase.
    ///
    /// A repair or recovery can leave behind `.aside` files, which Raft no longer uses. In such a
    /// file, this function zeroes the credentials itself and returns false. It does not delete the
    /// file, which may be the last trace of lost metadata.
    fn sweep_file(&self, path: &Path) -> io::Result<bool> {
        let file = self.disk.open_to_read(path)?;
        let mut bytes = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
        file.read_at(0, &mut bytes)?;
        let places = obsolete_secret_ranges(&bytes, &self.metadata.image());
        if places.is_empty() || !is_repair_leftover(path) {
            return Ok(!places.is_empty());
        }
        let file = self.disk.open(path)?;
        for place in places {
            file.write_at(place.start as u64, &vec![0; place.len()])?;
        }
        file.sync().map(|()| false)
    }
}

fn is_repair_leftover(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "aside")
}

/// Searches `bytes` for mirror credentials, and returns the byte ranges of those that no mirror
/// uses any more. Credentials are stored as JSON without control characters, so each range extends
/// to the next control character.
fn obsolete_secret_ranges(bytes: &[u8], image: &MetadataImage) -> Vec<Range<usize>> {
    let secrets = image.mirrors().iter().map(|(_, it)| it.secret.0.as_bytes());
    let current: Vec<_> = secrets.filter(|it| !it.is_empty()).collect();
    let starts = BEGINNINGS
        .iter()
        .flat_map(|it| memmem::find_iter(bytes, it));
    starts
        .filter(|start| !current.iter().any(|it| bytes[*start..].starts_with(it)))
        .map(|start| start..start + bytes[start..].iter().take_while(|it| **it >= b' ').count())
        .collect()
}
