//! A thread for work that no data core has time for: handshakes, password hashes, reading
//! certificates and keys.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use ottla_platform::sync::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// The thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Worker {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl Worker {
    pub(super) fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                let _ = runtime.block_on(stopped);
                // A look-up of a name may still wait.
                runtime.shutdown_background();
            })?;
        Ok(Self {
            runtime: handle,
            _stop: stop,
        })
    }

    /// Runs `work` for as long as the thread lives.
    pub(super) fn keep(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// Runs `work` and waits for it. Returns `None` if the thread has ended.
    ///
    /// Dropping the returned future drops `work` at once, or after its current step. It never waits
    /// for the thread.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        // The task must not own `work`. Tokio drops an aborted task only when its turn comes, so an
        // evicted connection would keep its socket while the thread is busy with other handshakes.
        // Without the box, the weak reference would keep its memory too.
        let owned = Arc::new(Mutex::new(Box::pin(work)));
        let borrowed = Arc::downgrade(&owned);
        let task = std::future::poll_fn(move |cx| match borrowed.upgrade() {
            Some(work) => work.lock().as_mut().poll(cx).map(Some),
            None => Poll::Ready(None),
        });
        let mut running = JoinSet::new();
        running.spawn_on(task, &self.runtime);
        running.join_next().await?.ok()?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    /// Regression: the socket of an evicted connection stayed open until the worker had served all
    /// handshakes that were queued before the eviction. A flood therefore held more sockets than
    /// the limit allows.
    #[tokio::test]
    async fn abandoned_work_is_dropped_at_once_while_the_thread_is_busy() {
        let worker = Worker::start("test").unwrap();
        let (socket, mut peer) = oneshot::channel::<()>();
        let handshake = worker.run(async move {
            let _socket = socket;
            std::future::pending::<()>().await;
        });
        let (begin, has_begun) = oneshot::channel();
        let (finish, may_finish) = mpsc::sync_channel(1);
        let (signer, signer_dropped) = oneshot::channel::<()>();
        let signature = worker.run(async move {
            let _signer = signer;
            begin.send(()).unwrap();
            may_finish.recv().unwrap();
            std::future::pending::<()>().await;
        });
        tokio::select! {
            biased;
            _ = handshake => panic!("the handshake has ended"),
            _ = signature => panic!("the signature has ended"),
            begun = has_begun => begun.unwrap(),
        }
        assert_eq!(peer.try_recv(), Err(TryRecvError::Closed));

        // The work that was running is dropped after its step, and the thread goes on.
        finish.send(()).unwrap();
        signer_dropped.await.unwrap_err();
        assert_eq!(worker.run(async { 7 }).await, Some(7));
    }
}
