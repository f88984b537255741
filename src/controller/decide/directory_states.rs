//! Records which of a broker's data directories are full or cordoned (closed to new replicas). If a
//! partition's leader is in a full directory, moves the leadership to a replica that has free
//! space.
//!
//! Moving the leaderships may take several commits, and only the last commit stores the directory
//! states that the broker reported. If the controller fails halfway, the broker's next heartbeat
//! therefore still differs from the metadata, and the next controller finishes the work.

use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;

use crate::command::{ChangeBrokerError, ReportDirectories};
use crate::decide::brokers::{registration_if_epoch_current, update_matching_partitions};
use crate::decide::partitions::LeaderEligibility;
use crate::decide::{Decision, Settings};

pub(super) fn record_directory_states(
    settings: &Settings,
    image: &MetadataImage,
    command: &ReportDirectories,
) -> Decision<Result<(), ChangeBrokerError>> {
    let ReportDirectories {
        broker,
        epoch,
        states,
    } = command;
    if let Err(error) = registration_if_epoch_current(image, *broker, *epoch) {
        return Decision::last_step(Vec::new(), Err(error));
    }
    if !image.supports(Feature::DirectoryStates) || image.directory_states(*broker) == states {
        return Decision::last_step(Vec::new(), Ok(()));
    }
    let report = [states.to_record(*broker)];
    let mut after = image.clone();
    // Ignoring an error is safe: the controller checks again that the records apply before it
    // commits them.
    let _ = after.apply_records(&report);
    let mut records = Vec::new();
    let is_last = update_matching_partitions(
        settings,
        &after,
        &mut records,
        LeaderEligibility::new(&after),
        |partition| {
            let directory = partition.directory_of(*broker);
            partition.isr.contains(broker)
                && image.is_full(*broker, directory) != after.is_full(*broker, directory)
        },
        |_| (),
    );
    if is_last {
        records.extend(report);
    }
    Decision::step(records, Ok(()), is_last)
}
