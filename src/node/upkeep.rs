//! The threads that keep this node's logs intact: `repair` fills holes, sets the compaction floors, compares logs for
//! unclean recoveries and looks after kept topics, and `scrubber` looks for damage. `repair` also starts the threads `mirror`
//! and `tiering`, once they are needed.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use ottla_storage::fs::Fs;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::broker::{Broker, compaction_floor, kept_topics, repair, scrub, unclean_recovery};
use crate::mirror::Mirrors;
use crate::tiering;

/// The lowest CPU priority. Linux derives the thread's I/O priority from it too.
const SCRUBBER_NICENESS: i32 = 19;

/// The running threads.
#[derive(Debug)]
pub(super) struct Upkeep {
    repair: Thread,
    scrubber: Thread,
}

/// A thread that runs one task, until `stop` is dropped.
#[derive(Debug)]
struct Thread {
    stop: oneshot::Sender<()>,
    handle: JoinHandle<()>,
}

impl Upkeep {
    pub(super) fn start(
        broker: &Arc<Broker>,
        fs: &Arc<dyn Fs>,
        (mirrors, tiering): (Mirrors, tiering::Service),
    ) -> io::Result<Self> {
        let repaired = broker.clone();
        let repair = Thread::start("repair", Builder::enable_time, async move || {
            tokio::join!(
                repair::run(repaired.clone()),
                unclean_recovery::run(repaired.clone()),
                kept_topics::run(repaired.clone()),
                compaction_floor::run(repaired),
                run_mirrors(mirrors),
                run_tiering(tiering)
            );
        })?;
        let (scrubbed, fs) = (broker.clone(), fs.clone());
        let scrubber = Thread::start("scrubber", Builder::enable_time, async move || {
            if let Err(error) = rustix::process::nice(SCRUBBER_NICENESS) {
                tracing::debug!(%error, "could not lower the scrubber's priority");
            }
            scrub::run(scrubbed, fs).await;
        })?;
        Ok(Self { repair, scrubber })
    }

    /// Does not wait for the scrubber, which may be in the middle of a slow read.
    pub(super) fn stop(self) {
        drop((self.scrubber, self.repair.stop));
        if self.repair.handle.join().is_err() {
            tracing::error!("the thread that repairs logs panicked");
        }
    }
}

async fn run_mirrors(mut mirrors: Mirrors) {
    mirrors.needed().await;
    run_thread("mirror", async move || Box::pin(mirrors.run()).await).await;
}

async fn run_tiering(mut service: tiering::Service) {
    service.needed().await;
    run_thread("tiering", async move || Box::pin(service.run()).await).await;
}

/// Runs a thread until the future is dropped.
async fn run_thread(name: &str, task: impl AsyncFnOnce() + Send + 'static) {
    match Thread::start(name, Builder::enable_all, task) {
        Ok(_running) => std::future::pending().await,
        Err(error) => {
            tracing::error!(%error, name, "could not start a thread, so this node does none of its work until it is restarted");
        }
    }
}

impl Thread {
    fn start(
        name: &str,
        enable: fn(&mut Builder) -> &mut Builder,
        task: impl AsyncFnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        let runtime = enable(&mut Builder::new_current_thread()).build()?;
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    biased;
                    _ = stopped => {}
                    () = task() => {}
                }
            });
        };
        let handle = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(run)?;
        Ok(Self { stop, handle })
    }
}
