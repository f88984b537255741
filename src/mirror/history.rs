//! Reads and updates a mirror's stored history (decision 0048). Below feature level 16, a mirror
//! stores only the ACLs and quotas that it owns.

use ottla_client::mirror::SincePromotion;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Addition, Mirror, MirrorHistory, PromotedTopic, Standing, follows_source,
};
use ottla_metadata::{ConfigResource, MetadataImage, Overrides, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::Uuid;

use super::local::topics_of;

pub(super) fn of(image: &MetadataImage, name: &str) -> MirrorHistory {
    match (image.mirrors().history(name), image.mirrors().find(name)) {
        (Some(history), _) => MirrorHistory::clone(history),
        (None, Some(mirror)) => MirrorHistory {
            inherited_acls: mirror.acls.clone(),
            shared_acls: mirror.acls.clone(),
            shared_quotas: mirror
                .quotas
                .iter()
                .map(|(entity, key, _)| (entity.clone(), *key))
                .collect(),
            is_reversal: image
                .mirrors()
                .topics_of(name)
                .any(|(_, it)| it.reversal.is_some()),
            ..MirrorHistory::default()
        },
        (None, None) => MirrorHistory::default(),
    }
}

/// Returns the part of a change that stores `history`. It is empty if the history is unchanged, or
/// the feature level is too low.
pub(super) fn stored(image: &MetadataImage, name: &str, history: MirrorHistory) -> Addition {
    let is_due = image.supports(Feature::Failover)
        && image
            .mirrors()
            .history(name)
            .is_none_or(|old| **old != history);
    Addition {
        history: is_due.then_some(history),
        ..Addition::default()
    }
}

/// Returns the mirror's standing. The default describes an ordinary mirror that has seen nothing of
/// its source yet.
pub(super) fn standing(image: &MetadataImage, name: &str) -> Standing {
    image
        .mirrors()
        .standing(name)
        .map_or_default(|it| Standing::clone(it))
}

/// Returns `new` if it has to be stored: it differs from the stored standing, and the feature level
/// allows storing it.
pub(super) fn stored_standing(
    image: &MetadataImage,
    name: &str,
    new: Standing,
) -> Option<Standing> {
    (image.supports(Feature::Standby) && standing(image, name) != new).then_some(new)
}

pub(super) fn promoted_topics(image: &MetadataImage, name: &str) -> Vec<PromotedTopic> {
    let topics = topics_of(image, name)
        .into_iter()
        .map(|(name, (topic, state))| PromotedTopic {
            name: name.to_owned(),
            id: topic.id().to_bytes(),
            source_id: state.source_id,
            local_settings: local_settings(image, topic.id()).into_iter().collect(),
        });
    topics.collect()
}

fn local_settings(image: &MetadataImage, id: TopicId) -> Overrides {
    let mut settings = image.topic_overrides(id).cloned().unwrap_or_default();
    settings.retain(|key, _| !follows_source(key));
    settings
}

pub(super) fn group_setting<'i>(
    image: &'i MetadataImage,
    place: &(String, String),
) -> Option<&'i String> {
    let (group, key) = place;
    image
        .configs()
        .find(&ConfigResource::Group(group.as_str().into()))?
        .get(key)
}

/// Returns the changes that this cluster has made since the promotion. The result is empty once a
/// later mirror has taken the topics over.
pub(super) fn since_promotion(
    image: &MetadataImage,
    name: &str,
    mirror: &Mirror,
) -> SincePromotion {
    let mut since = SincePromotion::default();
    let mut states = mirror
        .promoted
        .iter()
        .filter_map(|it| image.mirrors().topic(image.topics().by_name(it)?.id()));
    if mirror.promoted.is_empty()
        || states.any(|it| it.mirror != name && image.mirrors().find(&it.mirror).is_some())
    {
        return since;
    }
    let history = of(image, name);
    for PromotedTopic {
        name,
        id,
        source_id,
        local_settings: old,
    } in history.promoted_topics
    {
        let Some(topic) = image
            .topics()
            .by_name(&name)
            .filter(|it| it.id().to_bytes() == id)
        else {
            since
                .deleted_topics
                .insert(TopicId::new(Uuid::from_bytes(source_id)).to_string());
            continue;
        };
        let old = Overrides::from_iter(old);
        let new = local_settings(image, topic.id());
        let keys = old
            .keys()
            .filter(|key| !new.contains_key(*key))
            .chain(new.keys());
        for key in keys.filter(|key| old.get(*key) != new.get(*key)) {
            since
                .changed_settings
                .entry(name.clone())
                .or_default()
                .push(key.clone());
        }
    }
    since.removed_acls = history
        .shared_acls
        .iter()
        .filter(|it| !image.acls().contains(it))
        .map(ToString::to_string)
        .collect_tree();
    since.removed_quotas = history
        .shared_quotas
        .iter()
        .filter(|(entity, key)| image.quotas().find(entity.clone(), *key).is_none())
        .map(|(entity, key)| (entity.to_string(), key.name().to_owned()))
        .collect_tree();
    since.removed_group_settings = history
        .group_settings
        .into_iter()
        .map(|(place, _)| place)
        .filter(|it| group_setting(image, it).is_none())
        .collect_tree();
    since
}
