//! Determines a node's id and the address of its quorum listener when the configuration does not
//! specify them.
//!
//! A node that has been in a cluster may restart without `--peers` and `--join`. It then reuses its
//! stored quorum address, provided that the address belongs to this machine and that the node's
//! inter-broker address is unchanged. These two checks keep a node that runs on a restored copy of
//! the data directory from contacting the original cluster.

use std::net::{TcpListener, ToSocketAddrs};

use ottla_quorum::{JoinClient, split_host_port};
use ottla_storage::fs::Fs;
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::problems::Problems;

use super::directories::Directories;
use super::unmounted::refuse_unmounted_dirs;
use super::{StartError, StopChannel, hostname, names};
use crate::config::{Bracketed, Endpoint, NodeConfig};
use crate::metadata::{BrokerId, Publisher};
use crate::net::{Listener, SocketOptions};
use crate::security::Security;

/// The `meta.properties` key for three comma-separated addresses of this node: the advertised
/// quorum address, the quorum's listen address, and the inter-broker address.
pub(super) const OWN_ADDRESSES_PROPERTY: &str = "ottla.quorum.addresses";
/// The listen backlog of the quorum listener. It is large, because all brokers connect to a new
/// leader at once.
const LISTEN_BACKLOG: i32 = 1024;

/// The bound listener for quorum traffic, with the addresses that the node advertises and stores.
pub(super) struct QuorumListener {
    pub(super) listener: Listener,
    /// The address that is advertised to other nodes, unless `--peers` gives a different one.
    pub(super) address: String,
    /// The quorum's listen address and the inter-broker address, separated by a comma. They are
    /// stored under [`OWN_ADDRESSES_PROPERTY`].
    pub(super) other_addresses: String,
}

/// Completes the configuration in one of two ways:
///
/// - If the node still needs an id, the id is read from the data directories, or else requested
///   from the cluster.
/// - If the node has an id but is not configured as part of a cluster, it reuses the quorum address
///   that it stored in an earlier run. That address must belong to this machine, and the node's
///   inter-broker address must not have changed.
pub(super) fn complete_config(
    config: NodeConfig,
    fs: &dyn Fs,
    stop_channel: &StopChannel,
) -> Result<NodeConfig, StartError> {
    if config.membership.needs_id {
        let id = if let Some(id) = stored_node_id(&config, fs) {
            id
        } else {
            // The node may already have an id on the disk that is missing.
            refuse_unmounted_dirs(std::slice::from_ref(&config.metadata_dir))?;
            let security = Security::start(&config, &Publisher::default(), &Problems::default())?;
            let join_client = JoinClient::new(&config, None);
            let id = names::run_unless_stopped(
                stop_channel,
                join_client.request_node_id(&security.to_quorum),
            )?;
            tracing::info!("the cluster has given this node the id {id}");
            id
        };
        return Ok(config.with_id(id).map_err(Box::new)?);
    }
    match stored_addresses(&config, fs).filter(|_| !config.is_clustered()) {
        Some([address, listen, client])
            if client == inter_broker_address(&config)
                && is_this_machine(split_host_port(&address).0) =>
        {
            Ok(config
                .with_quorum_listener(&listen, &address)
                .map_err(Box::new)?)
        }
        _ => Ok(config),
    }
}

/// Whether this node's disk has been replaced: its metadata directory has no cluster id, but a
/// running cluster lists the node as a member.
pub(super) fn has_replaced_disk(
    config: &NodeConfig,
    directories: &Directories,
    security: &Security,
    stop_channel: &StopChannel,
) -> bool {
    directories.metadata_dir().cluster_id().is_none()
        && names::run_unless_stopped(
            stop_channel,
            JoinClient::any_peer_lists_this_node(config, &security.to_quorum),
        )
        .unwrap_or(false)
}

/// Returns the node id from the first data directory whose `meta.properties` contains one.
pub(crate) fn stored_node_id(config: &NodeConfig, fs: &dyn Fs) -> Option<BrokerId> {
    let mut dirs = config.storage.dirs.iter();
    BrokerId::from_wire(dirs.find_map(|dir| LogDir::peek(fs, dir)?.node_id)?)
}

/// Whether this node had other members in its quorum at its last run, and listens for them again.
pub(super) fn has_other_members(config: &NodeConfig, fs: &dyn Fs) -> bool {
    config.is_clustered() && stored_addresses(config, fs).is_some()
}

fn stored_addresses(config: &NodeConfig, fs: &dyn Fs) -> Option<[String; 3]> {
    let stored = LogDir::peek(fs, &config.metadata_dir)?
        .other
        .remove(OWN_ADDRESSES_PROPERTY)?;
    let parts: Vec<_> = stored.split(',').map(str::to_owned).collect();
    parts.try_into().ok()
}

fn inter_broker_endpoint(config: &NodeConfig) -> Option<Endpoint> {
    let mut endpoints = config
        .advertised_endpoints(&hostname(), |it| it.port)
        .into_iter();
    endpoints.find(|it| it.listener == config.inter_broker_listener)
}

fn inter_broker_address(config: &NodeConfig) -> String {
    inter_broker_endpoint(config).map_or_default(|it| format_address(&it.host, it.port))
}

fn format_address(host: &str, port: u16) -> String {
    format!("{}:{port}", Bracketed(host))
}

/// Whether `host` refers to this machine, which is tested by binding a socket to it.
fn is_this_machine(host: &str) -> bool {
    TcpListener::bind((host, 0)).is_ok()
}

/// Binds the quorum's listener, if the node has one.
pub(super) fn bind_quorum_listener(
    config: &NodeConfig,
    fs: &dyn Fs,
    stop_channel: &StopChannel,
) -> Result<Option<QuorumListener>, StartError> {
    let Some((host, port)) = config.quorum_address() else {
        return Ok(None);
    };
    let membership = &config.membership;
    let given = format_address(host, port);
    let (name, setting) = match &config.quorum_listener {
        Some(listener) if membership.listen.is_none() => {
            (listener.name.as_str(), format!("listeners={listener}"))
        }
        None if membership.listen.is_none() && membership.join.is_empty() => {
            ("QUORUM", format!("--peers {}@{given}", config.node_id))
        }
        _ => ("QUORUM", format!("--quorum-listen {given}")),
    };
    let local = names::resolve_listen_address(
        if host.is_empty() { "::" } else { host },
        port,
        &setting,
        stop_channel,
    )?;
    let options = SocketOptions {
        backlog: LISTEN_BACKLOG,
        ..SocketOptions::default()
    };
    let bind = |port| Listener::bind(name.to_owned(), (local.ip(), port).into(), options);
    let stored = stored_addresses(config, fs).map(|[_, listen, _]| split_host_port(&listen).1);
    let listener = match (port, stored) {
        // If no port is configured, a controller must reuse the port from its previous run. The
        // other voters can learn of a new port only from a leader, but they may be unable to elect
        // a leader without reaching this node.
        (0, Some(stored)) if config.roles.is_controller => bind(stored),
        (0, _) => {
            bind(stored.or_else(|| default_quorum_port(config)).unwrap_or(0)).or_else(|_| bind(0))
        }
        _ => bind(port),
    };
    let listener = listener.map_err(|source| StartError::Bind { setting, source })?;
    let port = listener.local_address().port();
    let advertised = match &membership.advertised {
        Some(given) => given.address(),
        None if !local.ip().is_unspecified() => format_address(host, port),
        None => format_address(
            &inter_broker_endpoint(config)
                .map_or_else(|| default_advertised_host(config), |it| it.host),
            port,
        ),
    };
    if config.peers.is_empty() {
        tracing::info!("other nodes reach this node's quorum listener at {advertised}");
    }
    Ok(Some(QuorumListener {
        listener,
        address: advertised,
        other_addresses: format!(
            "{},{}",
            format_address(host, port),
            inter_broker_address(config)
        ),
    }))
}

/// Returns the host to advertise for a node without an inter-broker endpoint. If the first node of
/// `--join` or `--peers` resolves to a loopback address, the result is that address. Otherwise it
/// is this machine's host name.
fn default_advertised_host(config: &NodeConfig) -> String {
    let seeds = config.membership.join.iter().chain(&config.peers);
    let mut found = seeds
        .take(1)
        .filter_map(|seed| (seed.host.as_str(), 0).to_socket_addrs().ok()?.next());
    found
        .find(|it| it.ip().is_loopback())
        .map_or_else(hostname, |it| it.ip().to_string())
}

/// Returns the default for this node's quorum port: the port of the first `--join` address. Returns
/// `None` if any `--join` address is on this machine. Otherwise this node could occupy the port of
/// another node that happens to be down.
fn default_quorum_port(config: &NodeConfig) -> Option<u16> {
    let seeds = &config.membership.join;
    let is_shared = seeds.iter().any(|seed| is_this_machine(&seed.host));
    seeds.first().filter(|_| !is_shared).map(|seed| seed.port)
}
