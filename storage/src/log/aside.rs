//! Manages `.aside` files, which preserve data that was removed from a log, such as a damaged
//! segment. They are normally deleted after one day.
//!
//! The broker never reads these files. They let an operator inspect or rescue the data.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::files::ignore_missing;
use crate::directory::{Directory, Fault};
use crate::fs::{File, OpenMode, write_all_at};
use crate::ids::Offset;
use crate::segment::{FileKind, SegmentDir};
use crate::time::WallMillis;

pub(crate) const SUFFIX: &str = "aside";
const FILE_RETENTION: Duration = Duration::from_hours(24);
const COPY_CHUNK_BYTES: usize = 1 << 20;
/// `copy_range_and_sync` syncs each time it has copied this many bytes. A single sync of a whole
/// segment could be mistaken for a hung disk.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;

pub(crate) fn file_name(base: Offset, now: WallMillis) -> String {
    format!(
        "{}.{}.{SUFFIX}",
        FileKind::Log.file_name(base),
        now.as_millis()
    )
}

fn file_path(home: &SegmentDir, base: Offset, now: WallMillis) -> PathBuf {
    home.dir.join(file_name(base, now))
}

/// Renames a segment's log file to an `.aside` name, if the file exists. The caller syncs the
/// directory.
pub(crate) fn rename_segment(
    home: &SegmentDir,
    base: Offset,
    now: WallMillis,
) -> Result<(), Fault> {
    let renamed = home
        .fs
        .rename(&home.path(base, FileKind::Log), &file_path(home, base, now));
    ignore_missing(renamed).map_err(Fault::from_io_error)
}

/// Copies `file` from byte `position` to its end into an `.aside` file, from which an operator can
/// rescue the records. `base` is the offset at which the copied records start.
pub(crate) fn copy_segment_tail(
    home: &SegmentDir,
    file: &dyn File,
    position: u64,
    base: Offset,
    now: WallMillis,
) -> Result<(), Fault> {
    let end = file.stat().map_err(Fault::from_io_error)?.len;
    if position < end {
        let path = file_path(home, base, now);
        let copy = home
            .fs
            .open(&path, OpenMode::Create)
            .map_err(Fault::from_io_error)?;
        copy_range_and_sync(file, position..end, &*copy).inspect_err(|_| {
            // The segment still has the records, and the next attempt may use another name.
            let _ = home.fs.remove(&path);
        })?;
    }
    Ok(())
}

/// Copies a byte range from one file to another, replacing the destination's contents. Syncs the
/// destination.
pub(crate) fn copy_range_and_sync(
    from: &dyn File,
    bytes: std::ops::Range<u64>,
    to: &dyn File,
) -> Result<(), Fault> {
    to.set_len(0).map_err(Fault::from_io_error)?;
    let mut chunk = vec![0; COPY_CHUNK_BYTES];
    let mut copied = 0;
    while bytes.start + copied < bytes.end {
        chunk.truncate(usize::try_from(bytes.end - bytes.start - copied).unwrap_or(usize::MAX));
        let count = from
            .read_at(&mut chunk, bytes.start + copied)
            .map_err(Fault::from_io_error)?;
        if count == 0 {
            break;
        }
        write_all_at(to, &chunk[..count], copied).map_err(Fault::from_io_error)?;
        copied += count as u64;
        if copied % SYNC_INTERVAL_BYTES == 0 {
            to.sync().map_err(Fault::Sync)?;
        }
    }
    to.sync().map_err(Fault::Sync)
}

/// Schedules the deletion of the `.aside` files in `names`. Each file is deleted one day after the
/// timestamp in its name.
pub(crate) fn schedule_deletion(directory: &Directory, home: &Arc<SegmentDir>, names: Vec<String>) {
    for name in names {
        let Some(since) = name
            .rsplit('.')
            .nth(1)
            .and_then(|millis| millis.parse().ok())
        else {
            continue;
        };
        let left = time_left(directory, WallMillis::from_millis(since));
        let home = Arc::clone(home);
        directory.run_after(left, move |_| {
            let path = home.dir.join(name);
            if let Err(error) = ignore_missing(home.fs.remove(&path)) {
                tracing::warn!(path = %path.display(), %error, "could not delete a file that was set aside");
            }
        });
    }
}

/// The time until something expires that was set aside at `since`.
pub(crate) fn time_left(directory: &Directory, since: WallMillis) -> Duration {
    let age = directory.clock.expiry().millis_since(since);
    FILE_RETENTION.saturating_sub(Duration::from_millis(age.try_into().unwrap_or(0)))
}
