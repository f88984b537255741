//! What the nodes' checks of each other have shown (decision 0044).

use ottla_metadata::image::Ailment;
use ottla_metadata::{BrokerEpoch, BrokerId, Overrides};

/// A result of the checkups. The image shows what the controller has made of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Checkup {
    /// No node has heard this broker for about a second.
    Silent(BrokerId, BrokerEpoch),
    /// The broker is sick, or with `None` has been well for long enough.
    Health(BrokerId, BrokerEpoch, Option<Ailment>),
    /// The node has declared these settings.
    Settings(BrokerId, Overrides),
}
