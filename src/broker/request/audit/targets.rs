//! Extracts the affected resources and their outcomes from an administrative request and its
//! response. The rows of `apis` name these extractors.

use std::collections::BTreeMap;

use ottla_config::keys::{broker_keys, group_keys, topic_keys};
use ottla_config::subscription;
use ottla_controller::command::LOGGERS;
use ottla_metadata::TopicId;
use ottla_metadata::credential::ScramHash;
use ottla_metadata::mirror::MirrorChange;
use ottla_platform::collect::CollectTree as _;
use ottla_security::shortened;
use ottla_storage::DirectoryId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages as m;
use ottla_wire::reader::{DecodeError, Reader};

use crate::handler::configs::config_resource::{
    RESOURCE_TYPE_BROKER, RESOURCE_TYPE_CLIENT_METRICS, RESOURCE_TYPE_GROUP, RESOURCE_TYPE_TOPIC,
};
use crate::handler::security::acl_fields;

/// One resource that a request affected, with its outcome. It becomes one line of the audit log.
pub(crate) struct Target {
    pub(super) name: String,
    pub(super) detail: Option<String>,
    pub(super) error: ErrorCode,
}

/// A function that lists the resources that a request affected. Its arguments are the request body,
/// the response body and the API version.
pub(crate) type TargetExtractor =
    fn(&mut Reader<'_>, &mut Reader<'_>, i16) -> Result<Vec<Target>, DecodeError>;

pub(super) fn target(name: String, detail: impl Into<Option<String>>, error: ErrorCode) -> Target {
    let detail = detail.into().filter(|detail: &String| !detail.is_empty());
    Target {
        name,
        detail,
        error,
    }
}

fn voter_target(id: i32, directory: ottla_wire::Uuid, error: ErrorCode) -> Target {
    let directory = DirectoryId::new(directory);
    target(
        format!("Voter:{id}"),
        format!("directory {directory}"),
        error,
    )
}

/// Prefixes each target's detail with "validate only" if the request was a dry run.
fn mark_validate_only(validate_only: bool, mut targets: Vec<Target>) -> Vec<Target> {
    for target in targets.iter_mut().filter(|_| validate_only) {
        target.detail = Some(
            format!("validate only {}", target.detail.take().unwrap_or_default())
                .trim_end()
                .to_owned(),
        );
    }
    targets
}

/// Builds a closure that decodes a request and its response, and binds them to `$asked` and
/// `$told`. The closure returns the audit entries that the expression `$targets` computes from
/// them.
macro_rules! read {
    ($module:ident :: $request:ident, $response:ident, |$asked:pat_param, $told:ident| $targets:expr) => {
        |request, response, version| {
            let $asked = m::$module::$request::decode(request, version)?;
            let $told = m::$module::$response::decode(response, version)?;
            Ok($targets)
        }
    };
}

pub(crate) const CREATE_TOPICS: TargetExtractor = read!(
    create_topics::CreateTopicsRequest,
    CreateTopicsResponse,
    |asked, told| {
        let topics = told
            .topics
            .iter()
            .map(|one| target(topic_resource(&one.name), None, one.error_code));
        mark_validate_only(asked.validate_only, topics.collect())
    }
);

pub(crate) const DELETE_TOPICS: TargetExtractor = read!(
    delete_topics::DeleteTopicsRequest,
    DeleteTopicsResponse,
    |_, told| {
        let topics = told.responses.iter().map(|one| {
            let name = one
                .name
                .as_deref()
                .map_or_else(|| format!("TopicId:{}", one.topic_id), topic_resource);
            target(name, None, one.error_code)
        });
        topics.collect()
    }
);

pub(crate) const CREATE_PARTITIONS: TargetExtractor = read!(
    create_partitions::CreatePartitionsRequest,
    CreatePartitionsResponse,
    |asked, told| {
        let counts: BTreeMap<_, _> = asked
            .topics
            .iter()
            .map(|one| (&*one.name, format!("{} partitions", one.count)))
            .collect_tree();
        let topics = told.results.iter().map(|one| {
            target(
                topic_resource(&one.name),
                counts.get(&*one.name).cloned(),
                one.error_code,
            )
        });
        mark_validate_only(asked.validate_only, topics.collect())
    }
);

pub(crate) const DELETE_RECORDS: TargetExtractor = read!(
    delete_records::DeleteRecordsRequest,
    DeleteRecordsResponse,
    |_, told| {
        let partitions = told.topics.iter().flat_map(|all| {
            all.partitions.iter().map(|one| {
                let detail = format!(
                    "partition {}, begins at {}",
                    one.partition_index, one.low_watermark
                );
                target(topic_resource(&all.name), detail, one.error_code)
            })
        });
        partitions.collect()
    }
);

pub(crate) const ALTER_CONFIGS: TargetExtractor = read!(
    alter_configs::AlterConfigsRequest,
    AlterConfigsResponse,
    |asked, told| {
        let changes = asked.resources.iter().map(|one| {
            let settings = one.configs.iter().map(|config| {
                format_redacted_setting(one.resource_type, &config.name, config.value.as_deref())
            });
            (
                (one.resource_type, &*one.resource_name),
                comma_separated(settings),
            )
        });
        let results = told
            .responses
            .iter()
            .map(|one| (one.resource_type, &*one.resource_name, one.error_code));
        mark_validate_only(
            asked.validate_only,
            config_targets(changes.collect_tree(), results),
        )
    }
);

pub(crate) const INCREMENTAL_ALTER_CONFIGS: TargetExtractor = read!(
    incremental_alter_configs::IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    |asked, told| {
        let changes = asked.resources.iter().map(|one| {
            let settings = one.configs.iter().map(|config| {
                let verb = usize::try_from(config.config_operation)
                    .ok()
                    .and_then(|at| ["set", "delete", "append", "subtract"].get(at));
                format!(
                    "{} {}",
                    verb.unwrap_or(&"?"),
                    format_redacted_setting(
                        one.resource_type,
                        &config.name,
                        config.value.as_deref()
                    )
                )
            });
            (
                (one.resource_type, &*one.resource_name),
                comma_separated(settings),
            )
        });
        let results = told
            .responses
            .iter()
            .map(|one| (one.resource_type, &*one.resource_name, one.error_code));
        mark_validate_only(
            asked.validate_only,
            config_targets(changes.collect_tree(), results),
        )
    }
);

pub(crate) const ALTER_REPLICA_LOG_DIRS: TargetExtractor = read!(
    alter_replica_log_dirs::AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    |_, told| {
        let partitions = told.results.iter().flat_map(|all| {
            all.partitions
                .iter()
                .map(|one| partition_target(&all.topic_name, one.partition_index, one.error_code))
        });
        partitions.collect()
    }
);

pub(crate) const ELECT_LEADERS: TargetExtractor = read!(
    elect_leaders::ElectLeadersRequest,
    ElectLeadersResponse,
    |_, told| {
        let partitions = told.replica_election_results.iter().flat_map(|all| {
            all.partition_result
                .iter()
                .map(|one| partition_target(&all.topic, one.partition_id, one.error_code))
        });
        targets_or_placeholder(partitions.collect(), cluster_resource(), told.error_code)
    }
);

pub(crate) const ELECT_REPLICA: TargetExtractor = read!(
    elect_replica::ElectReplicaRequest,
    ElectReplicaResponse,
    |asked, told| {
        let index = asked.partition_index;
        let replica = asked.replica_id;
        let detail = format!("partition {index} replica {replica}");
        vec![target(
            topic_resource(&asked.topic),
            detail,
            told.error_code,
        )]
    }
);

pub(crate) const ALTER_PARTITION_REASSIGNMENTS: TargetExtractor = read!(
    alter_partition_reassignments::AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    |_, told| {
        let partitions = told.responses.iter().flat_map(|all| {
            all.partitions
                .iter()
                .map(|one| partition_target(&all.name, one.partition_index, one.error_code))
        });
        targets_or_placeholder(partitions.collect(), cluster_resource(), told.error_code)
    }
);

pub(crate) const DELETE_GROUPS: TargetExtractor = read!(
    delete_groups::DeleteGroupsRequest,
    DeleteGroupsResponse,
    |_, told| {
        let groups = told
            .results
            .iter()
            .map(|one| target(format!("Group:{}", one.group_id), None, one.error_code));
        groups.collect()
    }
);

pub(crate) const OFFSET_DELETE: TargetExtractor = read!(
    offset_delete::OffsetDeleteRequest,
    OffsetDeleteResponse,
    |asked, told| {
        let group = format!("Group:{}", shortened(&asked.group_id));
        let partitions = told.topics.iter().flat_map(|all| {
            all.partitions.iter().map(|one| {
                target(
                    group.clone(),
                    format!("{}-{}", shortened(&all.name), one.partition_index),
                    one.error_code,
                )
            })
        });
        targets_or_placeholder(partitions.collect(), group, told.error_code)
    }
);

pub(crate) const ALTER_SHARE_GROUP_OFFSETS: TargetExtractor = read!(
    alter_share_group_offsets::AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    |asked, told| {
        let group = format!("Group:{}", shortened(&asked.group_id));
        let mut targets = Vec::new();
        for (topic, results) in asked.topics.iter().zip(&told.responses) {
            let name = shortened(&topic.topic_name);
            for (one, result) in topic.partitions.iter().zip(&results.partitions) {
                let index = one.partition_index;
                let start = one.start_offset;
                let detail = format!("{name}-{index} starts at {start}");
                targets.push(target(group.clone(), detail, result.error_code));
            }
        }
        targets_or_placeholder(targets, group, told.error_code)
    }
);

pub(crate) const DELETE_SHARE_GROUP_OFFSETS: TargetExtractor = read!(
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    |asked, told| {
        let group = format!("Group:{}", shortened(&asked.group_id));
        let topics = told.responses.iter().map(|one| {
            target(
                group.clone(),
                shortened(&one.topic_name).to_owned(),
                one.error_code,
            )
        });
        targets_or_placeholder(topics.collect(), group, told.error_code)
    }
);

pub(crate) const UPDATE_FEATURES: TargetExtractor = read!(
    update_features::UpdateFeaturesRequest,
    UpdateFeaturesResponse,
    |asked, told| {
        let levels = asked
            .feature_updates
            .iter()
            .map(|one| format!("{}={}", one.feature, one.max_version_level));
        mark_validate_only(
            asked.validate_only,
            vec![target(
                cluster_resource(),
                comma_separated(levels),
                told.error_code,
            )],
        )
    }
);

pub(crate) const UNREGISTER_BROKER: TargetExtractor = read!(
    unregister_broker::UnregisterBrokerRequest,
    UnregisterBrokerResponse,
    |asked, told| {
        vec![target(
            format!("Broker:{}", asked.broker_id),
            None,
            told.error_code,
        )]
    }
);

pub(crate) const ADD_RAFT_VOTER: TargetExtractor = read!(
    add_raft_voter::AddRaftVoterRequest,
    AddRaftVoterResponse,
    |asked, told| vec![voter_target(
        asked.voter_id,
        asked.voter_directory_id,
        told.error_code
    )]
);

pub(crate) const REMOVE_RAFT_VOTER: TargetExtractor = read!(
    remove_raft_voter::RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
    |asked, told| vec![voter_target(
        asked.voter_id,
        asked.voter_directory_id,
        told.error_code
    )]
);

pub(crate) const TRANSFER_QUORUM: TargetExtractor = read!(
    transfer_quorum::TransferQuorumRequest,
    TransferQuorumResponse,
    |asked, told| {
        let successor = (asked.voter_id >= 0).then(|| format!("to node {}", asked.voter_id));
        vec![target("Quorum".to_owned(), successor, told.error_code)]
    }
);

pub(crate) const CREATE_ACLS: TargetExtractor = read!(
    create_acls::CreateAclsRequest,
    CreateAclsResponse,
    |asked, told| {
        let acls = asked.creations.iter().zip(&told.results);
        acls.map(|(one, result)| acl_target(one, result.error_code))
            .collect()
    }
);

pub(crate) const DELETE_ACLS: TargetExtractor = read!(
    delete_acls::DeleteAclsRequest,
    DeleteAclsResponse,
    |_, told| told
        .filter_results
        .iter()
        .flat_map(deleted_acl_targets)
        .collect()
);

pub(crate) const ALTER_CLIENT_QUOTAS: TargetExtractor = read!(
    alter_client_quotas::AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    |asked, told| {
        let changes = asked.entries.iter().map(|entry| {
            let names = entry
                .entity
                .iter()
                .map(|one| (&*one.entity_type, one.entity_name.as_deref()));
            let ops = entry.ops.iter().map(|op| {
                if op.remove {
                    format!("delete {}", op.key)
                } else {
                    format!("set {}={}", op.key, op.value)
                }
            });
            (quota_resource(names), comma_separated(ops))
        });
        let mut changes: BTreeMap<String, String> = changes.rev().collect_tree();
        let entries = told.entries.iter().map(|entry| {
            let name = quota_resource(
                entry
                    .entity
                    .iter()
                    .map(|one| (&*one.entity_type, one.entity_name.as_deref())),
            );
            target(name.clone(), changes.remove(&name), entry.error_code)
        });
        mark_validate_only(asked.validate_only, entries.collect())
    }
);

pub(crate) const ALTER_USER_SCRAM_CREDENTIALS: TargetExtractor = read!(
    alter_user_scram_credentials::AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    |asked, told| {
        let mechanism = |code| ScramHash::from_code(code).map_or("?", ScramHash::mechanism);
        let deletions = asked
            .deletions
            .iter()
            .map(|one| (&*one.name, format!("delete {}", mechanism(one.mechanism))));
        let upsertions = asked
            .upsertions
            .iter()
            .map(|one| (&*one.name, format!("set {}", mechanism(one.mechanism))));
        let errors: BTreeMap<_, _> = told
            .results
            .iter()
            .map(|one| (&*one.user, one.error_code))
            .collect_tree();
        let users = deletions.chain(upsertions).map(|(user, change)| {
            target(
                format!("User:{user}"),
                change,
                errors.get(user).copied().unwrap_or_default(),
            )
        });
        users.collect()
    }
);

pub(crate) const WRITE_TXN_MARKERS: TargetExtractor = read!(
    write_txn_markers::WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
    |_, told| told.markers.iter().flat_map(txn_marker_targets).collect()
);

pub(crate) const REPAIR_LOGS: TargetExtractor = read!(
    repair_logs::RepairLogsRequest,
    RepairLogsResponse,
    |asked, told| log_repair_targets(&asked, &told)
);

pub(crate) const RESTORE_TOPIC: TargetExtractor = read!(
    restore_topic::RestoreTopicRequest,
    RestoreTopicResponse,
    |asked, told| {
        let detail = format!("id {}", TopicId::new(asked.topic_id));
        vec![target(topic_resource(&asked.name), detail, told.error_code)]
    }
);

pub(crate) const SKIP_SCHEDULED_RECORD: TargetExtractor = read!(
    skip_scheduled_record::SkipScheduledRecordRequest,
    SkipScheduledRecordResponse,
    |asked, told| {
        let detail = format!("partition {}, offset {}", asked.partition, asked.offset);
        let skipped = target(topic_resource(&asked.topic), detail, told.error_code);
        mark_validate_only(asked.validate_only, vec![skipped])
    }
);

pub(crate) const PURGE_TOPIC: TargetExtractor = read!(
    purge_topic::PurgeTopicRequest,
    PurgeTopicResponse,
    |asked, told| {
        let detail = format!("id {}", TopicId::new(asked.topic_id));
        vec![target(topic_resource(&asked.name), detail, told.error_code)]
    }
);

pub(crate) const MANAGE_MIRROR: TargetExtractor = read!(
    manage_mirror::ManageMirrorRequest,
    ManageMirrorResponse,
    |asked, told| {
        let name = format!("Mirror:{}", asked.name);
        vec![target(name, asked.action.to_string(), told.error_code)]
    }
);

pub(crate) const MANAGE_REMOTE: TargetExtractor = read!(
    manage_remote::ManageRemoteRequest,
    ManageRemoteResponse,
    |asked, told| vec![target(
        "ObjectStore".to_owned(),
        asked.action.to_string(),
        told.error_code
    )]
);

pub(crate) const UPDATE_MIRROR: TargetExtractor = read!(
    update_mirror::UpdateMirrorRequest,
    UpdateMirrorResponse,
    |asked, told| {
        let name = format!("Mirror:{}", asked.name);
        let is_check = MirrorChange::decode(&asked.change).is_some_and(|it| it.validate_only);
        mark_validate_only(is_check, vec![target(name, None, told.error_code)])
    }
);

pub(crate) const DEFER_TXN_MARKER: TargetExtractor = read!(
    defer_txn_marker::DeferTxnMarkerRequest,
    DeferTxnMarkerResponse,
    |asked, told| {
        let outcome = if asked.is_commit { "commit" } else { "abort" };
        let id = TopicId::new(asked.topic_id);
        let producer = asked.producer_id;
        let detail = format!("{outcome} of producer {producer} in topic id {id}");
        vec![target(cluster_resource(), detail, told.error_code)]
    }
);

fn topic_resource(name: &str) -> String {
    format!("Topic:{}", shortened(name))
}

fn quota_resource<'a>(entity: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let mut parts: Vec<String> = entity
        .map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")))
        .collect();
    parts.sort();
    format!("Quota:{}", parts.join(", "))
}

fn cluster_resource() -> String {
    "Cluster".to_owned()
}

fn partition_target(name: &str, index: i32, error: ErrorCode) -> Target {
    target(topic_resource(name), format!("partition {index}"), error)
}

/// Returns `parts`. If it is empty, returns one target named `whole` instead, so that a refused or
/// empty request is still audited.
pub(super) fn targets_or_placeholder(
    parts: Vec<Target>,
    whole: String,
    error: ErrorCode,
) -> Vec<Target> {
    if parts.is_empty() {
        vec![target(whole, None, error)]
    } else {
        parts
    }
}

fn txn_marker_targets(marker: &m::write_txn_markers::WritableTxnMarkerResult<'_>) -> Vec<Target> {
    let partitions = marker.topics.iter().flat_map(|all| {
        all.partitions.iter().map(|one| {
            let detail = format!(
                "partition {} producer {}",
                one.partition_index, marker.producer_id
            );
            target(topic_resource(&all.name), detail, one.error_code)
        })
    });
    partitions.collect()
}

fn log_repair_targets(
    asked: &m::repair_logs::RepairLogsRequest,
    told: &m::repair_logs::RepairLogsResponse<'_>,
) -> Vec<Target> {
    let action = match (asked.skip_lost, asked.force) {
        (false, _) => "scrub",
        (true, false) => "skip lost offsets",
        (true, true) => "force skip lost offsets",
    };
    let mut targets = Vec::new();
    for one in &told.topics {
        for log in &one.partitions {
            let skipped = log.skipped.iter();
            let skipped = comma_separated(
                skipped.map(|it| format!("{}-{}", it.start_offset, it.end_offset - 1)),
            );
            let detail = format!("partition {} {action} {skipped}", log.partition_index);
            targets.push(target(
                topic_resource(&one.name),
                detail.trim_end().to_owned(),
                log.error_code,
            ));
        }
    }
    if targets.is_empty() {
        targets.push(target(
            cluster_resource(),
            action.to_owned(),
            told.error_code,
        ));
    }
    targets
}

fn comma_separated(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

/// Formats a setting as `key=value` for the audit log. Hides the value of a sensitive or unknown
/// key.
fn format_redacted_setting(kind: i8, key: &str, value: Option<&str>) -> String {
    let is_public = kind == LOGGERS
        || topic_keys::find(key).is_some()
        || subscription::find(key).is_some()
        || group_keys::GROUP_KEYS
            .iter()
            .any(|known| known.key.name == key)
        // Endpoint URLs are hidden too, because a URL may contain a password.
|| broker_keys::find_given(key).is_some_and(|key| !key.is_sensitive() && !key.name.ends_with("endpoint.url"));
    match value {
        Some(value) if is_public => format!("{key}={value}"),
        Some(_) => format!("{key}=(hidden)"),
        None => key.to_owned(),
    }
}

fn config_targets<'a>(
    mut changes: BTreeMap<(i8, &'a str), String>,
    results: impl Iterator<Item = (i8, &'a str, ErrorCode)>,
) -> Vec<Target> {
    let results = results.map(|(kind, name, error)| {
        let resource = match kind {
            RESOURCE_TYPE_TOPIC => topic_resource(name),
            RESOURCE_TYPE_BROKER if name.is_empty() => cluster_resource(),
            RESOURCE_TYPE_BROKER | LOGGERS => format!("Broker:{name}"),
            RESOURCE_TYPE_GROUP => format!("Group:{name}"),
            RESOURCE_TYPE_CLIENT_METRICS => format!("ClientMetrics:{name}"),
            other => format!("{other}:{name}"),
        };
        target(resource, changes.remove(&(kind, name)), error)
    });
    results.collect()
}

fn acl_target(creation: &m::create_acls::AclCreation<'_>, error: ErrorCode) -> Target {
    let detail = acl_fields::parse_acl(creation)
        .ok()
        .map(|acl| acl.to_string());
    target("Acl".to_owned(), detail, error)
}

fn deleted_acl_targets(result: &m::delete_acls::DeleteAclsFilterResult<'_>) -> Vec<Target> {
    let deleted = result.matching_acls.iter().map(|one| {
        let creation = m::create_acls::AclCreation {
            resource_type: one.resource_type,
            resource_name: one.resource_name.clone(),
            resource_pattern_type: one.pattern_type,
            principal: one.principal.clone(),
            host: one.host.clone(),
            operation: one.operation,
            permission_type: one.permission_type,
        };
        acl_target(&creation, one.error_code)
    });
    targets_or_placeholder(deleted.collect(), "Acl".to_owned(), result.error_code)
}
