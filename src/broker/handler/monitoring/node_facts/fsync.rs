//! A probe that measures how long it takes to fsync a small file in a data directory.
//!
//! - A probe reports the fastest of up to `FSYNCS_PER_PROBE_MAX` syncs, so a disk that is only busy
//!   for a moment does not look slow.
//! - One probe runs at a time, on a thread of its own. A hanging disk therefore blocks only one
//!   thread, however many requests arrive.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::thread;
use std::time::Duration;

use ottla_telemetry::clock;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// The name of the temporary file on which the fsync time is measured. The file is unlinked as soon
/// as it is open.
const PROBE_FILE_NAME: &str = ".fsync-probe";
const FSYNCS_PER_PROBE_MAX: usize = 10;
/// A probe starts no further sync once it has run for this long.
const PROBE_TIME_BUDGET: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

static PROBE_PERMIT: Semaphore = Semaphore::const_new(1);

pub(super) async fn measure_sync_time(directory: &Path) -> Result<Duration, String> {
    let Ok(Ok(turn)) = timeout(PROBE_TIMEOUT, PROBE_PERMIT.acquire()).await else {
        return Err("an earlier measurement has not finished".to_owned());
    };
    let path = directory.join(PROBE_FILE_NAME);
    let (sender, receiver) = oneshot::channel();
    let probe = move || {
        let _ = sender.send(measure_fastest_fsync(&path));
        drop(turn);
    };
    let thread = thread::Builder::new().name("fsync-probe".to_owned());
    thread.spawn(probe).map_err(|error| error.to_string())?;
    match timeout(PROBE_TIMEOUT, receiver).await {
        Ok(Ok(timed)) => timed.map_err(|error| error.to_string()),
        Ok(Err(error)) => Err(error.to_string()),
        // The probe has not finished, so report the timeout as the sync time.
        Err(_) => Ok(PROBE_TIMEOUT),
    }
}

fn measure_fastest_fsync(path: &Path) -> io::Result<Duration> {
    let mut file = File::create(path)?;
    fs::remove_file(path)?;
    let began = clock::uptime();
    let mut fastest = Duration::MAX;
    for _ in 0..FSYNCS_PER_PROBE_MAX {
        file.write_all(&[1; 4096])?;
        let before = clock::uptime();
        ottla_platform::file::sync_data(&file)?;
        let after = clock::uptime();
        fastest = fastest.min(after.saturating_sub(before));
        if after.saturating_sub(began) > PROBE_TIME_BUDGET {
            break;
        }
    }
    Ok(fastest)
}
