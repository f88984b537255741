//! R16: an automatic unclean election does not prefer a copy that a move has left unfinished.

use ottla::controller::command::ElectionKind;
use ottla::controller::{Command, PartitionKey};
use ottla::metadata::record::Record;
use ottla::metadata::{BrokerId, MetadataDelta, MetadataImage};

use super::check::Violation;
use crate::decisions::state;

/// Checks the unclean elections among the `records` that the controller has made of `commands`.
pub(super) fn check_unclean_elections(
    before: &MetadataImage,
    commands: &[&Command],
    records: &[Record],
) -> Result<(), Violation> {
    let is_election = |record: &Record| matches!(record, Record::UncleanElection { .. });
    if !records.iter().any(is_election) || commands.iter().any(|it| is_operators(it)) {
        return Ok(());
    }
    let mut image = before.clone();
    for record in records {
        let earlier = image.clone();
        let applied = image.apply_records(std::slice::from_ref(record));
        applied.map_err(|error| Violation::new("M1", error.to_string()))?;
        for (key, change) in &MetadataDelta::between(&earlier, &image).partitions {
            let Some(old) = change.old.as_ref().filter(|it| it.isr.is_empty()) else {
                continue;
            };
            let members = || old.elr.iter().chain(&old.last_known_elr);
            let is_unfinished =
                |id: &BrokerId| old.adding_replicas.contains(id) && members().all(|it| it != id);
            if let Some(winner) = change.new.leader.filter(is_unfinished)
                && let Some(absent) = members().find(|id| !has_reported(commands, *key, **id))
            {
                let text = format!(
                    "the unfinished copy {winner} is elected without a report of {absent}: {}",
                    state(old)
                );
                return Err(Violation::new("R16", text));
            }
        }
    }
    Ok(())
}

fn is_operators(command: &Command) -> bool {
    match command {
        Command::ElectLeaders(election) => election.kind == ElectionKind::Unclean,
        Command::RecoverPartitions(recovery) => recovery.is_chosen,
        _ => false,
    }
}

fn has_reported(commands: &[&Command], key: PartitionKey, broker: BrokerId) -> bool {
    commands.iter().any(|command| {
        let Command::RecoverPartitions(recovery) = command else {
            return false;
        };
        let partitions = recovery.partitions.iter();
        let own = partitions.filter(|it| (it.topic, it.partition) == key);
        own.flat_map(|it| &it.reports).any(|it| it.broker == broker)
    })
}
