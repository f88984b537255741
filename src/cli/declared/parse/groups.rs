//! Reads a `[group]` or a `[queue]`. A queue accepts the option names of `ottla queue create` as
//! well as the names of settings.

use anyhow::Result;
use ottla_cli_base::value;
use ottla_config::share::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS};

use super::Parser;
use crate::declared::document::{Node, is_same_key};
use crate::declared::settings;
use crate::declared::state::{Declared, Id, Settings};
use crate::queue::{
    COPIES_RECORD, DELIVERY_LIMIT, LOCK, RETRY_DELAY, RETRY_DELAY_MAX, needed_retry_delay_max,
};

/// Each option name with its setting.
const WORDS: [(&str, &str); 6] = [
    ("lock", LOCK),
    ("visibility-timeout", LOCK),
    ("max-deliveries", DELIVERY_LIMIT),
    ("retry-delay", RETRY_DELAY),
    ("max-retry-delay", RETRY_DELAY_MAX),
    ("dead-letter-topic", DEAD_LETTER_TOPIC),
];

impl Parser<'_> {
    pub(super) fn group(&mut self, table: &Node) -> Result<()> {
        let id = Id::Group(table.key.to_string());
        let mut entries = table.dotted()?;
        let topics = entries.remove("topics").or_else(|| entries.remove("topic"));
        let mut values = Settings::new();
        let mut keeps_letters = false;
        for (key, node) in entries {
            let word = WORDS
                .iter()
                .find(|(word, _)| is_same_key(word, &key))
                .map(|(_, setting)| *setting);
            if word.is_none() && !key.contains('.') {
                let words = WORDS.map(|(word, _)| word).join(", ");
                return Err(node.error(format!(
                    "unknown key {key}: expected topics, {words} or a setting"
                )));
            }
            let setting = word.unwrap_or(&key);
            let value = match word {
                Some(LOCK | RETRY_DELAY | RETRY_DELAY_MAX) => value::duration(node.text()?)
                    .map_err(|it| node.invalid(it))?
                    .as_millis()
                    .to_string(),
                _ => self.setting(&id, setting, node)?,
            };
            if word == Some(DEAD_LETTER_TOPIC) && !value.is_empty() {
                keeps_letters = true;
                self.declared.dead_letter_topics.insert(value.clone());
            }
            if values.insert(setting.to_owned(), value).is_some() {
                return Err(node.error(format!("{setting} is given under two names: remove one")));
            }
        }
        let delay = values
            .get(RETRY_DELAY)
            .and_then(|it| value::duration(it).ok());
        let default_max = settings::definition(&id, RETRY_DELAY_MAX)
            .and_then(|it| value::duration(it.default?).ok());
        if let Some(max) = needed_retry_delay_max(delay, default_max) {
            values
                .entry(RETRY_DELAY_MAX.to_owned())
                .or_insert_with(|| max.as_millis().to_string());
        }
        if keeps_letters {
            values
                .entry(COPIES_RECORD.to_owned())
                .or_insert_with(|| "true".to_owned());
        }
        if let Some(list) = topics {
            values
                .entry("share.auto.offset.reset".to_owned())
                .or_insert_with(|| "earliest".to_owned());
            if !settings::starts_at_oldest_job(&values) {
                return Err(
                    list.error("topics starts the queue at the oldest job: remove either topics or share.auto.offset.reset")
                );
            }
            let names = self
                .declared
                .state
                .queue_topics
                .entry(table.key.to_string())
                .or_default();
            for item in list.items() {
                names.insert(item.text()?.to_owned());
            }
        }
        if values.is_empty() {
            return Err(table.invalid("a queue or group without settings has no effect"));
        }
        self.declared
            .state
            .groups
            .insert(table.key.to_string(), values);
        self.declare(&id, table)
    }
}

/// Enables dead letters on each declared topic that a queue names as its `dead-letter-topic`,
/// unless the topic sets that value itself.
pub(super) fn complete_dead_letter_topics(declared: &mut Declared) {
    for name in &declared.dead_letter_topics {
        if let Some(topic) = declared.state.topics.get_mut(name) {
            topic
                .settings
                .entry(TAKES_DEAD_LETTERS.to_owned())
                .or_insert_with(|| "true".to_owned());
        }
    }
}
