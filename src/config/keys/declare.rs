//! How the tables in the `*_keys` modules declare their settings.
//!
//! A declaration starts with [`key`] and ends with [`Declaration::doc`], so no setting lacks a
//! description. [`keys!`] makes each declaration both a row of its table and a constant, through
//! which the code reads the setting.

use crate::keys::key::{ConfigKey, Effect, Kind, Update, Valid};

/// Declares a table, and a constant for each of its rows.
///
/// The table repeats the declarations instead of listing the constants, so the dead-code lint
/// reports a setting that nothing reads.
macro_rules! keys {
    (
        $(#[$table_attribute:meta])*
        $table_visibility:vis static $table:ident: &[$row:ty];
        $($(#[$attribute:meta])* $visibility:vis $constant:ident = $declaration:expr;)*
    ) => {
        $(#[$table_attribute])*
        $table_visibility static $table: &[$row] = &[$($declaration),*];
        $($(#[$attribute])* $visibility const $constant: &$row = &$declaration;)*
    };
}
pub(crate) use keys;

/// A setting that has no description yet.
pub(crate) struct Declaration(ConfigKey);

/// Starts the declaration of a setting that has no default, accepts any value of its kind, and is
/// read only at startup.
pub(crate) const fn key(name: &'static str, kind: Kind) -> Declaration {
    Declaration(ConfigKey {
        name,
        kind,
        default: None,
        valid: Valid::Any,
        update: Update::ReadOnly,
        effect: Effect::Used,
        is_unknown_to_kafka: false,
        doc: "",
    })
}

impl Declaration {
    /// Sets the default, which must be in canonical form.
    pub(crate) const fn default(mut self, text: &'static str) -> Self {
        self.0.default = Some(text);
        self
    }

    /// Restricts the legal values.
    pub(crate) const fn valid(mut self, valid: Valid) -> Self {
        self.0.valid = valid;
        self
    }

    /// Allows changes while the node runs.
    pub(crate) const fn dynamic(mut self) -> Self {
        self.0.update = Update::Dynamic;
        self
    }

    /// Marks a setting that ottla stores without acting on it.
    pub(crate) const fn unused(mut self) -> Self {
        self.0.effect = Effect::Unused;
        self
    }

    /// Marks a setting that Kafka's tools do not know.
    pub(crate) const fn unknown_to_kafka(mut self) -> Self {
        self.0.is_unknown_to_kafka = true;
        self
    }

    /// Ends the declaration with one or two sentences for users.
    pub(crate) const fn doc(mut self, doc: &'static str) -> ConfigKey {
        self.0.doc = doc;
        self.0
    }
}
