//! Reads the static values from their sources. This is the only place that decides which source
//! takes precedence.

pub(crate) mod bitnami;
pub mod container;
pub mod file;
mod images;
mod placeholders;
pub mod providers;
mod tolerated;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::keys::broker_keys;
use crate::keys::key::{ConfigKey, Effect, Kind, ValueError};
use crate::security::jaas::JvmOptions;
use crate::{Ineffective, Overrides, listener, suggest};
use tolerated::{is_foreign_key, is_tolerated};

/// Names after `OTTLA_` that are not configuration keys: they belong to the command line.
const COMMAND_LINE_VARIABLES: &[&str] = &[
    "BIN",
    "BOOTSTRAP",
    "COMMAND_CONFIG",
    "CONFIG",
    "CONFIG_FILE",
    "LOG",
    "LOG_FORMAT",
    "OUTPUT",
    "MECHANISM",
    "PASSWORD",
    "PASSWORD_FILE",
    "PORTABLE",
    "PROFILE",
    "TLS",
    "TLS_CA",
    "TLS_CERT",
    "TLS_KEY",
    "TOKEN_FILE",
    "USER",
    "VERSION",
];

/// The prefix of settings in the environment of Kafka's images. Bitnami's image uses the next one.
const KAFKA: &str = "KAFKA_";
const KAFKA_OF_BITNAMI: &str = "KAFKA_CFG_";
/// The prefix of ottla's own settings in the environment.
const OTTLA: &str = "OTTLA_";
/// The prefix of the settings that a container image sets itself. Every other source takes
/// precedence over them.
const IMAGE: &str = "OTTLA_IMAGE_";

/// The variables in which the official images and Bitnami's image take the id of a new cluster.
const CLUSTER_IDS: &[&str] = &["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

const LISTENERS: &str = broker_keys::LISTENERS.name;
const ADVERTISED: &str = broker_keys::ADVERTISED_LISTENERS.name;

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The command line.
    Flag,
    /// The environment variable of this name.
    Env(String),
    /// The configuration file.
    File(PathBuf),
}

impl Origin {
    pub(crate) fn is_image(&self) -> bool {
        matches!(self, Self::Env(name) if name.starts_with(IMAGE))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag => f.write_str("the command line"),
            Self::Env(name) => write!(f, "the environment ({name})"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The process's configuration sources, before they are parsed.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// `key=value` pairs of the command line; the last of one key wins.
    pub flags: Vec<(String, String)>,
    /// The environment. The relevant variables are `CLUSTER_ID`, those that start with `OTTLA_` or
    /// `KAFKA_`, and those that placeholders name.
    pub env: Vec<(String, String)>,
    /// The configuration file. It is TOML if its extension is `.toml`, and a `server.properties`
    /// otherwise.
    pub file: Option<PathBuf>,
}

impl Sources {
    /// Flags and a file, with the environment of this process.
    pub fn with_process_env(flags: Vec<(String, String)>, file: Option<PathBuf>) -> Self {
        let env = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        Self { flags, env, file }
    }

    /// The value of a variable, unless it is empty.
    fn variable(&self, name: &str) -> Option<&str> {
        let found = self
            .env
            .iter()
            .find(|(given, value)| given == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    }
}

/// A value and its source.
#[derive(Clone, PartialEq, Eq)]
pub struct StaticValue {
    /// The canonical text.
    pub text: String,
    pub origin: Origin,
}

// Not derived, because the text may be a secret.
impl fmt::Debug for StaticValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StaticValue")
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}

/// The values that were set at startup, by key. Built-in defaults are not included.
#[derive(Clone, Debug, Default)]
pub struct StaticConfig {
    values: BTreeMap<String, StaticValue>,
    cluster_id: Option<String>,
    /// A file that was given and sets nothing.
    empty_file: Option<PathBuf>,
    /// Variables with a Kafka prefix that match no key, each with the key that it resembles.
    misspelt: Vec<(String, String)>,
    /// The values that were overridden, and the variables that nothing reads.
    pub(crate) dropped: Vec<Ineffective>,
    /// The keys whose values came from a config provider.
    provided: BTreeSet<String>,
    pub(crate) jvm: JvmOptions,
    pub(crate) bitnami_users: Option<bitnami::Users>,
    /// Warnings about the variables of Kafka's images.
    pub(crate) remarks: Vec<String>,
    /// The values that stand in for missing lines (see `agreement`). A node learns them from the
    /// metadata, after its components have got their copies of the configuration.
    carried: Arc<OnceLock<Overrides>>,
}

/// Why a configuration is refused. Each message is one line that says where to look.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("cannot read the configuration file {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The file is not valid in the format that its extension indicates.
    #[error("{}: {reason}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The parser's message, with the line number.
        reason: String,
    },
    /// A key that neither Kafka nor ottla has.
    #[error("unknown configuration key {key} in {origin}{}", suggest::hint(suggestion.as_deref()))]
    UnknownKey {
        /// The key.
        key: String,
        /// The source that has the key.
        origin: Origin,
        /// The key that was probably meant.
        suggestion: Option<String>,
    },
    /// A value is in quotes. In a properties file and in the environment, the quotes would become
    /// part of the value.
    #[error("{key} in {origin}: the quotes around the value would be part of it: leave them out")]
    Quoted {
        /// The key.
        key: String,
        /// The source of the value.
        origin: Origin,
    },
    /// A value is not valid for its key.
    #[error("{source} (in {origin})")]
    Value {
        /// The source of the value.
        origin: Origin,
        /// What is wrong with it.
        source: ValueError,
    },
    /// Values are valid individually, but contradict each other.
    #[error("{key}: {reason}")]
    Conflict {
        /// The key to change.
        key: &'static str,
        /// The description of the conflict.
        reason: String,
    },
    /// A setting that ottla cannot honor, and must not ignore.
    #[error("{name}: {reason}")]
    Refused {
        /// The key, variable or file.
        name: String,
        /// The reason, and the remedy.
        reason: String,
    },
}

impl ConfigError {
    pub(crate) fn refused(name: &str, reason: impl Into<String>) -> Self {
        let name = name.to_owned();
        let reason = reason.into();
        Self::Refused { name, reason }
    }
}

impl StaticConfig {
    /// Reads the sources and keeps the winning value of each key.
    ///
    /// # Errors
    /// The file can't be read or parsed, a key is unknown, a value isn't legal.
    pub fn read(sources: &Sources) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        config.give_all_env(IMAGE, sources)?;
        if let Some(path) = &sources.file {
            let pairs = file::read_node(path)?;
            config.empty_file = pairs.is_empty().then(|| path.clone());
            let mut previous = "";
            for (key, value) in &pairs {
                let given = config.give(key, value, Origin::File(path.clone()));
                given.map_err(|error| without_secret(error, previous, path))?;
                previous = key;
            }
        }

        for prefix in [KAFKA, KAFKA_OF_BITNAMI, OTTLA] {
            config.give_all_env(prefix, sources)?;
        }
        for (key, value) in &sources.flags {
            config.give(key, value, Origin::Flag)?;
        }
        images::complete(&mut config, sources)?;
        bitnami::complete(&mut config, sources)?;
        let is_in_placeholder = |name: &str| {
            config
                .values
                .values()
                .any(|it| it.text.contains(&format!(":{name}}}")))
        };
        config
            .dropped
            .retain(|it| !it.name.starts_with(KAFKA) || !is_in_placeholder(&it.name));
        config.resolve_placeholders(&sources.env)?;
        config.match_listeners();
        let log_dir = config.text(broker_keys::LOG_DIR.name).map(str::to_owned);
        if let Some(dirs) = config.values.get_mut(broker_keys::LOG_DIRS.name) {
            let warnings = if dirs.origin.is_image() {
                container::choose_data_dir(&mut dirs.text, log_dir.as_deref())?
            } else {
                container::warnings_about_given_dirs(&dirs.text)
            };
            config.remarks.extend(warnings);
        }
        let cluster_id = CLUSTER_IDS.iter().find_map(|name| sources.variable(name));
        config.cluster_id = cluster_id.map(str::to_owned);
        Ok(config)
    }

    /// The configured value of `key`, with its source.
    pub fn find(&self, key: &str) -> Option<&StaticValue> {
        self.values.get(key)
    }

    /// The text of the configured value of `key`.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.find(key).map(|value| value.text.as_str())
    }

    /// The configured value of `key`, or else the one that the node has carried over.
    pub(crate) fn text_or_carried(&self, key: &str) -> Option<&str> {
        let carried = || Some(self.carried.get()?.get(key)?.as_str());
        self.text(key).or_else(carried)
    }

    /// The values that the node has carried over, by key.
    pub(crate) fn carried(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.carried.get().into_iter().flatten();
        all.map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Forgets the values that an earlier start has carried over, and detaches this copy from that
    /// start's copies.
    pub fn begin_start(&mut self) {
        self.carried = Arc::default();
    }

    /// Makes `values` stand in for missing lines, in all copies of this start. Only the first call
    /// has an effect.
    pub fn carry(&self, values: Overrides) {
        self.carried.get_or_init(|| values);
    }

    /// Every given value, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &StaticValue)> {
        self.values.iter().map(|(key, value)| (key.as_str(), value))
    }

    /// Whether the value of `key` must not be shown. Besides passwords, that is any text from a
    /// config provider, and a URL that may hold credentials.
    pub fn is_secret(&self, key: &str) -> bool {
        broker_keys::find_given(key).is_none_or(|known| {
            let is_text = matches!(known.kind, Kind::String | Kind::List | Kind::Class);
            let has_credentials = || {
                key.ends_with("endpoint.url")
                    && self.text(key).is_some_and(|url| url.contains(['@', '?']))
            };
            known.is_sensitive() || (is_text && self.provided.contains(key)) || has_credentials()
        })
    }

    /// The id for a new cluster, from the variables that Kafka's images use for it.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The given keys that have no effect, by name.
    pub(crate) fn unused(&self) -> impl Iterator<Item = (&str, &Origin)> {
        self.iter()
            .filter(|(key, _)| {
                !providers::is_own_key(key)
                    && broker_keys::find_given(key).is_none_or(|key| key.effect == Effect::Unused)
            })
            .map(|(key, value)| (key, &value.origin))
    }

    /// The configuration file, if one was given and nothing is set in it.
    pub(crate) fn empty_file(&self) -> Option<&Path> {
        self.empty_file.as_deref()
    }

    /// Variables that were probably meant to be keys, each with the key that it resembles.
    pub(crate) fn misspelt(&self) -> impl Iterator<Item = (&str, &str)> {
        let misspelt = self.misspelt.iter();
        misspelt.map(|(name, key)| (name.as_str(), key.as_str()))
    }

    /// Sets a value that stands for a variable of one of Kafka's images.
    fn derive(&mut self, key: &str, text: String, variable: &str) {
        let origin = Origin::Env(variable.to_owned());
        self.values
            .insert(key.to_owned(), StaticValue { text, origin });
    }

    /// Keeps `listeners` and `advertised.listeners` consistent. A user who sets only one of them
    /// does not want the image's value for the other.
    fn match_listeners(&mut self) {
        let given = |key| self.find(key).filter(|value| !value.origin.is_image());
        let Some(advertised) = given(ADVERTISED) else {
            if given(LISTENERS).is_some() {
                self.values.remove(ADVERTISED);
            }
            return;
        };
        if given(LISTENERS).is_some() {
            return;
        }
        let origin = advertised.origin.clone();
        let text = if origin == Origin::Env(format!("{KAFKA}ADVERTISED_LISTENERS")) {
            listener::wildcard_listeners(&advertised.text)
        } else if self.find(LISTENERS).is_none() && !listener::is_local(&advertised.text) {
            // Use Kafka's default. ottla's default is on loopback, so no client could reach the
            // advertised address.
            "PLAINTEXT://:9092".to_owned()
        } else {
            return;
        };
        let value = StaticValue { text, origin };
        self.values.insert(LISTENERS.to_owned(), value);
    }

    pub(crate) fn give(
        &mut self,
        name: &str,
        value: &str,
        origin: Origin,
    ) -> Result<(), ConfigError> {
        let key = broker_keys::find(name);
        let is_secret = key.as_ref().is_none_or(ConfigKey::is_sensitive);
        if origin != Origin::Flag && !is_secret && is_quoted(value) {
            let key = name.to_owned();
            return Err(ConfigError::Quoted { key, origin });
        }
        let text = match key {
            // The value is validated once its placeholders are resolved.
            Some(_) if providers::has_placeholder(value) => value.to_owned(),
            Some(key) => normalise(&key, value, &origin)?,
            None if is_foreign_key(name) => value.to_owned(),
            None if is_tolerated(name) && suggest::access_key(name, value).is_none() => {
                value.to_owned()
            }
            None => {
                let suggestion =
                    suggest::access_key(name, value).or_else(|| suggest::broker_key(name));
                return Err(ConfigError::UnknownKey {
                    key: name.to_owned(),
                    origin,
                    suggestion,
                });
            }
        };
        if let Some(old) = self
            .values
            .get(name)
            .filter(|old| old.text != text && !old.origin.is_image())
        {
            self.dropped
                .push(Ineffective::replaced(name, &old.origin, &origin));
        }
        self.values
            .insert(name.to_owned(), StaticValue { text, origin });
        Ok(())
    }

    /// Applies every variable that starts with `prefix`, unless it has a longer known prefix.
    fn give_all_env(&mut self, prefix: &str, sources: &Sources) -> Result<(), ConfigError> {
        for (name, value) in &sources.env {
            let is_others = [KAFKA_OF_BITNAMI, IMAGE]
                .iter()
                .any(|longer| longer.len() > prefix.len() && name.starts_with(longer));
            if let Some(rest) = name.strip_prefix(prefix).filter(|_| !is_others) {
                self.give_env(prefix, rest, value)?;
            }
        }
        Ok(())
    }

    fn give_env(&mut self, prefix: &str, rest: &str, value: &str) -> Result<(), ConfigError> {
        if bitnami::is_own(&format!("{prefix}{rest}")) {
            return Ok(());
        }
        let mut key = env_key(rest);
        if prefix == KAFKA_OF_BITNAMI {
            key = bitnami::with_listener_names(&key);
        }
        let is_known = broker_keys::find(&key).is_some()
            || suggest::security_key(&key, value).is_some_and(|_| !is_foreign_key(&key))
            || is_tolerated(&key)
            || suggest::access_key(&key, value).is_some();
        // KAFKA_OPTS, KAFKA_HEAP_OPTS and many more are set by images and mean nothing here.
        let is_kafkas = prefix.starts_with(KAFKA);
        if !is_known
            && (is_kafkas || COMMAND_LINE_VARIABLES.contains(&rest) || is_service_link(rest))
        {
            let suggestion =
                suggest::broker_key(&key).filter(|_| is_kafkas && !is_foreign_key(&key));
            let name = format!("{prefix}{rest}");
            let is_link = is_service_link(rest) && !rest.starts_with("ADVERTISED_");
            if let Some(meant) = suggestion {
                self.misspelt.push((name, meant));
            } else if is_kafkas && !is_link && !is_read_by_name(&name) {
                self.dropped.push(Ineffective::ignored(&name));
            }
            return Ok(());
        }
        self.give(&key, value, Origin::Env(format!("{prefix}{rest}")))
    }
}

/// Whether ottla reads a variable of Kafka's images although it corresponds to no key.
fn is_read_by_name(name: &str) -> bool {
    let name = name.strip_suffix("_FILE").unwrap_or(name);
    CLUSTER_IDS.contains(&name) || images::reads(name) || bitnami::reads(name)
}

/// Keeps a secret out of an unknown-key error. A secret that continues on the next line, or that
/// lacks its `=`, is parsed as a key.
fn without_secret(error: ConfigError, previous: &str, path: &Path) -> ConfigError {
    let ConfigError::UnknownKey {
        key, suggestion, ..
    } = &error
    else {
        return error;
    };
    let is_secret =
        |name: &&str| broker_keys::find_given(name).is_some_and(|key| key.is_sensitive());
    let mut beginnings = (0..key.len().min(256)).filter_map(|end| key.get(..end));
    let reason = if let Some(name) = beginnings.find(is_secret) {
        format!("{name} is not followed by =")
    } else if is_secret(&previous) && suggestion.is_none() {
        format!(
            "the line after {previous} has no known key: if the value continues there, end its lines with \\ and no trailing space"
        )
    } else {
        return error;
    };
    let path = path.to_owned();
    ConfigError::Syntax { path, reason }
}

fn normalise(key: &ConfigKey, value: &str, origin: &Origin) -> Result<String, ConfigError> {
    key.normalise(value).map_err(|source| ConfigError::Value {
        origin: origin.clone(),
        source,
    })
}

/// Whether a value is enclosed in matching quotes, including typographic ones.
fn is_quoted(value: &str) -> bool {
    const QUOTES: [[char; 2]; 4] = [
        ['"', '"'],
        ['\'', '\''],
        ['\u{201c}', '\u{201d}'],
        ['\u{2018}', '\u{2019}'],
    ];
    let value = value.trim();
    let is_in = |[open, close]: [char; 2]| {
        value.chars().count() > 1 && value.starts_with(open) && value.ends_with(close)
    };
    QUOTES.into_iter().any(is_in)
}

/// Whether a variable is one that Kubernetes sets in every pod for a service, here a service whose
/// name starts with `ottla`. Examples are `SERVICE_HOST`, `SERVICE_PORT` with the port's name,
/// `PORT`, and `PORT_9092_TCP` with any suffix.
fn is_service_link(rest: &str) -> bool {
    let words: Vec<&str> = rest.split('_').collect();
    let is_port = |pair: &[&str]| matches!(pair, ["PORT", number] if number.parse::<u16>().is_ok());
    words.last() == Some(&"PORT")
        || words
            .windows(2)
            .any(|pair| matches!(pair, ["SERVICE", "HOST" | "PORT"]) || is_port(pair))
}

/// Converts a variable's name to a key, so `LOG_DIRS` becomes `log.dirs`. Two underscores become
/// one underscore, and three become a dash.
fn env_key(rest: &str) -> String {
    rest.to_ascii_lowercase()
        .replace("___", "-")
        .replace("__", "\u{0}")
        .replace('_', ".")
        .replace('\u{0}', "_")
}

#[cfg(test)]
mod secured_tests;

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(given: &[(&str, &str)]) -> Vec<(String, String)> {
        given
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    fn read(
        flags: &[(&str, &str)],
        env: &[(&str, &str)],
        file: &str,
    ) -> Result<StaticConfig, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, file).unwrap();
        StaticConfig::read(&Sources {
            flags: pairs(flags),
            env: pairs(env),
            file: Some(path),
        })
    }

    /// Otherwise `log.dirs="/data"` would create a directory with quotes in its name, below the
    /// working directory.
    #[test]
    fn quotes_around_a_value_are_refused_and_not_kept() {
        let env = |value| read(&[], &[("KAFKA_LOG_DIRS", value)], "");
        for quoted in [
            "\"/data\"",
            "'/data'",
            " \"/data\" ",
            "\u{201c}/data\u{201d}",
        ] {
            let refused = env(quoted).unwrap_err().to_string();
            assert!(refused.contains("leave them out"), "{refused}");
        }
        assert!(env("/data").is_ok() && env("\"").is_ok());
        let on_purpose = read(&[("log.dirs", "\"/data\"")], &[], "");
        assert!(on_purpose.is_ok());
    }

    #[test]
    fn flag_beats_ottla_env_beats_kafka_env_beats_file() {
        let file = "num.partitions=2\nnode.id=2\nbroker.rack=b\nlog.dirs=/b\n";
        let env = [
            ("OTTLA_NUM_PARTITIONS", "4"),
            ("KAFKA_NUM_PARTITIONS", "3"),
            ("KAFKA_BROKER_RACK", "c"),
            ("OTTLA_NODE_ID", "4"),
        ];
        let config = read(&[("node.id", "5")], &env, file).unwrap();
        assert_eq!(config.text("node.id"), Some("5"));
        assert_eq!(config.text("num.partitions"), Some("4"));
        assert_eq!(config.text("broker.rack"), Some("c"));
        assert_eq!(config.text("log.dirs"), Some("/b"));
        assert_eq!(config.find("node.id").unwrap().origin, Origin::Flag);
        assert_eq!(
            config.find("broker.rack").unwrap().origin,
            Origin::Env("KAFKA_BROKER_RACK".to_owned())
        );
    }

    /// The image must not pass its defaults as flags, because flags would override the user's
    /// settings.
    #[test]
    fn what_an_image_sets_gives_way_to_everything_else() {
        let dockerfile = include_str!("../../docs/deploy/Dockerfile");
        let image: Vec<(&str, &str)> = dockerfile
            .lines()
            .filter_map(|line| line.strip_prefix("ENV ")?.split_once('='))
            .collect();
        let text = |more: &[(&str, &str)], file: &str| {
            let config = read(&[], &[&image, more].concat(), file).unwrap();
            let text = |key| config.text(key).unwrap_or("").to_owned();
            [text(LISTENERS), text(ADVERTISED), text("log.dirs")]
        };
        let own = "PLAINTEXT://0.0.0.0:9092";
        let told = "PLAINTEXT://localhost:9092";
        assert_eq!(text(&[], ""), [own, told, "/data"]);
        assert_eq!(
            text(&[("KAFKA_LOG_DIRS", "/a"), ("KAFKA_NODE_ID", "3")], ""),
            [own, told, "/a"]
        );
        // The image's advertised address applies only to the image's own listeners.
        for name in ["KAFKA_LISTENERS", "KAFKA_CFG_LISTENERS", "OTTLA_LISTENERS"] {
            assert_eq!(text(&[(name, "A://:1")], ""), ["A://:1", "", "/data"]);
        }
        let file = "listeners=A://:1\nlog.dirs=/b\n";
        assert_eq!(text(&[], file), ["A://:1", "", "/b"]);
        let advertised = [("OTTLA_ADVERTISED_LISTENERS", "PLAINTEXT://h:19092")];
        assert_eq!(text(&advertised, ""), [own, advertised[0].1, "/data"]);
    }

    /// Kafka's images do the same. Otherwise the node would listen on loopback, or refuse the
    /// listener names.
    #[test]
    fn who_only_advertises_is_listened_for_there() {
        let listeners = |name: &str, advertised: &str| {
            let config = read(&[], &[(name, advertised)], "").unwrap();
            config.text(LISTENERS).map(str::to_owned)
        };
        let advertised = "PLAINTEXT://kafka:29092, HOST://[::1]:9092";
        assert_eq!(
            listeners("KAFKA_ADVERTISED_LISTENERS", advertised).unwrap(),
            "PLAINTEXT://:29092,HOST://:9092"
        );
        // Without an image's scripts, Kafka listens on its default port, to which the advertised
        // address may be forwarded.
        let name = "OTTLA_ADVERTISED_LISTENERS";
        let default = Some("PLAINTEXT://:9092");
        assert_eq!(listeners(name, "PLAINTEXT://kafka:1").as_deref(), default);
        assert_eq!(listeners(name, "PLAINTEXT://localhost:1"), None);
        assert_eq!(listeners(name, "127.0.0.1:1"), None);
    }

    #[test]
    fn a_typo_is_refused_with_a_suggestion() {
        let error = read(&[("num.partition", "3")], &[], "").unwrap_err();
        let ConfigError::UnknownKey { suggestion, .. } = &error else {
            panic!("{error}")
        };
        assert_eq!(suggestion.as_deref(), Some("num.partitions"));
        let error = read(&[], &[("OTTLA_MIN_INSYNC_REPLICA", "3")], "").unwrap_err();
        assert!(
            error
                .to_string()
                .contains("did you mean min.insync.replicas?"),
            "{error}"
        );
    }

    /// If such a typo were ignored, the node would start and admit every client.
    #[test]
    fn a_typo_in_a_key_that_restricts_access_is_never_ignored() {
        let acls = "authorizer.class.name";
        let certificates = "listener.name.ssl.ssl.client.auth";
        for (typo, meant) in [
            ("authorizer.classname", acls),
            ("authorizer.class", acls),
            (
                "listener.name.a.b.ssl.client.auth",
                "listener.name.a_b.ssl.client.auth",
            ),
            ("listener.name.ssl.ssl.client.aut", certificates),
            ("listener.name.ssl.client.auth", certificates),
            ("listener.name.SSL.ssl.client.auth", certificates),
        ] {
            let error = read(&[(typo, "required")], &[], "")
                .unwrap_err()
                .to_string();
            assert!(error.ends_with(&format!("mean {meant}?")), "{error}");
            assert!(read(&[(meant, "required")], &[], "").is_ok());
        }
        for typo in ["KAFKA_AUTHORISER_CLASS_NAME", "KAFKA_SSL_CLIENT_AUHT"] {
            assert!(read(&[], &[(typo, "required")], "").is_err(), "{typo}");
            assert!(read(&[], &[(typo, "none")], "").is_ok(), "{typo}");
        }
    }

    #[test]
    fn a_secret_that_is_read_as_a_key_is_not_repeated() {
        for (file, named) in [
            ("ssl.keystore.password=\nSECRET\n", "ssl.keystore.password"),
            ("ssl.keystore.passwordSECRET\n", "ssl.keystore.password"),
            ("ssl.keystore.key=-----BEGIN\nSECRET\n", "ssl.keystore.key"),
            (
                "ssl.key.password=SECRET\nnum.partition=1\n",
                "num.partitions?",
            ),
        ] {
            let error = read(&[], &[], file).unwrap_err().to_string();
            assert!(
                error.contains(named) && !error.contains("SECRET"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_topic_key_in_the_brokers_place_names_the_brokers_key() {
        let error = read(&[("retention.ms", "3")], &[], "").unwrap_err();
        assert!(
            error.to_string().contains("did you mean log.retention.ms?"),
            "{error}"
        );
    }

    #[test]
    fn kafkas_unused_keys_are_kept_and_reported() {
        let file = "num.io.threads=8\nzookeeper.connect=z:2181\nnum.partitions=1\n";
        let config = read(
            &[],
            &[("KAFKA_HEAP_OPTS", "-Xmx1g"), ("OTTLA_LOG", "debug")],
            file,
        )
        .unwrap();
        let unused: Vec<&str> = config.unused().map(|(key, _)| key).collect();
        assert_eq!(unused, ["num.io.threads", "zookeeper.connect"]);
    }

    #[test]
    fn what_kubernetes_says_of_services_is_no_configuration() {
        for name in [
            "PORT",
            "SERVICE_HOST",
            "SERVICE_PORT_KAFKA",
            "PORT_9092_TCP_ADDR",
            "HEADLESS_PORT_9093_UDP",
        ] {
            let name = format!("OTTLA_{name}");
            assert!(
                read(&[], &[(&name, "tcp://10.0.0.7:9092")], "").is_ok(),
                "{name}"
            );
        }
        assert!(read(&[], &[("OTTLA_NUM_PARTITION", "3")], "").is_err());
    }

    #[test]
    fn what_other_kafkas_know_is_no_typo() {
        for key in [
            "authorizer.zookeeper.url",
            "logs.dir",
            "security.protocol",
            "confluent.license",
            "offsets.commit.required.acks",
        ] {
            let config = read(&[], &[], &format!("{key}=1\n")).unwrap();
            assert_eq!(
                config.unused().map(|(key, _)| key).collect::<Vec<_>>(),
                [key]
            );
        }
    }

    #[test]
    fn the_environments_of_kafkas_images_are_read_and_their_typos_told() {
        let env = [
            ("KAFKA_CFG_NUM_PARTITIONS", "3"),
            ("KAFKA_NUM_PARTITIONS", "2"),
            ("KAFKA_CFG_OFFSETS_RETENTION_MINUTES", "5"),
            ("KAFKA_CFG_LOG_DIR_S", "/a"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ];
        let config = read(&[], &env, "").unwrap();
        assert_eq!(config.text("num.partitions"), Some("3"));
        let misspelt: Vec<_> = config.misspelt().collect();
        assert_eq!(misspelt, [("KAFKA_CFG_LOG_DIR_S", "log.dirs")]);
    }

    #[test]
    fn environment_names_follow_the_official_image() {
        assert_eq!(env_key("LOG_DIRS"), "log.dirs");
        assert_eq!(env_key("A__B_C___D"), "a_b.c-d");
    }

    #[test]
    fn a_file_that_sets_nothing_is_noticed() {
        assert!(
            read(&[], &[], "# node.id=1\n")
                .unwrap()
                .empty_file()
                .is_some()
        );
        assert!(
            read(&[], &[], "node.id=1\n")
                .unwrap()
                .empty_file()
                .is_none()
        );
    }

    #[test]
    fn an_illegal_value_names_its_origin() {
        let error = read(&[], &[], "num.partitions=0\n")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("num.partitions") && error.contains("server.properties"),
            "{error}"
        );
    }
}
