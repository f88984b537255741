//! What this process knows about the host names that it connects to (decision 0057).
//!
//! The latest result of a DNS lookup is kept only for messages. It is never used in place of a new
//! lookup.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ottla_platform::sync::Mutex;

/// Entries are not removed, because a process connects to few different hosts.
static HOSTS: Mutex<BTreeMap<String, Host>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Host {
    resolved: Vec<IpAddr>,
    /// The address that replaces the name, for each port that has a [`Detour`].
    detours: BTreeMap<u16, IpAddr>,
    /// The peer's address of each connection, and the flag that marks the connection as broken.
    connections: Vec<(IpAddr, Weak<AtomicBool>)>,
}

/// While this value lives, connections to some ports of a host go to a given address, without a DNS
/// lookup. TLS still verifies the name.
#[derive(Debug)]
pub struct Detour {
    host: String,
    address: IpAddr,
}

impl Detour {
    /// Creates a detour that covers no port yet.
    pub const fn new(host: String, address: IpAddr) -> Self {
        Self { host, address }
    }

    pub fn add_port(&self, port: u16) {
        let mut hosts = HOSTS.lock();
        let host = hosts.entry(self.host.clone()).or_default();
        host.detours.insert(port, self.address);
    }
}

impl Drop for Detour {
    fn drop(&mut self) {
        if let Some(host) = HOSTS.lock().get_mut(&self.host) {
            host.detours.retain(|_, address| *address != self.address);
        }
    }
}

/// The address of the [`Detour`] for this host and port, if there is one.
pub fn detour(host: &str, port: u16) -> Option<IpAddr> {
    HOSTS.lock().get(host)?.detours.get(&port).copied()
}

pub(crate) fn record_lookup(host: &str, found: &[SocketAddr]) {
    let mut hosts = HOSTS.lock();
    let host = hosts.entry(host.to_owned()).or_default();
    host.resolved = found.iter().map(SocketAddr::ip).collect();
}

/// Returns a clause such as `; h1 resolved to 10.0.0.7`, to append to a message. It is empty for an
/// IP address, for `localhost`, and for a name whose latest lookup failed.
pub fn resolution_note(host: &str) -> String {
    let hosts = HOSTS.lock();
    let resolved = hosts.get(host).into_iter().flat_map(|it| &it.resolved);
    let resolved: Vec<String> = resolved.map(IpAddr::to_string).collect();
    if resolved.is_empty() || host == "localhost" {
        return String::new();
    }
    format!("; {host} resolved to {}", resolved.join(" and "))
}

/// Registers a connection for [`break_connections`]. A connection that was opened by IP address is
/// ignored.
pub(crate) fn record_connection(host: &str, peer: IpAddr, is_broken: &Arc<AtomicBool>) {
    if let Some(host) = HOSTS.lock().get_mut(host) {
        host.connections.retain(|(_, flag)| flag.strong_count() > 0);
        host.connections.push((peer, Arc::downgrade(is_broken)));
    }
}

/// Marks the connections that reached `host` at a wrong address as broken, so that their owners
/// replace them before the next request.
pub fn break_connections(host: &str, is_wrong: impl Fn(IpAddr) -> bool) {
    let hosts = HOSTS.lock();
    let connections = hosts.get(host).into_iter().flat_map(|it| &it.connections);
    let wrong = connections.filter(|(peer, _)| is_wrong(*peer));
    for is_broken in wrong.filter_map(|(_, flag)| flag.upgrade()) {
        is_broken.store(true, Ordering::Release);
    }
}
