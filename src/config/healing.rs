//! The settings for the replacement of lost replicas.

use std::time::Duration;

use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;

use crate::keys::broker_keys;
use crate::typed::Typed;
use crate::{Layers, StaticConfig, agreement};

/// The name of the setting.
pub const KEY: &str = broker_keys::BALANCE_REPAIR_AFTER_MS.name;
/// The value that turns healing off.
pub const OFF: &str = "-1";
/// The setting's default. While healing is off, a move waits this long for a broker.
pub const WAIT_DEFAULT: Duration = Duration::from_mins(30);
/// The bytes per second at which a broker fetches the backlog of repairs, unless it has a follower
/// rate. That is about a quarter of a gigabit link.
pub const RATE_DEFAULT: u64 = 32 << 20;

/// How long a replica must be unavailable before it is replaced, or `None` if healing is off.
pub fn wait(fixed: &StaticConfig, image: &MetadataImage) -> Option<Duration> {
    if !image.supports(Feature::Healing) {
        return None;
    }
    let layers = Layers {
        cluster: image.cluster_overrides(),
        ..Layers::of_static(fixed)
    };
    let value = agreement::value(&layers, image, KEY);
    value.parse().ok().map(Duration::from_millis)
}

/// The settings of one broker that limit how fast it copies the backlog of repairs.
#[derive(Clone, Copy, Debug)]
pub struct Throttles {
    pub leader_rate: Option<u64>,
    pub follower_rate: Option<u64>,
    /// With automatic balancing, the leaders' throttle covers the repairs too.
    pub is_balancing: bool,
}

impl Throttles {
    /// The limit in bytes per second.
    pub fn repair_rate(self) -> u64 {
        let fetched = self.follower_rate.unwrap_or(RATE_DEFAULT);
        let sent = self.leader_rate.filter(|_| self.is_balancing);
        sent.map_or(fetched, |sent| sent.min(fetched))
    }
}

/// The lowest rate at which an active broker copies the backlog of repairs, in bytes per second.
pub fn lowest_rate(fixed: &StaticConfig, image: &MetadataImage) -> u64 {
    let active = image.brokers().iter().filter(|it| it.is_active());
    let throttles = active.map(|broker| {
        let layers = Layers {
            broker: image.broker_overrides(broker.id),
            cluster: image.cluster_overrides(),
            ..Layers::of_static(fixed)
        };
        let rate = |key| crate::live::rate(&Typed(layers), key);
        let (balancing, _) = layers.broker_value(broker_keys::BALANCE_ENABLE);
        Throttles {
            leader_rate: rate(broker_keys::LEADER_REPLICATION_THROTTLED_RATE),
            follower_rate: rate(broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
            is_balancing: balancing.as_deref() == Some("true"),
        }
    });
    throttles
        .map(Throttles::repair_rate)
        .min()
        .unwrap_or(RATE_DEFAULT)
}
