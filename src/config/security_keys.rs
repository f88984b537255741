//! The broker configs for TLS, SASL, ACLs and quotas, sorted by name.
//!
//! - Their values are checked where a listener needs them: a Kafka file with settings for a listener that it does not use starts.
//! - Different from Kafka on purpose: `sasl.enabled.mechanisms` defaults to SCRAM, because there is no GSSAPI.

use crate::key::{ConfigKey, Effect, Kind, Update, Valid};

/// Before the keys of one listener: `listener.name.internal.ssl.client.auth`.
pub(super) const LISTENER_PREFIX: &str = "listener.name.";

pub(super) fn find(name: &str) -> Option<ConfigKey> {
    let at = SECURITY_KEYS.binary_search_by(|key| key.name.cmp(name));
    SECURITY_KEYS.get(at.ok()?).copied()
}

/// The key behind the prefix of a listener, or of a listener and a mechanism.
pub(super) fn find_prefixed(name: &str) -> Option<ConfigKey> {
    let (_listener, rest) = name.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    let is_of_listeners = |key: &ConfigKey| {
        let prefixes = ["ssl.", "sasl.", "connections.max.reauth.ms"];
        prefixes.iter().any(|prefix| key.name.starts_with(prefix))
    };
    find(rest)
        .or_else(|| find(rest.split_once('.')?.1))
        .filter(is_of_listeners)
}

/// The names of the settings whose typos are refused, because a node would ask less of its clients without them.
pub(super) fn access_keys() -> impl Iterator<Item = &'static str> {
    let of_protocols = SECURITY_KEYS
        .iter()
        .map(|key| key.name)
        .filter(|name| name.starts_with("ssl.") || name.starts_with("sasl."));
    of_protocols.chain([
        "audit.log",
        "cluster.secret.file",
        "connections.max.reauth.ms",
        "principal.builder.class",
        "sasl.server.callback.handler.class",
        "super.users",
    ])
}

const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        kind,
        default,
        valid: Valid::Any,
        update: Update::ReadOnly,
        effect: Effect::Used,
        doc,
    }
}

const fn dynamic(key: ConfigKey) -> ConfigKey {
    ConfigKey {
        update: Update::Dynamic,
        ..key
    }
}

#[rustfmt::skip]
pub(super) static SECURITY_KEYS: &[ConfigKey] = &[
    key("admin.password", Kind::Password, None,
        "The password of the first administrator, who is created if the cluster has no user."),
    key("admin.password.file", Kind::String, None,
        "A file that contains the password of the first administrator."),
    key("admin.user", Kind::String, Some("admin"),
        "The name of the first administrator."),
    key("allow.everyone.if.no.acl.found", Kind::String, Some("false"),
        "With true, a resource that no ACL covers is open to everybody."),
    key("audit.log", Kind::String, Some("off"),
        "Where administrative requests are recorded as JSON lines: off, journal (standard error) or a file."),
    key("authorizer.class.name", Kind::String, Some(""),
        "Turns ACLs on: name Kafka's StandardAuthorizer, or write `on`. Other Java classes are refused."),
    key("cluster.allow.unauthenticated.nodes", Kind::Boolean, Some("false"),
        "Allows connections between nodes with or without TLS and the cluster secret. Set it only \
         while you add security to a running cluster."),
    key("cluster.secret.file", Kind::String, None,
        "A file with a secret of at least 16 bytes that all nodes share and use to authenticate each other."),
    key("config.providers", Kind::List, Some(""),
        "The names of the config providers that resolve placeholders such as ${env:PASSWORD}; config.providers.NAME.class gives each its kind."),
    key("connection.failed.authentication.delay.ms", Kind::Int, Some("100"),
        "How long the broker delays its response to a failed authentication."),
    key("connections.max.reauth.ms", Kind::Long, Some("0"),
        "How long a SASL session lasts before its client has to reauthenticate; 0 means no limit."),
    key("controller.quota.window.num", Kind::Int, Some("11"),
        "The number of windows of controller.quota.window.size.seconds over which unused controller_mutation_rate quota accumulates."),
    key("controller.quota.window.size.seconds", Kind::Int, Some("1"),
        "The length of a window of the controller_mutation_rate quota. See controller.quota.window.num."),
    key("http.anonymous", Kind::List, Some("health"),
        "The HTTP endpoints that stay open without authentication when clients have to log in: health, metrics."),
    dynamic(key("max.connection.creation.rate", Kind::Int, Some("2147483647"),
        "How many new connections each listener accepts per second. Further connections wait.")),
    dynamic(key("max.connections.per.ip.overrides", Kind::String, Some(""),
        "Limits that replace max.connections.per.ip for some addresses: `host:count,...`.")),
    key("mirror.login.allowlist", Kind::List, Some(""),
        "What mirrors may use on this node to log in at their sources: file:PATH for a file or a directory, env:NAME, and the URLs of token endpoints."),
    key("open.to.all", Kind::Boolean, Some("false"),
        "Confirms that listeners on non-loopback addresses are meant to have no authentication, which turns off the warning about them."),
    key("quota.window.num", Kind::Int, Some("11"),
        "The number of quota windows. Unused byte-rate and request-time quota accumulates for one window less than this number."),
    key("quota.window.size.seconds", Kind::Int, Some("1"),
        "The length of a quota window. A new client may use one window's quota in a single burst."),
    key("sasl.enabled.mechanisms", Kind::List, Some("SCRAM-SHA-256,SCRAM-SHA-512"),
        "The mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER."),
    key("sasl.jaas.config", Kind::Password, None,
        "A JAAS line: user_NAME options are the users of PLAIN, username and password are this node's credentials for other nodes."),
    key("sasl.jaas.file", Kind::String, None,
        "A JAAS file whose sections LISTENER.KafkaServer and KafkaServer apply where \
         sasl.jaas.config is not set. The default is the file that KAFKA_OPTS names."),
    key("sasl.mechanism.controller.protocol", Kind::String, Some("GSSAPI"),
        "The SASL mechanism with which this node authenticates to the quorum's listener, unless cluster.secret.file is set."),
    key("sasl.mechanism.inter.broker.protocol", Kind::String, Some("GSSAPI"),
        "The SASL mechanism with which this node authenticates to other brokers, unless cluster.secret.file is set."),
    key("sasl.oauthbearer.allow.unverified.audience", Kind::Boolean, Some("false"),
        "Accept tokens for any audience if no audience is expected."),
    key("sasl.oauthbearer.allow.unverified.issuer", Kind::Boolean, Some("false"),
        "Accept tokens of any issuer if no issuer is expected."),
    key("sasl.oauthbearer.clock.skew.seconds", Kind::Int, Some("30"),
        "By how much the issuer's clock may differ from this node's."),
    key("sasl.oauthbearer.expected.audience", Kind::List, Some(""),
        "A token must be for one of these audiences."),
    key("sasl.oauthbearer.expected.issuer", Kind::String, None,
        "A token must name this issuer."),
    key("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long, Some("3600000"),
        "How often the issuer's keys are fetched; a token with an unknown key fetches them sooner."),
    key("sasl.oauthbearer.jwks.endpoint.url", Kind::String, None,
        "The file:, http: or https: URL of the key set (JWKS) with which the broker verifies tokens."),
    key("sasl.oauthbearer.sub.claim.name", Kind::String, Some("sub"),
        "The claim of a token that names the user."),
    key("sasl.server.max.receive.size", Kind::Int, Some("524288"),
        "The maximum size of a request in bytes before the client has authenticated."),
    key("ssl.allow.dn.changes", Kind::Boolean, Some("false"),
        "Lets kafka-configs replace a listener's certificate with one that has another subject."),
    key("ssl.allow.legacy.certificates", Kind::Boolean, Some("false"),
        "Accepts certificates of X.509 version 1, those that are marked as an authority, and those with the host name only in CN, as Java does."),
    key("ssl.allow.san.changes", Kind::Boolean, Some("false"),
        "Lets kafka-configs replace a listener's certificate with one that lacks some of its host names."),
    key("ssl.cipher.suites", Kind::List, Some(""),
        "The enabled TLS cipher suites. An empty list enables all that ottla supports."),
    key("ssl.client.auth", Kind::String, Some("none"),
        "Whether clients authenticate with a certificate: none, requested or required."),
    key("ssl.enabled.protocols", Kind::List, Some("TLSv1.2,TLSv1.3"),
        "The enabled TLS versions: TLSv1.2, TLSv1.3."),
    key("ssl.endpoint.identification.algorithm", Kind::String, Some("https"),
        "An empty value turns off host name verification for the certificates of other nodes."),
    key("ssl.key.location", Kind::String, None,
        "A PEM file with this node's private key, if ssl.keystore.location has the certificates only."),
    key("ssl.key.password", Kind::Password, None,
        "The password of an encrypted PEM key, or of the key in a JKS store."),
    key("ssl.keystore.certificate.chain", Kind::Password, None,
        "This node's certificate chain as PEM text, instead of a file."),
    key("ssl.keystore.key", Kind::Password, None,
        "This node's private key as PEM text, instead of a file."),
    key("ssl.keystore.location", Kind::String, None,
        "A PEM, PKCS12 or JKS file with this node's certificate chain and key. It is read again when it changes."),
    key("ssl.keystore.password", Kind::Password, None,
        "The password of a PKCS12 or JKS key store."),
    key("ssl.keystore.type", Kind::String, Some("JKS"),
        "PEM, PKCS12 or JKS. The node detects the format from the file's content, and rejects store types that are not files."),
    key("ssl.principal.mapping.rules", Kind::String, Some("DEFAULT"),
        "How the subject of a client's certificate becomes a user name: DEFAULT, or RULE:pattern/replacement/[LU], ..."),
    key("ssl.truststore.certificates", Kind::Password, None,
        "The trusted certificates as PEM text, instead of a file."),
    key("ssl.truststore.location", Kind::String, None,
        "A PEM, PKCS12 or JKS file with the trusted certificates. It is read again when it changes."),
    key("ssl.truststore.password", Kind::Password, None,
        "The password of a PKCS12 or JKS trust store."),
    key("ssl.truststore.type", Kind::String, Some("JKS"),
        "PEM, PKCS12 or JKS. The node detects the format as it does for ssl.keystore.type."),
    key("super.users", Kind::String, None,
        "Principals that ACLs do not apply to, separated by semicolons: User:alice;User:bob."),
];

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
