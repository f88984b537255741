//! Puts this broker's `cordoned.log.dirs` into effect. Only the broker can translate its paths into directory ids, so the
//! controller learns of a cordon from the heartbeats.

use std::time::Duration;

use ottla_config::cordon::covers;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_storage::DirectoryId;

use crate::Broker;

/// How long a change of the setting waits for the controller to record the cordon.
const RECORDED_WITHIN: Duration = Duration::from_secs(5);

fn configured_cordons(broker: &Broker, image: &MetadataImage) -> Vec<DirectoryId> {
    let layers = broker.config_layers(image, None);
    let dirs = broker.replicas.directories().iter();
    let cordoned = dirs.filter(|dir| covers(&layers, dir.path()));
    cordoned.map(|dir| dir.id()).collect()
}

/// Applies `cordoned.log.dirs`. Call it after the broker's settings or the feature level have changed.
pub(crate) fn apply(broker: &Broker, image: &MetadataImage) {
    let cordoned = configured_cordons(broker, image);
    if cordoned.is_empty() && broker.replicas.cordoned().is_empty() {
        return;
    }
    if !cordoned.is_empty() && image.needs_upgrade_for(Feature::DirectoryStates) {
        tracing::warn!(
            "cordoned.log.dirs only affects the choice among this broker's directories, and the \
             controller keeps assigning replicas to this broker, because {}",
            Feature::DirectoryStates.refusal()
        );
    }
    broker.replicas.set_cordoned(cordoned);
}

/// Waits until the metadata list the directories that the setting cordons. Returns `false` on timeout.
pub(crate) async fn is_recorded(broker: &Broker) -> bool {
    let mut versions = broker.metadata.versions();
    let is_pending = || {
        let image = broker.metadata.image();
        image.supports(Feature::DirectoryStates)
            && image.directory_states(broker.id).cordoned != configured_cordons(broker, &image)
    };
    let recorded = async { while is_pending() && versions.changed().await.is_ok() {} };
    tokio::time::timeout(RECORDED_WITHIN, recorded)
        .await
        .is_ok()
}
