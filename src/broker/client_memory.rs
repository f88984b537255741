//! Tells the ledger of the clients' state how much memory they may take (decision 0053).

use std::time::Duration;

use ottla_config::LiveConfig;
use ottla_metadata::{GROUP_TOPIC, TRANSACTION_TOPIC};
use ottla_platform::heap;
use ottla_platform::memory::usable_bytes;
use ottla_replica::Replicas;
use ottla_telemetry::holdings::{Kind, Pool};

use super::Broker;

const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// By default, clients may take this part of the memory whatever else the node needs.
const DEFAULT_LIMIT_PART: u64 = 4;
/// Below this part of the limit nobody can be refused before the next measurement, so none is
/// taken.
const UNMEASURED_PART: u64 = 16;
/// The state that moves with the leadership of each coordinator's topic. Followers have the
/// producer ids already.
const COORDINATED: [(&str, &[Kind]); 2] = [
    (GROUP_TOPIC, &[Kind::Groups, Kind::Members]),
    (TRANSACTION_TOPIC, &[Kind::TransactionalIds]),
];

/// Applies `client.state.max.bytes`.
pub(super) fn set_limit(replicas: &Replicas, live: &LiveConfig) {
    let holdings = &replicas.counters().holdings;
    let usable = usable_bytes();
    if live.client_state_bytes_max.is_some() {
        holdings.set_node_memory(usable, None);
    }
    let limit = live
        .client_state_bytes_max
        .unwrap_or(usable / DEFAULT_LIMIT_PART);
    holdings.set_limit(Pool::Memory, limit);
}

/// Reports the node's anonymous memory, with what the failure of another broker would add, unless
/// the operator has set a limit.
pub(super) async fn measure(broker: &Broker) {
    let holdings = &broker.replicas.counters().holdings;
    let usable = usable_bytes();
    let mut forecast = Forecast::default();
    loop {
        tokio::time::sleep(MEASURE_EVERY).await;
        let is_small = holdings.used(Pool::Memory) < holdings.limit(Pool::Memory) / UNMEASURED_PART;
        if is_small || broker.live.borrow().client_state_bytes_max.is_some() {
            forecast = Forecast::default();
            holdings.set_node_memory(usable, None);
            continue;
        }
        let shares = shares(broker);
        let current = shares.iter().map(|it| it.bytes).sum();
        let after_failover = shares.iter().map(Share::bytes_after_failover).sum();
        let needed = heap::resident_bytes().map(|it| {
            let needed = forecast.needed(it, current, after_failover);
            // A forecast alone stops large holders, but refuses no small client while half the
            // memory is free, or during a peak.
            let ceiling = if it < usable / 2 {
                usable / 2
            } else {
                it.max(usable / 10 * 9)
            };
            needed.min(ceiling)
        });
        holdings.set_node_memory(usable, needed);
    }
}

/// The allocator keeps the memory of state that has moved away, and uses it again when that state
/// returns.
#[derive(Debug, Default)]
struct Forecast {
    resident: u64,
    /// The part of `resident` that holds the coordinators' state, or has held it.
    for_coordinators: u64,
}

impl Forecast {
    /// The node's memory after a failover. `current` and `after_failover` are the sizes of the
    /// coordinators' state.
    fn needed(&mut self, resident: u64, current: u64, after_failover: u64) -> u64 {
        let returned = self.resident.saturating_sub(resident);
        self.resident = resident;
        self.for_coordinators = self.for_coordinators.saturating_sub(returned).max(current);
        resident + after_failover.saturating_sub(self.for_coordinators)
    }
}

/// This broker's part of the state in one coordinator's topic.
#[derive(Debug)]
struct Share {
    bytes: u64,
    led_partitions: u64,
    all_partitions: u64,
    /// Includes those that are down, so that a failover which has happened is not counted again.
    other_brokers: u64,
}

impl Share {
    /// Assumes that the partitions are equally large, and that the survivors divide them evenly.
    fn bytes_after_failover(&self) -> u64 {
        if self.other_brokers == 0 || self.led_partitions == 0 {
            return self.bytes;
        }
        let led_then = self.all_partitions.div_ceil(self.other_brokers);
        self.bytes.max(self.bytes * led_then / self.led_partitions)
    }
}

fn shares(broker: &Broker) -> [Share; 2] {
    let holdings = &broker.replicas.counters().holdings;
    let image = broker.metadata.image();
    let other_brokers = image
        .brokers()
        .iter()
        .filter(|it| it.id != broker.id)
        .count() as u64;
    COORDINATED.map(|(name, kinds)| {
        let topic = image.topics().by_name(name);
        let partitions = || topic.into_iter().flat_map(|it| it.partitions());
        Share {
            bytes: kinds.iter().map(|kind| holdings.total(*kind).bytes).sum(),
            led_partitions: partitions()
                .filter(|(_, it)| it.leader == Some(broker.id))
                .count() as u64,
            all_partitions: partitions().count() as u64,
            other_brokers,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_counts_once_wherever_its_memory_is() {
        let mut forecast = Forecast::default();
        for (case, resident, current) in [
            ("before", 120, 100),
            ("during", 170, 150),
            ("after", 170, 100),
            ("after the heap was trimmed", 120, 100),
        ] {
            assert_eq!(forecast.needed(resident, current, 150), 170, "{case}");
        }
    }

    #[test]
    fn a_broker_expects_its_part_of_one_failed_brokers_state() {
        for (case, led_partitions, other_brokers, expected) in [
            ("a single node", 60, 0, 1000),
            ("one of two", 30, 1, 2000),
            ("one of three", 20, 2, 1500),
            ("one of three, of which one is down", 30, 2, 1000),
            ("the last of three", 60, 2, 1000),
            ("no coordinator", 0, 2, 1000),
        ] {
            let share = Share {
                bytes: 1000,
                led_partitions,
                all_partitions: 60,
                other_brokers,
            };
            assert_eq!(share.bytes_after_failover(), expected, "{case}");
        }
    }
}
