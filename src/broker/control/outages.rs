//! What the loss of each node and rack would stop, for the controller's metrics.

use std::sync::Arc;

use ottla_controller::survival::{self, Outage};
use ottla_metadata::{BrokerId, ImageVersion};

use crate::Broker;
use crate::control::members::{has_answered, voters};

/// The last result, so that a scrape of a cluster at rest does not look at every partition.
#[derive(Debug, Default)]
pub(crate) struct Cached {
    /// The metadata version, the voters that answer, and the number of all voters.
    inputs: Option<(ImageVersion, Vec<BrokerId>, usize)>,
    outages: Arc<[Outage]>,
}

impl Broker {
    /// What the loss of each node and rack would stop now. Only the quorum's leader knows that.
    pub fn outages(&self) -> Arc<[Outage]> {
        let quorum = self.admin.quorum.metrics();
        let image = self.metadata.image();
        let count = quorum.voters.len();
        let mut working = voters(&quorum);
        working.retain(|id| has_answered(&quorum, *id));
        let inputs = Some((image.version(), working.clone(), count));
        let mut cached = self.outages.lock();
        if cached.inputs != inputs {
            let outages = survival::outages(&self.config.values, &image, working, count).into();
            *cached = Cached { inputs, outages };
        }
        cached.outages.clone()
    }
}
