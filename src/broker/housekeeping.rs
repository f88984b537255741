//! What needs doing from time to time: retention, forgetting producers that are gone, letting followers that lag go.
//!
//! One task for all partitions, on the thread that also applies metadata, so that no core waits for
//! it. A log is opened for it only if retention may take something: an idle partition costs nothing.

use std::time::Duration;

use ottla_replica::Replica;

use super::Broker;

/// Partitions that are looked at before other work of the thread has its turn.
const TURN_COUNT: usize = 16;

/// The longest wait for retention after a start, as in Kafka: a node that restarts often deletes what is due, too.
const FIRST_RETENTION_MAX: Duration = Duration::from_secs(30);

pub(super) async fn run(broker: &Broker) {
    let storage = &broker.config.storage;
    // So a follower is let go after one and a half times the lag at the latest.
    let isr_check_interval = broker.config.replica.lag_max / 2;
    let retention_interval = storage.retention_check_interval;
    let first_retention = retention_interval.min(FIRST_RETENTION_MAX);
    let expiration_interval = storage.producer_id_expiration_check_interval;
    tokio::join!(
        every(
            broker,
            (isr_check_interval, isr_check_interval),
            Replica::check_isr
        ),
        every(
            broker,
            (first_retention, retention_interval),
            Replica::retain
        ),
        every(
            broker,
            (expiration_interval, expiration_interval),
            Replica::expire_producers
        ),
    );
}

async fn every(broker: &Broker, (first, interval): (Duration, Duration), work: impl Fn(&Replica)) {
    let mut wait = first;
    loop {
        tokio::time::sleep(wait.max(Duration::from_millis(1))).await;
        wait = interval;
        for (count, replica) in broker.replicas.all().iter().enumerate() {
            work(replica);
            if count % TURN_COUNT == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
}
