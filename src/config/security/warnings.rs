//! The warnings that a node logs at startup about settings that protect less than they seem to.

use crate::keys::broker_keys;
use crate::keys::key::Effect;
use crate::keys::security_keys::{self, LISTENER_PREFIX};
use crate::listener::is_loopback;
use crate::security::sasl::Mechanism;
use crate::security::tls::{ClientAuth, QUORUM_CHOICES};
use crate::security::{HTTP_LISTENER, ListenerSecurity};
use crate::source::providers;
use crate::{Bracketed, Listener, NodeConfig};

impl NodeConfig {
    /// The client listeners that other machines can reach.
    pub fn reachable_listeners(&self) -> impl Iterator<Item = (&Listener, &ListenerSecurity)> {
        let listeners = self.listeners.iter().zip(&self.security.listeners);
        listeners.filter(|(listener, _)| !is_loopback(&listener.host))
    }

    /// The listeners that anybody on the network can use without a login. Empty if `open.to.all`
    /// confirms that this is intended.
    pub(crate) fn open_listeners(&self) -> Vec<String> {
        if self.values.text(security_keys::OPEN_TO_ALL.name) == Some("true") {
            return Vec::new();
        }
        let security = &self.security;
        let clients = self
            .reachable_listeners()
            .filter(|(_, asks)| !asks.authenticates());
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

    /// Whether a configured key has an effect. A key with a listener's prefix has none unless the
    /// names of the listener and the mechanism are correct and in lower case.
    pub fn is_used(&self, name: &str) -> bool {
        if providers::is_own_key(name) {
            return true;
        }
        let is_overruled =
            name == broker_keys::PROCESS_ROLES.name && self.membership.roles_overruled.is_some();
        if is_overruled || self.values.overriding_synonym(name).is_some() {
            return false;
        }
        let Some(key) = broker_keys::find_given(name).filter(|key| key.effect == Effect::Used)
        else {
            return false;
        };
        let Some(scope) = name
            .strip_prefix(LISTENER_PREFIX)
            .and_then(|rest| rest.strip_suffix(key.name))
        else {
            return true;
        };
        let security = &self.security;
        let listeners = security.listeners.iter().chain([&security.quorum]);
        let mut names = listeners
            .map(|listener| listener.name.as_str())
            .chain([HTTP_LISTENER]);
        let (listener, mechanism) = scope.split_once('.').unwrap_or_default();
        let is_mechanism = || {
            !key.name.starts_with("ssl.")
                && Mechanism::parse(mechanism.trim_end_matches('.')).is_some()
        };
        scope == scope.to_ascii_lowercase()
            && names.any(|name| name.eq_ignore_ascii_case(listener))
            && (mechanism.is_empty() || is_mechanism())
    }

    /// Warnings about the listeners to which the general `ssl.client.auth` does not apply.
    fn client_auth_warnings(&self) -> Vec<String> {
        const KEY: &str = security_keys::SSL_CLIENT_AUTH.name;
        let Some(given) = self
            .values
            .text(KEY)
            .map(|text| text.trim().to_ascii_lowercase())
        else {
            return Vec::new();
        };
        let own_key = |listener: &ListenerSecurity| {
            format!(
                "{LISTENER_PREFIX}{}.{KEY}",
                listener.name.to_ascii_lowercase()
            )
        };
        let inherits = |listener: &ListenerSecurity, auth| {
            listener
                .tls
                .as_ref()
                .is_some_and(|tls| tls.client_auth == auth)
                && self.values.find(&own_key(listener)).is_none()
        };
        let with_sasl = self
            .security
            .listeners
            .iter()
            .filter(|one| given == "required" && inherits(one, ClientAuth::None));
        let mut warnings = Vec::new();
        for one in with_sasl {
            warnings.push(format!(
                "{KEY}=required does not apply to the SASL listener {}, as in Kafka: set \
                 {}=required to ask its clients for a certificate",
                one.name,
                own_key(one)
            ));
        }
        if given != "required" && inherits(&self.security.quorum, ClientAuth::Required) {
            warnings.push(format!(
                "{KEY}={given} does not apply to the quorum's port, where nodes must \
                 show a certificate: {QUORUM_CHOICES}"
            ));
        }
        warnings
    }

    /// All warnings about the security settings, one line each.
    pub fn security_warnings(&self) -> Vec<String> {
        let security = &self.security;
        let given = self.values.iter().map(|(name, _)| name);
        let astray = given.filter(|name| {
            broker_keys::find(name).is_none()
                && broker_keys::find_given(name).is_some()
                && !self.is_used(name)
        });
        let mut warnings: Vec<String> = astray
            .map(|name| {
                format!(
                    "{name} has no effect: its prefix must name a listener of this node, \
                     and any SASL mechanism, in lower case"
                )
            })
            .collect();
        for listener in security.listeners.iter().chain([&security.quorum]) {
            warnings.extend(listener.sasl.unsupported.iter().map(|name| {
                format!(
                    "the listener {} does not offer {name}: ottla has no such SASL mechanism",
                    listener.name
                )
            }));
        }
        if security.alternate_secret_file.is_some() {
            warnings.push(
                "cluster.secret.alternate.file is set, so two secrets give full access: remove it once every node logs in \
                 with the new one"
                    .to_owned(),
            );
        }
        if security.allows_unauthenticated_nodes {
            warnings.push(
                "cluster.allow.unauthenticated.nodes=true: anybody can act as a node; remove it once \
                 every node has its certificate or secret"
                    .to_owned(),
            );
        }
        let logins = security
            .listeners
            .iter()
            .any(ListenerSecurity::authenticates);
        let mut http = self.http.iter().chain(&self.registry.listener);
        if logins && http.any(|it| !it.has_tls && !is_loopback(&it.host)) {
            warnings.push("passwords and tokens sent to the HTTP listener are not encrypted: use --http https://HOST:PORT".to_owned());
        }
        warnings.extend(self.client_auth_warnings());
        let Some(authorizer) = &security.authorizer else {
            let idle = [
                security_keys::SUPER_USERS.name,
                security_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name,
            ]
            .into_iter();
            let idle = idle.filter(|key| {
                self.values
                    .text(key)
                    .is_some_and(|text| !matches!(text, "" | "true"))
            });
            warnings.extend(idle.map(|key| format!("{key} has no effect without authorizer.class.name: every user may do everything")));
            return warnings;
        };

        let odd = authorizer
            .super_users
            .iter()
            .filter(|name| !name.starts_with("User:"));
        warnings.extend(odd.map(|name| {
            let cure = if name.starts_with("Group:") {
                "a group cannot be a super user, so give it ACLs instead".to_owned()
            } else {
                format!("write User:{name}")
            };
            format!("super.users: {name} matches nobody; {cure}")
        }));
        let joined = authorizer
            .super_users
            .iter()
            .filter(|name| name.contains(",User:"));
        warnings.extend(
            joined.map(|name| format!("super.users: {name} is one name; put ; between users")),
        );
        let mut listeners = security.listeners.iter();
        let inter_broker = listeners.find(|listener| listener.name == self.inter_broker_listener);
        let is_anonymous =
            security.secret_file.is_none() && inter_broker.is_some_and(|one| !one.authenticates());
        let may_replicate =
            authorizer.allows_without_acl || authorizer.super_users.contains("User:ANONYMOUS");
        if self.has_other_nodes() && is_anonymous && !may_replicate {
            warnings.push(
                "followers fetch as User:ANONYMOUS, and are denied unless an ACL allows it \
                 ClusterAction: give all nodes the same --secret-file"
                    .to_owned(),
            );
        }
        warnings
    }
}
