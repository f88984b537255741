//! Applies this broker's `cordoned.log.dirs`, which lists the directories that should get no new
//! replicas. Only the broker can translate the paths into directory ids, so the broker reports the
//! ids to the controller in its heartbeats.

use std::time::Duration;

use ottla_config::cordon::covers;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_storage::DirectoryId;

use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::cordon";

/// How long a request that changes `cordoned.log.dirs` waits for the cordoned directories to appear
/// in the metadata.
const CORDON_PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

fn configured_cordoned_dirs(broker: &Broker, image: &MetadataImage) -> Vec<DirectoryId> {
    let layers = broker.config_layers(image, None);
    let dirs = broker.replicas.directories().iter();
    let cordoned = dirs.filter(|dir| covers(&layers, dir.path()));
    cordoned.map(|dir| dir.id()).collect()
}

/// Applies `cordoned.log.dirs`. Call it after the broker's settings or the feature level have
/// changed.
pub(crate) fn apply_cordoned_dirs_setting(broker: &Broker, image: &MetadataImage) {
    let cordoned = configured_cordoned_dirs(broker, image);
    if cordoned.is_empty() && broker.replicas.cordoned().is_empty() {
        return;
    }
    if !cordoned.is_empty() && image.needs_upgrade_for(Feature::DirectoryStates) {
        tracing::warn!(
            target: LOG_TARGET,
            "cordoned.log.dirs only affects the choice among this broker's directories, and the \
             controller keeps assigning replicas to this broker, because {}",
            Feature::DirectoryStates.refusal()
        );
    }
    broker.replicas.set_cordoned(cordoned);
}

/// Waits until the cordoned directories in the metadata match this broker's `cordoned.log.dirs`.
/// Returns `false` on timeout. Returns `true` at once if the feature level is too low to store
/// cordoned directories.
pub(crate) async fn await_cordoned_dirs_in_metadata(broker: &Broker) -> bool {
    let mut versions = broker.metadata.versions();
    let is_pending = || {
        let image = broker.metadata.image();
        image.supports(Feature::DirectoryStates)
            && image.directory_states(broker.id).cordoned
                != configured_cordoned_dirs(broker, &image)
    };
    let recorded = async { while is_pending() && versions.changed().await.is_ok() {} };
    tokio::time::timeout(CORDON_PROPAGATION_TIMEOUT, recorded)
        .await
        .is_ok()
}
