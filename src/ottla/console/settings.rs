//! What the pages know of each setting: its type, its legal words and its meaning. It is the same
//! for every cluster.

use serde_json::{Map, Value, json};

use crate::config::keys::key::{ConfigKey, Effect, Kind, Valid};
use crate::config::keys::{broker_keys, group_keys, topic_keys};

/// The text of `settings.json`, which describes the settings of topics, brokers and groups by name.
pub(super) fn catalogue() -> String {
    let topic = topic_keys::TOPIC_KEYS.iter().map(|entry| entry.key);
    let mut broker = by_name(broker_keys::all());
    // The sentence of such a broker setting only names the topic setting, whose own sentence says
    // what it does.
    for entry in topic_keys::TOPIC_KEYS {
        for synonym in entry.synonyms {
            if let Some(Value::Object(about)) = broker.get_mut(synonym.broker) {
                about.insert("default_for".to_owned(), entry.key.name.into());
            }
        }
    }
    let group = group_keys::GROUP_KEYS.iter().map(|entry| entry.key);
    json!({ "topic": by_name(topic), "broker": broker, "group": by_name(group) }).to_string()
}

fn by_name(keys: impl IntoIterator<Item = ConfigKey>) -> Map<String, Value> {
    let entry = |key: ConfigKey| {
        let choices: &[&str] = match (key.kind, key.valid) {
            (Kind::Boolean, _) => &["true", "false"],
            (_, Valid::OneOf(words) | Valid::OneOfAnyCase(words)) => words,
            _ => &[],
        };
        let about = json!({
            "documentation": key.doc,
            "used": key.effect == Effect::Used,
            "is_integer": matches!(key.kind, Kind::Int | Kind::Short | Kind::Long),
            "choices": choices,
        });
        (key.name.to_owned(), about)
    };
    keys.into_iter().map(entry).collect()
}
