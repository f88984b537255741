//! Applies the rule that a missing line weakens nothing (decision 0045).
//!
//! This runs once the node has caught up with the metadata, and before it declares its settings,
//! deletes anything or serves a client.

use super::StartError;
use crate::broker::Broker;
use crate::config::agreement::{self, Start, Weakened};
use crate::telemetry::problems::Code;

/// Carries the values of missing lines over, and logs each setting that protects less than before.
pub(super) fn settle(broker: &Broker, has_new_disk: bool) -> Result<(), StartError> {
    let image = broker.metadata.image();
    let start = Start {
        config: &broker.config,
        image: &image,
        has_new_disk,
    };
    start.check_authorizer()?;
    let settlement = start.settle();
    broker.config.values.carry(settlement.carried);
    for Weakened { name, before, now } in settlement.weakened {
        tracing::warn!(
            "this node's configuration has changed {name} from {before} to {now}, which keeps or syncs less"
        );
    }
    for carried in agreement::carried(&broker.config_layers(&image, None)) {
        let code = Code::SettingsDiffer.name();
        tracing::warn!(%code, "{}: {}", carried.message(broker.id), carried.cure());
    }
    Ok(())
}
