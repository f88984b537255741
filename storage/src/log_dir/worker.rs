//! The I/O thread of a data directory, which runs the work from the directory's queue.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use crate::directory::group::{self, Parallelism};
use crate::directory::queue::Work;
use crate::directory::{Directory, flush};

/// Starts the directory's I/O thread, which exits when the queue is closed and empty.
pub(super) fn spawn(directory: &Arc<Directory>) -> io::Result<JoinHandle<()>> {
    let directory = Arc::clone(directory);
    thread::Builder::new()
        .name("log-dir-io".to_owned())
        .spawn(move || {
            while let Some(work) = directory.queue.wait_for_work(|| directory.now()) {
                run_work_item(&directory, work, Parallelism::OnDemand);
            }
        })
}

/// Runs all due work on the calling thread, including any work that is posted meanwhile.
pub(super) fn run_pending(directory: &Arc<Directory>) {
    while let Some(work) = directory.queue.take_work(directory.now()) {
        run_work_item(directory, work, Parallelism::Caller);
    }
}

fn run_work_item(directory: &Arc<Directory>, work: Work, threads: Parallelism) {
    match work {
        Work::Flush(logs) => flush::flush(directory, logs, threads),
        Work::Settle(log) => flush::flush_logs_with_due_timers(directory, log, threads),
        Work::Group(jobs) => group::run_jobs(directory, jobs, threads),
        Work::Job(job) => job(directory),
    }
    let are_called_for = directory.write_ahead.calls_for_short_steps(directory.now());
    directory.queue.set_short_steps(are_called_for);
}
