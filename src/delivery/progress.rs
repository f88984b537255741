//! Loads and commits the progress of a partition (docs/formats/schedule-progress.md). Both name the
//! topic by its id, so a new topic with the same name starts afresh.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_client::{
    Client, GroupPartition, GroupTopic, Said, Speaker, commit_request, fetch_request,
    read_committed, read_fetched,
};
use ottla_metadata::schedules::GROUP;
use ottla_quorum::relay::node_client;
use ottla_schedule::{Progress, Stored};
use ottla_storage::{LeaderEpoch, Offset};

use crate::partition::Partition;

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn load(partition: &Partition) -> Result<Option<Stored>> {
    let asked = [group_partition(partition)];
    let request = fetch_request(&speaker(), Some(&asked));
    let answer = client(partition).call_coordinator(GROUP, &request).await?;
    let found = read_fetched(&answer, &asked)?.pop_first();
    let committed = match found.context("the coordinator's answer is empty")? {
        (_, Ok(Some(committed))) => committed,
        (_, Ok(None)) => return Ok(None),
        (_, Err(code)) => bail!("{}", Said(code)),
    };
    let led = partition.led().context("the leader has changed")?;
    // A mirror or a restore stores no epoch. It has clipped the progress to the log before any leader
    // here could append.
    let epoch_end = match committed.leader_epoch.and_then(LeaderEpoch::from_wire) {
        Some(epoch) => led
            .end_offset_for(epoch)
            .map_or_else(|| led.log.log_end(), |it| it.end),
        None => led.state.epoch_start,
    };
    let offset = Offset::from_wire(committed.offset).unwrap_or_default();
    Ok(Some(Stored {
        progress: Progress::decode(offset, &committed.metadata)?,
        epoch_end,
    }))
}

pub(crate) async fn commit(partition: &Partition, progress: &Progress) -> Result<()> {
    let offsets = [(group_partition(partition), progress.offset.get())].into();
    let mut request = commit_request(&speaker(), &offsets);
    for committed in request.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        committed.committed_leader_epoch = partition.epoch.get();
        committed.committed_metadata = Some(progress.metadata().into());
    }
    let answer = client(partition).call_coordinator(GROUP, &request).await?;
    for code in read_committed(&answer, &offsets)?.into_values() {
        answer.check(code)?;
    }
    Ok(())
}

fn client(partition: &Partition) -> Client {
    let carriers = &partition.node.to_coordinators;
    node_client(partition.broker(), carriers, COORDINATOR_TIMEOUT)
}

fn speaker() -> Speaker {
    Speaker {
        group: GROUP.to_owned(),
        member: None,
    }
}

fn group_partition(partition: &Partition) -> GroupPartition {
    let key = partition.replica.key();
    let topic = GroupTopic {
        name: partition.replica.topic().to_string(),
        id: key.topic.uuid(),
    };
    (topic, key.partition.get())
}
