//! Config providers (KIP-421): a value such as `${env:PASSWORD}` stands for a variable, a key in a
//! file, or a file in a directory.
//!
//! Kafka leaves a placeholder that it cannot resolve in the value, where it may become a password
//! that anybody can read. Here it is an error. A resolved value is not searched for placeholders
//! again, and no error repeats it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use regex::Regex;

use crate::ConfigError;
use crate::keys::key::list_items;
use crate::keys::security_keys;
use crate::source::file;

const KEY: &str = security_keys::CONFIG_PROVIDERS.name;
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// Strimzi's own provider for variables, from before Kafka had one.
const STRIMZI_ENV: &str = "io.strimzi.kafka.EnvVarConfigProvider";

/// `${alias:key}` or `${alias:path:key}`.
struct Placeholder<'a> {
    place: Range<usize>,
    alias: &'a str,
    path: &'a str,
    key: &'a str,
}

fn first_placeholder(text: &str) -> Option<Placeholder<'_>> {
    text.match_indices("${").find_map(|(start, opening)| {
        let (inner, _) = text.get(start + opening.len()..)?.split_once('}')?;
        let (alias, rest) = inner.split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        let place = start..start + opening.len() + inner.len() + 1;
        Some(Placeholder {
            place,
            alias,
            path,
            key,
        })
    })
}

/// Whether Kafka would look for a config provider in this value.
pub fn has_placeholder(value: &str) -> bool {
    first_placeholder(value).is_some()
}

/// Whether the key configures the providers themselves. Its value is never resolved.
pub(crate) fn is_own_key(key: &str) -> bool {
    key.strip_prefix(KEY)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Resolves the placeholders in a client's bootstrap servers and security settings. Other settings
/// are not used, so they stay unchanged. So does a placeholder if its provider is not listed and
/// `stays` accepts it.
///
/// # Errors
/// Another placeholder cannot be resolved.
pub fn resolve_for_client(
    properties: &BTreeMap<String, String>,
    env: &[(String, String)],
    stays: &mut dyn FnMut(&str) -> bool,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let given = |key: &str| properties.get(key).cloned();
    let providers = Providers { given: &given, env };
    let resolved = properties.iter().map(|(key, value)| {
        let is_read = ["bootstrap.servers", "ssl.", "sasl.", "security."]
            .iter()
            .any(|prefix| key.starts_with(prefix));
        let value = if is_read {
            providers.resolve_leaving(key, value, stays)?
        } else {
            value.clone()
        };
        Ok((key.clone(), value))
    });
    resolved.collect()
}

/// The config providers that a set of settings declares.
pub(crate) struct Providers<'a> {
    pub(crate) given: &'a dyn Fn(&str) -> Option<String>,
    pub(crate) env: &'a [(String, String)],
}

impl Providers<'_> {
    pub(crate) fn resolve(&self, key: &str, value: &str) -> Result<String, ConfigError> {
        self.resolve_leaving(key, value, &mut |_| false)
    }

    fn resolve_leaving(
        &self,
        key: &str,
        value: &str,
        stays: &mut dyn FnMut(&str) -> bool,
    ) -> Result<String, ConfigError> {
        let mut resolved = String::new();
        let mut rest = value;
        while let Some(placeholder) = first_placeholder(rest) {
            let text = &rest[placeholder.place.clone()];
            let found = if !self.is_listed(placeholder.alias) && stays(text) {
                Ok(text.to_owned())
            } else {
                self.find(&placeholder)
            };
            resolved += &rest[..placeholder.place.start];
            resolved += &found.map_err(|reason| ConfigError::refused(key, reason))?;
            rest = &rest[placeholder.place.end..];
        }
        Ok(resolved + rest)
    }

    fn is_listed(&self, alias: &str) -> bool {
        list_items(&(self.given)(KEY).unwrap_or_default()).contains(&alias)
    }

    fn setting(&self, alias: &str, name: &str) -> Option<String> {
        let text = (self.given)(&format!("{KEY}.{alias}.{name}"))?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn find(&self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        let Placeholder {
            alias, path, key, ..
        } = *placeholder;
        if !self.is_listed(alias) {
            // The text may be part of a password, so the error does not repeat it.
            return Err(format!(
                "has a placeholder ${{PROVIDER:...}} whose provider is not listed in {KEY}. For ${{env:NAME}}, add \
                 {KEY}=env and {KEY}.env.class={PACKAGE}EnvVarConfigProvider"
            ));
        }
        let class = self.setting(alias, "class");
        let class = class.ok_or_else(|| {
            format!("uses the provider {alias}, and {KEY}.{alias}.class is not set")
        })?;
        match class.strip_prefix(PACKAGE).unwrap_or(&class) {
            "EnvVarConfigProvider" | STRIMZI_ENV if path.is_empty() => self.variable(alias, key),
            "EnvVarConfigProvider" | STRIMZI_ENV => Err(format!(
                "gives the provider {alias} a path or a default: write ${{{alias}:NAME}}"
            )),
            "FileConfigProvider" | "DirectoryConfigProvider" if path.is_empty() => Err(format!(
                "gives the provider {alias} no path: write ${{{alias}:PATH:KEY}}"
            )),
            "FileConfigProvider" => {
                let pairs = file::read(self.allowed(alias, path)?).map_err(unreadable)?;
                let found = pairs.into_iter().rfind(|(name, _)| name == key);
                found
                    .map(|(_, value)| value)
                    .ok_or_else(|| format!("needs the key {key}, which {path} does not have"))
            }
            "DirectoryConfigProvider" if key.contains('/') => Err(format!(
                "names {key}, which is not a file directly in {path}"
            )),
            "DirectoryConfigProvider" => {
                file::read_value(&self.allowed(alias, path)?.join(key)).map_err(unreadable)
            }
            _ => Err(format!(
                "uses the provider {class}, a Java class that ottla has no equivalent of: put the value into a file \
                 or a variable, and use {PACKAGE}DirectoryConfigProvider, FileConfigProvider or EnvVarConfigProvider"
            )),
        }
    }

    fn variable(&self, alias: &str, name: &str) -> Result<String, String> {
        const ALLOWED: &str = "param.allowlist.pattern";
        if let Some(pattern) = self.setting(alias, ALLOWED) {
            let pattern = Regex::new(&format!("^(?:{pattern})$"));
            let pattern = pattern.map_err(|_| {
                format!(
                    "uses {KEY}.{alias}.{ALLOWED}, which is not a regular \
                     expression without lookaround"
                )
            })?;
            if !pattern.is_match(name) {
                return Err(format!(
                    "needs the variable {name}, which {KEY}.{alias}.{ALLOWED} does not allow"
                ));
            }
        }
        let found = self.env.iter().find(|(given, _)| given == name);
        found
            .map(|(_, value)| value.clone())
            .ok_or_else(|| format!("needs the variable {name}, which is not set"))
    }

    fn allowed<'p>(&self, alias: &str, path: &'p str) -> Result<&'p Path, String> {
        const ALLOWED: &str = "param.allowed.paths";
        let Some(allowed) = self.setting(alias, ALLOWED) else {
            return Ok(Path::new(path));
        };
        let real = Path::new(path)
            .canonicalize()
            .map_err(|error| format!("needs {path}: {error}"))?;
        let mut roots = list_items(&allowed)
            .into_iter()
            .filter_map(|root| Path::new(root).canonicalize().ok());
        if roots.any(|root| real.starts_with(root)) {
            Ok(Path::new(path))
        } else {
            Err(format!(
                "needs {path}, which {KEY}.{alias}.{ALLOWED} does not allow"
            ))
        }
    }
}

/// A parser's message may quote a line of the file, so it is left out.
fn unreadable(error: ConfigError) -> String {
    match error {
        ConfigError::Read { path, source } => format!("needs {}: {source}", path.display()),
        ConfigError::Syntax { path, .. } => {
            format!("needs {}, which is not a properties file", path.display())
        }
        other => other.to_string(),
    }
}
