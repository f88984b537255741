//! Fetches records from the partitions' leaders for this broker's follower replicas.
//!
//! - A follower fetches like a Kafka consumer, with a few more fields. Its fetch offset
//!   acknowledges all records below that offset (R4).
//! - A partition always belongs to the same one of the `num.replica.fetchers` threads.
//! - A thread has one task and one connection for each leader, with a window of fetches in flight
//!   (decision 0013). Replicas outside the ISR use a second task and connection, so that their
//!   catch-up traffic does not delay producers.
//! - The fetcher makes no decisions about a log. It fetches from the position in the partition's
//!   view, and passes the leader's answer to the replica.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod answer;
mod exchange;
mod leader;
mod partitions;
mod pipeline;
mod session;
mod tiered;
mod trend;
mod window;

pub use answer::{records_of, said};
pub use partitions::{Limit, Partitions};
pub use pipeline::{Accepted, Pipeline, Step};
pub use session::{Ask, Position, Purpose, Session};
pub use window::Window;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_metadata::{BrokerEpoch, BrokerId, Publisher};
use ottla_replica::ReplicaKey;
use ottla_replica::following::{self, FetchOrder, FetchOrders};
use ottla_replica::throttle::Throttle;
use ottla_runtime::jobs::{Needs, Runner};
use ottla_runtime::task;
use ottla_security::ClientSecurity;
use ottla_telemetry::problems::Problems;
use tokio::sync::mpsc;

/// The settings and handles that all fetcher tasks share.
struct Settings {
    me: BrokerId,
    /// The settings that the node was started with.
    static_config: ottla_config::StaticConfig,
    /// The listener over which brokers replicate.
    listener: String,
    security: ClientSecurity,
    metadata: Publisher,
    broker_epoch: Box<dyn Fn() -> Option<BrokerEpoch> + Send + Sync>,
    throttle: Arc<Throttle>,
    problems: Problems,
    /// Whether leaders send consumers to followers.
    reads_nearby: bool,
    allows_spare_fetch: bool,
    wait_max: Duration,
    request_timeout: Duration,
    bytes_min: i32,
    response_bytes_max: i32,
    partition_bytes_max: i32,
    /// The size limit of a response. It exceeds `response_bytes_max`, because the leader never
    /// splits a batch, however large the batch is.
    frame_bytes_max: usize,
}

/// The running fetchers.
#[derive(Debug)]
pub struct Fetchers(Runner);

impl Fetchers {
    /// Starts the fetcher threads, which execute `orders`.
    ///
    /// `broker_epoch` returns this broker's epoch once it is registered. `throttle` applies to
    /// replicas that are not in sync. Leaders that cannot be reached are reported into `problems`.
    ///
    /// # Errors
    /// Fails if the operating system cannot create a thread or a timer.
    pub fn start(
        config: &NodeConfig,
        security: ClientSecurity,
        metadata: Publisher,
        (broker_epoch, throttle): (
            Box<dyn Fn() -> Option<BrokerEpoch> + Send + Sync>,
            Arc<Throttle>,
        ),
        orders: mpsc::UnboundedReceiver<FetchOrder>,
        problems: &Problems,
    ) -> std::io::Result<Self> {
        let wire = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
        let replica = &config.replica;
        let largest = u64::from(replica.fetch_response_size_max)
            + u64::from(config.network.request_size_max)
            + (1 << 20);
        let settings = Settings {
            me: config.node_id,
            static_config: config.values.clone(),
            listener: config.inter_broker_listener.clone(),
            security,
            metadata,
            broker_epoch,
            throttle,
            problems: problems.clone(),
            reads_nearby: config.broker.reads_nearby,
            allows_spare_fetch: pipeline::allows_spare(replica, config.broker.reads_nearby),
            wait_max: replica.fetch_wait_max,
            request_timeout: replica.request_timeout,
            bytes_min: wire(replica.fetch_size_min),
            response_bytes_max: wire(replica.fetch_response_size_max),
            partition_bytes_max: wire(replica.fetch_size_max),
            frame_bytes_max: usize::try_from(largest).unwrap_or(usize::MAX),
        };
        let settings = Arc::new(settings);
        let mut runner = Runner::new(problems);
        let mut others = Vec::new();
        let mut start = |orders, others: Vec<FetchOrders>| {
            let settings = settings.clone();
            runner.start("fetcher", Needs::Sockets, async move || {
                route_orders(settings, orders, &others).await;
            })
        };
        for _ in 1..replica.fetcher_count {
            let (queue, orders) = following::queue();
            others.push(queue);
            start(orders, Vec::new())?;
        }
        start(orders, others)?;
        Ok(Self(runner))
    }

    /// Stops fetching. Records that were already received have been passed to their partitions.
    pub fn stop(self) {
        self.0.stop();
    }
}

/// Which of `count` threads fetches a partition. A topic's partitions are assigned round-robin.
fn thread_of(key: ReplicaKey, count: usize) -> usize {
    // Topic ids are random, so topics begin at different threads.
    let [.., start] = key.topic.to_bytes();
    (usize::from(start) + key.partition.get().unsigned_abs() as usize) % count
}

/// Forwards each order to the partition's thread, if that thread is among `others`. Otherwise
/// passes the order to this thread's task for the partition's leader. Returns when all senders of
/// orders have been dropped.
async fn route_orders(
    settings: Arc<Settings>,
    mut orders: mpsc::UnboundedReceiver<FetchOrder>,
    others: &[FetchOrders],
) {
    let mut leaders: HashMap<(BrokerId, bool), FetchOrders> = HashMap::new();
    let mut followed: HashMap<ReplicaKey, (BrokerId, bool)> = HashMap::new();
    while let Some(order) = orders.recv().await {
        let (key, leader) = match &order {
            FetchOrder::Follow {
                replica,
                leader,
                is_in_sync,
                ..
            } => (replica.key(), Some((*leader, *is_in_sync))),
            FetchOrder::Stop(key) => (*key, None),
        };
        if let Some(other) = others.get(thread_of(key, others.len() + 1)) {
            let _ = other.send(order);
            continue;
        }
        let before = followed.remove(&key);
        if before.is_some()
            && before != leader
            && let Some(task) = before.and_then(|before| leaders.get(&before))
        {
            let _ = task.send(FetchOrder::Stop(key));
        }
        let Some(leader) = leader else { continue };
        followed.insert(key, leader);
        let task = leaders.entry(leader).or_insert_with(|| {
            let (task, orders) = following::queue();
            task::spawn(leader::run(settings.clone(), leader.0, orders));
            task
        });
        let _ = task.send(order);
    }
}
