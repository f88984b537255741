//! Copies the settings of groups. A setting follows the source until somebody changes it here, or
//! the group reads a promoted topic. A standby has exactly the source's settings.

mod judge;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use ottla_client::mirror::SincePromotion;
use ottla_client::{ClientError, Said};
use ottla_config::ConfigSource;
use ottla_config::keys::group_keys::GROUP_KEYS;
use ottla_metadata::mirror::MirrorHistory;
use ottla_metadata::{ConfigResource, MetadataImage};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_wire::messages::list_config_resources::ListConfigResourcesRequest;

use super::Syncer;
use super::groups::{self, Groups};
use crate::history::{self, group_setting};
use crate::source::explained;
use judge::{Facts, Verdict};

/// The resource type of groups, and how many of them one request names.
const GROUP: i8 = 32;
const GROUPS_IN_REQUEST: usize = 200;
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Values by group and key.
pub(crate) type Settings = BTreeMap<(String, String), String>;

/// In a reversal, makes each local setting follow the source if the source also has it, or is known
/// to have removed it. Returns a description of the resulting changes.
pub(crate) fn adopt(
    history: &mut MirrorHistory,
    image: &MetadataImage,
    source: &Settings,
    since: &SincePromotion,
) -> Vec<String> {
    let places = source.keys().chain(&since.removed_group_settings);
    let own: Settings = places
        .filter_map(|it| Some((it.clone(), group_setting(image, it)?.clone())))
        .collect_tree();
    let changes = changes(&own, source);
    history.group_settings = own.into_iter().collect();
    changes
}

/// Returns one line for each of the `own` settings that the source lacks or has with another value.
fn changes(own: &Settings, source: &Settings) -> Vec<String> {
    let changes = own
        .iter()
        .filter_map(|(place @ (group, key), old)| match source.get(place) {
            Some(new) => {
                (new != old).then(|| format!("Group:{group}: set {key}={new} (was {old})"))
            }
            None => Some(format!("Group:{group}: delete {key} (was {old})")),
        });
    changes.collect()
}

/// The settings of all local groups.
fn local_settings(image: &MetadataImage) -> Settings {
    let mut settings = Settings::new();
    for (resource, values) in image.configs().iter() {
        let ConfigResource::Group(group) = resource else {
            continue;
        };
        for (key, value) in values {
            settings.insert((group.to_string(), key.clone()), value.clone());
        }
    }
    settings
}

/// The group settings that were read from the source.
struct SourceSettings {
    settings: Settings,
    /// A message for each setting or set of groups that cannot be copied.
    omissions: Vec<String>,
}

impl Syncer<'_> {
    /// The settings that this cluster should have, as far as they follow the source.
    pub(crate) async fn read_group_settings(&mut self, groups: &Groups) -> Result<Settings> {
        let is_standby = groups::is_exact(self);
        let following = self.following_group_settings(is_standby);
        let source = self.request_group_settings(groups, following).await?;
        self.report_omissions(is_standby, source.omissions);
        Ok(source.settings)
    }

    /// One line for each local setting that a standby would delete or overwrite.
    pub(crate) async fn replaced_group_settings(&mut self, groups: &Groups) -> Result<Vec<String>> {
        let own = local_settings(&self.local.image());
        let source = self.request_group_settings(groups, own.clone()).await?;
        Ok(changes(&own, &source.settings))
    }

    /// The local settings that the mirror deletes when the source removes them.
    fn following_group_settings(&self, is_standby: bool) -> Settings {
        let image = self.local.image();
        if is_standby {
            return local_settings(&image);
        }
        let shared = history::of(&image, self.name).group_settings;
        shared.into_iter().collect_tree()
    }

    /// Reports the omissions: as differences for a standby, which has to be exact, and otherwise as
    /// notes.
    fn report_omissions(&mut self, is_standby: bool, omissions: Vec<String>) {
        if is_standby {
            self.status.differences.extend(omissions);
        } else {
            self.status.notes.extend(omissions);
        }
    }

    /// A group that the source does not describe keeps its `following` settings.
    async fn request_group_settings(
        &mut self,
        groups: &Groups,
        following: Settings,
    ) -> Result<SourceSettings> {
        let mut omissions = Vec::new();
        let mut names: BTreeSet<_> = groups
            .with_settings()
            .chain(following.keys().map(|(group, _)| group))
            .cloned()
            .collect_tree();
        // A group can have settings before it exists. Kafka lists such groups from 4.1 on.
        let request = ListConfigResourcesRequest {
            resource_types: vec![GROUP],
        };
        match self.source.client.call_known(&request).await {
            Ok(answer) if answer.decode()?.error_code.is_error() => omissions.push(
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
        let mut settings = Settings::new();
        let mut hidden = BTreeSet::new();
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
            let answer = self.source.client.call_known(&request).await;
            let answer = answer.map_err(explained)?;
            for result in answer.decode()?.results {
                let group = result.resource_name.into_owned();
                let configs = result.configs.into_iter();
                for it in configs.filter(|it| it.config_source == ConfigSource::Group.wire_code()) {
                    let key = it.name.into_owned();
                    let value = it.value.unwrap_or_default();
                    let known = GROUP_KEYS.iter().find(|known| known.key.name == key);
                    if let Some(value) = known.and_then(|it| it.key.normalise(&value).ok()) {
                        settings.insert((group.clone(), key), value);
                    } else {
                        omissions.push(format!(
                            "group {group}: {key}={value} is not copied, because ottla does not support it"
                        ));
                    }
                }
                hidden.extend(result.error_code.is_error().then_some(group));
            }
        }
        if !hidden.is_empty() {
            omissions.push(format!(
                "the settings of the groups {} are not copied, because the source does not \
                 describe them: grant the mirror's user DescribeConfigs on the groups",
                listed(&hidden)
            ));
        }
        let kept = following.into_iter();
        settings.extend(kept.filter(|((group, _), _)| hidden.contains(group)));
        self.confirm_origin().await?;
        Ok(SourceSettings {
            settings,
            omissions,
        })
    }

    pub(crate) async fn copy_group_settings(&mut self, groups: &Groups) -> Result<()> {
        let source = self.read_group_settings(groups).await?;
        let is_standby = groups::is_exact(self);
        let image = self.local.image();
        let mut shared = self.following_group_settings(is_standby);
        let here = self.here(&image, &[]);
        let moved = if here.promoted.is_empty() {
            Vec::new()
        } else {
            Groups::read_local(&mut self.local.client(), &|_| true)
                .await?
                .of_topics(&here.promoted)
        };
        let is_foreign = |topic: &String| {
            !topic.is_empty()
                && !here.followed.contains(topic.as_str())
                && (image.topics().by_name(topic).is_some() || !self.selection.has_topic(topic))
        };
        let places: BTreeSet<_> = source
            .keys()
            .chain(shared.keys())
            .filter(|(group, _)| self.selection.has_group(group))
            .cloned()
            .collect_tree();
        let mut omissions = Vec::new();
        for place in places {
            let (group, key) = &place;
            let there = source.get(&place);
            let facts = Facts {
                there: there.map(String::as_str),
                here: group_setting(&image, &place).map(String::as_str),
                shared: shared.get(&place).map(String::as_str),
                is_standby,
                has_moved: moved.contains(group),
                names_foreign_topic: key == DEAD_LETTER_TOPIC && there.is_some_and(is_foreign),
            };
            let obstacle = match judge::judge(facts) {
                Verdict::Equal => None,
                Verdict::Follow => self.set_group_setting(group, key, there).await?,
                Verdict::Keep(reason) => Some(reason.to_string()),
            };
            match (obstacle, there) {
                (Some(obstacle), Some(value)) => omissions.push(format!(
                    "group {group}: {key}={value} is not copied, because {obstacle}"
                )),
                (Some(obstacle), None) if is_standby => {
                    omissions.push(format!(
                        "group {group}: {key} is not deleted, because {obstacle}"
                    ));
                }
                (None, Some(value)) => {
                    shared.insert(place, value.clone());
                }
                (_, None) => {
                    shared.remove(&place);
                }
            }
        }
        self.report_omissions(is_standby, omissions);
        if self.is_dry_run {
            return Ok(());
        }
        self.local
            .edit_history(self.name, &|_, it| {
                it.group_settings = shared.clone().into_iter().collect();
            })
            .await
    }

    /// Sets or deletes a local group setting. Returns the reason if this cluster refuses the
    /// change.
    async fn set_group_setting(
        &self,
        group: &str,
        key: &str,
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
