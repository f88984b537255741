//! Starts the node's HTTP listeners. A conflict on the default port is not an error, so that several nodes can share a machine without
//! configuration.

use std::sync::Arc;

use super::{StartError, StopRequests, hostname, names};
use crate::config::{Bracketed, HttpConfig, NodeConfig, registry};
use crate::console::Console;
use crate::http::HttpServer;
use crate::monitor::Monitor;
use crate::net::{Descriptors, Listener, SocketOptions};
use crate::security::Security;

/// The listen backlog, in which clients wait while the listener is at its connection limit. If the system caps the backlog at a lower
/// value, further clients retransmit their SYN.
const BACKLOG: i32 = 4096;

#[derive(Debug)]
pub(super) enum Http {
    Off,
    Serving(HttpServer),
    /// The server for `schema.registry.listener`.
    Registry(HttpServer),
    /// The default address could not be bound.
    Unbound(crate::net::StartError),
}

impl Http {
    /// Logs the listener's status. This is called only after the data directories are accepted, so that a rejected start prints only its
    /// error.
    pub(super) fn announce(&self) {
        match self {
            Self::Off => {}
            Self::Serving(server) => {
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
    (config, http): (&NodeConfig, Option<&HttpConfig>),
    (monitor, console): (&Arc<Monitor>, &Arc<Console>),
    security: &Arc<Security>,
    descriptors: &Arc<Descriptors>,
    endings: &StopRequests,
) -> Result<Http, StartError> {
    let Some(http) = http else {
        return Ok(Http::Off);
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
    let address = names::resolve((host, http.port), &setting, endings)?;
    let options = SocketOptions {
        backlog: BACKLOG,
        ..SocketOptions::default()
    };
    let mut listener = match Listener::bind("HTTP".to_owned(), address, options) {
        Ok(listener) => listener,
        Err(source) if http.is_required => return Err(StartError::Bind { setting, source }),
        Err(reason) => return Ok(Http::Unbound(reason)),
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
    HttpServer::start(
        listener,
        hosts,
        (monitor.clone(), console.clone()),
        (http.clone(), security.clone()),
    )
    .map(if http.serves_only_registry {
        Http::Registry
    } else {
        Http::Serving
    })
    .map_err(StartError::Thread)
}
