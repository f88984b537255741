//! Runs a node inside a test's process. The node starts and stops on a dedicated thread, so the
//! caller may be inside a Tokio runtime.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, JoinHandle};

use super::{Disks, Ending, Node, StartError, StopChannel};
use crate::broker::Broker;
use crate::config::NodeConfig;

/// The handle of a node that is starting or running.
#[derive(Debug)]
pub(crate) struct EmbeddedNode {
    stop_channel: StopChannel,
    shared: Arc<SharedNodeState>,
    thread: JoinHandle<Result<(), StartError>>,
}

#[derive(Debug, Default)]
struct SharedNodeState {
    /// Set once the node serves clients.
    broker: OnceLock<Weak<Broker>>,
    skips_handover: AtomicBool,
}

impl EmbeddedNode {
    /// Starts a node on a new thread. Returns before the node is ready, because its startup may
    /// wait for other nodes.
    pub(crate) fn spawn(config: NodeConfig) -> io::Result<Self> {
        let (mut stop_channel, endings) = StopChannel::new();
        stop_channel.owns_process = false;
        let shared = Arc::<SharedNodeState>::default();
        let thread = {
            let stop_channel = stop_channel.clone();
            let shared = shared.clone();
            thread::Builder::new()
                .name(format!("node-{}", config.node_id))
                .spawn(move || run_node(config, stop_channel, endings, &shared))?
        };
        Ok(Self {
            stop_channel,
            shared,
            thread,
        })
    }

    /// Whether both nodes are serving, and this node's metadata lists `other` as an active broker.
    pub(crate) fn metadata_lists_as_active(&self, other: &Self) -> bool {
        let broker = |node: &Self| node.shared.broker.get()?.upgrade();
        broker(self).zip(broker(other)).is_some_and(|(own, other)| {
            let image = own.metadata.image();
            let known = image.brokers().find(other.id);
            known.is_some_and(|it| it.is_active() && Some(it.epoch) == other.epoch())
        })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// Starts a shutdown that transfers no leaderships. Use it when the whole cluster stops.
    pub(crate) fn request_stop_without_handover(&self) {
        self.shared.skips_handover.store(true, Ordering::Release);
        self.stop_channel.request_stop(Ending::Asked);
    }

    /// Stops the node and waits for its thread. If the node had already failed, this returns the
    /// reason.
    pub(crate) fn stop(self) -> Result<(), StartError> {
        self.stop_channel.request_stop(Ending::Asked);
        self.thread.join().map_err(|_| StartError::ThreadEnded)?
    }
}

fn run_node(
    config: NodeConfig,
    stop_channel: StopChannel,
    endings: Receiver<Ending>,
    shared: &SharedNodeState,
) -> Result<(), StartError> {
    let node = match Node::start_with_stop_channel(config, &Disks::default(), stop_channel, endings)
    {
        Err(StartError::Ended(Ending::Asked)) => return Ok(()),
        started => started?,
    };
    shared.broker.get_or_init(|| Arc::downgrade(&node.broker));
    if let fatal @ Ending::Fatal(_) = node.wait() {
        // Leak the node. After a fatal error, no log may be flushed and no shutdown marked as clean
        // (decision 0021), and the node's destructors could wait for threads that hang.
        std::mem::forget(node);
        return Err(StartError::Ended(fatal));
    }
    if shared.skips_handover.load(Ordering::Acquire) {
        node.stop_without_handover();
    } else {
        node.stop();
    }
    Ok(())
}
