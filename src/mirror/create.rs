//! Creates a mirror with its first topics. Everything that the mirror will ask of the source is tried before anything is stored.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use ottla_client::mirror::{Receipt, SyncStatus, TopicReceipt};
use ottla_client::{At, Isolation, Metadata, Topics};

use super::access::Here;
use super::local::{Local, topics_of};
use super::source::{Offsets, explained, partitions_of};
use super::status::set_aside;
use super::sync::Syncer;
use super::{freeze, groups, listed, topics};
use crate::broker::apply::topic_config;
use crate::controller::decide::check_name;
use crate::metadata::mirror::{Mirror, MirrorChange, MirroredTopic, Phase, Reversal};
use crate::metadata::{MetadataImage, TopicId};

/// The phase of a topic between the start of its reversal and the cut.
pub(super) const REVERSING: Phase = Phase::Frozen(0);

pub(super) async fn create(
    local: &Local,
    name: &str,
    mut mirror: Mirror,
    reverse: bool,
    dry_run: bool,
) -> Result<Receipt> {
    ensure!(
        check_name(name).is_ok(),
        "the name of a mirror has up to 249 letters, digits, dots, dashes and underscores"
    );
    check_unused(&local.image(), name)?;
    let mut sync = Syncer::new(local, name, &mirror)?;
    let (cluster_id, metadata) = sync
        .source
        .client
        .identified_metadata(Topics::All)
        .await
        .map_err(explained)?;
    ensure!(
        !is_this_cluster(local, &cluster_id, &metadata),
        "the source is this cluster: --source names the cluster to copy from, and --bootstrap the one to copy to"
    );
    mirror.source_cluster = cluster_id;
    check_named(&mirror.options.topics, &metadata)?;
    let wanted = topics::wanted(&local.image(), (name, &mirror), &sync.selection, &metadata);
    let partitions = partitions_of(&metadata, &wanted);
    sync.source.check_readable(&wanted).await?;
    sync.source.offsets(&partitions, At::Latest).await.1?;
    let described = sync.source.settings(&wanted).await?;
    let access = sync.source.access(&mirror.options).await?;
    if let Some(groups) = sync.groups(false).await? {
        groups.check(
            &partitions.into_iter().map(|it| (it, 0..=0)).collect(),
            &mut sync.status,
        );
    }
    if wanted.is_empty() {
        sync.status
            .notes
            .push("the source shows the mirror's user no topic that the mirror selects".to_owned());
    }
    let reversed = if reverse {
        plan_reversal(&mut sync, &metadata, &wanted).await?
    } else {
        BTreeMap::new()
    };
    let before = sync.status.clone();
    let mut decide = |image: &MetadataImage| {
        check_unused(image, name)?;
        sync.status = before.clone();
        let topics =
            sync.comparison(image, &metadata)
                .changes(&described, &reversed, &mut sync.status);
        sync.check()?;
        let here = Here {
            image,
            selection: &sync.selection,
            topics: wanted.iter().map(String::as_str).collect(),
            is_creation: true,
            has_authorizer: local.broker.security.access.has_authorizer(),
        };
        let mut mirror = mirror.clone();
        access.copy_into(&mut mirror, &here, &mut sync.status);
        Ok(MirrorChange {
            mirror: Some(mirror),
            topics,
            validate_only: dry_run,
            ..MirrorChange::default()
        })
    };
    local.update(name, &mut decide).await?;
    finish_reversal(local, name).await.context("the topics are read-only and nothing is set aside yet, and `ottla mirror resume` finishes the reversal")?;
    let image = local.image();
    let stored = topics_of(&image, name);
    let topics = wanted.iter().map(|topic| {
        let state = stored
            .get(topic.as_str())
            .map(|(_, state)| *state)
            .or_else(|| reversed.get(topic));
        TopicReceipt {
            name: topic.clone(),
            partitions: metadata
                .topics
                .get(topic)
                .map_or(0, |it| it.partitions.len()),
            promotion: None,
            set_aside: state.map(set_aside).unwrap_or_default(),
        }
    });
    Ok(receipt(topics.collect(), sync.status))
}

pub(super) fn receipt(
    topics: Vec<TopicReceipt>,
    SyncStatus {
        groups,
        acls,
        quotas,
        notes,
        ..
    }: SyncStatus,
) -> Receipt {
    Receipt {
        waiting_for: None,
        topics,
        groups,
        acls,
        quotas,
        notes,
    }
}

fn check_unused(image: &MetadataImage, name: &str) -> Result<()> {
    ensure!(
        image.mirrors().find(name).is_none(),
        "a mirror named {name} already exists: change it with `ottla mirror alter`, or choose another name"
    );
    Ok(())
}

pub(super) fn check_named(names: &[String], source: &Metadata) -> Result<()> {
    let missing: Vec<_> = names
        .iter()
        .filter(|name| !source.topics.contains_key(*name))
        .collect();
    ensure!(
        missing.is_empty(),
        "the source has no topic {}, or the mirror's user lacks Read on it; --pattern also selects topics that do not exist yet",
        listed(missing)
    );
    Ok(())
}

/// The id alone does not tell, because people copy `CLUSTER_ID` from one configuration to the next.
fn is_this_cluster(local: &Local, cluster_id: &str, source: &Metadata) -> bool {
    let image = local.image();
    let mut endpoints = image.brokers().iter().flat_map(|broker| &broker.endpoints);
    cluster_id == local.broker.cluster_id(&image)
        && endpoints.any(|own| {
            source
                .brokers
                .values()
                .any(|it| it.address.host == own.host && it.address.port == own.port)
        })
}

/// The first states of the local topics that the source has mirrored and promoted.
async fn plan_reversal(
    sync: &mut Syncer<'_>,
    metadata: &Metadata,
    wanted: &[String],
) -> Result<BTreeMap<String, MirroredTopic>> {
    let theirs = sync.source.client.mirrors(None).await.map_err(explained);
    let theirs = theirs
        .context("--reverse needs an ottla cluster as the source, and Describe on that cluster")?;
    let theirs: BTreeMap<_, _> = theirs
        .iter()
        .flat_map(|it| &it.topics)
        .map(|it| (&it.name, it))
        .collect();
    let (image, mut client, mut states) =
        (sync.local.image(), sync.local.client(), BTreeMap::new());
    for name in wanted {
        let Some((own, source)) = image.topics().by_name(name).zip(metadata.topics.get(name))
        else {
            continue;
        };
        let copy = theirs.get(name).filter(|it| {
            it.source_id == own.id().to_string() && it.id == TopicId::new(source.id).to_string()
        });
        let copy = copy.with_context(|| format!("topic {name}: the source has no mirror that copied the local topic, so the two may have nothing in common: delete the local topic, or leave it out with --exclude"))?;
        let promotion = copy.promotion.as_ref().with_context(|| {
            format!(
                "topic {name}: the source still mirrors it: run `ottla mirror promote` there first"
            )
        })?;
        ensure!(
            own.partitions()
                .all(|(_, it)| it.leader_epoch.get() < promotion.first_epoch),
            "topic {name}: its leader epochs have passed the source's, as they do in a recovery or an earlier reversal: delete the local topic to copy it again"
        );
        ensure!(
            own.partition_count() <= source.partitions.len(),
            "topic {name}: it has {} partitions here, so give it as many at the source first",
            own.partition_count()
        );
        let partitions: Vec<_> = own
            .partitions()
            .map(|(index, _)| (name.clone(), index.get()))
            .collect();
        let ends = client
            .all_offsets(&partitions, At::Latest, Isolation::ReadUncommitted)
            .await
            .context("this cluster's partitions need leaders")?;
        let own_ends = ends.into_values().map(Option::unwrap_or_default).collect();
        let state = MirroredTopic {
            mirror: sync.name.to_owned(),
            source_id: *source.id.as_bytes(),
            phase: REVERSING,
            complete_at: promotion.at_ms,
            stops: Vec::new(),
            reversal: Some(Reversal {
                shared_ends: promotion.end_offsets.clone(),
                first_epoch: promotion.first_epoch,
                own_ends,
            }),
        };
        if topic_config(sync.local.broker.here(), &image, own.id())
            .cleanup
            .compact
            && !set_aside(&state).is_empty()
        {
            sync.status.notes.push(format!("topic {name} is compacted, so its partitions with extra records stop instead of being cut: save what you need, and delete the local topic to copy it again"));
        }
        states.insert(name.clone(), state);
    }
    groups::rewind(
        sync.local,
        &cuts(states.iter().map(|(name, state)| (name.as_str(), state))),
        true,
    )
    .await?;
    Ok(states)
}

/// Where the partitions are cut that have records of their own.
fn cuts<'a>(topics: impl Iterator<Item = (&'a str, &'a MirroredTopic)>) -> Offsets {
    topics
        .flat_map(|(name, state)| {
            set_aside(state)
                .into_iter()
                .map(move |it| ((name.to_owned(), it.partition), it.start))
        })
        .collect()
}

/// Records where the logs have ended now that nobody writes, moves the groups back, and lets the leaders cut and follow.
pub(super) async fn finish_reversal(local: &Local, name: &str) -> Result<()> {
    let (_, ends) = freeze::settle(local, name, &REVERSING).await?;
    if ends.is_empty() {
        return Ok(());
    }
    local
        .edit_topics(name, &|topic, state| {
            if let Some((reversal, ending)) = state.reversal.as_mut().zip(ends.get(&**topic.name()))
            {
                reversal.own_ends.clone_from(&ending.end_offsets);
            }
        })
        .await?;
    let image = local.image();
    let topics = topics_of(&image, name)
        .into_iter()
        .filter(|(_, (_, state))| state.phase == REVERSING);
    groups::rewind(
        local,
        &cuts(topics.map(|(name, (_, state))| (name, state))),
        false,
    )
    .await?;
    freeze::thaw(local, name, &REVERSING).await
}
