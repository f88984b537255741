//! Answers the health check and the other commands that run in the node's container. Outside
//! ottla's image it does nothing.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_client::container::OwnNode;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixListener;
use tokio::sync::Notify;

use crate::config::source::container;
use crate::config::{Endpoint, NodeConfig};
use crate::monitor::Monitor;

/// The pause after a failed `accept`, which usually means that the process has no free descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the container's socket until this value is dropped.
#[derive(Debug)]
pub(super) struct StatusSocket {
    stop: Arc<Notify>,
    thread: Option<JoinHandle<()>>,
}

impl StatusSocket {
    /// If several nodes run in one container, as with `ottla dev`, only the first one gets the
    /// socket.
    pub(super) fn start(
        config: &NodeConfig,
        endpoints: &[Endpoint],
        monitor: Arc<Monitor>,
    ) -> Option<Self> {
        if !container::is_inside() {
            return None;
        }
        match Self::bind(container::own_bootstrap(config, endpoints), monitor) {
            Ok(socket) => Some(socket),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => None,
            Err(error) => {
                tracing::warn!(%error, "the container's health check cannot ask this node");
                None
            }
        }
    }

    fn bind(bootstrap: Option<String>, monitor: Arc<Monitor>) -> io::Result<Self> {
        let address = ottla_platform::container::socket_address()?;
        let listener = std::os::unix::net::UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listener = {
            let _entered = runtime.enter();
            UnixListener::from_std(listener)?
        };
        let stop = Arc::new(Notify::new());
        let stopped = stop.clone();
        let serving = async move {
            tokio::select! {
                () = stopped.notified() => {}
                () = serve(listener, bootstrap, &monitor) => {}
            }
        };
        let thread = std::thread::Builder::new()
            .name("container".to_owned())
            .spawn(move || runtime.block_on(serving))?;
        Ok(Self {
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for StatusSocket {
    /// Waits until the socket is closed, because a node that restarts within its process binds it
    /// again.
    fn drop(&mut self) {
        self.stop.notify_one();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn serve(listener: UnixListener, bootstrap: Option<String>, monitor: &Monitor) {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let health = monitor.readiness();
        let answer = OwnNode::new(health.ok, health.status, bootstrap.clone());
        if let Ok(json) = serde_json::to_vec(&answer) {
            // The answer fits into the socket's buffer, so the write fails or ends without waiting
            // for the reader.
            let _ = stream.write_all(&json).await;
        }
    }
}
