//! The security variables of the Apache and Confluent images, which the start scripts of those
//! images turn into settings.

use std::path::Path;

use super::{Origin, Sources, StaticConfig};
use crate::ConfigError;
use crate::keys::security_keys;
use crate::security::jaas::JvmOptions;
use crate::source::file;

/// The directory that contains the files that these variables name.
const SECRETS: &str = "/etc/kafka/secrets";
/// Variables that name a store, each with its setting.
const STORES: [(&str, &str); 2] = [
    (
        "KAFKA_SSL_KEYSTORE_FILENAME",
        security_keys::SSL_KEYSTORE_LOCATION.name,
    ),
    (
        "KAFKA_SSL_TRUSTSTORE_FILENAME",
        security_keys::SSL_TRUSTSTORE_LOCATION.name,
    ),
];
/// Variables that name a file with a password.
const CREDENTIALS: [(&str, &str); 3] = [
    (
        "KAFKA_SSL_KEY_CREDENTIALS",
        security_keys::SSL_KEY_PASSWORD.name,
    ),
    (
        "KAFKA_SSL_KEYSTORE_CREDENTIALS",
        security_keys::SSL_KEYSTORE_PASSWORD.name,
    ),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        security_keys::SSL_TRUSTSTORE_PASSWORD.name,
    ),
];
/// The paths at which the Apache and Bitnami images look for a configuration file by default.
const MOUNTED_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];

pub(super) fn reads(name: &str) -> bool {
    name == "KAFKA_OPTS"
        || STORES
            .iter()
            .chain(&CREDENTIALS)
            .any(|(variable, _)| *variable == name)
}

pub(super) fn complete(config: &mut StaticConfig, sources: &Sources) -> Result<(), ConfigError> {
    let options = super::bitnami::variable(sources, "KAFKA_OPTS")?;
    config.jvm = JvmOptions::parse(&options.unwrap_or_default());
    for (variable, key) in STORES.into_iter().chain(CREDENTIALS) {
        let Some(path) = sources
            .variable(variable)
            .map(|name| Path::new(SECRETS).join(name))
        else {
            continue;
        };
        // As in the images, these variables override Kafka's other variables. ottla's own flags and
        // variables override them in turn.
        let is_overruled = config.find(key).is_some_and(|value| match &value.origin {
            Origin::Flag => true,
            Origin::Env(name) => name.starts_with(super::OTTLA),
            Origin::File(_) => false,
        });
        let is_store = STORES.contains(&(variable, key));
        if is_overruled {
            config
                .remarks
                .push(format!("{variable} has no effect, because {key} is set"));
        } else if is_store && (path.exists() || config.find(key).is_none()) {
            // Set the path even if the store is missing, so that a listener that needs it reports
            // the path.
            config.derive(key, path.display().to_string(), variable);
        } else if path.exists() {
            config.derive(key, file::read_value(&path)?.trim().to_owned(), variable);
        } else {
            config.remarks.push(
                // Do not quote the value, because it may be the password itself.
                format!("{variable} has no effect, because it names no file in {SECRETS}"),
            );
        }
    }
    let has_variables = config.iter().any(
        |(_, value)| matches!(&value.origin, Origin::Env(name) if name.starts_with(super::KAFKA)),
    );
    if has_variables && sources.file.is_none() {
        MOUNTED_FILES.into_iter().try_for_each(check_mounted)?;
    }
    Ok(())
}

/// Refuses to ignore a mounted file that has security settings. The file is not read automatically,
/// because it may name other data directories than the node has used so far.
fn check_mounted(path: &str) -> Result<(), ConfigError> {
    let pairs = file::read(Path::new(path)).unwrap_or_default();
    let is_about_access = |key: &str| {
        ["ssl.", "sasl.", "authorizer."]
            .iter()
            .any(|part| key.contains(part))
    };
    if pairs.iter().any(|(key, _)| is_about_access(key)) {
        let reason = format!(
            "has security settings, and ottla reads only a file that you name: set OTTLA_CONFIG_FILE={path}"
        );
        return Err(ConfigError::refused(path, reason));
    }
    Ok(())
}
