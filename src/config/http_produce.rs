//! The setting that lets clients produce records over HTTP.

use crate::Layers;
use crate::keys::broker_keys;
use crate::typed::Typed;

/// The name of the setting.
pub const KEY: &str = broker_keys::HTTP_PRODUCE.name;

/// Who may produce over HTTP. ACLs apply in every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The users who log in or, in a cluster without logins, the node's own machine.
    Auto,
    /// As `Auto`, but a cluster without logins serves every machine.
    On,
    Off,
}

impl Mode {
    /// The value of `http.produce`.
    pub fn of(layers: &Layers<'_>) -> Self {
        match Typed(*layers).text(broker_keys::HTTP_PRODUCE).as_deref() {
            Some("auto") => Self::Auto,
            Some("on") => Self::On,
            _ => Self::Off,
        }
    }
}
