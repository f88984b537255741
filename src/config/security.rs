//! Resolves and cross-checks the settings for authentication and authorization. The files with
//! certificates and secrets are not read here.

pub mod acl_groups;
mod astray;
pub(crate) mod classes;
pub mod jaas;
mod lookup;
pub mod oidc;
pub mod sasl;
pub mod tls;
mod warnings;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use self::oidc::ProviderConfig;
use self::sasl::accounts::{Accounts, Role};
use self::sasl::{Mechanism, PasswordLogin, SaslConfig, check_password};
use self::tls::{ClientAuth, QUORUM_CHOICES, TlsConfig};
use super::listener::conflict;
use super::typed::Typed;
use super::{ConfigError, Layers, Listener, SecurityProtocol, StaticConfig};
use crate::keys::key::ConfigKey;
use crate::keys::{broker_keys, security_keys};

pub use lookup::Lookup;

/// The name under which the settings of the HTTP listener are looked up.
pub const HTTP_LISTENER: &str = "HTTP";

/// A password or a key: `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

/// The TLS and authentication requirements of one listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerSecurity {
    pub name: String,
    pub tls: Option<TlsConfig>,
    pub sasl: SaslConfig,
    /// The credentials with which this node logs in at the same listener of other nodes.
    pub login: Option<PasswordLogin>,
}

impl ListenerSecurity {
    /// Whether every client has to authenticate.
    pub fn authenticates(&self) -> bool {
        let tls = self.tls.as_ref();
        !self.sasl.mechanisms.is_empty()
            || tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required)
    }
}

/// The rules that apply besides the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
}

/// The administrator that is created in a cluster without users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstAdministrator {
    pub user: String,
    pub password: PasswordSource,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordSource {
    Given(Secret),
    File(PathBuf),
}

/// Where administrative requests are recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditTarget {
    /// Standard error, which systemd passes to the journal.
    Journal,
    File(PathBuf),
}

/// A node's security settings at startup.
#[derive(Clone, Debug)]
pub struct SecurityConfig {
    /// One for each client listener, in their order.
    pub listeners: Vec<ListenerSecurity>,
    pub quorum: ListenerSecurity,
    /// Set if HTTP is served over TLS.
    pub https: Option<TlsConfig>,
    /// The file with the shared secret with which nodes authenticate each other.
    pub secret_file: Option<PathBuf>,
    /// The file with a second secret that the node accepts while the secret is being rotated.
    pub alternate_secret_file: Option<PathBuf>,
    /// Set while a running cluster is being migrated from plaintext to secured connections.
    pub allows_unauthenticated_nodes: bool,
    /// `None` means that every user may do everything.
    pub authorizer: Option<AuthorizerConfig>,
    /// Whether `authorizer.class.name` is missing or empty, and so is not even `off`.
    pub omits_authorizer: bool,
    pub administrator: Option<FirstAdministrator>,
    /// The SCRAM users that Bitnami's variables name. A cluster creates them once.
    pub first_users: Vec<(String, Secret)>,
    pub audit: Option<AuditTarget>,
    /// The delay before the response to a failed login.
    pub failure_delay: Duration,
    /// The largest request before a login, in bytes.
    pub login_frame_bytes: u32,
    /// The identity provider through which people sign in.
    pub provider: Option<ProviderConfig>,
}

/// The listeners that a node has.
pub(super) struct Listeners<'a> {
    pub(super) clients: &'a [Listener],
    pub(super) inter_broker: &'a str,
    pub(super) quorum: (&'a str, SecurityProtocol),
    pub(super) has_https: bool,
    /// Whether there are other nodes to talk to.
    pub(super) has_peers: bool,
}

impl SecurityConfig {
    pub(super) fn resolve(
        values: &StaticConfig,
        listeners: &Listeners<'_>,
    ) -> Result<Self, ConfigError> {
        let given = |name: &str| values.text(name).map(str::to_owned);
        let settings = Lookup::new(&given);
        let secret_file = settings
            .value(security_keys::CLUSTER_SECRET_FILE)
            .map(PathBuf::from);
        let allows_unauthenticated_nodes =
            settings.flag(security_keys::CLUSTER_ALLOW_UNAUTHENTICATED_NODES);
        let needs_login = listeners.has_peers && secret_file.is_none();
        check_names_and_classes(values, &settings, listeners)?;
        acl_groups::refuse_in(values)?;
        let client = |listener: &Listener| {
            let role = if listener.name == listeners.inter_broker {
                Role::Brokers
            } else {
                Role::Clients
            };
            let login = (needs_login && role == Role::Brokers)
                .then_some(security_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL);
            self::listener(
                values,
                &settings,
                &listener.name,
                listener.protocol,
                role,
                login,
            )
        };
        let provider = ProviderConfig::resolve(&settings)?;
        let mut clients: Vec<_> = listeners
            .clients
            .iter()
            .map(client)
            .collect::<Result<_, _>>()?;
        let login = needs_login.then_some(security_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL);
        let (name, protocol) = listeners.quorum;
        let mut quorum = listener(values, &settings, name, protocol, Role::Quorum, login)?;
        if needs_login
            && !allows_unauthenticated_nodes
            && quorum.sasl.mechanisms.is_empty()
            && let Some(tls) = &mut quorum.tls
        {
            require_node_certificates(&settings.of_listener(name), name, tls)?;
        }
        if let Some(provider) = &provider {
            for listener in clients.iter().chain([&quorum]) {
                provider.check_audience(listener)?;
            }
            let knows_nodes = secret_file.is_some() && !allows_unauthenticated_nodes;
            let of_nodes = (listeners.has_peers && !knows_nodes).then_some(listeners.inter_broker);
            ProviderConfig::open(&mut clients, of_nodes)?;
        }
        let https = listeners.has_https.then(|| https(&settings));
        let receive_size = settings.number(security_keys::SASL_SERVER_MAX_RECEIVE_SIZE)?;
        Ok(Self {
            first_users: first_users(values, &clients),
            listeners: clients,
            quorum,
            https: https.transpose()?,
            secret_file,
            alternate_secret_file: settings
                .value(security_keys::CLUSTER_SECRET_ALTERNATE_FILE)
                .map(PathBuf::from),
            allows_unauthenticated_nodes,
            authorizer: authorizer(&settings),
            omits_authorizer: settings
                .value(security_keys::AUTHORIZER_CLASS_NAME)
                .is_none(),
            administrator: administrator(&settings)?,
            audit: match settings.value(security_keys::AUDIT_LOG).as_deref() {
                None | Some("off") => None,
                Some("journal") => Some(AuditTarget::Journal),
                Some(path) => Some(AuditTarget::File(path.into())),
            },
            failure_delay: Duration::from_millis(
                settings.number(security_keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS)?,
            ),
            login_frame_bytes: u32::try_from(receive_size).unwrap_or(u32::MAX),
            provider,
        })
    }
}

fn check_names_and_classes(
    values: &StaticConfig,
    settings: &Lookup<'_>,
    listeners: &Listeners<'_>,
) -> Result<(), ConfigError> {
    let names = listeners.clients.iter().map(|one| one.name.as_str());
    let names: Vec<_> = names
        .chain([listeners.quorum.0, HTTP_LISTENER])
        .map(str::to_owned)
        .collect();
    let declared =
        Typed(Layers::of_static(values)).text(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP);
    astray::check(values, &names, &declared.unwrap_or_default())?;
    classes::check(settings, classes::NODE_PLUGINS)?;
    classes::check_authorizer(settings)
}

/// Makes the quorum's listener require client certificates. Without a secret or a login, only a
/// certificate distinguishes a node from a stranger.
fn require_node_certificates(
    settings: &Lookup<'_>,
    listener: &str,
    tls: &mut TlsConfig,
) -> Result<(), ConfigError> {
    if tls.client_auth != ClientAuth::Required && settings.is_own(security_keys::SSL_CLIENT_AUTH) {
        let reason = format!(
            "anybody could act as a node on the quorum's port: set it to required; or, {QUORUM_CHOICES}"
        );
        return Err(ConfigError::refused(
            &settings.name_of(security_keys::SSL_CLIENT_AUTH),
            reason,
        ));
    }
    if tls.trust.is_none() {
        let reason = format!(
            "the quorum's listener {listener} asks nodes for a certificate: name a file with the \
             certificates that sign them; or, {QUORUM_CHOICES}"
        );
        return Err(conflict(security_keys::SSL_TRUSTSTORE_LOCATION, reason));
    }
    tls.client_auth = ClientAuth::Required;
    Ok(())
}

/// Bitnami's users, if a listener offers SCRAM.
fn first_users(values: &StaticConfig, listeners: &[ListenerSecurity]) -> Vec<(String, Secret)> {
    let mut mechanisms = listeners.iter().flat_map(|one| &one.sasl.mechanisms);
    let has_scram = mechanisms.any(|(one, _)| matches!(one, Mechanism::Scram(_)));
    let between_brokers = values
        .text(security_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name)
        .and_then(Mechanism::parse);
    let users = values.bitnami_users.as_ref().filter(|_| has_scram);
    users.map_or_default(|users| {
        users.for_scram(matches!(between_brokers, Some(Mechanism::Scram(_))))
    })
}

/// Resolves the security settings of one listener. If this node has to log in at the same listener
/// of other nodes, `login` is the key that names its mechanism.
fn listener(
    values: &StaticConfig,
    settings: &Lookup<'_>,
    name: &str,
    protocol: SecurityProtocol,
    role: Role,
    login: Option<&ConfigKey>,
) -> Result<ListenerSecurity, ConfigError> {
    let settings = settings.of_listener(name);
    classes::check(&settings, classes::LISTENER_PLUGINS)?;
    let mut security = ListenerSecurity {
        name: name.to_owned(),
        ..ListenerSecurity::default()
    };
    if protocol.has_tls() {
        classes::check(&settings, classes::TLS_PLUGINS)?;
        values.jvm.check_tls()?;
        let mut tls = TlsConfig::resolve(&settings)?;
        // KIP-684: the setting for all listeners does not apply to those with SASL.
        if protocol.has_sasl() && !settings.is_own(security_keys::SSL_CLIENT_AUTH) {
            tls.client_auth = ClientAuth::None;
        }
        security.tls = Some(tls.check_server(name)?);
    }
    if protocol.has_sasl() {
        let accounts = Accounts::new(values, name, role);
        security.sasl = SaslConfig::resolve(&settings, name, &accounts)?;
        security.login = login
            .map(|key| own_login(&settings, name, key, &accounts))
            .transpose()?;
    }
    Ok(security)
}

fn own_login(
    settings: &Lookup<'_>,
    listener: &str,
    key: &ConfigKey,
    accounts: &Accounts<'_>,
) -> Result<PasswordLogin, ConfigError> {
    let mechanism = settings.value(key).and_then(|name| Mechanism::parse(&name));
    let login = mechanism.map(|mechanism| PasswordLogin::of_node(settings, mechanism, accounts));
    login.transpose()?.flatten().ok_or_else(|| {
        conflict(
            key,
            format!(
                "nodes have to log in at each other's listener {listener}: give all of them the same --secret-file, or name PLAIN or a \
                 SCRAM mechanism here, with username and password in its sasl.jaas.config or JAAS file. With Bitnami's variables, set \
                 KAFKA_INTER_BROKER_PASSWORD and KAFKA_CONTROLLER_PASSWORD: ottla has no default passwords"
            ),
        )
    })
}

/// The TLS settings of the HTTP listener. A client certificate is required only if this listener's
/// own setting says so, because it is just one way to log in over HTTP, and health probes have
/// none.
fn https(settings: &Lookup<'_>) -> Result<TlsConfig, ConfigError> {
    let settings = settings.of_listener(HTTP_LISTENER);
    let mut tls = TlsConfig::resolve(&settings)?;
    if tls.client_auth == ClientAuth::Required && !settings.is_own(security_keys::SSL_CLIENT_AUTH) {
        tls.client_auth = ClientAuth::Requested;
    }
    tls.check_server(HTTP_LISTENER)
}

fn authorizer(settings: &Lookup<'_>) -> Option<AuthorizerConfig> {
    settings
        .value(security_keys::AUTHORIZER_CLASS_NAME)
        .filter(|class| !class.eq_ignore_ascii_case("off"))?;
    let names = settings
        .value(security_keys::SUPER_USERS)
        .unwrap_or_default();
    let names = names
        .split(';')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    Some(AuthorizerConfig {
        super_users: names.map(str::to_owned).collect(),
        allows_without_acl: settings.flag(security_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND),
    })
}

fn administrator(settings: &Lookup<'_>) -> Result<Option<FirstAdministrator>, ConfigError> {
    let file = settings
        .value(security_keys::ADMIN_PASSWORD_FILE)
        .map(|path| PasswordSource::File(path.into()));
    let given = settings.secret(security_keys::ADMIN_PASSWORD);
    check_password(
        security_keys::ADMIN_PASSWORD.name,
        given.as_ref().map_or("", Secret::expose),
    )?;
    let password = file.or_else(|| given.map(PasswordSource::Given));
    let both = settings.value(security_keys::ADMIN_USER).zip(password);
    Ok(both.map(|(user, password)| FirstAdministrator { user, password }))
}

#[cfg(test)]
mod tests;
