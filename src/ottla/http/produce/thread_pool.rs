//! Runs the work that would hold up the listener's thread, and with it the probes.

use std::sync::Arc;

use tokio::sync::{Semaphore, oneshot};

use super::refusal::{Code, Refusal};

/// Also bounds the memory that parsing takes.
const THREADS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct ThreadPool(Arc<Semaphore>);

impl ThreadPool {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(THREADS_MAX)))
    }

    /// Work that `is_quick` runs on this thread, because handing it over would take longer.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        is_quick: bool,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        if is_quick {
            return work();
        }
        let (done, result) = oneshot::channel();
        self.start(Box::new(move || drop(done.send(work())))).await;
        let stopping = |_| Code::Unavailable.because("The node is stopping.");
        result.await.map_err(stopping)?
    }

    async fn start(&self, work: Box<dyn FnOnce() + Send>) {
        let permit = self.0.clone().acquire_owned().await;
        tokio::task::spawn_blocking(move || {
            work();
            drop(permit);
        });
    }
}
