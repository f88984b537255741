//! Chooses the listener that the command line uses inside a node's container. Pure.

use crate::listener::is_loopback;
use crate::{Bracketed, Endpoint, Listener, NodeConfig, SecurityProtocol};

/// The port that the command line tries outside a container.
const USUAL_PORT: u16 = 9092;

/// The `HOST:PORT` at which commands reach this node, which advertises `endpoints`. Returns `None`
/// for a node that is only a controller.
pub fn own_bootstrap(config: &NodeConfig, endpoints: &[Endpoint]) -> Option<String> {
    let usual = config.listeners.iter().find(|it| it.port == USUAL_PORT);
    // Scripts pass the flags for the protocol of the usual port, so prefer that protocol. Without
    // that port, prefer a listener that needs no flags.
    let protocol = usual.map_or(SecurityProtocol::Plaintext, |it| it.protocol);
    let rank = |(listener, endpoint): &(&Listener, &Endpoint)| {
        // Such a listener sends its clients to the published ports of the host, which do not exist
        // in the container.
        let is_for_host = is_loopback(&endpoint.host)
            && (config.has_other_nodes() || endpoint.port != listener.port);
        (
            listener.protocol != protocol,
            is_for_host,
            listener.port != USUAL_PORT,
            listener.name != config.inter_broker_listener,
        )
    };
    let (listener, endpoint) = config.listeners.iter().zip(endpoints).min_by_key(rank)?;
    let port = if listener.port == 0 {
        endpoint.port
    } else {
        listener.port
    };
    let host = if listener.protocol.has_tls() && endpoint.port == port {
        // Use the advertised host, because the certificate is issued for that name.
        endpoint.host.as_str()
    } else if listener.is_wildcard() {
        "127.0.0.1"
    } else {
        listener.host.as_str()
    };
    Some(format!("{}:{port}", Bracketed(host)))
}
