//! The settings of the HTTP listener.

use super::ConfigError;
use super::listener::{conflict, host_port};
use super::typed::Typed;
use crate::keys::key::ConfigKey;
use crate::keys::security_keys::{self, LISTENER_PREFIX};
use crate::keys::{broker_keys, registry_keys};

/// The default address of the HTTP listener.
pub const DEFAULT_HTTP: &str = "127.0.0.1:9644";

/// `http.console`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleMode {
    /// Like `Write` if the cluster has logins. Otherwise like `Read`, and only for the node's own
    /// machine.
    Auto,
    /// The console is read-only for all users.
    Read,
    /// Each user may do whatever the ACLs allow.
    Write,
    Off,
}

/// The address of an HTTP listener, the host names that it accepts, and its access settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "settings that do not depend on each other"
)]
pub struct HttpConfig {
    /// The host to bind to. Empty means all addresses.
    pub host: String,
    pub port: u16,
    /// Whether the address was set explicitly. Only then does a failure to bind stop the node's
    /// startup.
    pub is_required: bool,
    /// `http.allowed.hosts`.
    pub allowed_hosts: Vec<String>,
    /// The address began with `https://`.
    pub has_tls: bool,
    /// Whether health probes are answered without a login.
    pub is_health_anonymous: bool,
    /// Whether metrics are served without a login.
    pub are_metrics_anonymous: bool,
    pub console: ConsoleMode,
    /// Whether a client certificate signs a user in to the console. This needs the HTTP listener's
    /// own `ssl.client.auth`. The setting for all listeners is not enough, because listeners with
    /// SASL ignore it.
    pub console_takes_certificates: bool,
    /// Whether this is `schema.registry.listener`.
    pub serves_only_registry: bool,
}

impl HttpConfig {
    /// Returns the listener whose address is in the setting `key`, or `None` if it is off.
    pub(super) fn resolve(typed: &Typed<'_>, key: &ConfigKey) -> Result<Option<Self>, ConfigError> {
        let address = typed.text(key).unwrap_or_default();
        if address.eq_ignore_ascii_case("off") {
            return Ok(None);
        }
        let serves_only_registry = key.name == registry_keys::SCHEMA_REGISTRY_LISTENER.name;
        let flag = if serves_only_registry {
            ""
        } else {
            " (--http)"
        };
        let secure = address.strip_prefix("https://");
        let bare = secure.or_else(|| address.strip_prefix("http://"));
        let (host, port) = host_port(bare.unwrap_or(&address)).ok_or_else(|| {
            conflict(
                key,
                format!("{address:?} is not a valid address: write HOST:PORT, :PORT, https://HOST:PORT or off{flag}"),
            )
        })?;
        let allowed_hosts = typed.items(broker_keys::HTTP_ALLOWED_HOSTS);
        if let Some(name) = allowed_hosts.iter().find(|name| name.contains([':', '/'])) {
            return Err(conflict(
                broker_keys::HTTP_ALLOWED_HOSTS,
                format!("{name:?} is not a host name: leave out the scheme and the port"),
            ));
        }
        let anonymous = typed.items(security_keys::HTTP_ANONYMOUS);
        if let Some(name) = anonymous
            .iter()
            .find(|name| !["health", "metrics"].contains(&name.as_str()))
        {
            return Err(conflict(
                security_keys::HTTP_ANONYMOUS,
                format!("{name:?} is neither health nor metrics"),
            ));
        }
        let own_client_auth = format!(
            "{LISTENER_PREFIX}http.{}",
            security_keys::SSL_CLIENT_AUTH.name
        );
        Ok(Some(Self {
            has_tls: secure.is_some(),
            serves_only_registry,
            console: match typed.text(broker_keys::HTTP_CONSOLE).as_deref() {
                _ if serves_only_registry => ConsoleMode::Off,
                Some("read") => ConsoleMode::Read,
                Some("write") => ConsoleMode::Write,
                Some("off") => ConsoleMode::Off,
                _ => ConsoleMode::Auto,
            },
            console_takes_certificates: typed.0.fixed.text(&own_client_auth).is_some(),
            is_health_anonymous: anonymous.iter().any(|name| name == "health"),
            are_metrics_anonymous: anonymous.iter().any(|name| name == "metrics"),
            host,
            port,
            is_required: typed.0.fixed.text(key.name).is_some(),
            allowed_hosts,
        }))
    }
}
