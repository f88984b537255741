//! The replica worker, which processes the events that other threads leave in a partition's queue.
//!
//! Normally the thread that holds a partition's lock processes the queued events, including
//! clients' appends. The quorum's thread, the thread that applies metadata and the I/O threads
//! cannot afford that: it would delay elections or other partitions. They pass a partition with
//! unfinished work to the worker instead.
//!
//! - After a limited amount of work, a busy partition goes to the back of the worker's queue, so
//!   that other partitions are not starved.
//! - The thread exits when the last sender of its queue is dropped.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread;

use super::Replica;

/// After this many turns of one partition, the replica worker moves on to the next partition.
const TURNS_BEFORE_NEXT_PARTITION: usize = 16;

/// The queue of partitions with unfinished work. It is bounded, because it holds each partition at
/// most once.
pub type WorkQueue = Sender<Arc<Replica>>;

/// Starts the replica worker, and returns the queue through which the thread receives partitions
/// with unfinished work.
///
/// # Errors
/// Fails if the thread cannot be started.
#[expect(
    clippy::disallowed_methods,
    reason = "bounded by the partitions, each of which is in the line at most once"
)]
pub fn start() -> io::Result<WorkQueue> {
    let (queue, receiver) = std::sync::mpsc::channel();
    thread::Builder::new()
        .name("replica-worker".to_owned())
        .spawn(move || run_worker(&receiver))?;
    Ok(queue)
}

fn run_worker(receiver: &Receiver<Arc<Replica>>) {
    while let Ok(replica) = receiver.recv() {
        replica.work_for(TURNS_BEFORE_NEXT_PARTITION);
    }
}
