//! A node's access control as a resource of `DescribeConfigs` that only ottla has: its rules, and who was or would be denied.

use ottla_config::ConfigSource;
use ottla_config::describe::ConfigEntry;
use ottla_config::key::Kind;
use ottla_security::access::{DENIAL_ENTRY, STATUS_ENTRY};

use crate::context::Context;

pub(super) fn entries(cx: &Context) -> Vec<ConfigEntry> {
    let (status, denials) = cx.broker.security.access.status();
    let denials = denials.iter().map(|denial| entry(DENIAL_ENTRY, denial));
    std::iter::once(entry(STATUS_ENTRY, &status))
        .chain(denials)
        .collect()
}

/// A value as JSON.
pub(super) fn entry(name: &str, value: &impl serde::Serialize) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: serde_json::to_string(value).ok(),
        is_read_only: true,
        is_sensitive: false,
        source: ConfigSource::Static,
        synonyms: Vec::new(),
        kind: Kind::String,
        documentation: "",
    }
}
