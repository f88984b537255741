//! Finds the settings that a node was given and that have no effect. The log, `ottla node config`
//! and `ottla doctor` show this one list.
//!
//! No entry repeats a value, because it may be a secret (A3).

use crate::keys::{broker_keys, topic_keys};
use crate::{Origin, StaticConfig};

/// Pairs of equivalent settings, in addition to the synonyms of topic defaults. The first setting
/// of a pair takes precedence.
const SYNONYMS: [[&str; 2]; 4] = [
    [broker_keys::NODE_ID.name, broker_keys::BROKER_ID.name],
    [broker_keys::LOG_DIRS.name, broker_keys::LOG_DIR.name],
    [
        broker_keys::CONTROLLER_QUORUM_VOTERS.name,
        broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name,
    ],
    [
        broker_keys::INTER_BROKER_LISTENER_NAME.name,
        broker_keys::SECURITY_INTER_BROKER_PROTOCOL.name,
    ],
];
/// Words in the names of the variables that configure Kafka's JVM and its start scripts.
const LAUNCHER_WORDS: [&str; 9] = [
    "DEBUG", "HOME", "JMX", "JVM", "KRAFT", "LOG4J", "OPTS", "URL", "VERSION",
];

/// A setting or a variable that has no effect.
#[derive(Clone, Debug)]
pub struct Ineffective {
    /// The key or the variable.
    pub name: String,
    /// Where it was given.
    pub origin: Origin,
    /// A sentence that names the setting or variable, and says why it has no effect.
    pub message: String,
    /// What the operator should do. It is `None` if the operator expects this, as when a flag
    /// overrides the file.
    pub cure: Option<String>,
}

impl Ineffective {
    fn new(name: &str, origin: &Origin, message: String, cure: Option<String>) -> Self {
        Self {
            name: name.to_owned(),
            origin: origin.clone(),
            message,
            cure,
        }
    }

    /// An entry for a value from `origin` that a later value from `winner` has replaced.
    pub(crate) fn replaced(key: &str, origin: &Origin, winner: &Origin) -> Self {
        if origin == winner && matches!(origin, Origin::File(_)) {
            let message = format!(
                "{key} is set more than once in {origin}, and an earlier line has no effect because the last one overrides it"
            );
            return Self::new(
                key,
                origin,
                message,
                Some("keep only one of the lines".to_owned()),
            );
        }
        let message = format!(
            "the value of {key} from {origin} has no effect, because a later one from {winner} overrides it"
        );
        Self::new(key, origin, message, None)
    }

    /// A variable that begins with `KAFKA_` and resembles no key.
    pub(crate) fn ignored(variable: &str) -> Self {
        let cure = match variable {
            "KAFKA_CREATE_TOPICS" => Some("create the topics with `ottla topic create`"),
            _ if variable.starts_with("KAFKA_ADVERTISED_") => {
                Some("set KAFKA_ADVERTISED_LISTENERS instead")
            }
            _ if variable
                .split('_')
                .any(|word| LAUNCHER_WORDS.contains(&word)) =>
            {
                None
            }
            _ => Some("remove it from the node's environment"),
        };
        Self::variable(variable, cure.map(str::to_owned))
    }

    fn variable(name: &str, cure: Option<String>) -> Self {
        let message = format!("the variable {name} names no setting, so it has no effect");
        Self::new(name, &Origin::Env(name.to_owned()), message, cure)
    }
}

impl StaticConfig {
    /// Lists everything that was given and has no effect.
    pub fn ineffective(&self) -> Vec<Ineffective> {
        let unused = self.unused().map(|(key, origin)| {
            Ineffective::new(
                key,
                origin,
                format!("{key} has no effect in ottla"),
                Some(format!("remove it from {origin}")),
            )
        });
        let misspelt = self.misspelt().map(|(variable, key)| {
            Ineffective::variable(
                variable,
                Some(format!(
                    "if you meant {key}, correct the variable and restart the node"
                )),
            )
        });
        let given = self.iter().filter(|(_, value)| !value.origin.is_image());
        let outranked = given.filter_map(|(key, value)| {
            let (winner, origin) = self.overriding_synonym(key)?;
            let message = format!(
                "{key} has no effect, because its synonym {winner} from {origin} overrides it"
            );
            Some(Ineffective::new(
                key,
                &value.origin,
                message,
                Some(format!("set only {winner}")),
            ))
        });
        unused
            .chain(misspelt)
            .chain(outranked)
            .chain(self.dropped.iter().cloned())
            .collect()
    }

    /// Returns the given key that takes precedence over `key`. As in Kafka, the sources of the two
    /// keys do not matter.
    pub(crate) fn overriding_synonym(&self, key: &str) -> Option<(&'static str, &Origin)> {
        let winner =
            if let Some([winner, _]) = SYNONYMS.into_iter().find(|[_, loser]| *loser == key) {
                self.text(winner)
                    .filter(|text| !text.is_empty() && Some(*text) != self.text(key))?;
                winner
            } else {
                let mut lists = topic_keys::TOPIC_KEYS
                    .iter()
                    .map(|it| it.synonyms.iter().map(|synonym| synonym.broker));
                let names = lists.find(|names| names.clone().any(|name| name == key))?;
                names
                    .take_while(|name| *name != key)
                    .find(|name| self.find(name).is_some())?
            };
        Some((winner, &self.find(winner)?.origin))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Sources, StaticConfig};

    /// The names in the list, with a `!` before those that deserve a warning.
    fn named(file: &str, env: &str, flags: &str) -> String {
        let pairs = |text: &str| {
            text.split(' ')
                .filter_map(|it| it.split_once('='))
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, file.replace(' ', "\n")).unwrap();
        let config = StaticConfig::read(&Sources {
            flags: pairs(flags),
            env: pairs(env),
            file: Some(path),
        });
        let found = config.unwrap().ineffective().into_iter();
        let names: Vec<_> = found
            .map(|it| format!("{}{}", it.cure.map_or("", |_| "!"), it.name))
            .collect();
        names.join(" ")
    }

    #[test]
    fn a_synonym_wins_whatever_its_source() {
        assert_eq!(
            named("log.retention.ms=5", "", "log.retention.hours=5"),
            "!log.retention.hours"
        );
        assert_eq!(
            named("log.roll.hours=1", "KAFKA_LOG_ROLL_MS=70", ""),
            "!log.roll.hours"
        );
        assert_eq!(
            named("log.dir=/a", "OTTLA_IMAGE_LOG_DIRS=/b", ""),
            "!log.dir"
        );
        assert_eq!(named("broker.id=1 node.id=2", "", ""), "!broker.id");
        assert_eq!(
            named("broker.id=1 node.id=1 log.retention.hours=5", "", ""),
            ""
        );
    }

    #[test]
    fn only_a_line_that_another_line_contradicts_gets_a_warning() {
        assert_eq!(
            named("num.partitions=2 num.partitions=3", "", ""),
            "!num.partitions"
        );
        assert_eq!(named("num.partitions=2 num.partitions=2", "", ""), "");
        assert_eq!(
            named("num.partitions=2", "", "num.partitions=3"),
            "num.partitions"
        );
        assert_eq!(named("log.dirs=/a", "OTTLA_IMAGE_LOG_DIRS=/b", ""), "");
    }

    #[test]
    fn variables_are_named_unless_ottla_reads_them_or_kubernetes_sets_them() {
        let env = "KAFKA_CREATE_TOPICS=a:1:1 KAFKA_ADVERTISED_PORT=1 KAFKA_HEAP_OPTS=x KAFKA_NUM_PARTITONS=3 \
             KAFKA_CLUSTER_ID=a KAFKA_SERVICE_HOST=a KAFKA_OPTS=x";
        assert_eq!(
            named("", env, ""),
            "!KAFKA_NUM_PARTITONS !KAFKA_CREATE_TOPICS !KAFKA_ADVERTISED_PORT KAFKA_HEAP_OPTS"
        );
    }
}
