//! The `-D` options in `KAFKA_OPTS`, of which some configure security.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::suggest::distance;
use crate::{ConfigError, Secret};

const JAAS_FILE: &str = "java.security.auth.login.config";
/// Options that make Java's TLS stricter and that ottla cannot honor, each with an alternative.
const UNSUPPORTED: [(&str, &str); 3] = [
    (
        "com.sun.net.ssl.checkRevocation",
        "ottla does not check revocation lists; deny the certificate's user with an ACL",
    ),
    ("jdk.tls.server.protocols", "use ssl.enabled.protocols"),
    ("jdk.tls.server.cipherSuites", "use ssl.cipher.suites"),
];

/// Java's system properties.
#[derive(Clone, Debug, Default)]
pub struct JvmOptions(BTreeMap<String, Secret>);

impl JvmOptions {
    /// Parses the value of `KAFKA_OPTS`. Like Kafka's scripts, it splits the value at whitespace,
    /// even inside quotes.
    pub fn parse(options: &str) -> Self {
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        let properties = options.split_whitespace().filter_map(|word| {
            let word = unquoted(word);
            let (name, value) = word.strip_prefix("-D")?.split_once('=')?;
            Some((name.to_owned(), unquoted(value).into()))
        });
        Self(properties.collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(Secret::expose)
    }

    /// The path of the JAAS file. As in Java, the value may be a `file:` URL, and may start with a
    /// second `=`.
    pub(crate) fn jaas_file(&self) -> Option<PathBuf> {
        let path = self.get(JAAS_FILE)?.trim_start_matches('=');
        let of_url = path
            .strip_prefix("file://")
            .or_else(|| path.strip_prefix("file:"));
        let path = of_url.unwrap_or(path);
        Some(self.expand(path).unwrap_or_else(|| path.to_owned()).into())
    }

    /// Replaces each `${name}` with that property, as Java does in a JAAS file; `None` if one is
    /// not defined.
    pub(super) fn expand(&self, text: &str) -> Option<String> {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            expanded += before;
            expanded += if name == "/" { name } else { self.get(name)? };
            rest = after;
        }
        Some(expanded + rest)
    }

    /// Refuses a misspelling of the option that names the JAAS file.
    pub(crate) fn check_jaas(&self) -> Result<(), ConfigError> {
        let is_typo = |name: &&String| (1..=3).contains(&distance(name, JAAS_FILE));
        match self.0.keys().find(is_typo) {
            Some(name) => Err(ConfigError::refused(
                "KAFKA_OPTS",
                format!("-D{name} would have no effect; did you mean -D{JAAS_FILE}?"),
            )),
            None => Ok(()),
        }
    }

    /// Refuses options that would restrict TLS in Kafka.
    pub(crate) fn check_tls(&self) -> Result<(), ConfigError> {
        let is_set = |name: &str| {
            self.get(name)
                .is_some_and(|value| !matches!(value, "" | "false"))
        };
        match UNSUPPORTED.iter().find(|(name, _)| is_set(name)) {
            Some((name, instead)) => Err(ConfigError::refused(
                "KAFKA_OPTS",
                format!("-D{name} would have no effect: remove it; {instead}"),
            )),
            None => Ok(()),
        }
    }
}
