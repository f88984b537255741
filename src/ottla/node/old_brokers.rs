//! Keeps a node whose own address has changed from using the broker addresses in its stored
//! metadata.
//!
//! Such a node may have been restored from a backup. The stored addresses then point to the
//! original cluster, which may still be running. Fetchers, coordinators and clients would connect
//! to the addresses of the brokers listed as active. So before the node starts its data plane, it
//! waits a limited time until each of those brokers has registered again or been fenced.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_quorum::{MembersWithNewAddress, node_id};

use crate::metadata::{BrokerEpoch, BrokerId, MetadataImage, Publisher};

/// How long the controller may take to fence a broker whose session has expired.
const FENCING_DELAY_MAX: Duration = Duration::from_secs(2);

/// The broker registrations that were on this node's disk at startup. If the disk was copied from
/// another cluster, the addresses in them may still lead to that cluster's brokers.
#[derive(Clone, Debug)]
pub(super) struct StoredRegistrations {
    epochs: BTreeMap<BrokerId, BrokerEpoch>,
    members_with_new_address: MembersWithNewAddress,
}

impl StoredRegistrations {
    pub(super) fn new(
        stored: &MetadataImage,
        members_with_new_address: MembersWithNewAddress,
    ) -> Self {
        let brokers = stored.brokers().iter();
        Self {
            epochs: brokers
                .map(|broker| (broker.id, broker.epoch))
                .collect_tree(),
            members_with_new_address,
        }
    }

    /// Waits until each broker whose stored address may be outdated has either registered again or
    /// been fenced.
    ///
    /// Gives up after the session timeout (`session`) plus `FENCING_DELAY_MAX`. A broker that is
    /// still unfenced by then must be sending heartbeats to this cluster, so its registration is
    /// valid.
    pub(super) async fn wait_until_superseded(mut self, metadata: Publisher, session: Duration) {
        let nodes = self.members_with_new_address.confirm_by_probing().await;
        self.epochs.retain(|id, _| nodes.contains(&node_id(*id)));
        let is_any_active = || {
            let image = metadata.image();
            let mut active = image.brokers().iter().filter(|broker| broker.is_active());
            active.any(|broker| self.epochs.get(&broker.id) == Some(&broker.epoch))
        };
        let mut versions = metadata.versions();
        if !is_any_active() {
            return;
        }
        tracing::info!(
            "the cluster's addresses have changed: waiting until the other brokers have registered again or are fenced"
        );
        let replaced = async { while is_any_active() && versions.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(session.saturating_add(FENCING_DELAY_MAX), replaced).await;
    }
}
