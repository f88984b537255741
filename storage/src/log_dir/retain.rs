//! Retention of logs that nobody has opened: they expire as any others, and stay closed.
//!
//! - One log after the other, each in a job of its own, so that whoever needs the I/O thread waits for one at most.
//! - What was found of a closed log holds: it is looked at once, and again when its oldest segment is due or its settings
//!   have changed.
//! - The log start is durable in the journal before a file goes. A crash in between leaves files below it, which the next
//!   look finds.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::Mutex;

use super::{Catalog, Config, LogDir, LogStatus, names, open};
use crate::directory::{Directory, Fault};
use crate::fs::OpenMode;
use crate::holdup::{Holdup, Kind};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::files::{self, RemovedSegment};
use crate::log::{expires_at, postdated, removable, tell};
use crate::recovery::{self, OpenError, Site};
use crate::segment::FileKind;
use crate::time::WallMillis;
use crate::view::LogView;

/// Called if the log has something to lose that is not known to be committed: only its leader knows, once it is open.
pub type NeedsLeader = Box<dyn FnOnce() + Send>;

/// The closed logs that wait for a look.
#[derive(Debug, Default)]
pub(super) struct Waiting(Mutex<Line>);

#[derive(Default)]
struct Line {
    logs: BTreeMap<LogKey, (Config, NeedsLeader)>,
    /// A job is posted that takes the next one.
    is_moving: bool,
}

impl std::fmt::Debug for Line {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.logs.keys()).finish()
    }
}

/// What a look at a closed log has found.
#[derive(Clone, Debug)]
pub(super) struct Looked {
    /// The settings that it was looked at with.
    config: Config,
    /// With them there is nothing to take before.
    due: WallMillis,
}

impl Waiting {
    fn lock(&self) -> MutexGuard<'_, Line> {
        self.0.lock()
    }
}

impl LogDir {
    /// Takes from a closed log what the settings no longer keep. Returns at once; a log that is open, or waits for its scan,
    /// is left alone.
    pub fn retain(&self, key: LogKey, config: Config, needs_leader: NeedsLeader) {
        if !matches!(self.status(key), LogStatus::Closed)
            || self.retention_due(key, &config).is_some()
        {
            return;
        }
        let mut line = self.waiting.lock();
        line.logs.insert(key, (config, needs_leader));
        if !std::mem::replace(&mut line.is_moving, true) {
            drop(line);
            post(&self.directory, &self.catalog, &self.waiting);
        }
    }

    /// The future moment at which [`LogDir::retain`] will next take something from a closed log. `None` if the log is not closed,
    /// or needs a look with these settings.
    pub fn retention_due(&self, key: LogKey, config: &Config) -> Option<WallMillis> {
        if !matches!(self.status(key), LogStatus::Closed) {
            return None;
        }
        if self.directory.journal.state(key).is_none() {
            return Some(WallMillis::MAX);
        }
        let Looked { config: used, due } = self.catalog.looked(key)?;
        (used == *config && self.directory.clock.expiry() < due).then_some(due)
    }

    /// When a closed compacted log with one segment becomes idle, and has to be opened for the cleaner. `None` if its file does not say.
    pub fn idle_at(&self, key: LogKey, config: &Config) -> Option<WallMillis> {
        let state = self.directory.journal.state(key)?;
        let home = self
            .directory
            .path
            .join(names::log_dir_name(&state.topic, key.partition));
        let path = home.join(FileKind::Log.name(state.active_base));
        let file = self.directory.fs.open(&path, OpenMode::Read).ok()?;
        Some(config.idle_at(file.stat().ok()?.modified))
    }
}

fn post(directory: &Directory, catalog: &Arc<Catalog>, waiting: &Arc<Waiting>) {
    let (catalog, waiting) = (Arc::clone(catalog), Arc::clone(waiting));
    directory.queue.post(Box::new(move |directory| {
        let mut line = waiting.lock();
        let is_ending = directory.is_offline() || directory.queue.is_closed();
        let next = line.logs.pop_first().filter(|_| !is_ending);
        let Some((key, (config, needs_leader))) = next else {
            *line = Line::default();
            return;
        };
        drop(line);
        look(directory, &catalog, (key, config), needs_leader);
        post(directory, &catalog, &waiting);
    }));
}

fn look(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    (key, config): (LogKey, Config),
    needs_leader: NeedsLeader,
) {
    // Somebody may have opened it or taken it away since.
    let state = directory.journal.state(key);
    let is_closed = matches!(catalog.status(key), LogStatus::Closed) && !catalog.is_leaving(key);
    let Some(state) = state.filter(|_| is_closed) else {
        return;
    };
    match retain(directory, key, &state, &config) {
        Ok(Some(due)) => catalog.set_looked(key, Looked { config, due }),
        Ok(None) => needs_leader(),
        Err(error) => {
            tracing::warn!(%key, error = &error as &dyn std::error::Error, "could not apply retention to a closed log");
            open::draw_consequence(directory, &error);
            if open::is_about_the_log(&error) {
                let due = WallMillis::MAX;
                catalog.set_looked(key, Looked { config, due });
            }
        }
    }
}

/// Takes what is due, and says when more will be. `None`: the log has to be opened first.
fn retain(
    directory: &Arc<Directory>,
    key: LogKey,
    state: &LogState,
    config: &Config,
) -> Result<Option<WallMillis>, OpenError> {
    let name = names::log_dir_name(&state.topic, key.partition);
    let site = Site::new(directory, key, &name, Arc::clone(config));
    let found = match recovery::load_segments(&site, state) {
        Ok(Some(found)) => found,
        Err(error) if error.damaged_segment().is_none() => return Err(error),
        // Opening the log recovers or salvages it.
        _ => return Ok(None),
    };
    let view = found.view();
    let reasons = removable(
        &config.retention,
        &view,
        directory.clock.expiry(),
        state.log_end,
    );
    let count = reasons.len();
    if count > 0 {
        let shortened = without(state, &view, count);
        if shortened.log_start > state.high_watermark {
            return Ok(None);
        }
        let removed = view.segments.iter().take(count);
        let removed: Vec<_> = removed.map(|segment| RemovedSegment::of(segment)).collect();
        let (active_base, log_start) = (shortened.active_base, shortened.log_start);
        directory
            .journal
            .put(key, shortened)
            .map_err(Fault::of_call)?;
        directory.journal.sync().map_err(Fault::Sync)?;
        recovery::epochs::note_start(&site.home, log_start)?;
        files::keep_end(&site.home, view.segments.len() - count, active_base)?;
        files::rename_all(&site.home, &removed)?;
        let delay = config.retention.file_delete_delay;
        files::remove_later(directory, &site.home, removed, delay);
        tell(&site.home, &view, &reasons);
    }
    let postdated = postdated(&config.retention, &view, count, directory.clock.wall());
    let holdup = postdated.map(Holdup::RetentionTimestamp);
    directory
        .holdups
        .update(key, Kind::RetentionTimestamp, |_| holdup);
    let due = expires_at(&config.retention, &view, count)?;
    Ok(Some(due.unwrap_or(WallMillis::MAX)))
}

/// The log without its first segments; without any, it is empty and goes on where it ended.
fn without(state: &LogState, view: &LogView, count: usize) -> LogState {
    let first = view.segments.get(count).map(|first| first.base());
    let mut state = state.clone();
    if first.is_none() {
        state.active_base = state.log_end;
        state.active_size = 0;
    }
    let start: Offset = first.unwrap_or(state.log_end);
    state.log_start = state.log_start.max(start);
    state
}
