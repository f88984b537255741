//! Allocates producer ids in blocks, so that one request from a broker serves many producers.

use ottla_metadata::record::Record;
use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage};

use crate::command::{AllocateError, ProducerIdBlock};
use crate::decide::{Decision, brokers};

/// The number of producer ids that a broker gets with one request.
const IDS_PER_BLOCK: i32 = 1_000;

/// Allocates the next block of producer ids to `broker`, provided that `epoch` is the broker's
/// current epoch.
pub(super) fn allocate_block(
    image: &MetadataImage,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Decision<Result<ProducerIdBlock, AllocateError>> {
    if let Err(error) = brokers::registration_if_epoch_current(image, broker, epoch) {
        return Decision::last_step(Vec::new(), Err(error.into()));
    }
    let first = image.next_producer_id();
    let Some(next) = first.checked_add(i64::from(IDS_PER_BLOCK)) else {
        return Decision::last_step(Vec::new(), Err(AllocateError::NoneLeft));
    };
    let record = Record::ProducerIds {
        broker: broker.get(),
        broker_epoch: epoch.get(),
        next,
    };
    Decision::last_step(
        vec![record],
        Ok(ProducerIdBlock {
            first,
            count: IDS_PER_BLOCK,
        }),
    )
}
