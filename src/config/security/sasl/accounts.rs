//! Finds the JAAS options of a listener's mechanism: in `sasl.jaas.config`, else in a JAAS file,
//! else in Bitnami's variables.

use std::path::PathBuf;

use super::Mechanism;
use crate::keys::security_keys;
use crate::security::Lookup;
use crate::security::jaas::{self, JvmOptions, Options};
use crate::source::bitnami::Users;
use crate::{ConfigError, StaticConfig};

const SERVER_SECTION: &str = "KafkaServer";
const CLIENT_SECTION: &str = "KafkaClient";

/// Who connects to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Clients,
    /// Clients, and other brokers.
    Brokers,
    Quorum,
}

/// The sources of one listener's users.
pub(crate) struct Accounts<'a> {
    listener: &'a str,
    role: Role,

    pub(super) jvm: &'a JvmOptions,
    bitnami: Option<&'a Users>,
}

impl<'a> Accounts<'a> {
    pub(crate) fn new(values: &'a StaticConfig, listener: &'a str, role: Role) -> Self {
        Self {
            listener,
            role,

            jvm: &values.jvm,
            bitnami: values.bitnami_users.as_ref(),
        }
    }

    /// The JAAS options for `mechanism`. `settings` must be scoped to the listener and the
    /// mechanism.
    pub(super) fn options(
        &self,
        settings: &Lookup<'_>,
        mechanism: Mechanism,
    ) -> Result<Options, ConfigError> {
        let line = settings
            .value(security_keys::SASL_JAAS_CONFIG)
            .map(|line| jaas::options(&line))
            .transpose()?;
        // Kafka ignores a line that lacks the mechanism's prefix. If such a line has no users, it
        // is meant for a client, and must not hide the users in the JAAS file.
        let has_users = |line: &Options| line.keys().any(|name| name.starts_with("user_"));
        match line {
            Some(line)
                if mechanism != Mechanism::Plain
                    || settings.is_own(security_keys::SASL_JAAS_CONFIG)
                    || has_users(&line) =>
            {
                Ok(line)
            }
            line => Ok(line
                .into_iter()
                .flatten()
                .chain(self.without_line(settings, mechanism)?)
                .collect()),
        }
    }

    fn without_line(
        &self,
        settings: &Lookup<'_>,
        mechanism: Mechanism,
    ) -> Result<Options, ConfigError> {
        self.jvm.check_jaas()?;
        let named = settings
            .value(security_keys::SASL_JAAS_FILE)
            .map(PathBuf::from);
        let Some(path) = &named.or_else(|| self.jvm.jaas_file()) else {
            return Ok(self
                .bitnami
                .map_or_default(|users| users.options(self.role)));
        };
        let own = format!("{}.{SERVER_SECTION}", self.listener.to_ascii_lowercase());
        let options = jaas::File::read(path)?.options(
            &[&own, SERVER_SECTION],
            module(mechanism),
            self.jvm,
        )?;
        match options {
            None if mechanism == Mechanism::Plain => Err(ConfigError::refused(
                &path.display().to_string(),
                format!(
                    "has no section {SERVER_SECTION} or {own} with the users of the listener {}",
                    self.listener
                ),
            )),
            options => Ok(options.unwrap_or_default()),
        }
    }
}

/// The options in the client's section of the JAAS file that `jvm` names.
pub(super) fn of_client(jvm: &JvmOptions, mechanism: Mechanism) -> Result<Options, ConfigError> {
    let Some(path) = jvm.jaas_file() else {
        return Ok(Options::new());
    };
    let options = jaas::File::read(&path)?.options(&[CLIENT_SECTION], module(mechanism), jvm)?;
    Ok(options.unwrap_or_default())
}

const fn module(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => "PlainLoginModule",
        Mechanism::Scram(_) | Mechanism::Node => "ScramLoginModule",
        Mechanism::OAuthBearer => "OAuthBearerLoginModule",
    }
}
