//! Starts the node's HTTP listeners. If the default port is taken, the node uses a free one, so
//! that several nodes can share a machine without configuration.

use std::net::SocketAddr;
use std::sync::Arc;

use super::{StartError, StopChannel, hostname, names};
use crate::config::security::oidc::ProviderConfig;
use crate::config::{Bracketed, HttpConfig, NodeConfig, registry};
use crate::console::Console;
use crate::http::HttpServer;
use crate::monitor::Monitor;
use crate::net::{Descriptors, Listener, SocketOptions};
use crate::security::Security;

/// The size of the TCP listen backlog, in which clients wait while the listener is at its
/// connection limit. The system may cap it.
const LISTEN_BACKLOG: i32 = 4096;

#[derive(Debug)]
pub(super) enum HttpListenerState {
    Off,
    Serving(HttpServer),
    /// The server for `schema.registry.listener`.
    Registry(HttpServer),
    /// The default port could not be bound, so the server listens on a port that the system chose.
    Displaced(HttpServer),
    /// No server is running, because neither the default port nor a port chosen by the system could
    /// be bound.
    Unbound(crate::net::StartError),
}

impl HttpListenerState {
    pub(super) fn finish_requests(&self) {
        if let Self::Serving(server) | Self::Registry(server) | Self::Displaced(server) = self {
            server.finish_requests();
        }
    }

    /// Logs the HTTP listener's address, or why there is no listener. The node calls this after it
    /// has checked its data directories, so that a startup that fails those checks prints only the
    /// error.
    pub(super) fn log_status(&self) {
        if let Self::Displaced(server) = self {
            tracing::warn!(
                "the default HTTP port is taken, so this node uses port {} until it restarts: choose a port with --http",
                server.address.port()
            );
        }
        match self {
            Self::Off => {}
            Self::Serving(server) | Self::Displaced(server) => {
                let console = if server.has_console { "console, " } else { "" };
                tracing::info!(
                    "{console}metrics and health at {}://{}",
                    server.scheme,
                    server.address
                );
            }
            Self::Registry(server) => {
                tracing::info!("schema registry at {}://{}", server.scheme, server.address);
            }
            Self::Unbound(reason) => {
                tracing::warn!(%reason, "the web console, metrics and health checks are \
                    unavailable, because the default HTTP port could not be opened: choose a port \
                    with --http");
            }
        }
    }
}

pub(super) fn start(
    config: &NodeConfig,
    http: Option<&HttpConfig>,
    monitor: &Arc<Monitor>,
    console: &Arc<Console>,
    security: &Arc<Security>,
    descriptors: &Arc<Descriptors>,
    stop_channel: &StopChannel,
) -> Result<HttpListenerState, StartError> {
    let Some(http) = http else {
        return Ok(HttpListenerState::Off);
    };
    let (key, flag) = if http.serves_only_registry {
        (registry::LISTENER, "")
    } else {
        ("http.listener", " (--http)")
    };
    let setting = format!("{key}={}:{}{flag}", Bracketed(&http.host), http.port);
    let host = if http.host.is_empty() {
        "::"
    } else {
        &http.host
    };
    let address = names::resolve_listen_address(host, http.port, &setting, stop_channel)?;
    let options = SocketOptions {
        backlog: LISTEN_BACKLOG,
        ..SocketOptions::default()
    };
    let bind = |address: SocketAddr| Listener::bind("HTTP".to_owned(), address, options);
    let mut bound = bind(address);
    let is_displaced = bound.is_err() && !http.is_required;
    if is_displaced {
        bound = bind(SocketAddr::new(address.ip(), 0));
    }
    let mut listener = match bound {
        Ok(listener) => listener,
        Err(source) if http.is_required => return Err(StartError::Bind { setting, source }),
        Err(reason) => return Ok(HttpListenerState::Unbound(reason)),
    };
    listener.set_descriptors(descriptors.clone());
    let own_peer = config
        .peers
        .iter()
        .filter(|peer| peer.id == Some(config.node_id));
    let listeners = config.listeners.iter().chain(&config.advertised);
    let mut hosts = vec![hostname(), http.host.clone()];
    hosts.extend(
        own_peer
            .chain(&config.membership.advertised)
            .map(|peer| peer.host.clone()),
    );
    hosts.extend(listeners.map(|listener| listener.host.clone()));
    hosts.extend_from_slice(&http.allowed_hosts);
    let provider = config.security.provider.as_ref();
    hosts.extend(provider.into_iter().flat_map(ProviderConfig::console_hosts));
    HttpServer::start(
        listener,
        hosts,
        (monitor.clone(), console.clone()),
        (http.clone(), security.clone()),
    )
    .map(if http.serves_only_registry {
        HttpListenerState::Registry
    } else if is_displaced {
        HttpListenerState::Displaced
    } else {
        HttpListenerState::Serving
    })
    .map_err(StartError::Thread)
}
