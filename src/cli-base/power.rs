//! Warns when a command has created a topic that a power failure can cost records. The rule is in
//! [`ottla_config::power`].

use ottla_client::{Client, Topic};
use ottla_config::keys::topic_keys::{FLUSH_MESSAGES, FLUSH_ON_ACK};
use ottla_config::{Layers, Overrides, StaticConfig, power};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse};

use crate::configs::{self, Kind};
use crate::say;

struct NewTopic<'a> {
    name: &'a str,
    replicas: usize,
    /// The settings in force, or `None` if they could not be read.
    settings: Option<Overrides>,
}

impl NewTopic<'_> {
    fn can_lose_records(&self) -> bool {
        let defaults = StaticConfig::default();
        let layers = Layers {
            topic: self.settings.as_ref(),
            ..Layers::of_static(&defaults)
        };
        // Apache Kafka does not have the setting that the warning advises.
        let has_cure = layers
            .topic
            .is_none_or(|it| it.contains_key(FLUSH_ON_ACK.key.name));
        has_cure && power::can_lose_records(self.replicas, &layers)
    }
}

/// Warns of the topics that `request` has created.
pub fn review_creation(request: &CreateTopicsRequest<'_>, response: &CreateTopicsResponse<'_>) {
    let results = response.topics.iter();
    let created = results.filter(|it| it.error_code == ErrorCode::None && !request.validate_only);
    warn(created.filter_map(|result| {
        // The answer lacks the factor and the settings if the user may not describe them.
        let requested = request.topics.iter().find(|it| it.name == result.name)?;
        let factor = result.replication_factor.max(requested.replication_factor);
        let configs = result.configs.as_ref();
        Some(NewTopic {
            name: &result.name,
            replicas: usize::try_from(factor).ok()?,
            settings: configs.map(|all| {
                settings_about_syncs(all.iter().map(|it| (&*it.name, it.value.as_deref())))
            }),
        })
    }));
}

/// Warns of a topic that the cluster has created on a command's behalf.
pub async fn review_new_topic(client: &mut Client, name: &str, topic: &Topic) {
    let factors = topic.partitions.values().map(|it| it.replicas.len());
    let Some(replicas) = factors.min() else {
        return;
    };
    let entries = configs::entries(client, Kind::Topic, name).await.ok();
    let settings = entries
        .map(|all| settings_about_syncs(all.iter().map(|it| (&*it.key, it.value.as_deref()))));
    warn([NewTopic {
        name,
        replicas,
        settings,
    }]);
}

fn settings_about_syncs<'a>(all: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Overrides {
    all.filter(|(key, _)| [FLUSH_ON_ACK.key.name, FLUSH_MESSAGES.key.name].contains(key))
        .filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned())))
        .collect()
}

fn warn<'a>(topics: impl IntoIterator<Item = NewTopic<'a>>) {
    let exposed = topics.into_iter().filter(NewTopic::can_lose_records);
    let exposed: Vec<_> = exposed.collect();
    if exposed.is_empty() {
        return;
    }
    let doubt = if exposed.iter().any(|it| it.settings.is_none()) {
        " The topic's settings could not be read, so this may be done already."
    } else {
        ""
    };
    let warning = power::warning(&listed(exposed.iter().map(|it| it.name)));
    say(&format!("warning: {warning}{doubt}"));
}
