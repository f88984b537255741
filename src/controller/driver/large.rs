//! Uses a separate thread to compute the metadata records of commands that affect many partitions.
//! This keeps the quorum's thread free for Raft heartbeats.

use ottla_metadata::MetadataImage;

use crate::Command;
use crate::command::AlterKeptTopics;
use crate::decide::Settings;

/// A command that involves more partitions than this is decided on a separate thread. On the
/// quorum's own thread, it could delay Raft heartbeats.
const SMALL_COMMAND_PARTITIONS_MAX: usize = 2_000;

/// Whether deciding `command` may involve more than `SMALL_COMMAND_PARTITIONS_MAX` partitions, by a
/// rough estimate.
pub(super) fn may_involve_many_partitions(
    settings: &Settings,
    image: &MetadataImage,
    command: &Command,
) -> bool {
    let count = |given: i32| usize::try_from(given).unwrap_or(0);
    let partitions = match command {
        Command::CreateTopics(command) => {
            let topics = command.topics.iter();
            let counts = topics.map(|topic| match topic.partitions {
                -1 => count(settings.partitions_default).max(topic.assignments.len()),
                given => count(given),
            });
            counts.fold(0, usize::saturating_add)
        }
        Command::CreatePartitions(command) => {
            let totals = command.topics.iter().map(|topic| count(topic.total));
            totals.fold(0, usize::saturating_add)
        }
        Command::AlterKeptTopics(AlterKeptTopics::Restore { id, .. }) => {
            let kept = image.deletions().kept(*id);
            kept.map_or(0, |topic| topic.partition_count())
        }
        Command::UpdateMirror(command) => {
            let counts = command
                .change
                .topics
                .iter()
                .map(|topic| count(topic.partition_count));
            counts.fold(image.topics().partition_count(), usize::saturating_add)
        }
        Command::Heartbeat(heartbeat) => {
            let load = image.topics().load(heartbeat.broker);
            if heartbeat.wants_fence || heartbeat.wants_shut_down {
                load.in_sync
            } else {
                load.awaited
            }
        }
        // These commands count as small: they change no partitions, or brokers send them in limited
        // batches.
        Command::AlterPartition(_)
        | Command::AssignReplicas(_)
        | Command::AlterNodes(_)
        | Command::AllocateProducerIds { .. } => 0,
        _ => image.topics().partition_count(),
    };
    partitions > SMALL_COMMAND_PARTITIONS_MAX
}

/// Runs `work` on another thread and waits for it.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    match done.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // `work` was cancelled because the runtime is shutting down. Wait until the runtime drops
        // this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}
