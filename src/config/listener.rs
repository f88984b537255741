//! Listeners, advertised endpoints and quorum peers: `name://host:port` and `id@host:port`.

use std::fmt;
use std::net::IpAddr;

use ottla_metadata::BrokerId;

use crate::ConfigError;
use crate::keys::broker_keys;
use crate::keys::key::{ConfigKey, list_items};

/// Whether a listener encrypts, and whether its clients log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    /// The protocol of that name, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        match name.trim().to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Self::Plaintext),
            "SSL" => Some(Self::Ssl),
            "SASL_PLAINTEXT" => Some(Self::SaslPlaintext),
            "SASL_SSL" => Some(Self::SaslSsl),
            _ => None,
        }
    }

    /// Kafka's number of the protocol, in broker registrations.
    pub const fn wire_code(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// An address to listen at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name, upper case.
    pub name: String,
    /// The host or address. Empty means all addresses.
    pub host: String,
    /// The port; 0 lets the system choose.
    pub port: u16,
    pub protocol: SecurityProtocol,
}

/// An address that the node advertises to clients and other brokers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// The host or address.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// An initial member of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node's id. `None` accepts the id of whichever node answers at this address.
    pub id: Option<BrokerId>,
    /// Its host or address.
    pub host: String,
    /// Its quorum port.
    pub port: u16,
}

impl Peer {
    /// The address as `host:port`, in the form that the quorum's membership stores.
    pub fn address(&self) -> String {
        format!("{}:{}", Bracketed(&self.host), self.port)
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) => write!(f, "node {id}"),
            None => f.write_str(&self.address()),
        }
    }
}

impl Listener {
    /// Whether the listener binds to all addresses. Such a host cannot be advertised.
    pub(crate) fn is_wildcard(&self) -> bool {
        is_wildcard(&self.host)
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.name, Bracketed(&self.host), self.port)
    }
}

/// Displays a host for use before a port, which puts an IPv6 address in brackets.
pub struct Bracketed<'a>(pub &'a str);

impl fmt::Display for Bracketed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains(':') {
            write!(f, "[{}]", self.0)
        } else {
            f.write_str(self.0)
        }
    }
}

fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::")
}

/// Parses a list of listeners, and looks up their protocols in `protocol_map`.
pub(super) fn parse_listeners(
    key: &ConfigKey,
    value: &str,
    protocol_map: &str,
) -> Result<Vec<Listener>, ConfigError> {
    let mut listeners: Vec<Listener> = Vec::new();
    for item in list_items(value) {
        let (name, address) = item.split_once("://").unwrap_or(("PLAINTEXT", item));
        let name = name.to_ascii_uppercase();
        let (host, port) = host_port(address)
            .ok_or_else(|| conflict(key, format!("{item} is not name://host:port")))?;
        if listeners.iter().any(|other| other.name == name) {
            return Err(conflict(key, format!("two listeners are called {name}")));
        }
        let protocol = protocol_of(&name, protocol_map)?;
        listeners.push(Listener {
            name,
            host,
            port,
            protocol,
        });
    }
    if listeners.is_empty() {
        return Err(conflict(key, "at least one listener is needed".to_owned()));
    }
    Ok(listeners)
}

/// A listener's protocol according to the map. Without an entry, the listener's name must be the
/// name of a protocol.
pub(super) fn protocol_of(name: &str, protocol_map: &str) -> Result<SecurityProtocol, ConfigError> {
    let mapped = list_items(protocol_map)
        .into_iter()
        .filter_map(|item| item.split_once(':'))
        .find(|(mapped, _)| mapped.eq_ignore_ascii_case(name))
        .map(|(_, protocol)| protocol);
    SecurityProtocol::parse(mapped.unwrap_or(name)).ok_or_else(|| {
        let reason = match mapped {
            Some(other) => format!(
                "listener {name}: {other} is not one of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL"
            ),
            None => {
                format!("no security protocol for the listener {name}: add it as NAME:PROTOCOL")
            }
        };
        conflict(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP, reason)
    })
}

/// `id@host:port,...`.
pub(super) fn parse_peers(value: &str) -> Result<Vec<Peer>, ConfigError> {
    let mut peers: Vec<Peer> = Vec::new();
    for item in list_items(value) {
        let peer = item.split_once('@').and_then(|(id, address)| {
            let id = BrokerId::from_wire(id.parse().ok()?)?;
            peer(Some(id), address)
        });
        let peer = peer.ok_or_else(|| {
            conflict(
                broker_keys::CONTROLLER_QUORUM_VOTERS,
                format!("{item} is not id@host:port"),
            )
        })?;
        if peers.iter().any(|other| other.id == peer.id) {
            return Err(conflict(
                broker_keys::CONTROLLER_QUORUM_VOTERS,
                format!("{peer} is listed twice: give each peer its own id"),
            ));
        }
        peers.push(peer);
    }
    Ok(peers)
}

/// Parses `host:port,...`. These peers have no ids, and report their own when they are contacted.
pub(super) fn parse_servers(key: &ConfigKey, value: &str) -> Result<Vec<Peer>, ConfigError> {
    let mut peers: Vec<Peer> = Vec::new();
    for item in list_items(value) {
        let peer = peer(None, item).filter(|_| !item.contains('@'));
        let peer = peer.ok_or_else(|| conflict(key, format!("{item} is not host:port")))?;
        if peers.contains(&peer) {
            return Err(conflict(key, format!("{peer} is given twice")));
        }
        peers.push(peer);
    }
    Ok(peers)
}

fn peer(id: Option<BrokerId>, address: &str) -> Option<Peer> {
    let (host, port) = host_port(address)?;
    (!is_wildcard(&host) && port > 0).then_some(Peer { id, host, port })
}

/// `host:port`, `[v6]:port` or `:port`.
pub(super) fn host_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    Some((host.to_owned(), port.parse().ok()?))
}

/// Derives listeners from the advertised ones, each bound to all addresses. Kafka's images do the
/// same when `listeners` is not set.
pub(super) fn wildcard_listeners(advertised: &str) -> String {
    let listener = |item: &str| match (item.split_once("://"), item.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://:{port}"),
        // Keep a malformed item, so that the parser of the listeners reports it.
        _ => item.to_owned(),
    };
    let listeners: Vec<String> = list_items(advertised).into_iter().map(listener).collect();
    listeners.join(",")
}

/// Whether all advertised addresses are on loopback.
pub(super) fn is_local(advertised: &str) -> bool {
    let is_local = |item: &str| {
        let address = item.split_once("://").map_or(item, |(_, address)| address);
        host_port(address).is_some_and(|(host, _)| is_loopback(&host))
    };
    list_items(advertised).into_iter().all(is_local)
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

pub(super) fn conflict(key: &ConfigKey, reason: String) -> ConfigError {
    ConfigError::Conflict {
        key: key.name,
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str = "PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,SSL:SSL";

    #[test]
    fn listeners_are_named_addresses() {
        let parsed = parse_listeners(
            broker_keys::LISTENERS,
            "PLAINTEXT://:9092,inside://[::1]:9094",
            MAP,
        )
        .unwrap();
        assert!(parsed[0].is_wildcard());
        assert_eq!(parsed[1].name, "INSIDE");
        assert_eq!((parsed[1].host.as_str(), parsed[1].port), ("::1", 9094));
        assert_eq!(parsed[1].to_string(), "INSIDE://[::1]:9094");
        let bare = parse_listeners(broker_keys::LISTENERS, "127.0.0.1:9092", MAP).unwrap();
        assert_eq!(bare[0].name, "PLAINTEXT");
    }

    #[test]
    fn listeners_that_cannot_be_are_refused() {
        for wrong in [
            "",
            "PLAINTEXT://h",
            "PLAINTEXT://h:99999",
            "PLAINTEXT://:1,PLAINTEXT://:2",
            "X://:1",
            "PLAINTEXT://::1:9",
        ] {
            assert!(
                parse_listeners(broker_keys::LISTENERS, wrong, MAP).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn peers_are_ids_with_addresses() {
        let peers = parse_peers("1@a:9093,2@[::1]:9093").unwrap();
        assert_eq!(
            peers[1],
            Peer {
                id: BrokerId::from_wire(2),
                host: "::1".to_owned(),
                port: 9093
            }
        );
        for wrong in [
            "1",
            "x@a:1",
            "-1@a:1",
            "1@a",
            "1@:9",
            "1@a:0",
            "1@a:1,1@b:1",
        ] {
            assert!(parse_peers(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn servers_are_addresses_without_ids() {
        let servers =
            parse_servers(broker_keys::CONTROLLER_QUORUM_JOIN, "a:9093, [::1]:9093").unwrap();
        let shown: Vec<String> = servers.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["a:9093", "[::1]:9093"]);
        for wrong in ["a", "1@a:1", ":9", "a:0", "a:1,a:1"] {
            assert!(
                parse_servers(broker_keys::CONTROLLER_QUORUM_JOIN, wrong).is_err(),
                "{wrong}"
            );
        }
    }
}
