//! Plans the steps that a queue needs besides its settings.

use ottla_config::share::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS};

use super::{Action, Effect, Planner, Step};
use crate::declared::state::{Id, Settings, Topic};
use crate::queue::{LETTER_OVERHEAD, LETTER_TOPIC_SETTINGS, SIZE_SETTING};

impl Planner<'_> {
    pub(super) fn start_queue(&mut self, name: &str, topic: &str) {
        let id = Id::Group(name.to_owned());
        if self.files.manages(&Id::Topic(topic.to_owned()))
            && !self.files.state.topics.contains_key(topic)
            && !self.files.dead_letter_topics.contains(topic)
        {
            self.refuse(&id, &format!("no file declares its topic {topic}"));
        }
        let started = self.cluster.state.queue_topics.get(name);
        if started.is_none_or(|topics| !topics.contains(topic)) {
            if !self.new_topics.values().any(|it| it == topic) {
                self.warn(
                    &id,
                    &format!(
                        "unless it has a position there, it starts at the oldest job of {topic}, \
                     even if a queue of another name has finished it"
                    ),
                );
            }
            let left = self.cluster.left_to_workers.get(name);
            if left.is_some_and(|topics| topics.contains(topic)) {
                let text = format!(
                    "it has workers, so it reads {topic} only once they subscribe to that topic"
                );
                return self.warn(&id, &text);
            }
            let step = Step::new(&id, Effect::Change, Action::StartQueue(topic.to_owned()));
            self.add(step.editing("topic", None, Some(topic)));
        }
    }

    pub(super) fn check_dead_letter_name(&mut self, name: &str) {
        if let Some(prefix) = &self.cluster.dead_letter_prefix
            && !name.starts_with(prefix)
        {
            let reason = format!(
                "the name of a dead-letter topic must start with `{prefix}`: use {prefix}{name}"
            );
            self.refuse(&Id::Topic(name.to_owned()), &reason);
        }
    }

    /// Makes sure that a topic which no file declares exists and accepts dead letters.
    pub(super) fn dead_letter_topic(&mut self, name: &str) {
        let Some(found) = self.cluster.state.topics.get(name) else {
            return self.create_dead_letter_topic(name);
        };
        let mut wanted = found.settings.clone();
        wanted.insert(TAKES_DEAD_LETTERS.to_owned(), "true".to_owned());
        self.configure(&Id::Topic(name.to_owned()), &found.settings, &wanted);
    }

    /// Completes a dead-letter topic that declares no size limit. An existing one keeps its limit,
    /// and a new one gets room for the largest job.
    pub(super) fn with_room_for_letters(&self, name: &str, mut topic: Topic) -> Topic {
        if !self.files.dead_letter_topics.contains(name) {
            return topic;
        }
        let size = match self.cluster.state.topics.get(name) {
            Some(found) => found.settings.get(SIZE_SETTING).cloned(),
            None => self.letter_size(name),
        };
        if let Some(size) = size {
            topic
                .settings
                .entry(SIZE_SETTING.to_owned())
                .or_insert(size);
        }
        topic
    }

    fn letter_size(&self, name: &str) -> Option<String> {
        let wanted = &self.files.state;
        let queues = wanted
            .groups
            .iter()
            .filter(|(_, it)| it.get(DEAD_LETTER_TOPIC).is_some_and(|it| it == name));
        let topics = queues
            .filter_map(|(queue, _)| wanted.queue_topics.get(queue))
            .flatten();
        let job_sizes = topics.filter_map(|name| {
            let declared = wanted
                .topics
                .get(name)
                .and_then(|it| it.settings.get(SIZE_SETTING));
            let size = declared.or_else(|| self.cluster.job_size_limits.get(name))?;
            size.parse::<i32>().ok()
        });
        Some(job_sizes.max()?.saturating_add(LETTER_OVERHEAD).to_string())
    }

    /// The topic gets the settings that `ottla queue create` would give it.
    fn create_dead_letter_topic(&mut self, name: &str) {
        let settings = Settings::from(
            LETTER_TOPIC_SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let topic = Topic {
            partitions: Some(1),
            replication_factor: None,
            settings,
        };
        let topic = self.with_room_for_letters(name, topic);
        self.create_topic(&Id::Topic(name.to_owned()), &topic);
    }
}
