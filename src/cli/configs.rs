//! Settings of topics and brokers that commands of `ottla` read and change by themselves.

use anyhow::{Result, bail};
use ottla_client::Client;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

/// What has settings, with Kafka's codes.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Topic = 2,
    Broker = 4,
    Loggers = 8,
}

/// Kafka's codes of what to do with a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Kafka's code of the source of a value that nobody has set.
const DEFAULT_SOURCE: i8 = 5;

/// A topic or a broker whose settings are to change; a value of `None` is the default.
pub(super) struct Change<'a> {
    pub kind: Kind,
    pub name: String,
    pub configs: Vec<(&'a str, Option<String>)>,
}

/// The values that somebody gave these settings, each with the name of the topic or broker that has it.
pub(super) async fn described(
    client: &mut Client,
    kind: Kind,
    names: &[String],
    keys: &[&str],
) -> Result<Vec<(String, String)>> {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.as_str().into(),
        configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..DescribeConfigsRequest::default()
    };
    let answer = client.call_any(&request).await?;
    let results = answer.decode()?.results.into_iter();
    let values = results.flat_map(|result| {
        let name = result.resource_name.to_string();
        let configs = result
            .configs
            .into_iter()
            .filter(|config| config.config_source != DEFAULT_SOURCE);
        configs.filter_map(move |config| Some((name.clone(), config.value?.to_string())))
    });
    Ok(values.collect())
}

/// Every setting of one resource, with its value.
pub(super) async fn all(
    client: &mut Client,
    kind: Kind,
    name: &str,
) -> Result<Vec<(String, String)>> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    let answer = client.call_any(&request).await?;
    let result = answer.decode()?.results.pop().unwrap_or_default();
    if result.error_code.is_error() {
        bail!(
            "settings of {name}: {}",
            result
                .error_message
                .unwrap_or_else(|| result.error_code.message().into())
        );
    }
    let configs = result.configs.into_iter();
    Ok(configs
        .filter_map(|config| Some((config.name.into(), config.value?.into())))
        .collect())
}

/// Changes settings, or only checks whether it would work.
///
/// # Errors
/// The first refusal: `subject` and the name say whose.
pub(super) async fn alter(
    client: &mut Client,
    changes: &[Change<'_>],
    validate_only: bool,
    subject: &str,
) -> Result<()> {
    let resources = changes.iter().map(|change| {
        let configs = change.configs.iter().map(|(key, value)| AlterableConfig {
            name: (*key).into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.as_deref().map(Into::into),
        });
        AlterConfigsResource {
            resource_type: change.kind as i8,
            resource_name: change.name.as_str().into(),
            configs: configs.collect(),
        }
    });
    let request = IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        validate_only,
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    let mut refused = response.responses.iter();
    if let Some(refused) = refused.find(|one| one.error_code.is_error()) {
        let message = refused.error_message.as_deref();
        let message = message.unwrap_or_else(|| refused.error_code.message());
        bail!("{subject} {}: {message}", refused.resource_name);
    }
    Ok(())
}
