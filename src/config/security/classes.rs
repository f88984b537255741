//! Checks the settings with which Kafka loads Java classes that control access.
//!
//! ottla loads no classes. A node starts only if ottla behaves like the named class. Otherwise it
//! could admit a client that the class would refuse.

use super::Lookup;
use crate::ConfigError;
use crate::keys::key::{ConfigKey, list_items};
use crate::keys::{security_keys, unused_keys};

/// A setting that names a class, with the values that ottla implements and the advice for any other
/// value.
pub(crate) struct Plugin {
    key: &'static ConfigKey,
    /// A name that ends with a dot stands for a package.
    known: &'static [&'static str],
    instead: &'static str,
}

const KAFKA_PACKAGES: &[&str] = &["org.apache.kafka."];
const LOGIN_ADVICE: &str = "give the nodes a shared secret (--secret-file) or a password";

pub(super) const NODE_PLUGINS: &[Plugin] = &[
    Plugin {
        key: unused_keys::ALTER_CONFIG_POLICY_CLASS_NAME,
        known: &[],
        instead: "use ACLs to limit who may change settings",
    },
    Plugin {
        key: unused_keys::CLIENT_QUOTA_CALLBACK_CLASS,
        known: &[],
        instead: "set quotas with `ottla quota`",
    },
    Plugin {
        key: unused_keys::CREATE_TOPIC_POLICY_CLASS_NAME,
        known: &[],
        instead: "use ACLs to limit who may create topics",
    },
];

pub(super) const LISTENER_PLUGINS: &[Plugin] = &[Plugin {
    key: unused_keys::PRINCIPAL_BUILDER_CLASS,
    known: &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
    instead: "name users with ssl.principal.mapping.rules or sasl.oauthbearer.sub.claim.name",
}];

pub(super) const TLS_PLUGINS: &[Plugin] = &[
    Plugin {
        key: unused_keys::SECURITY_PROVIDERS,
        known: &[],
        instead: "use PEM, PKCS12 or JKS files",
    },
    Plugin {
        key: unused_keys::SSL_ENGINE_FACTORY_CLASS,
        known: &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"],
        instead: "use PEM, PKCS12 or JKS files",
    },
    Plugin {
        key: unused_keys::SSL_KEYMANAGER_ALGORITHM,
        known: &["SunX509", "NewSunX509", "PKIX"],
        instead: "put the node's key into its key store",
    },
    Plugin {
        key: unused_keys::SSL_PROVIDER,
        known: &["SunJSSE"],
        instead: "choose with ssl.enabled.protocols and ssl.cipher.suites",
    },
    Plugin {
        key: unused_keys::SSL_TRUSTMANAGER_ALGORITHM,
        known: &["SunX509", "SunPKIX", "PKIX", "X509", "X.509"],
        instead: "put the authorities into the trust store",
    },
];

pub(crate) const MECHANISM_PLUGINS: &[Plugin] = &[
    Plugin {
        key: unused_keys::SASL_CLIENT_CALLBACK_HANDLER_CLASS,
        known: KAFKA_PACKAGES,
        instead: LOGIN_ADVICE,
    },
    Plugin {
        key: unused_keys::SASL_LOGIN_CALLBACK_HANDLER_CLASS,
        known: KAFKA_PACKAGES,
        instead: LOGIN_ADVICE,
    },
    Plugin {
        key: unused_keys::SASL_LOGIN_CLASS,
        known: KAFKA_PACKAGES,
        instead: LOGIN_ADVICE,
    },
    Plugin {
        key: unused_keys::SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS,
        known: &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ],
        instead: "check tokens with the sasl.oauthbearer.expected.* settings",
    },
    Plugin {
        key: unused_keys::SASL_SERVER_CALLBACK_HANDLER_CLASS,
        known: &[
            "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
            "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ],
        instead: "use SCRAM users, the users of sasl.jaas.config, or sasl.oauthbearer.jwks.endpoint.url",
    },
];

const AUTHORIZER: Plugin = Plugin {
    key: security_keys::AUTHORIZER_CLASS_NAME,
    known: &[
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "kafka.security.authorizer.AclAuthorizer",
        "kafka.security.auth.SimpleAclAuthorizer",
    ],
    instead: "express its rules as ACLs, and name org.apache.kafka.metadata.authorizer.StandardAuthorizer",
};

impl Plugin {
    fn check(&self, settings: &Lookup<'_>) -> Result<(), ConfigError> {
        let Some(class) = settings.value(self.key) else {
            return Ok(());
        };
        let is_it = |known: &&str| {
            class.eq_ignore_ascii_case(known) || (known.ends_with('.') && class.starts_with(known))
        };
        if self.known.iter().any(is_it) {
            return Ok(());
        }
        let reason = format!(
            "ottla loads no Java classes and has no equivalent of {class}: remove the setting, and {}",
            self.instead
        );
        Err(ConfigError::refused(&settings.name_of(self.key), reason))
    }
}

pub(crate) fn check(settings: &Lookup<'_>, plugins: &[Plugin]) -> Result<(), ConfigError> {
    plugins.iter().try_for_each(|plugin| plugin.check(settings))
}

/// Checks `authorizer.class.name`. A value that is not a class name, such as `on` or `off`, needs
/// no check.
pub(super) fn check_authorizer(settings: &Lookup<'_>) -> Result<(), ConfigError> {
    let class = settings.value(AUTHORIZER.key).unwrap_or_default();
    let providers = settings
        .text("confluent.authorizer.access.rule.providers")
        .unwrap_or_default();
    // Confluent's authorizer has only ACLs unless it is given other providers.
    let has_only_acls = class == "io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer"
        && list_items(&providers)
            .iter()
            .all(|one| one.ends_with("ACL"));
    if has_only_acls || !class.contains('.') {
        return Ok(());
    }
    AUTHORIZER.check(settings)
}
