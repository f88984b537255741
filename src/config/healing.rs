//! The setting that has the controller replace lost replicas.

use std::time::Duration;

use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;

use crate::{Layers, StaticConfig, agreement, broker_keys};

/// The name of the setting.
pub const KEY: &str = broker_keys::BALANCE_REPAIR_AFTER_MS.name;
/// The value that turns healing off.
pub const OFF: &str = "-1";
/// The setting's default. While healing is off, a move waits this long for a broker.
pub const WAIT_DEFAULT: Duration = Duration::from_mins(30);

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
