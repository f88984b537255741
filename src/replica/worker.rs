//! The worker thread, which processes the events that other threads leave in a partition's queue.
//!
//! The quorum's thread, the thread that applies metadata and the I/O threads all send events to partitions. Clients may queue requests
//! while such a thread holds a partition's lock. Appending those requests would delay elections or other partitions, so the thread passes
//! the partition to the worker instead.
//!
//! - After a few turns, a busy partition goes to the back of the worker's queue, so that no other partition waits for long.
//! - The thread exits when the last sender of its queue is dropped.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread;

use super::Replica;

/// The maximum number of event groups (turns) that the worker processes for one partition before it moves on to the next partition.
const TURNS_PER_PARTITION_MAX: usize = 16;

/// The queue of partitions with unfinished work. It is bounded, because it holds each partition at most once.
pub type WorkQueue = Sender<Arc<Replica>>;

/// Starts the worker thread, and returns the queue through which the thread receives partitions with unfinished work.
///
/// # Errors
/// Fails if the thread cannot be started.
#[expect(
    clippy::disallowed_methods,
    reason = "bounded by the partitions, each of which is in the line at most once"
)]
pub fn start() -> io::Result<WorkQueue> {
    let (queue, line) = std::sync::mpsc::channel();
    thread::Builder::new()
        .name("replica-worker".to_owned())
        .spawn(move || run_worker(&line))?;
    Ok(queue)
}

fn run_worker(line: &Receiver<Arc<Replica>>) {
    while let Ok(replica) = line.recv() {
        replica.work_for(TURNS_PER_PARTITION_MAX);
    }
}
