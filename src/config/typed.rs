//! Reads a node's settings as flags, numbers and durations. Each setting is named by its constant
//! in a `*_keys` module.

use std::time::Duration;

use crate::keys::key::{ConfigKey, Valid, list_items};
use crate::{ConfigSource, Layers};

/// The effective values of a node's settings.
pub(crate) struct Typed<'a>(pub(crate) Layers<'a>);

impl Typed<'_> {
    /// Returns `None` if the setting has neither a value nor a default.
    pub(crate) fn text(&self, key: &ConfigKey) -> Option<String> {
        self.0.broker_value(key).0
    }

    /// Whether the value is not the built-in default.
    pub(crate) fn is_given(&self, key: &ConfigKey) -> bool {
        let (_, source) = self.0.broker_value(key);
        source != ConfigSource::Default
    }

    pub(crate) fn items(&self, key: &ConfigKey) -> Vec<String> {
        let text = self.text(key).unwrap_or_default();
        list_items(&text).into_iter().map(str::to_owned).collect()
    }

    pub(crate) fn flag(&self, key: &ConfigKey) -> bool {
        self.text(key).is_some_and(|text| text == "true")
    }

    pub(crate) fn fraction(&self, key: &ConfigKey) -> Option<f64> {
        self.text(key)?.parse().ok()
    }

    /// Returns `None` if the setting has no value, or one that `T` cannot hold, such as -1 for "no
    /// limit".
    pub(crate) fn number<T: TryFrom<i64>>(&self, key: &ConfigKey) -> Option<T> {
        T::try_from(self.text(key)?.parse::<i64>().ok()?).ok()
    }

    /// Reads a setting in which a negative number means "no limit", which is returned as the
    /// largest number.
    pub(crate) fn u64_or_unlimited(&self, key: &ConfigKey) -> u64 {
        self.number(key).unwrap_or(u64::MAX)
    }

    /// Reads a setting that has a default and cannot be negative, as do the four methods below.
    ///
    /// Only a dynamic value that another release has stored can be negative or malformed. It is
    /// read as "no limit".
    pub(crate) fn u64(&self, key: &ConfigKey) -> u64 {
        let is_unsigned = matches!(key.valid, Valid::AtLeast(0..) | Valid::Between(0.., _));
        debug_assert!(
            is_unsigned && key.default.is_some(),
            "{} can be negative or have no value",
            key.name
        );
        self.u64_or_unlimited(key)
    }

    pub(crate) fn u32(&self, key: &ConfigKey) -> u32 {
        u32::try_from(self.u64(key)).unwrap_or(u32::MAX)
    }

    pub(crate) fn i32(&self, key: &ConfigKey) -> i32 {
        i32::try_from(self.u64(key)).unwrap_or(i32::MAX)
    }

    pub(crate) fn usize(&self, key: &ConfigKey) -> usize {
        usize::try_from(self.u64(key)).unwrap_or(usize::MAX)
    }

    pub(crate) fn millis(&self, key: &ConfigKey) -> Duration {
        Duration::from_millis(self.u64(key))
    }

    /// Reads a duration in which a negative number means "never", which is returned as a time that
    /// never passes.
    pub(crate) fn millis_or_unlimited(&self, key: &ConfigKey) -> Duration {
        Duration::from_millis(self.u64_or_unlimited(key))
    }

    /// Reads a duration in which a negative number means "never", which is returned as `None`.
    pub(crate) fn millis_or_never(&self, key: &ConfigKey) -> Option<Duration> {
        self.number(key).map(Duration::from_millis)
    }
}
