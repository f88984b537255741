//! Creates and opens logs. This runs on the I/O thread, or in parallel on its helper threads.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use super::recover::recover_log;
use super::{
    Catalog, LogDir, LogStatus, OpenDone, SharedLogConfig, fail_open_request, names, rename,
};
use crate::directory::group::LogJob;
use crate::directory::queue::{Job, QueuedJob};
use crate::directory::{Directory, Fault, replace_file_atomically};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::{InitialState, LoadedLog, LogShared, PartitionLog, aside};
use crate::partition_metadata;
use crate::recovery::{self, LogContext, OpenError};

/// Opening one log is assumed to cost at most this many bytes of I/O. The I/O thread opens several
/// logs in parallel, and limits their total estimated cost, because flushes wait until all of them
/// are open.
const ESTIMATED_IO_BYTES_PER_OPEN_MAX: u64 = 2 << 20;

/// A loaded log: its location, its state in the journal, and the state read from its files.
type LoadedLogWithContext = (LogContext, LogState, LoadedLog);

impl LogDir {
    /// Opens an existing log. `done` runs on the I/O thread, or at once on the calling thread if
    /// the queue refuses the request.
    pub fn open(&self, key: LogKey, config: SharedLogConfig, done: OpenDone) {
        let catalog = Arc::clone(&self.catalog);
        let answer = OpenCallback::new(done);
        let job =
            answer.build_open_job(move |directory| open_log(directory, &catalog, key, &config));
        self.submit_open_job(QueuedJob::Alone(job), &answer);
    }

    /// Opens a log, and creates it first if it does not exist. The topic id is durable before
    /// `done` is called. The log's subdirectory is named after `topic`. A closed log that occupies
    /// this name, such as the log of a deleted topic, is renamed first.
    pub fn create(&self, key: LogKey, topic: &str, config: SharedLogConfig, done: OpenDone) {
        let catalog = Arc::clone(&self.catalog);
        let topic = Arc::<str>::from(topic);
        let answer = OpenCallback::new(done);
        let name = Arc::clone(&topic);
        let state = self.directory.journal.state(key);
        if state.as_ref().is_some_and(|state| state.topic != topic) {
            let job = answer.build_open_job(move |directory| {
                open_or_create_log(directory, &catalog, key, &name, &config)
            });
            return self.submit_open_job(QueuedJob::Alone(job), &answer);
        }
        let rest = answer.clone();
        let work = move |directory: &Arc<Directory>| -> Job {
            match load_or_create_without_renaming(directory, &catalog, key, &name, &config) {
                Ok(Some(loaded)) => {
                    rest.build_open_job(move |directory| finish_open(directory, &catalog, loaded))
                }
                Ok(None) => rest.build_open_job(move |directory| {
                    open_or_create_log(directory, &catalog, key, &name, &config)
                }),
                Err(error) => {
                    report_disk_or_resource_error(directory, &error);
                    Box::new(move |_| rest.complete(Err(error)))
                }
            }
        };
        let job = LogJob {
            key,
            topic,
            unsynced_bytes: state.map_or(0, |it| {
                if it.active_base > it.log_start {
                    ESTIMATED_IO_BYTES_PER_OPEN_MAX
                } else {
                    it.active_size.min(ESTIMATED_IO_BYTES_PER_OPEN_MAX)
                }
            }),
            work: Box::new(work),
        };
        self.submit_open_job(QueuedJob::OfLog(job), &answer);
    }

    fn submit_open_job(&self, job: QueuedJob, answer: &OpenCallback) {
        if let Err(full) = self.try_queue_job(job)
            && let Some(done) = answer.take()
        {
            fail_open_request(done, full);
        }
    }
}

/// The callback that receives the result of opening a log. Normally the queued job calls it. The
/// job's submitter keeps a clone, so that it can report an error if the queue refuses the job.
#[derive(Clone)]
struct OpenCallback(Arc<Mutex<Option<OpenDone>>>);

impl OpenCallback {
    fn new(done: OpenDone) -> Self {
        Self(Arc::new(Mutex::new(Some(done))))
    }

    fn take(&self) -> Option<OpenDone> {
        self.0.lock().take()
    }

    fn complete(&self, result: Result<PartitionLog, OpenError>) {
        if let Some(done) = self.take() {
            done(result);
        }
    }

    /// Builds a job that runs `work` and passes the result to this callback. In an offline
    /// directory, the job passes an error instead.
    fn build_open_job(
        &self,
        work: impl FnOnce(&Arc<Directory>) -> Result<PartitionLog, OpenError> + Send + 'static,
    ) -> Job {
        let answer = self.clone();
        Box::new(move |directory| {
            let result = match directory.failure() {
                Some(failure) => Err(OpenError::Offline(failure)),
                None => work(directory),
            };
            if let Err(error) = &result {
                report_disk_or_resource_error(directory, error);
            }
            answer.complete(result);
        })
    }
}

fn open_or_create_log(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    topic: &Arc<str>,
    config: &SharedLogConfig,
) -> Result<PartitionLog, OpenError> {
    let topic = &rename::topic_name_avoiding_case_clash(directory, key, topic)?;
    match directory.journal.state(key) {
        None => {
            rename::rename_log_occupying_dir_name(directory, catalog, key, topic)?;
            create_on_disk(directory, key, topic)?;
        }
        Some(state) if state.topic != *topic => {
            // The subdirectory must be renamed before the log is opened, but that is impossible
            // until the log's recovery has finished.
            if matches!(catalog.status(key), LogStatus::Unrecovered) {
                return Err(OpenError::Unrecovered);
            }
            rename::rename_dir_to_match_topic(directory, catalog, key, topic)?;
        }
        Some(_) => {}
    }
    open_log(directory, catalog, key, config)
}

/// Loads a log, and creates it first if it is new. Returns `None` if that may require renaming a
/// subdirectory, or if the data directory is offline. Because it renames nothing, this affects no
/// other log and may run in parallel with other logs' jobs.
fn load_or_create_without_renaming(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    topic: &Arc<str>,
    config: &SharedLogConfig,
) -> Result<Option<LoadedLogWithContext>, OpenError> {
    create_if_name_is_free(directory, key, topic)?;
    let has_name = directory
        .journal
        .state(key)
        .is_some_and(|state| state.topic == *topic);
    (has_name && !directory.is_offline())
        .then(|| load_if_closed(directory, catalog, key, config))
        .transpose()
}

/// Creates the log if it does not exist and its directory name is unused.
fn create_if_name_is_free(
    directory: &Arc<Directory>,
    key: LogKey,
    topic: &Arc<str>,
) -> Result<(), OpenError> {
    if directory.is_offline() || directory.journal.state(key).is_some() {
        return Ok(());
    }
    let name = names::log_dir_name(topic, key.partition);
    match directory.fs.list(&directory.path.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_on_disk(directory, key, topic)
        }
        _ => Ok(()),
    }
}

/// Reports an error to the directory if it concerns the disk or a resource limit. Damage to a
/// single log does not affect the directory.
pub(super) fn report_disk_or_resource_error(directory: &Directory, error: &OpenError) {
    match error {
        OpenError::DiskFull => directory.mark_disk_full(),
        OpenError::OutOfResources { source } => directory.warn_out_of_resources(source),
        OpenError::Io { source } => directory.take_offline(source.kind().into()),
        _ => {}
    }
}

/// Creates the directory of a new log. The journal record is written last, so that every log in the
/// journal exists on disk.
fn create_on_disk(
    directory: &Arc<Directory>,
    key: LogKey,
    topic: &Arc<str>,
) -> Result<(), OpenError> {
    // This data directory may have held an earlier log of the same partition. Make that log's
    // removal from the journal durable. Otherwise a crash could bring back its journal record, and
    // recovery would apply the old log end offset to the new log.
    directory.journal.sync_removals().map_err(Fault::Sync)?;
    let name = names::log_dir_name(topic, key.partition);
    let dir = directory.path.join(&name);
    directory
        .fs
        .create_dir(&dir)
        .map_err(Fault::from_io_error)?;
    match recovery::read_topic_id(&*directory.fs, &dir)? {
        Some(log) if log != key.log => {
            // The topic was deleted and recreated, and the old log's directory has not been renamed
            // yet.
            let owner = LogKey {
                log,
                partition: key.partition,
            };
            return Err(OpenError::DirectoryTaken { name, owner });
        }
        _ => {}
    }
    let text = partition_metadata::encode(key.log);
    replace_file_atomically(
        &*directory.fs,
        &dir.join(partition_metadata::FILE),
        text.as_bytes(),
    )?;
    directory
        .fs
        .sync_dir(&dir)
        .map_err(Fault::from_sync_dir_error)?;
    let state = LogState {
        topic: Arc::clone(topic),
        recovery_point: Offset::ZERO,
        log_end: Offset::ZERO,
        log_start: Offset::ZERO,
        high_watermark: Offset::ZERO,
        last_epoch: None,
        active_base: Offset::ZERO,
        active_size: 0,
        is_dirty: false,
    };
    directory
        .journal
        .put(key, state)
        .map_err(Fault::from_io_error)?;
    Ok(())
}

fn open_log(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: &SharedLogConfig,
) -> Result<PartitionLog, OpenError> {
    finish_open(
        directory,
        catalog,
        load_if_closed(directory, catalog, key, config)?,
    )
}

fn finish_open(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    loaded: LoadedLogWithContext,
) -> Result<PartitionLog, OpenError> {
    let key = loaded.0.key;
    let log = build_partition_log(directory, loaded)?;
    catalog.set_status(key, LogStatus::Open);
    Ok(log)
}

fn load_if_closed(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: &SharedLogConfig,
) -> Result<LoadedLogWithContext, OpenError> {
    directory.journal.state(key).ok_or(OpenError::Unknown)?;
    if catalog.is_being_removed(key) {
        return Err(OpenError::Leaving);
    }
    match catalog.status(key) {
        LogStatus::Closed => {}
        LogStatus::Open => return Err(OpenError::AlreadyOpen),
        LogStatus::Unrecovered => return Err(OpenError::Unrecovered),
        LogStatus::Offline(source) => return Err(OpenError::LogOffline { source }),
    }
    load_with_recovery(directory, catalog, key, config).inspect_err(|error| {
        if is_log_damage(error) {
            tracing::error!(%key, error = error as &dyn std::error::Error, "the log is offline, because it could not be opened");
        }
    })
}

/// Whether the error lies in the log's own files, so that a retry cannot help.
pub(super) fn is_log_damage(error: &OpenError) -> bool {
    matches!(
        error,
        OpenError::MissingDirectory { .. }
            | OpenError::WrongTopic { .. }
            | OpenError::NoMetadata
            | OpenError::DamagedMetadata(_)
            | OpenError::LostSynced { .. }
            | OpenError::Read(_)
    )
}

/// Loads a log. If its files are damaged or do not match the journal, recovers the log and tries
/// again.
fn load_with_recovery(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: &SharedLogConfig,
) -> Result<LoadedLogWithContext, OpenError> {
    let mut state = directory.journal.state(key).ok_or(OpenError::Unknown)?;
    // A closed log can still be marked dirty, for example if it was closed with an I/O retry
    // pending. Recover it as after a crash.
    if state.is_dirty {
        state = recover_log(directory, catalog, key, config, &[])?;
    }
    let name = names::log_dir_name(&state.topic, key.partition);
    let mut tried = BTreeSet::new();
    loop {
        // Build a new context for each attempt, so that it reads the checksums that recovery has
        // just written.
        let context = LogContext::new(directory, key, &name, Arc::clone(config));
        let error = match recovery::load(&context, &state) {
            Ok(Some(found)) => {
                // The files match the journal, so cancel any pending warning that this log has lost
                // records. Otherwise the log's next recovery scan would issue the warning, with the
                // wrong offset if the log has grown by then.
                directory.doubts.take_loss_warning(key);
                return Ok((context, state, found));
            }
            Ok(None) => OpenError::Io {
                source: io::ErrorKind::InvalidData.into(),
            },
            Err(error) if error.damaged_segment_base_offset().is_some() => error,
            Err(error) => return Err(error),
        };
        let suspect = error.damaged_segment_base_offset();
        if !tried.insert(suspect) {
            return Err(error);
        }
        tracing::warn!(%key, "a log is not as it was closed, because a segment has changed or is \
            corrupt; scanning it to recover the intact records");
        state = recover_log(directory, catalog, key, config, suspect.as_slice())?;
    }
}

pub(super) fn load_partition_log(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: &SharedLogConfig,
) -> Result<PartitionLog, OpenError> {
    build_partition_log(
        directory,
        load_with_recovery(directory, catalog, key, config)?,
    )
}

/// Builds the `PartitionLog` for a loaded log. This may write the cleaner checkpoint that all logs
/// share. So do not call it from `LogJob::work`, which may change only its own log's subdirectory.
fn build_partition_log(
    directory: &Arc<Directory>,
    loaded: LoadedLogWithContext,
) -> Result<PartitionLog, OpenError> {
    let (context, state, mut found) = loaded;
    let key = context.key;
    let config = &context.config;
    // The `.aside` files preserve damaged segments and truncated records. Keep them while the log
    // has missing offsets (holes), because they may hold the last copy of those records.
    if found.view().holes().next().is_none() {
        aside::schedule_deletion(
            directory,
            &context.home,
            std::mem::take(&mut found.set_aside),
        );
    }
    // A crash during a truncation can leave the cleaner's checkpoint above the log end. Correct it
    // now, before the log grows past it.
    directory
        .first_dirty_offsets
        .cap_offset_at(key, found.log_end);
    directory.first_dirty_offsets.write(directory)?;
    let opened = InitialState {
        view: found.view(),
        written_epochs: Arc::new(found.written_epochs.clone()),
        flushed: state.recovery_point.min(found.log_end),
        high_watermark: state.high_watermark,
        is_dirty: false,
        config: Arc::clone(config),
    };
    let shared = LogShared::new(
        key,
        state.topic,
        Arc::clone(&context.home),
        Arc::clone(directory),
        opened,
    );
    Ok(PartitionLog::new(
        Arc::new(shared),
        Arc::clone(config),
        found,
    ))
}
