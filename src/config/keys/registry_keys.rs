//! The broker settings of the schema registry, sorted by name.

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Valid};

pub(crate) fn find(name: &str) -> Option<ConfigKey> {
    REGISTRY_KEYS.iter().find(|key| key.name == name).copied()
}

keys! {
    pub(crate) static REGISTRY_KEYS: &[ConfigKey];

    pub(crate) HTTP_CONSOLE_REGISTRY_URL = key("http.console.registry.url", Kind::Password)
        .doc("The URL of an outside schema registry that the console reads instead of the cluster's own. It may contain \
              `user:password@`.");
    pub(crate) SCHEMA_REGISTRY_ANONYMOUS = key("schema.registry.anonymous", Kind::String)
        .default("local").valid(Valid::OneOf(&["local", "read", "write"]))
        .doc("What other machines may do with the schema registry over HTTP if the cluster has no logins. With `local`, they are \
              refused.");
    pub(crate) SCHEMA_REGISTRY_ENABLE = key("schema.registry.enable", Kind::Boolean).default("true").dynamic()
        .unknown_to_kafka()
        .doc("Whether the brokers serve the schema registry. An upgrade of the cluster to feature level 18 sets this to false.");
    pub(crate) SCHEMA_REGISTRY_LISTENER = key("schema.registry.listener", Kind::String).default("off")
        .doc("A further HTTP address that serves only the schema registry, such as :8081. It uses TLS if http.listener does.");
}
