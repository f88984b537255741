//! Reaches a member that has restarted at a new IP address, while DNS still gives its old address
//! (decision 0057).
//!
//! Each checkup carries the caller's *location*: its host name, and the addresses that its own
//! resolver gives for that name. This node bypasses DNS for the caller only while all of the
//! following hold:
//!
//! - The checkups are authenticated, and come from one of those addresses.
//! - The membership has that host name for the caller.
//! - Nothing accepts connections at the addresses that the name resolves to here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_quorum::split_host_port;
use ottla_raft::Peer;
use ottla_runtime::task;
use ottla_storage::time::MonoMillis;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::Checkups;
use super::messages::Location;
use crate::metadata::BrokerId;
use crate::net::dial;
use crate::net::hosts::{self, Detour};
use crate::telemetry::clock;
use crate::telemetry::problems::{Code, Problem};

/// A claim expires unless another checkup repeats it within this time.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// After a checkup from a node that bypasses this node's name, this node is not ready for this
/// long.
const UNREADY_AFTER_BYPASS: Duration = Duration::from_secs(3);
/// Readiness waits for DNS at most this long after a start or a move. Otherwise one broken resolver
/// would make all other nodes unready.
const UNREADY_MAX: Duration = Duration::from_mins(2);
const OWN_LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

/// This node's location, and the time at which it last changed.
pub(super) struct OwnLocation {
    pub(super) location: Location,
    since: MonoMillis,
}

/// A caller's statement that its host name now belongs to the address from which it calls.
struct Claim {
    host: String,
    address: IpAddr,
    at: MonoMillis,
}

/// The other nodes' recent claims.
#[derive(Default)]
pub(super) struct Claims {
    latest: BTreeMap<BrokerId, Claim>,
    /// The members for which [`bypass_stale_name`] is running.
    followed: BTreeSet<BrokerId>,
}

impl Claims {
    /// Records where `node` says that it is. `source` is the address of its connection, or `None`
    /// if that is not authenticated.
    pub(super) fn record(
        &mut self,
        now: MonoMillis,
        node: BrokerId,
        location: Location,
        source: Option<IpAddr>,
    ) {
        let Some(address) = source.filter(|it| location.addresses.contains(it)) else {
            return;
        };
        let claim = Claim {
            host: location.host,
            address,
            at: now,
        };
        self.latest
            .retain(|_, it| now.since(it.at) < CLAIM_LIFETIME);
        self.latest.insert(node, claim);
    }

    /// The address that `node` claims for `host`, which is its name in the membership.
    fn address_of(&self, now: MonoMillis, node: BrokerId, host: &str) -> Option<IpAddr> {
        let claim = self.latest.get(&node)?;
        (claim.host == host && now.since(claim.at) < CLAIM_LIFETIME).then_some(claim.address)
    }
}

/// Resolves this node's own host name periodically, for its checkups. A node that is known by an IP
/// address has no location.
pub(super) async fn follow_own_location(checkups: Arc<Checkups>) {
    let roster = checkups.carriers.roster();
    let own = loop {
        match roster.own_address() {
            Some(own) => break own,
            None => sleep(LOOKUP_INTERVAL).await,
        }
    };
    let (host, port) = split_host_port(&own);
    if host.parse::<IpAddr>().is_ok() {
        return;
    }
    loop {
        if let Ok(found) = tokio::net::lookup_host((host, port)).await {
            let location = Location {
                host: host.to_owned(),
                addresses: found.map(|it| it.ip()).collect_tree(),
            };
            set_own_location(&checkups, location);
        }
        task::sleep_aligned(OWN_LOOKUP_INTERVAL).await;
    }
}

fn set_own_location(checkups: &Checkups, location: Location) {
    let mut own = checkups.own_location.lock();
    if own.as_ref().is_none_or(|it| it.location != location) {
        *own = Some(OwnLocation {
            location,
            since: clock::mono(),
        });
    }
}

/// Keeps this node unready for a moment, because another node has to bypass its name. Clients
/// probably cannot reach it either.
pub(super) fn delay_readiness(checkups: &Checkups) {
    let since = checkups.own_location.lock().as_ref().map(|it| it.since);
    if since.is_some_and(|it| clock::mono().since(it) < UNREADY_MAX) {
        let until = clock::mono().saturating_add(UNREADY_AFTER_BYPASS);
        checkups
            .carriers
            .roster()
            .set_own_dns_record_stale_until(until);
    }
}

/// Keeps the cluster unhealthy while DNS delays this node's readiness. Two nodes with outdated
/// names cannot find each other, so a rolling restart must not continue yet.
pub(super) fn stale_name_problem(checkups: &Checkups) -> Option<Problem> {
    if !checkups
        .carriers
        .roster()
        .is_own_dns_record_stale(clock::mono())
    {
        return None;
    }
    let id = checkups.broker.id;
    let message = format!("DNS does not give the new address of node {id} to all other nodes yet");
    let problem = Problem::new(Code::BrokerUnreachable, message).affecting("broker", [id]);
    Some(problem.with_cure("wait until the DNS cache has expired before you restart the next node"))
}

/// Runs after a checkup of `peer` has failed. If an outdated DNS answer is the cause, bypasses DNS
/// for as long as necessary.
pub(super) async fn bypass_stale_name(checkups: &Checkups, node: BrokerId, peer: &Peer) {
    let (host, port) = split_host_port(&peer.member.address);
    let claimed = || checkups.claims.lock().address_of(clock::mono(), node, host);
    let Some(address) = claimed() else {
        return;
    };
    if !checkups.claims.lock().followed.insert(node) {
        return;
    }
    let mut detour: Option<Detour> = None;
    while claimed() == Some(address) {
        // A cache can also hold the answer that the name does not exist.
        let resolved = dial::resolve(host, port).await.unwrap_or_default();
        if resolved.iter().any(|it| it.ip() == address) {
            break;
        }
        if accepts_connections(&resolved).await {
            // The process at the name may be the member, and the caller a clone of it.
            if detour.take().is_some() {
                hosts::break_connections(host, |it| it == address);
            }
            break;
        }
        // The name of a stopped container disappears before its last claim expires.
        if detour.is_none() && !accepts_connections(&[SocketAddr::new(address, port)]).await {
            break;
        }
        let detour = detour.get_or_insert_with(|| {
            let note = hosts::resolution_note(host);
            tracing::info!(
                "connecting to node {node} at {address} until DNS has that address for {host}{note}"
            );
            hosts::break_connections(host, |it| it != address);
            Detour::new(host.to_owned(), address)
        });
        detour.add_port(port);
        add_broker_ports(detour, checkups, node, host);
        sleep(LOOKUP_INTERVAL).await;
    }
    drop(detour);
    // Checkups fail several times a second, and each failure would cause another lookup.
    sleep(LOOKUP_INTERVAL).await;
    checkups.claims.lock().followed.remove(&node);
}

/// Extends `detour` to the listeners that the broker `node` advertises under the name `host`.
fn add_broker_ports(detour: &Detour, checkups: &Checkups, node: BrokerId, host: &str) {
    let image = checkups.broker.metadata.image();
    let Some(broker) = image.brokers().find(node) else {
        return;
    };
    for endpoint in broker.endpoints.iter().filter(|it| it.host == host) {
        detour.add_port(endpoint.port);
    }
}

async fn accepts_connections(addresses: &[SocketAddr]) -> bool {
    for address in addresses {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(*address)).await {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_authenticated_claim_from_the_claimed_address_counts() {
        let node = BrokerId::from_wire(3).unwrap();
        let own = IpAddr::from([10, 0, 0, 33]);
        let other = IpAddr::from([10, 0, 0, 1]);
        for (case, host, source, age_ms, expected) in [
            ("moved", "n3", Some(own), 9_999, Some(own)),
            ("expired", "n3", Some(own), 10_000, None),
            ("not authenticated", "n3", None, 0, None),
            ("a clone, or behind NAT", "n3", Some(other), 0, None),
            ("a restored copy", "copy3", Some(own), 0, None),
        ] {
            let location = Location {
                host: host.to_owned(),
                addresses: [own].into(),
            };
            let mut claims = Claims::default();
            claims.record(MonoMillis::ZERO, node, location, source);
            let found = claims.address_of(MonoMillis::from_millis(age_ms), node, "n3");
            assert_eq!(found, expected, "{case}");
        }
    }
}
