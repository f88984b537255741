//! The security variables of Bitnami's image, which its start script turns into settings and users.
//!
//! The image has a default password that everybody knows. ottla creates only users whose password
//! is given.

use std::path::{Path, PathBuf};

use super::{KAFKA_OF_BITNAMI, Origin, Sources, StaticConfig};
use crate::keys::broker_keys;
use crate::keys::security_keys::{self, LISTENER_PREFIX};
use crate::security::jaas::Options;
use crate::security::sasl::accounts::Role;
use crate::security::sasl::check_password;
use crate::source::file;
use crate::source::providers::Providers;
use crate::suggest::distance;
use crate::{ConfigError, Secret};

const MOUNTED_DIRECTORY: &str = "/bitnami/kafka/config";
const OWN_DIRECTORY: &str = "/opt/bitnami/kafka/config";
const CLIENT_AUTH: &str = security_keys::SSL_CLIENT_AUTH.name;
const MECHANISMS: &str = security_keys::SASL_ENABLED_MECHANISMS.name;

type Account = (String, Secret);

/// The users that the variables name.
#[derive(Clone, Debug)]
pub(crate) struct Users {
    clients: Vec<Account>,
    broker: Option<Account>,
    controller: Option<Account>,
}

impl Users {
    fn read(config: &StaticConfig, sources: &Sources) -> Result<Option<Self>, ConfigError> {
        // The image writes the passwords into `sasl.jaas.config`, where Kafka resolves their
        // placeholders.
        let given = |key: &str| config.text(key).map(str::to_owned);
        let providers = Providers {
            given: &given,
            env: &sources.env,
        };
        let secret = |name: &str, password: &str| {
            let password = providers.resolve(name, password)?;
            check_password(name, &password).map(|()| Secret::from(password))
        };
        let list = |names: [&str; 2]| -> Result<Vec<String>, ConfigError> {
            let text = variable(sources, names[0])?
                .or(variable(sources, names[1])?)
                .unwrap_or_default();
            let items = text.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';'));
            Ok(items
                .filter(|item| !item.is_empty())
                .map(str::to_owned)
                .collect())
        };
        let mut names = list(["KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"])?;
        let passwords = list(["KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"])?;
        if names.is_empty() && !passwords.is_empty() {
            names.push("user".to_owned());
        }
        if names.len() != passwords.len() {
            let names = names.len();
            let passwords = passwords.len();
            let reason = format!(
                "needs one password for each of the {names} users in KAFKA_CLIENT_USERS, and has \
                 {passwords}: commas, semicolons and spaces separate them"
            );
            return Err(ConfigError::refused("KAFKA_CLIENT_PASSWORDS", reason));
        }
        let passwords = passwords
            .iter()
            .map(|one| secret("KAFKA_CLIENT_PASSWORDS", one));
        let passwords: Vec<_> = passwords.collect::<Result<_, _>>()?;
        let node = |prefix: &str, default: &str| -> Result<Option<Account>, ConfigError> {
            let key = format!("{prefix}_PASSWORD");
            let Some(password) = variable(sources, &key)? else {
                return Ok(None);
            };

            let name = variable(sources, &format!("{prefix}_USER"))?;
            Ok(Some((
                name.unwrap_or_else(|| default.to_owned()),
                secret(&key, &password)?,
            )))
        };
        let users = Self {
            clients: names.into_iter().zip(passwords).collect(),
            broker: node("KAFKA_INTER_BROKER", "user")?,
            controller: node("KAFKA_CONTROLLER", "controller_user")?,
        };
        let is_any =
            !users.clients.is_empty() || users.broker.is_some() || users.controller.is_some();
        Ok(is_any.then_some(users))
    }

    /// The JAAS options that the image writes for a listener.
    pub(crate) fn options(&self, role: Role) -> Options {
        let (clients, own) = match role {
            Role::Clients => (&*self.clients, None),
            Role::Brokers => (&*self.clients, self.broker.as_ref()),
            Role::Quorum => (&[][..], self.controller.as_ref()),
        };
        let users = clients.iter().chain(own);
        let mut options: Options = users
            .map(|(name, password)| (format!("user_{name}"), password.expose().to_owned()))
            .collect();
        if let Some((name, password)) = own {
            options.insert("username".to_owned(), name.clone());
            options.insert("password".to_owned(), password.expose().to_owned());
        }
        options
    }

    /// The users that the image stores for SCRAM. If the inter-broker user has the same name as a
    /// client user, the inter-broker password takes precedence.
    pub(crate) fn for_scram(&self, with_broker: bool) -> Vec<Account> {
        let broker = self.broker.iter().filter(|_| with_broker);
        let all: std::collections::BTreeMap<_, _> =
            self.clients.iter().chain(broker).cloned().collect();
        all.into_iter().collect()
    }
}

/// The text of the file that `NAME_FILE` names, or else the value of `NAME`.
pub(super) fn variable(sources: &Sources, name: &str) -> Result<Option<String>, ConfigError> {
    match sources.variable(&format!("{name}_FILE")) {
        Some(path) => match file::read_value(Path::new(path)) {
            Err(ConfigError::Read { source, .. }) => Err(ConfigError::refused(
                &format!("{name}_FILE"),
                format!("read {path}: {source}"),
            )),
            read => read.map(Some),
        },
        None => Ok(sources.variable(name).map(str::to_owned)),
    }
}

/// Restores the underscore in the listener names `sasl_ssl` and `sasl_plaintext`, as the image
/// does. Its variables have no way to express an underscore.
pub(super) fn with_listener_names(key: &str) -> String {
    let restored = ["ssl", "plaintext"].into_iter().find_map(|kind| {
        let rest = key.strip_prefix(&format!("{LISTENER_PREFIX}sasl.{kind}."))?;
        // A listener that is called SASL has keys such as `sasl.ssl.keystore.location`.
        let name = format!("{LISTENER_PREFIX}sasl_{kind}.{rest}");
        broker_keys::find_given(key)
            .is_none_or(|found| rest.ends_with(found.name))
            .then_some(name)
    });
    restored.unwrap_or_else(|| key.to_owned())
}

/// Whether `name` is a variable that this module handles, although it resembles a setting.
pub(super) fn is_own(name: &str) -> bool {
    name.starts_with("KAFKA_TLS_") || name == "KAFKA_CFG_SASL_ENABLED_MECHANISMS_FILE"
}

/// Whether this is one of the variables with the image's users, passwords and directory.
pub(super) fn reads(name: &str) -> bool {
    let owner = ["_USER", "_PASSWORD"]
        .iter()
        .find_map(|end| name.trim_end_matches('S').strip_suffix(end));
    name == "KAFKA_MOUNTED_CONF_DIR"
        || matches!(
            owner,
            Some(
                "KAFKA_BROKER"
                    | "KAFKA_CERTIFICATE"
                    | "KAFKA_CLIENT"
                    | "KAFKA_CONTROLLER"
                    | "KAFKA_INTER_BROKER"
            )
        )
}

/// Adds the users, and the settings that the image derives where no other source gives them.
pub(super) fn complete(config: &mut StaticConfig, sources: &Sources) -> Result<(), ConfigError> {
    let has_sasl = [
        broker_keys::LISTENERS.name,
        broker_keys::ADVERTISED_LISTENERS.name,
        broker_keys::LISTENER_SECURITY_PROTOCOL_MAP.name,
    ]
    .into_iter()
    .any(|key| {
        config
            .text(key)
            .is_some_and(|text| text.to_ascii_uppercase().contains("SASL_"))
    });
    if has_sasl {
        config.bitnami_users = Users::read(config, sources)?;
    }
    let mut gaps = Gaps(config);
    gaps.variables(sources)?;
    if sources
        .env
        .iter()
        .any(|(name, _)| name.starts_with(KAFKA_OF_BITNAMI))
    {
        gaps.defaults(sources)?;
    }
    Ok(())
}

/// Refuses a misspelt variable that was meant to require client certificates.
fn check_name(name: &str) -> Result<(), ConfigError> {
    const END: &str = "_CLIENT_AUTH";
    let is_right = name.trim_end_matches("_FILE").ends_with(END);
    let is_near = |at: usize| name.get(at..).is_some_and(|end| distance(end, END) <= 2);
    if name.starts_with("KAFKA_TLS_") && !is_right && (0..name.len()).any(is_near) {
        return Err(ConfigError::refused(
            name,
            "is not a variable of Bitnami's image; did you mean KAFKA_TLS_CLIENT_AUTH or KAFKA_TLS_<LISTENER>_CLIENT_AUTH?",
        ));
    }
    Ok(())
}

/// Sets only the keys that no other source has set.
struct Gaps<'a>(&'a mut StaticConfig);

impl Gaps<'_> {
    /// Applies the variables that correspond to settings.
    fn variables(&mut self, sources: &Sources) -> Result<(), ConfigError> {
        for (name, keys) in [
            ("KAFKA_CFG_SASL_ENABLED_MECHANISMS", &[MECHANISMS][..]),
            ("KAFKA_TLS_CLIENT_AUTH", &[CLIENT_AUTH]),
            (
                "KAFKA_CERTIFICATE_PASSWORD",
                &[
                    security_keys::SSL_KEY_PASSWORD.name,
                    security_keys::SSL_KEYSTORE_PASSWORD.name,
                    security_keys::SSL_TRUSTSTORE_PASSWORD.name,
                ],
            ),
            (
                "KAFKA_TLS_TRUSTSTORE_FILE",
                &[security_keys::SSL_TRUSTSTORE_LOCATION.name],
            ),
        ] {
            if let Some(value) = variable(sources, name)? {
                for key in keys {
                    self.variable(key, &value, name);
                }
            }
        }
        for (name, value) in sources.env.iter().filter(|(_, value)| !value.is_empty()) {
            check_name(name)?;
            let listener = name
                .strip_prefix("KAFKA_TLS_")
                .and_then(|rest| rest.strip_suffix("_CLIENT_AUTH"));
            if let Some(listener) = listener.map(str::to_ascii_lowercase) {
                self.variable(
                    &format!("{LISTENER_PREFIX}{listener}.{CLIENT_AUTH}"),
                    value,
                    name,
                );
            }
        }
        Ok(())
    }

    fn variable(&mut self, key: &str, text: &str, name: &str) {
        match self.0.find(key) {
            None => self.0.derive(key, text.to_owned(), name),
            Some(given)
                if given.text.trim() == text.trim()
                    || given.origin == Origin::Env(name.to_owned()) => {}
            Some(given) => {
                let remark = format!(
                    "{name} does not apply to {key}, which {} sets",
                    given.origin
                );
                self.0.remarks.push(remark);
            }
        }
    }

    /// Applies the image's defaults, and the files that the image finds automatically.
    fn defaults(&mut self, sources: &Sources) -> Result<(), ConfigError> {
        let mounted = variable(sources, "KAFKA_MOUNTED_CONF_DIR")?;
        let directories = [
            mounted.as_deref().unwrap_or(MOUNTED_DIRECTORY),
            OWN_DIRECTORY,
        ];
        let find = |name: &str| {
            let mut paths = directories
                .iter()
                .map(|directory| Path::new(directory).join(name));
            paths.find(|path| path.exists())
        };
        if self.0.jvm.jaas_file().is_none() {
            self.file(security_keys::SASL_JAAS_FILE.name, find("kafka_jaas.conf"));
        }
        if self.0.bitnami_users.is_some() {
            self.text(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        }
        let kind = variable(sources, "KAFKA_TLS_TYPE")?;
        let is_pem = kind
            .as_ref()
            .is_some_and(|kind| kind.eq_ignore_ascii_case("pem"));
        let ending = if is_pem { "pem" } else { "jks" };
        let store = find(&format!("certs/kafka.keystore.{ending}"));
        let is_images_tls = kind.is_some() || store.is_some();
        if store.is_some() && !self.has("ssl.keystore.") {
            self.file(security_keys::SSL_KEYSTORE_LOCATION.name, store);
            self.file(
                security_keys::SSL_KEY_LOCATION.name,
                find("certs/kafka.keystore.key").filter(|_| is_pem),
            );
        }
        if !self.has("ssl.truststore.") {
            self.file(
                security_keys::SSL_TRUSTSTORE_LOCATION.name,
                find(&format!("certs/kafka.truststore.{ending}")),
            );
        }
        // The image writes no settings if it is given a file.
        if is_images_tls && sources.file.is_none() && self.has("ssl.truststore.") {
            self.text(CLIENT_AUTH, "required");
        }
        Ok(())
    }

    /// Whether a setting for all listeners names a store of this kind.
    fn has(&self, kind: &str) -> bool {
        ["location", "key", "certificates"]
            .iter()
            .any(|end| self.0.find(&format!("{kind}{end}")).is_some())
    }

    fn text(&mut self, key: &str, text: &str) {
        if self.0.find(key).is_none() {
            self.0
                .derive(key, text.to_owned(), "a default of Bitnami's image");
        }
    }

    fn file(&mut self, key: &str, path: Option<PathBuf>) {
        if let Some(path) = path {
            self.text(key, &path.display().to_string());
        }
    }
}
