//! The broker configs for TLS, SASL, ACLs and quotas, sorted by name.
//!
//! - A value is validated only if a listener needs it. A node therefore starts with a Kafka file
//!   that has settings for an unused listener.
//! - `sasl.enabled.mechanisms` differs from Kafka on purpose. It defaults to SCRAM, because ottla
//!   has no GSSAPI.

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind};
use crate::keys::unused_keys;

/// The prefix of per-listener keys, as in `listener.name.internal.ssl.client.auth`.
pub(crate) const LISTENER_PREFIX: &str = "listener.name.";

pub(crate) fn find(name: &str) -> Option<ConfigKey> {
    let at = SECURITY_KEYS.binary_search_by(|key| key.name.cmp(name));
    SECURITY_KEYS.get(at.ok()?).copied()
}

/// Finds the key that follows the prefix of a listener, or of a listener and a mechanism.
pub(crate) fn find_prefixed(name: &str) -> Option<ConfigKey> {
    let (_listener, rest) = name.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    let is_of_listeners = |key: &ConfigKey| {
        let prefixes = ["ssl.", "sasl.", CONNECTIONS_MAX_REAUTH_MS.name];
        prefixes.iter().any(|prefix| key.name.starts_with(prefix))
    };
    find(rest)
        .or_else(|| find(rest.split_once('.')?.1))
        .filter(is_of_listeners)
}

/// The names of the settings whose typos are refused, because a node would be less secure without
/// them.
pub(crate) fn access_keys() -> impl Iterator<Item = &'static str> {
    let of_protocols = SECURITY_KEYS
        .iter()
        .map(|key| key.name)
        .filter(|name| name.starts_with("ssl.") || name.starts_with("sasl."));
    of_protocols.chain([
        AUDIT_LOG.name,
        CLUSTER_SECRET_FILE.name,
        CONNECTIONS_MAX_REAUTH_MS.name,
        unused_keys::PRINCIPAL_BUILDER_CLASS.name,
        unused_keys::SASL_SERVER_CALLBACK_HANDLER_CLASS.name,
        SUPER_USERS.name,
    ])
}

keys! {
    pub(crate) static SECURITY_KEYS: &[ConfigKey];

    pub(crate) ACL_GROUPS_CLAIM = key("acl.groups.claim", Kind::String).dynamic()
        .unknown_to_kafka()
        .doc("The claim of a token that lists its user's groups, as a name or a JSON pointer. With it, ACLs for Group:NAME match \
              the members. Set it for the whole cluster, with `ottla broker config set`.");
    pub(crate) ACL_GROUPS_ISSUERS = key("acl.groups.issuers", Kind::List).dynamic()
        .unknown_to_kafka()
        .doc("The issuers whose groups count, as their tokens name them. By default, only people who sign in through oidc.issuer \
              have groups. Set it for the whole cluster.");
    pub(crate) ADMIN_PASSWORD = key("admin.password", Kind::Password)
        .doc("The password of the first administrator, who is created once, when the cluster is created or secured.");
    pub(crate) ADMIN_PASSWORD_FILE = key("admin.password.file", Kind::String)
        .doc("A file that contains the password of the first administrator.");
    pub(crate) ADMIN_USER = key("admin.user", Kind::String).default("admin")
        .doc("The name of the first administrator.");
    pub(crate) ALLOW_EVERYONE_IF_NO_ACL_FOUND = key("allow.everyone.if.no.acl.found", Kind::String).default("false")
        .doc("With true, a resource that no ACL covers is open to everybody.");
    pub(crate) AUDIT_LOG = key("audit.log", Kind::String).default("off")
        .doc("Where administrative requests are recorded as JSON lines: off, journal (standard error) or a file.");
    pub(crate) AUTHORIZER_CLASS_NAME = key("authorizer.class.name", Kind::String).default("")
        .doc("Turns ACLs on: name Kafka's StandardAuthorizer, or write `on`. Other Java classes are refused. A node that \
              has had an authorizer, or a new broker among others that have one, starts without it only with the value `off`.");
    pub(crate) CLUSTER_ALLOW_UNAUTHENTICATED_NODES = key("cluster.allow.unauthenticated.nodes", Kind::Boolean).default("false")
        .doc("Allows connections between nodes with or without TLS and the cluster secret. Set it only while you add security to \
              a running cluster.");
    pub(crate) CLUSTER_SECRET_ALTERNATE_FILE = key("cluster.secret.alternate.file", Kind::String)
        .doc("A file with a second secret that this node accepts, but does not use itself. Set it only while you change the secret \
              in cluster.secret.file.");
    pub(crate) CLUSTER_SECRET_FILE = key("cluster.secret.file", Kind::String)
        .doc("A file with a secret of at least 16 bytes that all nodes share and use to authenticate each other.");
    pub(crate) CONFIG_PROVIDERS = key("config.providers", Kind::List).default("")
        .doc("The names of the config providers that resolve placeholders such as ${env:PASSWORD}; config.providers.NAME.class \
              gives each its kind.");
    pub(crate) CONNECTION_FAILED_AUTHENTICATION_DELAY_MS = key("connection.failed.authentication.delay.ms", Kind::Int).default("100")
        .doc("How long the broker delays its response to a failed authentication.");
    pub(crate) CONNECTIONS_MAX_REAUTH_MS = key("connections.max.reauth.ms", Kind::Long).default("0")
        .doc("How long a SASL session lasts before its client has to reauthenticate; 0 means no limit.");
    pub(crate) CONTROLLER_QUOTA_WINDOW_NUM = key("controller.quota.window.num", Kind::Int).default("11")
        .doc("The number of windows of controller.quota.window.size.seconds over which unused controller_mutation_rate quota \
              accumulates.");
    pub(crate) CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS = key("controller.quota.window.size.seconds", Kind::Int).default("1")
        .doc("The length of a window of the controller_mutation_rate quota. See controller.quota.window.num.");
    pub(crate) HTTP_ANONYMOUS = key("http.anonymous", Kind::List).default("health")
        .doc("The HTTP endpoints that stay open without authentication when clients have to log in: health, metrics.");
    pub(crate) MAX_CONNECTION_CREATION_RATE = key("max.connection.creation.rate", Kind::Int).default("2147483647").dynamic()
        .doc("How many new connections each listener accepts per second. Further connections wait.");
    pub(crate) MAX_CONNECTIONS_PER_IP_OVERRIDES = key("max.connections.per.ip.overrides", Kind::String).default("").dynamic()
        .doc("Limits that replace max.connections.per.ip for some addresses: `host:count,...`.");
    pub MIRROR_LOGIN_ALLOWLIST = key("mirror.login.allowlist", Kind::List).default("")
        .doc("What mirrors may use on this node to log in at their sources: file:PATH for a file or a directory, env:NAME, and \
              the URLs of token endpoints.");
    pub(crate) OIDC_ALLOW = key("oidc.allow", Kind::String)
        .doc("Who may sign in through oidc.issuer: pairs such as groups=kafka or hd=example.com, of which a token must match one, or \
              `*` for everybody whom the provider knows. Put a value with commas in double quotes.");
    pub(crate) OIDC_CLIENT_ID = key("oidc.client.id", Kind::String)
        .doc("The id of this cluster's client at the identity provider. Give each cluster its own client.");
    pub(crate) OIDC_CLIENT_SECRET = key("oidc.client.secret", Kind::Password)
        .doc("The secret of that client, with at least 16 bytes. Changing it signs everybody out when their tokens expire.");
    pub(crate) OIDC_CONSOLE_URL = key("oidc.console.url", Kind::List)
        .doc("The URLs of the consoles at which people sign in: one for each node, or that of a load balancer. Register exactly \
              these texts as the client's redirect URIs.");
    pub(crate) OIDC_ISSUER = key("oidc.issuer", Kind::String)
        .doc("The issuer URL of an OpenID Connect provider, through which people sign in to the console and the command line.");
    pub(crate) OIDC_SCOPES = key("oidc.scopes", Kind::List).default("openid,email,profile")
        .doc("The scopes that a sign-in asks for. `ottla login` adds offline_access.");
    pub(crate) OIDC_USER_CLAIM = key("oidc.user.claim", Kind::String).default("email")
        .doc("The claim that names a person. An email address must be verified, and any other name gets the prefix `oidc:`.");
    pub(crate) OPEN_TO_ALL = key("open.to.all", Kind::Boolean).default("false")
        .doc("Confirms that listeners on non-loopback addresses are meant to have no authentication, which turns off the warning \
              about them.");
    pub(crate) QUOTA_WINDOW_NUM = key("quota.window.num", Kind::Int).default("11")
        .doc("The number of quota windows. Unused byte-rate and request-time quota accumulates for one window less than this number.");
    pub(crate) QUOTA_WINDOW_SIZE_SECONDS = key("quota.window.size.seconds", Kind::Int).default("1")
        .doc("The length of a quota window. A new client may use one window's quota in a single burst.");
    pub(crate) SASL_ENABLED_MECHANISMS = key("sasl.enabled.mechanisms", Kind::List).default("SCRAM-SHA-256,SCRAM-SHA-512")
        .doc("The mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER.");
    pub(crate) SASL_JAAS_CONFIG = key("sasl.jaas.config", Kind::Password)
        .doc("A JAAS line: user_NAME options are the users of PLAIN, username and password are this node's credentials for other nodes.");
    pub(crate) SASL_JAAS_FILE = key("sasl.jaas.file", Kind::String)
        .doc("A JAAS file whose sections LISTENER.KafkaServer and KafkaServer apply where sasl.jaas.config is not set. The \
              default is the file that KAFKA_OPTS names.");
    pub(crate) SASL_MECHANISM_CONTROLLER_PROTOCOL = key("sasl.mechanism.controller.protocol", Kind::String).default("GSSAPI")
        .doc("The SASL mechanism with which this node authenticates to the quorum's listener, unless cluster.secret.file is set. ottla \
              does not support Kafka's default, GSSAPI.");
    pub(crate) SASL_MECHANISM_INTER_BROKER_PROTOCOL = key("sasl.mechanism.inter.broker.protocol", Kind::String).default("GSSAPI")
        .doc("The SASL mechanism with which this node authenticates to other brokers, unless cluster.secret.file is set. ottla does \
              not support Kafka's default, GSSAPI.");
    pub(crate) SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE = key("sasl.oauthbearer.allow.unverified.audience", Kind::Boolean)
        .default("false")
        .doc("Accept tokens for any audience if no audience is expected.");
    pub(crate) SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER = key("sasl.oauthbearer.allow.unverified.issuer", Kind::Boolean)
        .default("false")
        .doc("Accept tokens of any issuer if no issuer is expected.");
    pub(crate) SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS = key("sasl.oauthbearer.clock.skew.seconds", Kind::Int).default("30")
        .doc("By how much the issuer's clock may differ from this node's.");
    pub(crate) SASL_OAUTHBEARER_EXPECTED_AUDIENCE = key("sasl.oauthbearer.expected.audience", Kind::List).default("")
        .doc("A token must be for one of these audiences.");
    pub(crate) SASL_OAUTHBEARER_EXPECTED_ISSUER = key("sasl.oauthbearer.expected.issuer", Kind::String)
        .doc("A token must name this issuer.");
    pub(crate) SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS = key("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long)
        .default("3600000")
        .doc("How often the issuer's keys are fetched; a token with an unknown key fetches them sooner.");
    pub(crate) SASL_OAUTHBEARER_JWKS_ENDPOINT_URL = key("sasl.oauthbearer.jwks.endpoint.url", Kind::String)
        .doc("The file:, http: or https: URL of the key set (JWKS) with which the broker verifies tokens.");
    pub SASL_OAUTHBEARER_PROXY_URL = key("sasl.oauthbearer.proxy.url", Kind::Password)
        .doc("The HTTP proxy through which the node reaches token issuers, such as `http://proxy.example:3128`. It may contain \
              `user:password@`. Variables such as HTTPS_PROXY do not apply to issuers.");
    pub(crate) SASL_OAUTHBEARER_SUB_CLAIM_NAME = key("sasl.oauthbearer.sub.claim.name", Kind::String).default("sub")
        .doc("The claim of a token that names the user.");
    pub(crate) SASL_SERVER_MAX_RECEIVE_SIZE = key("sasl.server.max.receive.size", Kind::Int).default("524288")
        .doc("The maximum size of a request in bytes before the client has authenticated.");
    pub SSL_ALLOW_DN_CHANGES = key("ssl.allow.dn.changes", Kind::Boolean).default("false")
        .doc("Lets kafka-configs replace a listener's certificate with one that has another subject.");
    pub(crate) SSL_ALLOW_LEGACY_CERTIFICATES = key("ssl.allow.legacy.certificates", Kind::Boolean).default("false")
        .doc("Accepts certificates of X.509 version 1, those that are marked as an authority, and those with the host name only \
              in CN, as Java does.");
    pub SSL_ALLOW_SAN_CHANGES = key("ssl.allow.san.changes", Kind::Boolean).default("false")
        .doc("Lets kafka-configs replace a listener's certificate with one that lacks some of its host names.");
    pub(crate) SSL_CIPHER_SUITES = key("ssl.cipher.suites", Kind::List).default("")
        .doc("The enabled TLS cipher suites. An empty list enables all that ottla supports.");
    pub(crate) SSL_CLIENT_AUTH = key("ssl.client.auth", Kind::String).default("none")
        .doc("Whether clients authenticate with a certificate: none, requested or required.");
    pub(crate) SSL_ENABLED_PROTOCOLS = key("ssl.enabled.protocols", Kind::List).default("TLSv1.2,TLSv1.3")
        .doc("The enabled TLS versions: TLSv1.2, TLSv1.3.");
    pub(crate) SSL_ENDPOINT_IDENTIFICATION_ALGORITHM = key("ssl.endpoint.identification.algorithm", Kind::String).default("https")
        .doc("An empty value turns off host name verification for the certificates of other nodes.");
    pub(crate) SSL_KEY_LOCATION = key("ssl.key.location", Kind::String)
        .doc("A PEM file with this node's private key, if ssl.keystore.location has the certificates only.");
    pub(crate) SSL_KEY_PASSWORD = key("ssl.key.password", Kind::Password)
        .doc("The password of an encrypted PEM key, or of the key in a JKS store.");
    pub(crate) SSL_KEYSTORE_CERTIFICATE_CHAIN = key("ssl.keystore.certificate.chain", Kind::Password)
        .doc("This node's certificate chain as PEM text, instead of a file.");
    pub(crate) SSL_KEYSTORE_KEY = key("ssl.keystore.key", Kind::Password)
        .doc("This node's private key as PEM text, instead of a file.");
    pub(crate) SSL_KEYSTORE_LOCATION = key("ssl.keystore.location", Kind::String)
        .doc("A PEM, PKCS12 or JKS file with this node's certificate chain and key. It is read again when it changes.");
    pub(crate) SSL_KEYSTORE_PASSWORD = key("ssl.keystore.password", Kind::Password)
        .doc("The password of a PKCS12 or JKS key store.");
    pub(crate) SSL_KEYSTORE_TYPE = key("ssl.keystore.type", Kind::String).default("JKS")
        .doc("PEM, PKCS12 or JKS. The node detects the format from the file's content, and rejects store types that are not files.");
    pub(crate) SSL_PRINCIPAL_MAPPING_RULES = key("ssl.principal.mapping.rules", Kind::String).default("DEFAULT")
        .doc("How the subject of a client's certificate becomes a user name: DEFAULT, or RULE:pattern/replacement/[LU], ...");
    pub(crate) SSL_TRUSTSTORE_CERTIFICATES = key("ssl.truststore.certificates", Kind::Password)
        .doc("The trusted certificates as PEM text, instead of a file.");
    pub(crate) SSL_TRUSTSTORE_LOCATION = key("ssl.truststore.location", Kind::String)
        .doc("A PEM, PKCS12 or JKS file with the trusted certificates. It is read again when it changes.");
    pub(crate) SSL_TRUSTSTORE_PASSWORD = key("ssl.truststore.password", Kind::Password)
        .doc("The password of a PKCS12 or JKS trust store.");
    pub(crate) SSL_TRUSTSTORE_TYPE = key("ssl.truststore.type", Kind::String).default("JKS")
        .doc("PEM, PKCS12 or JKS. The node detects the format as it does for ssl.keystore.type.");
    pub(crate) SUPER_USERS = key("super.users", Kind::String)
        .doc("Principals that ACLs do not apply to, separated by semicolons: User:alice;User:bob.");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted() {
        assert!(SECURITY_KEYS.is_sorted_by(|a, b| a.name < b.name));
    }

    #[test]
    fn keys_are_found_behind_a_listener_and_a_mechanism() {
        let found = |name| find_prefixed(name).map(|key| key.name);
        assert_eq!(
            found("listener.name.a.ssl.client.auth"),
            Some("ssl.client.auth")
        );
        assert_eq!(
            found("listener.name.a.plain.sasl.jaas.config"),
            Some("sasl.jaas.config")
        );
        assert_eq!(found("listener.name.a.super.users"), None);
    }
}
