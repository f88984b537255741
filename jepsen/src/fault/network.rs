//! The nodes' network addresses, and the ways to cut the links between them.
//!
//! A cut has a direction: what `from` sends no longer reaches `to`. Clients reach every node unless
//! they are cut off, too.

mod namespaces;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt;
use std::net::SocketAddr;
use std::process::Command;
use std::str::FromStr;

use anyhow::{Context as _, Result, bail};

use super::guard::Guard;
use super::plan::Traffic;
use crate::port;
use crate::proxy::{Door, Proxies, Starting};
use namespaces::Namespaces;
pub(super) use namespaces::obstacle_to_delays;

/// How links are cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkKind {
    /// Nodes on the loopback interface; nothing can be cut.
    Plain,
    /// Each node in a network namespace of its own behind a bridge; nftables drops packets. Needs
    /// root.
    Namespaces,
    /// Each node on the loopback interface behind proxies that delay bytes. This needs no
    /// privileges, but cannot lose or delay single packets.
    Proxies,
}

impl NetworkKind {
    /// Returns the best kind that supports cuts on this machine: namespaces if possible, or else
    /// proxies with the reason why namespaces are unavailable.
    pub(crate) fn that_can_be_cut() -> (Self, Option<&'static str>) {
        match namespaces::obstacle() {
            None => (Self::Namespaces, None),
            obstacle => (Self::Proxies, obstacle),
        }
    }
}

impl fmt::Display for NetworkKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "plain",
            Self::Namespaces => "namespaces",
            Self::Proxies => "proxies",
        })
    }
}

impl FromStr for NetworkKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "plain" => Ok(Self::Plain),
            "namespaces" => Ok(Self::Namespaces),
            "proxies" => Ok(Self::Proxies),
            _ => Err(format!(
                "{name:?} is no network: plain, namespaces or proxies"
            )),
        }
    }
}

/// The ports of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ports {
    pub(super) clients: SocketAddr,
    pub(super) quorum: SocketAddr,
}

/// One of a node's [`Ports`]. Brokers also replicate through the port for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Port {
    Clients,
    Quorum,
}

/// Whether a firewall stops connections to a node's own port, or the node's connections to that
/// port of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    In,
    Out,
}

/// Whether a firewall answers a packet with a reset, or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    Refuse,
    Drop,
}

/// The addresses of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Addresses {
    /// The addresses that the node listens on. The harness's clients use them, bypassing any proxy.
    pub(super) own: Ports,
    /// The addresses that are advertised to other nodes.
    pub(super) told: Ports,
}

/// A network of nodes.
#[derive(Debug)]
pub(super) struct Network {
    addresses: BTreeMap<i32, Addresses>,
    cutter: Cutter,
}

/// The mechanism that cuts links.
#[derive(Debug)]
enum Cutter {
    Nothing,
    Namespaces(Namespaces),
    Proxies(Proxies),
}

impl Network {
    pub(super) fn create(kind: NetworkKind, nodes: &[i32], guard: &mut Guard) -> Result<Self> {
        let mut addresses = BTreeMap::new();
        let cutter = match kind {
            NetworkKind::Plain => {
                for (node, own) in loopback(nodes)? {
                    addresses.insert(node, Addresses { own, told: own });
                }
                Cutter::Nothing
            }
            NetworkKind::Namespaces => {
                let namespaces = Namespaces::create(nodes, guard)?;
                for &node in nodes {
                    let at = |port| SocketAddr::from((namespaces.address(node), port));
                    let clients = at(namespaces::CLIENTS_PORT);
                    let quorum = at(namespaces::QUORUM_PORT);
                    let own = Ports { clients, quorum };
                    addresses.insert(node, Addresses { own, told: own });
                }
                Cutter::Namespaces(namespaces)
            }
            NetworkKind::Proxies => {
                let mut doors = Vec::new();
                for (node, own) in loopback(nodes)? {
                    let mut door = |behind, has_records| -> Result<SocketAddr> {
                        let listener = port::listen().context("find a free port")?;
                        let address = listener.local_addr().context("find a free port")?;
                        doors.push(Door {
                            node,
                            listener,
                            behind,
                            has_records,
                        });
                        Ok(address)
                    };
                    let clients = door(own.clients, true)?;
                    let quorum = door(own.quorum, false)?;
                    let told = Ports { clients, quorum };
                    addresses.insert(node, Addresses { own, told });
                }
                Cutter::Proxies(Proxies::start(doors)?)
            }
        };
        Ok(Self { addresses, cutter })
    }

    /// The addresses of each node.
    pub(super) fn addresses(&self) -> &BTreeMap<i32, Addresses> {
        &self.addresses
    }

    /// A command that runs `program` in a node's network namespace, if it has one.
    pub(super) fn command(&self, node: i32, program: impl AsRef<OsStr>) -> Command {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.command(node, program),
            Cutter::Nothing | Cutter::Proxies(_) => Command::new(program),
        }
    }

    /// Must be called before a node's process starts. The caller passes the new process id to the
    /// returned value.
    pub(super) fn starting(&self) -> Option<Starting<'_>> {
        match &self.cutter {
            Cutter::Nothing | Cutter::Namespaces(_) => None,
            Cutter::Proxies(proxies) => Some(proxies.starting()),
        }
    }

    /// Blocks the traffic from `from` to `to`.
    pub(super) fn cut(&self, from: i32, to: i32, traffic: Traffic) -> Result<()> {
        match &self.cutter {
            Cutter::Nothing => bail!("this network can't be cut"),
            Cutter::Namespaces(namespaces) => namespaces.cut(from, to, traffic),
            Cutter::Proxies(proxies) => {
                let doors: &[_] = match traffic {
                    Traffic::Everything => &[true, false],
                    Traffic::Records => &[true],
                };
                proxies.cut(from, to, doors);
                Ok(())
            }
        }
    }

    /// Drops `percent` percent of the packets from `from` to `to`.
    pub(super) fn lose(&self, from: i32, to: i32, percent: u8) -> Result<()> {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.lose(from, to, percent),
            Cutter::Nothing | Cutter::Proxies(_) => bail!("this network loses no packets"),
        }
    }

    /// Delays `percent` percent of the packets from `from` to `to`.
    pub(super) fn delay(&self, from: i32, to: i32, percent: u8) -> Result<()> {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.delay(from, to, percent),
            Cutter::Nothing | Cutter::Proxies(_) => bail!("this network holds no packets up"),
        }
    }

    /// Closes a port in a node's firewall, for existing connections too.
    pub(super) fn close(
        &self,
        node: i32,
        port: Port,
        direction: Direction,
        how: Rejection,
    ) -> Result<()> {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.close(node, port, direction, how),
            Cutter::Nothing | Cutter::Proxies(_) => bail!("this network has no firewalls"),
        }
    }

    /// Blocks all traffic between a node and the clients, in both directions.
    pub(super) fn cut_clients(&self, node: i32) -> Result<()> {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.cut_clients(node),
            Cutter::Nothing | Cutter::Proxies(_) => bail!("clients can't be cut off here"),
        }
    }

    /// How many packets were lost or late, by the names of [`met`](super::scenario::met).
    pub(super) fn met(&self) -> BTreeMap<&'static str, u64> {
        match &self.cutter {
            Cutter::Namespaces(namespaces) => namespaces.met(),
            Cutter::Nothing | Cutter::Proxies(_) => BTreeMap::new(),
        }
    }

    /// Ends all cuts.
    pub(super) fn heal(&self) -> Result<()> {
        match &self.cutter {
            Cutter::Nothing => Ok(()),
            Cutter::Namespaces(namespaces) => namespaces.heal(),
            Cutter::Proxies(proxies) => {
                proxies.heal();
                Ok(())
            }
        }
    }
}

/// Finds ports that are free now. If another program takes one before the node does, the node
/// reports an error.
fn loopback(nodes: &[i32]) -> Result<BTreeMap<i32, Ports>> {
    let mut held = Vec::new();
    let mut free = || -> Result<SocketAddr> {
        let listener = port::listen().context("find a free port")?;
        let address = listener.local_addr().context("find a free port")?;
        // Keep the listeners until all ports are found, so that no port is chosen twice.
        held.push(listener);
        Ok(address)
    };
    let mut ports = BTreeMap::new();
    for &node in nodes {
        let clients = free()?;
        let quorum = free()?;
        ports.insert(node, Ports { clients, quorum });
    }
    Ok(ports)
}
