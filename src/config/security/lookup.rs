//! Finds a setting under the most specific of its names: with a listener's and a mechanism's
//! prefix, with the listener's, or bare.

use crate::keys::key::{ConfigKey, list_items};
use crate::keys::security_keys::{self, LISTENER_PREFIX};
use crate::listener::conflict;
use crate::{ConfigError, Secret};

/// The settings as one listener, or a client, sees them.
#[derive(Clone)]
pub struct Lookup<'a> {
    given: &'a dyn Fn(&str) -> Option<String>,
    /// The prefixes to try, most specific first. The last one is empty.
    prefixes: Vec<String>,
}

impl<'a> Lookup<'a> {
    /// A lookup without prefixes. `given` returns the configured value for a name.
    pub fn new(given: &'a dyn Fn(&str) -> Option<String>) -> Self {
        let prefixes = vec![String::new()];
        Self { given, prefixes }
    }

    pub(crate) fn of_listener(&self, name: &str) -> Self {
        self.with(format!("{LISTENER_PREFIX}{}.", name.to_ascii_lowercase()))
    }

    /// Looks under a mechanism's name first.
    pub(crate) fn under(&self, mechanism: &str) -> Self {
        let outer = self.prefixes.first().map_or("", String::as_str);
        self.with(format!("{outer}{}.", mechanism.to_ascii_lowercase()))
    }

    fn with(&self, prefix: String) -> Self {
        let mut lookup = self.clone();
        lookup.prefixes.insert(0, prefix);
        lookup
    }

    /// Whether the key is given under the most specific prefix.
    pub(crate) fn is_own(&self, key: &ConfigKey) -> bool {
        let prefix = self.prefixes.first().map_or("", String::as_str);
        (self.given)(&format!("{prefix}{}", key.name)).is_some()
    }

    /// The position of the most specific name under which the key has a value; 0 is the most
    /// specific.
    pub(crate) fn level(&self, key: &ConfigKey) -> Option<usize> {
        let mut names = self
            .prefixes
            .iter()
            .map(|prefix| format!("{prefix}{}", key.name));
        names.position(|name| (self.given)(&name).is_some())
    }

    /// The name under which the key was given.
    pub(crate) fn name_of(&self, key: &ConfigKey) -> String {
        let prefix = self.level(key).and_then(|level| self.prefixes.get(level));
        format!("{}{}", prefix.map_or("", String::as_str), key.name)
    }

    fn raw_by_name(&self, key: &str) -> Option<String> {
        let mut names = self.prefixes.iter().map(|prefix| format!("{prefix}{key}"));
        let default = || Some(security_keys::find(key)?.default?.to_owned());
        names.find_map(|name| (self.given)(&name)).or_else(default)
    }

    /// The trimmed value of a property, which need not be a declared setting. Returns `None` if the
    /// value is empty.
    pub fn text(&self, key: &str) -> Option<String> {
        let text = self.raw_by_name(key)?.trim().to_owned();
        (!text.is_empty()).then_some(text)
    }

    /// The value as it was given, or the default.
    pub(crate) fn raw(&self, key: &ConfigKey) -> Option<String> {
        self.raw_by_name(key.name)
    }

    /// Like [`Self::text`], for a declared setting.
    pub(crate) fn value(&self, key: &ConfigKey) -> Option<String> {
        self.text(key.name)
    }

    pub(crate) fn secret(&self, key: &ConfigKey) -> Option<Secret> {
        self.raw(key)
            .filter(|text| !text.is_empty())
            .map(Secret::from)
    }

    pub(crate) fn items(&self, key: &ConfigKey) -> Vec<String> {
        let text = self.value(key).unwrap_or_default();
        list_items(&text).into_iter().map(str::to_owned).collect()
    }

    pub(crate) fn flag(&self, key: &ConfigKey) -> bool {
        self.value(key)
            .is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Reads a number. A negative number is returned as 0.
    pub(crate) fn number(&self, key: &ConfigKey) -> Result<u64, ConfigError> {
        let text = self.value(key).unwrap_or_default();
        let known = key.normalise(&text).ok();
        let number = known.and_then(|text| text.parse::<i64>().ok());
        let number = number.ok_or_else(|| conflict(key, format!("{text:?} is not a number")))?;
        Ok(number.max(0).unsigned_abs())
    }
}

impl std::fmt::Debug for Lookup<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Lookup").field(&self.prefixes).finish()
    }
}
