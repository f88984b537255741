//! The thread that has the markers of this broker's transactions written, and holds its connections to other brokers.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::broker::{Broker, transactions};
use crate::net::peers::PeerPool;

/// The running thread.
#[derive(Debug)]
pub(super) struct MarkerSender {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl MarkerSender {
    pub(super) fn start(broker: &Arc<Broker>) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let security = broker.security.to_brokers.clone();
        let pool = || Box::new(PeerPool::new(runtime.handle().clone(), security)) as _;
        broker.peers.get_or_init(pool);
        let (stop, stopped) = oneshot::channel();
        let broker = broker.clone();
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = transactions::send_markers(broker) => {}
                    _ = stopped => {}
                }
            });
        };
        let thread = std::thread::Builder::new()
            .name("markers".to_owned())
            .spawn(run)?;
        Ok(Self { stop, thread })
    }

    /// Markers that are not written yet are left to the next coordinator.
    pub(super) fn stop(self) {
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            tracing::error!("the thread that sends markers panicked");
        }
    }
}
