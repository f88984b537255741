//! Copies the settings of groups. A setting follows the source until somebody changes it here, or the group reads a promoted topic.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use ottla_client::mirror::SincePromotion;
use ottla_client::{ClientError, Said};
use ottla_platform::collect::CollectTree as _;

use super::groups::Groups;
use super::history::{self, group_setting};
use super::source::explained;
use super::sync::Syncer;
use crate::config::ConfigSource;
use crate::config::group_keys::GROUP_KEYS;
use crate::metadata::MetadataImage;
use crate::metadata::mirror::MirrorHistory;
use crate::telemetry::listing::listed;
use crate::wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use crate::wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use crate::wire::messages::list_config_resources::ListConfigResourcesRequest;

/// The resource type of groups, and how many of them one request names.
const GROUP: i8 = 32;
const GROUPS_IN_REQUEST: usize = 200;
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Values by group and key.
pub(super) type Settings = BTreeMap<(String, String), String>;

/// In a reversal, makes the local settings follow that the source has too, or is known to have removed. Returns the changes that result.
pub(super) fn adopt(
    history: &mut MirrorHistory,
    image: &MetadataImage,
    source: &Settings,
    since: &SincePromotion,
) -> Vec<String> {
    let places = source.keys().chain(&since.removed_group_settings);
    history.group_settings = places
        .filter_map(|it| Some((it.clone(), group_setting(image, it)?.clone())))
        .collect();
    let changes = history
        .group_settings
        .iter()
        .filter_map(|(place @ (group, key), old)| match source.get(place) {
            Some(new) => {
                (new != old).then(|| format!("Group:{group}: set {key}={new} (was {old})"))
            }
            None => Some(format!("Group:{group}: delete {key} (was {old})")),
        });
    changes.collect()
}

impl Syncer<'_> {
    /// A group that the source does not describe keeps the settings that were copied before.
    pub(super) async fn read_group_settings(&mut self, groups: &Groups) -> Result<Settings> {
        let copied = history::of(&self.local.image(), self.name).group_settings;
        let mut names: BTreeSet<_> = groups
            .with_settings()
            .chain(copied.iter().map(|((group, _), _)| group))
            .cloned()
            .collect_tree();
        // A group can have settings before it exists. Kafka lists such groups from 4.1 on.
        match self
            .source
            .client
            .call_known(&ListConfigResourcesRequest {
                resource_types: vec![GROUP],
            })
            .await
        {
            Ok(answer) if answer.decode()?.error_code.is_error() => self.status.notes.push(
                "the settings of groups that do not exist yet are not copied: grant the mirror's \
                 user DescribeConfigs on the cluster"
                    .to_owned(),
            ),
            Ok(answer) => names.extend(
                answer
                    .decode()?
                    .config_resources
                    .iter()
                    .filter(|it| it.resource_type == GROUP)
                    .map(|it| it.resource_name.to_string()),
            ),
            Err(ClientError::NoCommonVersion { .. }) => {}
            Err(error) => return Err(explained(error)),
        }
        let names: Vec<_> = names
            .iter()
            .filter(|it| self.selection.has_group(it))
            .collect();
        let (mut settings, mut hidden) = (Settings::new(), BTreeSet::new());
        for names in names.chunks(GROUPS_IN_REQUEST) {
            let resources = names.iter().map(|name| DescribeConfigsResource {
                resource_type: GROUP,
                resource_name: name.as_str().into(),
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                ..DescribeConfigsRequest::default()
            };
            let answer = self
                .source
                .client
                .call_known(&request)
                .await
                .map_err(explained)?;
            for result in answer.decode()?.results {
                let group = result.resource_name.into_owned();
                for it in result
                    .configs
                    .into_iter()
                    .filter(|it| it.config_source == ConfigSource::Group.wire_code())
                {
                    let value = it.value.unwrap_or_default();
                    match GROUP_KEYS.iter().find(|known| known.key.name == it.name).and_then(|known| known.key.normalise(&value).ok()) {
Some(value) => { settings.insert((group.clone(), it.name.into_owned()), value); }
None => self.status.notes.push(format!("group {group}: {}={value} is not copied, because ottla does not support it", it.name)),
}
                }
                hidden.extend(result.error_code.is_error().then_some(group));
            }
        }
        if !hidden.is_empty() {
            self.status.notes.push(format!(
                "the settings of the groups {} are not copied, because the source does not \
                 describe them: grant the mirror's user DescribeConfigs on the groups",
                listed(&hidden)
            ));
        }
        settings.extend(
            copied
                .into_iter()
                .filter(|((group, _), _)| hidden.contains(group)),
        );
        self.confirm_origin().await?;
        Ok(settings)
    }

    pub(super) async fn copy_group_settings(&mut self, groups: &Groups) -> Result<()> {
        let (source, image) = (self.read_group_settings(groups).await?, self.local.image());
        let mut shared = Settings::from_iter(history::of(&image, self.name).group_settings);
        let (here, mut notes) = (self.here(&image, &[]), Vec::new());
        let moved = if here.promoted.is_empty() {
            Vec::new()
        } else {
            Groups::read_local(&mut self.local.client(), &|_| true)
                .await?
                .of_topics(&here.promoted)
        };
        let places: BTreeSet<_> = source
            .keys()
            .chain(shared.keys())
            .filter(|(group, _)| self.selection.has_group(group))
            .cloned()
            .collect_tree();
        for place in places {
            let ((group, key), there, own) =
                (&place, source.get(&place), group_setting(&image, &place));
            // The group's members could write to that topic by rejecting jobs.
            let is_foreign = |topic: &String| {
                !topic.is_empty()
                    && !here.followed.contains(topic.as_str())
                    && (image.topics().by_name(topic).is_some() || !self.selection.has_topic(topic))
            };
            let obstacle = if own == there {
                None
            } else if moved.contains(group) || (own.is_some() && own != shared.get(&place)) {
                Some("this cluster keeps its own value".to_owned())
            } else if key == DEAD_LETTER_TOPIC && there.is_some_and(is_foreign) {
                Some("the mirror does not copy that topic".to_owned())
            } else {
                self.set_group_setting(&place, there).await?
            };
            match (obstacle, there) {
                (Some(obstacle), Some(value)) => notes.push(format!(
                    "group {group}: {key}={value} is not copied, because {obstacle}"
                )),
                (None, Some(value)) => {
                    shared.insert(place, value.clone());
                }
                (_, None) => {
                    shared.remove(&place);
                }
            }
        }
        self.status.notes.extend(notes);
        if self.is_dry_run {
            return Ok(());
        }
        self.local
            .edit_history(self.name, &|_, it| {
                it.group_settings = shared.clone().into_iter().collect();
            })
            .await
    }

    /// Returns the reason if this cluster does not allow the value.
    async fn set_group_setting(
        &self,
        (group, key): &(String, String),
        value: Option<&String>,
    ) -> Result<Option<String>> {
        // The operation 0 sets a value, and 1 deletes it.
        let configs = vec![AlterableConfig {
            name: key.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
        }];
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: GROUP,
                resource_name: group.into(),
                configs,
            }],
            validate_only: self.is_dry_run,
        };
        let answer = self.local.client().call_any(&request).await?;
        match answer
            .decode()?
            .responses
            .iter()
            .find(|it| it.error_code.is_error())
        {
            None => Ok(None),
            Some(it) if it.error_code.is_retriable() => bail!(
                "cannot change {key} of the group {group}: {}",
                Said(it.error_code)
            ),
            Some(it) => Ok(Some(format!(
                "this cluster refuses it: {}",
                it.error_message
                    .as_deref()
                    .unwrap_or_else(|| it.error_code.message())
            ))),
        }
    }
}
