//! What a node says at each start about settings that protect less than they seem to.

use crate::config::listener::is_loopback;
use crate::config::{Bracketed, NodeConfig};

/// The classes whose rules ottla has.
const KAFKAS_AUTHORIZERS: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
];

impl NodeConfig {
    /// The listeners that anybody on the network can use without a login, unless `open.to.all` says that this is meant.
    pub fn open_listeners(&self) -> Vec<String> {
        if self.values.text("open.to.all") == Some("true") {
            return Vec::new();
        }
        let security = &self.security;
        let clients = self.listeners.iter().zip(&security.listeners);
        let clients = clients
            .filter(|(listener, asks)| !is_loopback(&listener.host) && !asks.authenticates());
        let mut open: Vec<String> = clients.map(|(listener, _)| listener.to_string()).collect();
        let is_quorum_closed = (security.secret_file.is_some() || security.quorum.authenticates())
            && !security.allows_unauthenticated_nodes;
        if let Some((host, port)) = self.quorum_address()
            && !is_loopback(host)
            && !is_quorum_closed
        {
            open.push(format!("the quorum's port {}:{port}", Bracketed(host)));
        }
        open
    }

    /// One line for each thing that an operator should know.
    pub(in crate::config) fn security_warnings(&self) -> Vec<String> {
        let security = &self.security;
        let mut warnings = Vec::new();
        for listener in security.listeners.iter().chain([&security.quorum]) {
            warnings.extend(listener.sasl.unsupported.iter().map(|name| {
                format!(
                    "the listener {} does not offer {name}: ottla has no such SASL mechanism",
                    listener.name
                )
            }));
        }
        if security.allows_unauthenticated_nodes {
            warnings.push(
                "cluster.allow.unauthenticated.nodes=true: anybody can act as a node; remove it once every node has its certificate or secret"
                    .to_owned(),
            );
        }
        let logins = security
            .listeners
            .iter()
            .any(super::ListenerSecurity::authenticates);
        if logins
            && let Some(http) = &self.http
            && !http.has_tls
            && !is_loopback(&http.host)
        {
            warnings.push("passwords and tokens sent to the HTTP listener are not encrypted: use --http https://HOST:PORT".to_owned());
        }
        let Some(authorizer) = &security.authorizer else {
            return warnings;
        };
        let class = self
            .values
            .text("authorizer.class.name")
            .unwrap_or_default();
        if !KAFKAS_AUTHORIZERS.contains(&class) {
            warnings.push(format!(
                "authorizer.class.name={class}: ottla loads no classes, and enforces its own ACLs as Kafka's StandardAuthorizer does"
            ));
        }
        let odd = authorizer
            .super_users
            .iter()
            .filter(|name| !name.starts_with("User:"));
        warnings.extend(
            odd.map(|name| format!("super.users: {name} matches nobody; write User:{name}")),
        );
        let mut listeners = security.listeners.iter();
        let inter_broker = listeners.find(|listener| listener.name == self.inter_broker_listener);
        let is_anonymous =
            security.secret_file.is_none() && inter_broker.is_some_and(|one| !one.authenticates());
        let may_replicate =
            authorizer.allows_without_acl || authorizer.super_users.contains("User:ANONYMOUS");
        if self.peers.len() > 1 && is_anonymous && !may_replicate {
            warnings.push(
                "followers fetch as User:ANONYMOUS, and are denied unless an ACL allows it ClusterAction: give all nodes the same --secret-file"
                    .to_owned(),
            );
        }
        warnings
    }
}
