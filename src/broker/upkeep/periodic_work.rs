//! The periodic work of the replicas: retention, the expiry of producers, and the removal of
//! lagging followers from the ISR. Idle fetch sessions and clients' metrics expire here too.
//!
//! One task, on the thread that applies metadata, starts this work for all partitions.
//! Each kind of work visits only the replicas for which it is due.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{MetadataDelta, PartitionImage};
use ottla_replica::Chore;
use ottla_telemetry::clock;
use ottla_telemetry::holdings::Kind;

use crate::{Broker, client_memory};

/// The number of partitions that `run_periodically` visits before it yields to the thread's other
/// tasks.
const PARTITIONS_PER_YIELD: usize = 16;

/// The maximum delay from startup to the first retention check, as in Kafka. A node that restarts
/// often thus still deletes old data.
const FIRST_RETENTION_CHECK_DELAY_MAX: Duration = Duration::from_secs(30);
/// Long work on one partition is done in slices. This is the pause between two slices, during which
/// producers can use the partition.
const PAUSE_BETWEEN_WORK_SLICES: Duration = Duration::from_millis(1);

/// How often a leader with a pending handover checks whether it has held writes for long enough.
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often idle fetch sessions and clients' metrics are checked for expiry.
const CLIENT_STATE_EXPIRY_CHECK_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) async fn run(broker: &Arc<Broker>) {
    let storage = &broker.config.storage;
    // With this interval, the leader notices a lagging follower within about 1.5 times
    // replica.lag.time.max.ms.
    let isr_check_interval = broker.config.replica.lag_max / 2;
    let retention_interval = storage.retention_check_interval;
    let first_retention = retention_interval.min(FIRST_RETENTION_CHECK_DELAY_MAX);
    let expiration_interval = storage.producer_id_expiration_check_interval;
    tokio::join!(
        run_periodically(
            broker,
            isr_check_interval,
            isr_check_interval,
            Chore::CheckIsr
        ),
        run_periodically(broker, first_retention, retention_interval, Chore::Retain),
        run_periodically(
            broker,
            expiration_interval,
            expiration_interval,
            Chore::ExpireProducers
        ),
        expire_client_state(broker),
        client_memory::measure(broker),
    );
}

/// Wakes the leaders that `delta` asks for a handover, regularly until it ends. They hold writes
/// for a limited time, and no other event may reach them when that time is over.
pub(crate) fn watch_handovers(broker: &Broker, delta: &MetadataDelta) {
    let me = broker.id;
    let is_asked = move |it: &PartitionImage| it.is_handing_over && it.leader == Some(me);
    let newly_asked = delta.partitions.iter().filter(|(_, change)| {
        is_asked(&change.new) && !change.old.as_deref().is_some_and(is_asked)
    });
    let mut leaders: Vec<_> = newly_asked
        .filter_map(|((topic, index), _)| broker.replicas.find(*topic, *index))
        .collect();
    if leaders.is_empty() {
        return;
    }
    let metadata = broker.metadata.clone();
    tokio::spawn(async move {
        while !leaders.is_empty() {
            tokio::time::sleep(HANDOVER_CHECK_INTERVAL).await;
            let image = metadata.image();
            leaders.retain(|replica| {
                let key = replica.key();
                let topic = image.topics().by_id(key.topic);
                let partition = topic.and_then(|it| it.partition(key.partition));
                partition.is_some_and(|it| is_asked(it))
            });
            for some in leaders.chunks(PARTITIONS_PER_YIELD) {
                for replica in some {
                    replica.check_isr();
                }
                tokio::task::yield_now().await;
            }
        }
    });
}

/// Periodically expires idle fetch sessions and clients' metrics.
async fn expire_client_state(broker: &Arc<Broker>) {
    let holdings = &broker.replicas.counters().holdings;
    loop {
        tokio::time::sleep(CLIENT_STATE_EXPIRY_CHECK_INTERVAL).await;
        broker
            .sessions
            .lock()
            .close_idle_consumer_sessions(clock::mono());
        if holdings.total(Kind::MetricSeries).count > 0 {
            let own = broker.clone();
            broker
                .long_requests
                .run_job(move |_| async move { own.client_metrics.expire_instances() })
                .await;
        }
    }
}

async fn run_periodically(broker: &Broker, first: Duration, interval: Duration, chore: Chore) {
    let mut wait = first;
    loop {
        tokio::time::sleep(wait.max(Duration::from_millis(1))).await;
        wait = interval;
        for (count, replica) in broker.replicas.take_due(chore).iter().enumerate() {
            replica.attend(chore);
            while replica.has_more_of(chore) {
                tokio::time::sleep(PAUSE_BETWEEN_WORK_SLICES).await;
                // Check again: on a busy partition, another thread may have finished the work
                // during the pause.
                if replica.has_more_of(chore) {
                    replica.attend(chore);
                }
            }
            if count % PARTITIONS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
}
