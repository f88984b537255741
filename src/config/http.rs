//! The settings of the HTTP listener.

use super::ConfigError;
use super::listener::{conflict, host_port};
use super::node::Typed;

/// Where a node serves HTTP unless it is told otherwise.
pub const DEFAULT_HTTP: &str = "127.0.0.1:9644";

/// Where HTTP is served, and under which names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// Empty for every address.
    pub host: String,
    pub port: u16,
    /// Whether the address was configured. Only then a failed bind stops the start.
    pub is_required: bool,
    /// `http.allowed.hosts`.
    pub allowed_hosts: Vec<String>,
}

impl HttpConfig {
    /// `None` if the listener is off.
    pub(super) fn resolve(typed: &Typed<'_>) -> Result<Option<Self>, ConfigError> {
        const KEY: &str = "http.listener";
        const HOSTS: &str = "http.allowed.hosts";
        let address = typed.text(KEY).unwrap_or_default();
        if address.eq_ignore_ascii_case("off") {
            return Ok(None);
        }
        let (host, port) = host_port(&address).ok_or_else(|| {
            conflict(
                KEY,
                format!("{address:?} is no address: write HOST:PORT, :PORT or off (--http)"),
            )
        })?;
        let allowed_hosts = typed.items(HOSTS);
        if let Some(name) = allowed_hosts.iter().find(|name| name.contains([':', '/'])) {
            return Err(conflict(
                HOSTS,
                format!("{name:?} is no host name: leave out the scheme and the port"),
            ));
        }
        Ok(Some(Self {
            host,
            port,
            is_required: typed.0.fixed.text(KEY).is_some(),
            allowed_hosts,
        }))
    }
}
