//! Uses a separate thread to compute the metadata records of large commands. This keeps the
//! quorum's thread free for Raft heartbeats.

use ottla_metadata::MetadataImage;

use crate::Command;
use crate::command::AlterKeptTopics;
use crate::decide::Settings;

/// A command that involves more items than this, such as partitions or ACLs, is decided on a
/// separate thread. On the quorum's own thread, it could delay Raft heartbeats.
const SMALL_COMMAND_ITEMS_MAX: usize = 2_000;

/// Whether deciding `command` may involve more than `SMALL_COMMAND_ITEMS_MAX` items, by a rough
/// estimate.
pub(super) fn may_be_large(settings: &Settings, image: &MetadataImage, command: &Command) -> bool {
    let count = |given: i32| usize::try_from(given).unwrap_or(0);
    let items = match command {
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
            let change = &command.change;
            let mirror = change.mirror.as_ref();
            let copied = mirror.map_or(0, |mirror| mirror.acls.len() + mirror.quotas.len());
            let others = image.topics().partition_count() + copied + change.standby.facts.len();
            let counts = change
                .topics
                .iter()
                .map(|topic| count(topic.partition_count));
            counts.fold(others, usize::saturating_add)
        }
        Command::AlterConfigs(command) => {
            image.topics().partition_count() + command.resources.len()
        }
        Command::CreateAcls(acls) => acls.len(),
        // Even a single filter is tried on every ACL.
        Command::DeleteAcls(filters) => {
            filters.len()
                + image
                    .acls()
                    .iter()
                    .take(SMALL_COMMAND_ITEMS_MAX + 1)
                    .count()
        }
        Command::AlterCredentials(command) => command.changes.len(),
        Command::AlterQuotas(command) => command.changes.len(),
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
    items > SMALL_COMMAND_ITEMS_MAX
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

#[cfg(test)]
mod tests {
    use ottla_metadata::acl::{
        Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
    };
    use ottla_metadata::credential::ScramHash;
    use ottla_metadata::mirror::MirrorChange;
    use ottla_metadata::quota::{QuotaEntity, QuotaKey};
    use ottla_metadata::record::Record;

    use super::*;
    use crate::command::{
        AlterConfigs, AlterCredentials, AlterQuotas, AlterResource, ConfigChange, CredentialChange,
        NamedResource, UpdateMirror,
    };
    use crate::decide::tests::settings;

    const SIZES: [(usize, bool); 2] = [(10, false), (SMALL_COMMAND_ITEMS_MAX + 1, true)];

    const ANY_ACL: AclFilter = AclFilter {
        resource_type: None,
        pattern: PatternFilter::Any,
        name: None,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    fn acl(number: usize) -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: format!("topic-{number}"),
            principal: "User:shop".to_owned(),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    fn acl_records(count: usize) -> Vec<Record> {
        let record = |acl| Record::Acl {
            acl,
            is_present: true,
        };
        (0..count).map(acl).map(record).collect()
    }

    fn commands_with(count: usize) -> [(&'static str, Command); 6] {
        let credential = CredentialChange {
            user: "shop".to_owned(),
            hash: ScramHash::Sha512,
            credential: None,
        };
        let credentials = AlterCredentials {
            changes: vec![credential; count],
            ..Default::default()
        };
        let quota = (QuotaEntity::default(), QuotaKey::ProducerByteRate, None);
        let quotas = AlterQuotas {
            changes: vec![quota; count],
            ..Default::default()
        };
        let resource = AlterResource {
            resource: NamedResource::Group("shop".to_owned()),
            change: ConfigChange::Replace(Vec::new()),
        };
        let configs = AlterConfigs {
            resources: vec![resource; count],
            ..Default::default()
        };
        let mut change = Box::<MirrorChange>::default();
        change.standby.facts = acl_records(count);
        let name = "source".to_owned();
        [
            (
                "new ACLs",
                Command::CreateAcls((0..count).map(acl).collect()),
            ),
            ("filters", Command::DeleteAcls(vec![ANY_ACL; count])),
            ("credentials", Command::AlterCredentials(credentials)),
            ("quotas", Command::AlterQuotas(quotas)),
            ("configs", Command::AlterConfigs(configs)),
            (
                "copied ACLs",
                Command::UpdateMirror(UpdateMirror { name, change }),
            ),
        ]
    }

    #[test]
    fn a_command_with_many_items_is_large_in_a_cluster_without_partitions() {
        let image = MetadataImage::default();
        for (count, expected) in SIZES {
            for (items, command) in commands_with(count) {
                assert_eq!(
                    may_be_large(&settings(), &image, &command),
                    expected,
                    "{count} {items}"
                );
            }
        }
    }

    #[test]
    fn one_filter_is_a_large_command_in_a_cluster_with_many_acls() {
        let command = Command::DeleteAcls(vec![ANY_ACL]);
        for (count, expected) in SIZES {
            let mut image = MetadataImage::default();
            image.apply_records(&acl_records(count)).unwrap();
            assert_eq!(
                may_be_large(&settings(), &image, &command),
                expected,
                "{count} ACLs"
            );
        }
    }
}
