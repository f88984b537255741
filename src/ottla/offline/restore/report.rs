//! Tells the operator what the new cluster has, and where it differs from the old one.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_client::offline::import::Finding;
use ottla_client::offline::restore::{FoundBackup, RestoreReport, RestoredTopic};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::backup::LogBackup;
use ottla_storage::time::WallMillis;

use super::image::{Plan, replication_factor};
use super::logs::{Job, settings_of};
use crate::clock;
use crate::config::{Layers, NodeConfig, agreement};
use crate::metadata::record::{Record, Resource};
use crate::metadata::{MetadataImage, TopicId};
use crate::offline::import::settings;
use crate::offline::mirrors;

pub(super) fn of(
    plan: &Plan<'_>,
    image: &MetadataImage,
    config: &NodeConfig,
    jobs: &[Job<'_>],
) -> Result<RestoreReport> {
    let mut users: Vec<_> = image
        .users()
        .iter()
        .map(|(user, ..)| user.to_owned())
        .collect();
    users.dedup();
    Ok(RestoreReport {
        backup: FoundBackup {
            url: plan.url.to_owned(),
            moment_ms: plan.backup.moment_ms,
            partial: !plan.backup.lacks.is_empty(),
            content: None,
        },
        cluster_id: image
            .cluster_id()
            .unwrap_or(&plan.backup.cluster_id)
            .to_owned(),
        node: config.node_id.get(),
        nodes: plan.nodes.to_vec(),
        topics: topics(image, jobs),
        inherited_bytes: image.remote().inherited_bytes(),
        acls: image.acls().iter().count(),
        quotas: image.quotas().iter().count(),
        users,
        left_out: left_out(plan, image),
        warnings: warnings(plan, image, config)?,
        ..RestoreReport::default()
    })
}

fn topics(image: &MetadataImage, jobs: &[Job<'_>]) -> Vec<RestoredTopic> {
    let mut sizes: BTreeMap<_, RestoredTopic> = BTreeMap::new();
    for job in jobs {
        let topic = sizes.entry(job.log.key().0).or_default();
        topic.local_replicas += 1;
        topic.local_bytes += job.log.copy.bytes;
    }
    for ((topic, _), log) in image.remote().logs() {
        sizes.entry(topic).or_default().remote_bytes += log.bytes;
    }
    let topics = image.topics().iter_by_name().map(|topic| RestoredTopic {
        name: topic.name().to_string(),
        id: topic.id().to_string(),
        partitions: topic.partition_count(),
        replication_factor: topic
            .partitions()
            .next()
            .map_or(0, |(_, it)| it.replicas.len()),
        ..sizes.remove(&topic.id()).unwrap_or_default()
    });
    topics.collect()
}

fn left_out(plan: &Plan<'_>, image: &MetadataImage) -> Vec<Finding> {
    let mut all = vec![
        Finding::new(
            "transactional ids".to_owned(),
            &"transactions that were open at the backup are aborted, and transactional producers have to be restarted",
        ),
        Finding::new(
            "deleted topics and the settings of single brokers".to_owned(),
            &"a backup does not hold them",
        ),
    ];
    let excluded = image
        .topics()
        .iter_by_name()
        .filter(|it| image.is_excluded_from_backups(it.id()));
    all.extend(excluded.map(|it| {
        Finding::new(
            format!("the records of {}", it.name()),
            &"the topic has backup.exclude=true. A partition that had no leader begins again at offset 0, so check the groups that read it",
        )
    }));
    all.extend(plan.backup.lacks.iter().map(|it| {
        Finding::new(
            it.clone(),
            &"the backup is partial. This partition begins again at offset 0, so reset the groups \
              that read it",
        )
    }));
    if plan.secrets.is_none() {
        let cause = if plan.backup.lacks_secrets {
            "the old cluster had no backup.passphrase"
        } else {
            "you gave --without-secrets"
        };
        all.push(Finding::new(
            "users, passwords in settings, and the logins of mirrors".to_owned(),
            &format!("{cause}. Start the nodes with --admin-password-file to get a first user, and then create the others again"),
        ));
    }
    all
}

fn warnings(plan: &Plan<'_>, image: &MetadataImage, config: &NodeConfig) -> Result<Vec<String>> {
    let mut warnings = settings::warnings(config, image, "the old nodes' configuration");
    warnings.extend(changed_settings(plan, image, config)?);
    let now = clock::wall();
    let count = plan.nodes.len();
    let has_expired = |log: &&LogBackup| {
        let Some((_, first)) = log.logs().find(|(_, it)| it.manifest.is_some()) else {
            return false;
        };
        let settings = settings_of(log.key().0, image, config);
        let retention = settings.retention.filter(|_| settings.cleanup.delete);
        retention.is_some_and(|it| {
            WallMillis::from_millis(first.oldest.newest_ms).saturating_add(it) < now
        })
    };
    let expired: BTreeSet<_> = plan
        .backup
        .logs
        .iter()
        .filter(has_expired)
        .map(|it| it.key().0)
        .collect_tree();
    if let Some(topic) = expired.first().and_then(|id| image.topics().by_id(*id)) {
        warnings.push(format!(
            "{} of the topics, such as {}, hold records that are older than their retention.ms, \
             and will delete them after the start. To prevent that, restore with --keep-records.",
            expired.len(),
            topic.name()
        ));
    }
    if plan.backup.facts()?.iter().any(
        |it| matches!(it, Record::Partition { state, .. } if replication_factor(state) > count),
    ) {
        warnings.push(format!(
            "replication factors are reduced to {count}, the number of brokers. After you have \
             added brokers, raise them with `ottla reassign`."
        ));
    }
    if count > 1 && config.peers.is_empty() && config.membership.join.is_empty() {
        warnings.push(
            "the cluster has several nodes, so `ottla node start` needs --peers or --join."
                .to_owned(),
        );
    }
    if config.rack.is_some() && count > 1 && plan.racks.is_empty() {
        warnings.push("replicas are placed without regard to racks. Restore with --racks, or spread them with \
             `ottla reassign plan --balance` after the start.".to_owned());
    }
    let schedules = ottla_telemetry::listing::listed(image.schedules().map(|it| it.name()));
    if !schedules.is_empty() {
        warnings.push(format!(
            "these schedules start paused: {schedules}. `ottla schedule resume` delivers all that has become due since the backup"
        ));
    }
    warnings.extend(mirrors::warnings(image, "--pause-mirrors"));
    Ok(warnings)
}

/// Names the settings that the restore sets, and the defaults that this node has otherwise than the
/// old ones.
fn changed_settings(
    plan: &Plan<'_>,
    image: &MetadataImage,
    config: &NodeConfig,
) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    let raised = plan.raised_defaults()?;
    for (name, value) in plan.kept_defaults()? {
        let whose = if raised.contains_key(&name) {
            "this node"
        } else {
            "the old nodes"
        };
        warnings.push(format!(
            "{name}={value} of {whose} becomes a dynamic default of the cluster, which wins over \
             the nodes' files. `ottla broker config` changes it."
        ));
    }
    let own = agreement::defaults(
        &Layers {
            cluster: image.cluster_overrides(),
            ..Layers::of_static(&config.values)
        },
        image,
    );
    for (name, old) in plan.backup.defaults()? {
        if let Some(new) = own
            .get(&name)
            .filter(|new| **new != old && config.roles.is_broker)
        {
            warnings.push(format!(
                "the old nodes had {name}={old}, but this node has {new}. To keep the old value, \
                 set it on all brokers before their first start."
            ));
        }
    }
    for record in plan
        .backup
        .facts()?
        .into_iter()
        .filter(|_| plan.keeps_records)
    {
        if let Record::Config {
            resource: Resource::Topic(id),
            key,
            value: Some(old),
        } = record
            && let Some(topic) = TopicId::from_wire(id).and_then(|id| image.topics().by_id(id))
            && image
                .topic_overrides(topic.id())
                .and_then(|it| it.get(&key))
                .is_some_and(|new| *new != old)
        {
            warnings.push(format!(
                "--keep-records replaces {key}={old} of {}.",
                topic.name()
            ));
        }
    }
    Ok(warnings)
}
