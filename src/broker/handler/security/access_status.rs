//! Builds an ottla-specific `DescribeConfigs` resource with the status of a node's access control.
//! The resource lists the requests that were denied, or that would be denied if the ACLs were
//! enforced.

use ottla_config::ConfigSource;
use ottla_config::describe::ConfigEntry;
use ottla_config::keys::key::Kind;
use ottla_security::access::{CALLER_ENTRY, CALLER_GROUP_ENTRY, DENIAL_ENTRY, STATUS_ENTRY};

use crate::request::context::Context;

pub(crate) fn status_as_config_entries(cx: &Context) -> Vec<ConfigEntry> {
    let (status, denials) = cx.broker.security.access.status();
    let denials = denials
        .iter()
        .map(|denial| json_config_entry(DENIAL_ENTRY, denial));
    let principal: &str = &cx.connection.principal;
    let caller = (principal, cx.connection.peer.ip().to_canonical());
    let groups = cx.connection.groups();
    let groups = groups
        .iter()
        .map(|name| json_config_entry(CALLER_GROUP_ENTRY, name));
    [
        json_config_entry(STATUS_ENTRY, &status),
        json_config_entry(CALLER_ENTRY, &caller),
    ]
    .into_iter()
    .chain(groups)
    .chain(denials)
    .collect()
}

/// Builds a read-only config entry that holds `value` as JSON.
pub(crate) fn json_config_entry(name: &str, value: &impl serde::Serialize) -> ConfigEntry {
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
