//! The results of the health checks that nodes run on each other (decision 0044).

use ottla_metadata::image::Ailment;
use ottla_metadata::{BrokerEpoch, BrokerId, Overrides};

/// A result of the checkups. The command returns nothing, so its effect is visible only in the image.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Checkup {
    /// No node has received a response from this broker for about a second.
    Silent(BrokerId, BrokerEpoch),
    /// The broker is unhealthy for the given reason. `None` means that it has been healthy long enough to lead and join ISRs again.
    Health(BrokerId, BrokerEpoch, Option<Ailment>),
    /// The node's own values for the settings that should be equal on all nodes.
    Settings(BrokerId, Overrides),
}
