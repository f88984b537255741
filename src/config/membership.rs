//! How a node enters its cluster, and which roles it has there.

use std::fmt;
use std::time::Duration;

use ottla_metadata::BrokerId;

use crate::keys::broker_keys;
use crate::listener::{conflict, host_port, parse_peers, parse_servers};
use crate::typed::Typed;
use crate::{ConfigError, Listener, Origin, Peer};

/// What a node does in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// It stores partitions and serves clients.
    pub is_broker: bool,
    /// It may vote in the quorum and lead it.
    pub is_controller: bool,
}

impl Roles {
    const BOTH: Self = Self {
        is_broker: true,
        is_controller: true,
    };
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_broker, self.is_controller) {
            (true, false) => "broker",
            (false, true) => "controller",
            _ => "broker,controller",
        })
    }
}

/// The settings of a node's membership in the quorum, besides `--peers`.
#[derive(Clone, Debug, Default)]
pub struct MembershipConfig {
    /// The quorum listeners of a running cluster. A node that has them never creates a cluster.
    pub join: Vec<Peer>,
    /// Whether the node joins without an id, so that the cluster must assign one.
    pub needs_id: bool,
    /// The address of the quorum listener, if `controller.quorum.listen` gives it.
    pub listen: Option<(String, u16)>,
    /// The address at which other nodes reach that listener, if one is given.
    pub advertised: Option<Peer>,
    /// How long a voter may be silent before it is replaced.
    pub replace_after: Duration,
    /// The reason why the node has both roles although `process.roles` names only one. Earlier
    /// releases ran such configurations with both roles.
    pub roles_overruled: Option<&'static str>,
}

/// The facts from `listeners` and `advertised.listeners` that determine a node's roles and its
/// quorum listener.
pub(super) struct ListenerFacts<'a> {
    /// Whether a client listener was set explicitly.
    pub(super) has_clients: bool,
    pub(super) has_quorum: bool,
    pub(super) advertised: Option<&'a Listener>,
}

impl MembershipConfig {
    /// Resolves the membership settings. Also returns the node's roles, and its `--peers` unless it
    /// joins.
    pub(super) fn resolve(
        typed: &Typed<'_>,
        id: BrokerId,
        listener_facts: &ListenerFacts<'_>,
    ) -> Result<(Self, Roles, Vec<Peer>), ConfigError> {
        let text = |key| typed.text(key).unwrap_or_default();
        let servers_in = |key| parse_servers(key, &text(key));
        let voters = parse_peers(&text(broker_keys::CONTROLLER_QUORUM_VOTERS))?;
        let servers = servers_in(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS)?;
        // Prefer the voters to the bootstrap servers, because voters have ids.
        let mut peers = if voters.is_empty() { servers } else { voters };
        let mut join = servers_in(broker_keys::CONTROLLER_QUORUM_JOIN)?;
        if !join.is_empty() && !peers.is_empty() {
            let reason = format!(
                "--join enters a running cluster, and --peers ({} or {}) names the nodes that create one: give only one of them",
                broker_keys::CONTROLLER_QUORUM_VOTERS.name,
                broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name
            );
            return Err(conflict(broker_keys::CONTROLLER_QUORUM_JOIN, reason));
        }
        let listen =
            Some(text(broker_keys::CONTROLLER_QUORUM_LISTEN)).filter(|given| !given.is_empty());
        let listen = listen.map(|given| {
            host_port(&given).ok_or_else(|| {
                conflict(
                    broker_keys::CONTROLLER_QUORUM_LISTEN,
                    format!("{given} is not host:port"),
                )
            })
        });
        let listen = listen.transpose()?;
        let has_id = typed.0.fixed.text(broker_keys::NODE_ID.name).is_some()
            || typed.number::<u32>(broker_keys::BROKER_ID).is_some();
        let needs_id = !join.is_empty() && !has_id;

        let is_alone = peers.is_empty() && join.is_empty() && listen.is_none();
        let is_listed = |peer: &Peer| peer.id.map_or(listener_facts.has_quorum, |it| it == id);
        let names = typed.items(broker_keys::PROCESS_ROLES);
        let has = |role: &str| names.is_empty() || names.iter().any(|name| name == role);
        let requested = Roles {
            is_broker: has("broker"),
            is_controller: has("controller"),
        };
        let is_flag = typed
            .0
            .fixed
            .find(broker_keys::PROCESS_ROLES.name)
            .is_some_and(|it| it.origin == Origin::Flag);
        let has_own_listener = listener_facts.has_quorum || listen.is_some() || !join.is_empty();
        let roles_overruled = match (requested.is_broker, requested.is_controller) {
            (true, false) if is_alone => Some("it names no controllers: give it --join"),
            (true, false) if peers.iter().any(is_listed) => {
                Some("it is one of the nodes in --peers: give it --join instead")
            }
            (false, true) if listener_facts.has_clients => {
                Some("it has a client listener: remove --listen")
            }
            (false, true) if is_alone && !listener_facts.has_quorum => {
                Some("no broker could reach it: give it --peers or --join")
            }
            (false, true) if !is_flag && !has_own_listener => Some(
                "it has the default client listener: name only a controller listener in listeners, or use --roles",
            ),
            _ => None,
        };
        let roles = roles_overruled.map_or(requested, |_| Roles::BOTH);
        if !roles.is_controller {
            join.append(&mut peers);
        }
        check_peers(&peers, id, listener_facts.has_quorum || listen.is_some())?;
        let config = Self {
            join,
            needs_id,
            listen,
            advertised: advertised(
                &text(broker_keys::CONTROLLER_QUORUM_ADVERTISE),
                listener_facts.advertised,
            )?,
            replace_after: typed.millis(broker_keys::CONTROLLER_QUORUM_REPLACE_AFTER_MS),
            roles_overruled,
        };
        Ok((config, roles, peers))
    }
}

fn advertised(given: &str, listener: Option<&Listener>) -> Result<Option<Peer>, ConfigError> {
    let mut given = parse_servers(broker_keys::CONTROLLER_QUORUM_ADVERTISE, given)?;
    if given.len() > 1 {
        return Err(conflict(
            broker_keys::CONTROLLER_QUORUM_ADVERTISE,
            "give only one address".to_owned(),
        ));
    }
    let listener = listener.filter(|it| !it.is_wildcard() && it.port > 0);
    Ok(given.pop().or_else(|| {
        listener.map(|it| Peer {
            id: None,
            host: it.host.clone(),
            port: it.port,
        })
    }))
}

fn check_peers(peers: &[Peer], id: BrokerId, has_listener: bool) -> Result<(), ConfigError> {
    if !peers.is_empty() && peers.iter().all(|peer| peer.id.is_some_and(|it| it != id)) {
        let reason = format!(
            "this node's id {id} is not among the peers: add it there, enter a running cluster with --join instead, or set \
             process.roles=broker if the peers are this broker's controllers"
        );
        return Err(conflict(broker_keys::CONTROLLER_QUORUM_VOTERS, reason));
    }
    // Without ids, the node cannot tell which address is its own, so it needs an explicit listener.
    if peers.iter().any(|peer| peer.id.is_none()) && !has_listener {
        let reason = format!(
            "this node may be a controller, but has no listener for the quorum: add CONTROLLER://:PORT to listeners and set \
             controller.listener.names=CONTROLLER, set process.roles=broker, or name the nodes with their ids in {} (--peers)",
            broker_keys::CONTROLLER_QUORUM_VOTERS.name
        );
        return Err(conflict(
            broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS,
            reason,
        ));
    }
    Ok(())
}
