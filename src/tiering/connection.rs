//! Opens the store, gives the cluster a directory in it, and keeps checking that this broker sees
//! that directory.
//!
//! B2: the directory's name is random, so two clusters never write to the same one, whatever their
//! settings and ids are.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_controller::command::RemoteError;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_metadata::remote::RemoteChange;
use ottla_remote::{Bucket, Cloud, Error, Limits, Result, Store};
use ottla_storage::fs::{self, Fs};
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::clock;

use super::judge::store::{Step, next_step};
use super::problems::Subject;
use super::{Agent, has_store, local_error, prefix, transfers};

/// The file in each data directory that records which store has passed the startup check.
pub const CHECKED: &str = "remote-store";

const FIRST_CHECK_WITHIN: Duration = Duration::from_mins(1);
const CHECK_EVERY: Duration = Duration::from_secs(15);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const OUTDATED_PAUSE: Duration = Duration::from_millis(50);

/// The cluster's directory in the store.
pub(super) struct Connection {
    pub(super) id: String,
    pub(super) cloud: Cloud,
    pub(super) bucket: Bucket,
    /// The total number of permits that were added to `bucket.uploads`.
    pub(super) upload_permits: Cell<usize>,
    /// The fingerprint of this broker's passphrase. It is computed on first use.
    pub(super) fingerprint: tokio::sync::OnceCell<Option<[u8; 32]>>,
}

/// Checks the configured store, if this node has never used it. A store that has worked before
/// must not keep a node from starting, so [`keep`] checks that one later.
///
/// A replaced disk has no record of the store either. The node then starts despite a failing store,
/// because the repair of its replicas must not wait for the store.
///
/// # Errors
/// The store is new to this node, which cannot write, read and list it.
pub fn check_new_url(
    config: &NodeConfig,
    disk: &dyn Fs,
    dirs: &[Arc<LogDir>],
    has_replaced_disk: impl FnOnce() -> bool,
) -> Result<()> {
    let Some(url) = config
        .remote
        .url
        .as_ref()
        .filter(|_| config.roles.is_broker)
    else {
        return Ok(());
    };
    let text = format!(
        "{url}\n{}\n",
        config.remote.endpoint.as_deref().unwrap_or_default()
    );
    let files = dirs.iter().map(|dir| dir.path().join(CHECKED));
    if files
        .clone()
        .any(|path| fs::read_all(disk, &path, 1 << 16).is_ok_and(|it| it == text.as_bytes()))
    {
        return Ok(());
    }
    let probe = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(local_error)?;
        let result = runtime.block_on(async {
            let cloud = Cloud::open(url, &config.remote, Rc::default())?;
            cloud.check_parent()?;
            tokio::time::timeout(FIRST_CHECK_WITHIN, cloud.probe())
                .await
                .map_err(|_| Error::Store(format!("{url} does not answer")))?
        });
        runtime.shutdown_background();
        result
    };
    // Probe on a separate thread, because a test may start a node from inside its own runtime.
    let probed = std::thread::scope(|scope| {
        std::thread::Builder::new()
            .spawn_scoped(scope, probe)
            .map_err(local_error)?
            .join()
            .map_err(|_| local_error("the check of the store panicked"))?
    });
    match probed {
        Err(error @ Error::Store(_)) if has_replaced_disk() => {
            tracing::warn!(
                "{error}. This node starts anyway, because its cluster knows it and only its disk is new"
            );
        }
        probed => probed?,
    }
    for path in files {
        // Without the file, the next start only checks again.
        let _ = fs::replace(disk, &path, text.as_bytes());
    }
    Ok(())
}

pub(super) async fn keep(agent: Rc<Agent>) {
    let mut candidate = None;
    let mut is_probed = false;
    loop {
        let result = if has_store(&agent.broker) {
            let mut checking = Box::pin(check(&agent, &mut candidate, &mut is_probed));
            if let Ok(result) = tokio::time::timeout(CHECK_EVERY, &mut checking).await {
                result
            } else {
                // Report the problem now, because the check can take minutes with all of its
                // retries.
                agent.problems.note::<()>(
                    Subject::Store,
                    String::new,
                    &Err(local_error("the object store does not answer")),
                );
                checking.await
            }
        } else {
            Ok(())
        };
        agent.problems.note(Subject::Store, String::new, &result);
        if result.is_ok() {
            agent.problems.note(
                Subject::Settings,
                String::new,
                &super::agreement::check(&agent).await,
            );
        }
        tokio::time::sleep(match result {
            Ok(()) => CHECK_EVERY,
            Err(Error::Outdated) => OUTDATED_PAUSE,
            Err(_) => RETRY_AFTER,
        })
        .await;
    }
}

async fn check(agent: &Agent, candidate: &mut Option<String>, is_probed: &mut bool) -> Result<()> {
    let image = agent.image();
    let config = &agent.broker.config.remote;
    if config.url.is_none() {
        return if image.remote().is_in_use() {
            agent.connection().map(drop)
        } else {
            Ok(())
        };
    }
    if !image.supports(Feature::Remote) {
        // A new cluster raises its feature level by itself, once all of its nodes have joined.
        return Err(error_after_startup(RemoteError::Level));
    }
    let store = image.remote().store().cloned().unwrap_or_default();
    match next_step(&store, image.supports(Feature::Stamps), *is_probed) {
        Step::Find => prefix::find(agent).await?,
        Step::Claim => {
            let id = candidate.get_or_insert_with(prefix::new_id).clone();
            prefix::claim(agent, id).await?;
        }
        Step::Attach(id) => prefix::attach(agent, id).await?,
        Step::Keep => {}
    }
    let connection = agent.connection()?;
    if let Some(unused) = candidate.take().filter(|it| *it != connection.id) {
        agent.open_root()?.below(&unused).unmark().await?;
    }
    let marked = connection.cloud.check_mark().await;
    if matches!(marked, Err(Error::Missing(_)))
        && agent.is_in_charge()
        && !image.remote().is_in_use()
        && image.remote().store().is_some_and(|it| !it.is_held)
    {
        agent
            .record(RemoteChange::Disown(connection.id.clone()))
            .await?;
        return Err(Error::Outdated);
    }
    marked.map_err(explained)?;
    Box::pin(agent.check_identity(&connection)).await?;
    if !*is_probed {
        connection.cloud.probe().await?;
        *is_probed = true;
        tracing::info!(
            url = connection.cloud.url(),
            "the object store can be written, read and listed"
        );
    }
    Ok(())
}

/// An error for `reason`. In the first seconds, while the other nodes may still be starting, it is
/// `Error::Outdated`, which is not reported as a problem.
pub(super) fn error_after_startup(reason: impl std::fmt::Display) -> Error {
    if clock::uptime() < CHECK_EVERY {
        Error::Outdated
    } else {
        local_error(reason)
    }
}

/// Ignores a failure of the store. Use it for a write that follows a successful read, where the
/// store may only be full.
pub(super) fn ignore_store_failure(result: Result<()>) -> Result<()> {
    match result {
        Err(Error::Store(_)) => Ok(()),
        result => result,
    }
}

fn explained(error: Error) -> Error {
    match error {
        Error::Missing(_) => local_error(format!(
            "{error}, so this is not the store that the cluster uses: give all brokers the same \
             remote.storage.url, and make sure that a file:// directory is mounted and shared \
             between them. If the store itself was lost, see docs/backup.md"
        )),
        error => error,
    }
}

impl Agent {
    /// The connection to the cluster's directory, as the metadata name it. This sends no request.
    pub(super) fn connection(&self) -> Result<Rc<Connection>> {
        let image = self.image();
        let config = &self.broker.config.remote;
        let url = config.url.as_ref().ok_or_else(|| {
            local_error("remote.storage.url is not set: set it on all brokers, and restart them")
        })?;
        let store = image
            .remote()
            .store()
            .and_then(|it| Some((it.id.as_ref()?, &it.origin)));
        let (id, origin) = store.ok_or_else(|| {
            local_error(
                "the cluster has no directory in the object store yet: see `ottla remote status`",
            )
        })?;
        if let Some(known) = self.connection.borrow().as_ref().filter(|it| it.id == *id) {
            return Ok(known.clone());
        }
        let open = |url: &str, config: &_| Cloud::open(url, config, self.traffic.clone());
        let cloud = open(url, config)?.below(id);
        let origin = match origin
            .as_ref()
            .filter(|_| image.remote().inherited_bytes() > 0)
        {
            Some(origin) => Some((
                Rc::new(open(
                    &config.source.locate(&origin.url),
                    &config.for_source(),
                )?) as Rc<dyn Store>,
                origin.first_own_generation,
            )),
            None => None,
        };
        let bucket = Bucket::new(Rc::new(cloud.clone()), origin, Limits::default());
        let settings = self.broker.live.borrow().remote;
        let uploads = settings.uploads;
        transfers::limit_bytes(&bucket, &settings);
        bucket.uploads.add_permits(uploads);
        cloud.limit_uploads(uploads);
        let connection = Rc::new(Connection {
            id: id.clone(),
            cloud,
            bucket,
            upload_permits: Cell::new(uploads),
            fingerprint: tokio::sync::OnceCell::new(),
        });
        self.connection.replace(Some(connection.clone()));

        Ok(connection)
    }

    /// An image with everything that the quorum had committed before this call.
    pub(super) async fn current_image(
        &self,
        connection: &Connection,
    ) -> Result<Arc<MetadataImage>> {
        self.record(RemoteChange::Claim {
            id: connection.id.clone(),
            now_ms: clock::wall().as_millis(),
        })
        .await?;
        Ok(self.image())
    }

    /// Like [`Self::confirm`], for work that uploads nothing. It tolerates a failure to write the
    /// proof's object, because a full store must still be read and swept.
    pub(super) async fn confirm_without_upload(&self, connection: &Connection) -> Result<()> {
        connection.cloud.check_mark().await.map_err(explained)?;
        ignore_store_failure(Box::pin(self.prove_shared(connection)).await)
    }

    /// Confirms that the objects uploaded over `connection` are where the other brokers will look
    /// for them.
    pub(super) async fn confirm(&self, connection: &Connection) -> Result<()> {
        connection.cloud.check_mark().await.map_err(explained)?;
        Box::pin(self.prove_shared(connection)).await?;
        (self.connection()?.id == connection.id)
            .then_some(())
            .ok_or(Error::Outdated)
    }
}
