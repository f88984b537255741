//! Replaces the placeholders in a node's settings, once all sources have been read.

use super::StaticConfig;
use crate::keys::broker_keys;
use crate::keys::key::Effect;
use crate::source::providers::{self, Providers};
use crate::{ConfigError, suggest};

impl StaticConfig {
    /// Refuses a misspelt restriction of a provider, because the provider could then read anything.
    fn check_limits(&self) -> Result<(), ConfigError> {
        for (name, value) in self.iter() {
            let Some((alias, given)) = name
                .strip_prefix("config.providers.")
                .and_then(|rest| rest.split_once('.'))
            else {
                continue;
            };
            let limits = ["allowed.paths", "allowlist.pattern"].into_iter();
            let limit = suggest::nearest(given.trim_start_matches("param."), limits);
            let meant = limit.map(|limit| format!("config.providers.{alias}.param.{limit}"));
            if meant.as_ref().is_some_and(|meant| meant != name) {
                return Err(ConfigError::UnknownKey {
                    key: name.to_owned(),
                    origin: value.origin.clone(),
                    suggestion: meant,
                });
            }
        }
        Ok(())
    }

    /// Hides the values that came from config providers in an error.
    pub(crate) fn without_provided(&self, error: ConfigError) -> ConfigError {
        let mut message = error.to_string();
        let texts = self
            .provided
            .iter()
            .filter(|key| self.is_secret(key))
            .filter_map(|key| self.text(key));
        // A very short text would match by chance. Some errors repeat a value in upper or lower
        // case.
        let texts = texts.map(str::trim).filter(|text| text.len() > 3);
        for text in texts.flat_map(|text| {
            [
                text.to_owned(),
                text.to_ascii_uppercase(),
                text.to_ascii_lowercase(),
            ]
        }) {
            message = message.replace(&text, "(hidden)");
        }
        match message.split_once(": ") {
            Some((name, reason)) if message != error.to_string() => {
                ConfigError::refused(name, reason)
            }
            _ => error,
        }
    }

    pub(super) fn resolve_placeholders(
        &mut self,
        env: &[(String, String)],
    ) -> Result<(), ConfigError> {
        let given = |key: &str| self.text(key).map(str::to_owned);
        let providers = Providers { given: &given, env };
        self.check_limits()?;
        let mut resolved = Vec::new();
        for (name, value) in self.iter() {
            if !providers::has_placeholder(&value.text) || providers::is_own_key(name) {
                continue;
            }
            let key = broker_keys::find_given(name);
            let text = match providers.resolve(name, &value.text) {
                Ok(text) => text,
                // The key belongs to a plugin or has no effect, so nothing reads its value.
                Err(_) if key.is_none_or(|key| key.effect == Effect::Unused) => continue,
                Err(error) => return Err(error),
            };
            let text = match key.filter(|key| key.name == name) {
                // The error from `normalise` would repeat the value.
                Some(key) => key.normalise(&text).map_err(|_| {
                    ConfigError::refused(
                        name,
                        "its config provider gives a value that the setting does not accept",
                    )
                })?,
                None => text,
            };
            resolved.push((name.to_owned(), text));
        }
        for (name, text) in resolved {
            self.values
                .entry(name.clone())
                .and_modify(|value| value.text = text);
            self.provided.insert(name);
        }
        Ok(())
    }
}
