//! Reads the settings that are set on each resource, and the values that its guarded settings would
//! otherwise inherit.

use anyhow::{Context as _, Result};
use ottla_cli_base::configs::{self, Kind};
use ottla_client::{Client, told};
use ottla_config::keys::topic_keys::TOPIC_KEYS;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};

use crate::declared::settings;
use crate::declared::state::{Id, Settings};

/// Keeps a response at a few megabytes.
const RESOURCES_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Values {
    pub(super) own: Settings,
    pub(super) inherited: Settings,
}

pub(super) async fn read(
    client: &mut Client,
    kind: Kind,
    names: &[String],
) -> Result<Vec<(String, Values)>> {
    let mut all = Vec::new();
    for names in names.chunks(RESOURCES_MAX) {
        let resources = names.iter().map(|name| DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.as_str().into(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            include_synonyms: true,
            ..DescribeConfigsRequest::default()
        };
        let answer = client.call_any(&request).await?;
        for result in answer.decode()?.results {
            // The topic has been deleted since it was listed.
            if result.error_code == ErrorCode::UnknownTopicOrPartition {
                continue;
            }
            let name = result.resource_name.to_string();
            let (id, own_source) = match kind {
                Kind::Topic => (Id::Topic(name.clone()), configs::OF_TOPIC),
                Kind::Group => (Id::Group(name.clone()), configs::OF_GROUP),
                _ => (Id::Settings, configs::OF_ALL_BROKERS),
            };
            let need = if result.error_code.is_denial() {
                " needs the permission DescribeConfigs"
            } else {
                ""
            };
            told(result.error_code, result.error_message.as_deref())
                .with_context(|| format!("{id}{need}"))?;
            all.push((name, values(&id, own_source, &result.configs)));
        }
    }
    Ok(all)
}

fn values(id: &Id, own_source: &str, entries: &[DescribeConfigsResourceResult<'_>]) -> Values {
    let mut values = Values::default();
    for entry in entries {
        let key: &str = &entry.name;
        if entry.is_sensitive || settings::is_throttle(key) {
            continue;
        }
        // Apache Kafka may hold a value that ottla would refuse.
        let canonical =
            |text: &str| settings::canonical(id, key, text).unwrap_or_else(|_| text.to_owned());
        if configs::source(entry.config_source) == own_source {
            // The entry has the value in effect, which may be capped. Its first synonym has the
            // value that was set.
            let given = entry.synonyms.first().map_or(&entry.value, |it| &it.value);
            if let Some(text) = given.as_deref() {
                values.own.insert(key.to_owned(), canonical(text));
            }
        }
        if settings::is_guarded(key)
            && let Some(text) = inherited(entry, own_source)
        {
            values.inherited.insert(key.to_owned(), canonical(&text));
        }
    }
    // Some defaults have one broker setting per unit. The first of those that has a value applies.
    for key in TOPIC_KEYS {
        let mut synonyms = key.synonyms.iter();
        if let Some(value) =
            synonyms.find_map(|it| Some(it.convert(values.inherited.get(it.broker)?)))
        {
            values
                .inherited
                .insert(key.synonyms[0].broker.to_owned(), value);
        }
    }
    values
}

fn inherited(entry: &DescribeConfigsResourceResult<'_>, own_source: &str) -> Option<String> {
    // One broker's value says nothing about the others.
    let is_inherited =
        |source: i8| ![own_source, configs::OF_ONE_BROKER].contains(&configs::source(source));
    if is_inherited(entry.config_source) {
        return entry.value.as_deref().map(str::to_owned);
    }
    let synonym = entry.synonyms.iter().find(|it| is_inherited(it.source))?;
    let text = synonym.value.as_deref()?;
    let unit = TOPIC_KEYS
        .iter()
        .flat_map(|key| key.synonyms)
        .find(|it| synonym.name == it.broker && synonym.name != entry.name);
    Some(unit.map_or_else(|| text.to_owned(), |it| it.convert(text)))
}
