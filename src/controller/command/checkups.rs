//! The results of the health checks that nodes run on each other (decision 0044).

use ottla_metadata::image::Ailment;
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, Overrides};

/// A result of the health checks that nodes run on each other, submitted as a controller command.
/// The command returns nothing. Its effect is visible only in the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Checkup {
    /// The broker has stopped answering health checks. A majority of the nodes reports this, and no
    /// node reports otherwise.
    Silent(BrokerId, BrokerEpoch),
    /// A broker's health. `Some` gives the reason why the broker is unhealthy. `None` means that
    /// the broker has been healthy for long enough that it may lead partitions and join ISRs again.
    Health(BrokerId, BrokerEpoch, Option<Ailment>),
    /// The node's own values for the settings that should be equal on all nodes.
    Settings(BrokerId, Overrides),
    /// These brokers have applied this version of the metadata, and have then synced the topics
    /// that inherit their durability.
    Synced(ImageVersion, Vec<BrokerId>),
}
