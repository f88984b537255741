//! Reads `--source-config`. Variables such as `OTTLA_PASSWORD` belong to the local cluster, and
//! never apply to the source.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Error, Result, anyhow, bail};
use ottla_client::mirror::login::{self, References};
use ottla_client::{HostPort, Security};
use ottla_config::security::Lookup;
use ottla_config::security::sasl::{Mechanism, PasswordLogin, TokenLogin};
use ottla_config::security::tls::TlsConfig;
use ottla_metadata::mirror::SourceSecret;
use ottla_security::allowlist::Allowlist;

use ottla_cli_base::credentials::{
    BOOTSTRAP_SERVERS, Credentials, password_mechanisms, properties_leaving, protocol,
};
use ottla_cli_base::say;

pub(super) fn read(path: &Path) -> Result<SourceSecret> {
    let mut references = References::default();
    let properties = properties_leaving(path, |key| key != BOOTSTRAP_SERVERS, &mut |it| {
        references.note(it)
    })?;
    secret(&properties, &references).map_err(|error| anyhow!("{}: {error}", path.display()))
}

/// How a command logs in at the source: with the file, or else with the saved login for these
/// brokers. Its token comes from this machine, so the brokers' allowlist does not apply.
pub(super) fn of_administrator(file: Option<&Path>, brokers: &[HostPort]) -> Result<Arc<Security>> {
    let Some(path) = file else {
        let Some(profile) = ottla_cli_base::login::profile_for_brokers(brokers) else {
            return Ok(Arc::default());
        };
        say(&format!(
            "using the login of profile {} at the source",
            profile.name()
        ));
        return Credentials::default().with_login_of(&profile).security();
    };
    let named = properties_leaving(path, |key| key == "sasl.mechanism", &mut |_| true)?;
    let mut mechanisms = named.values().map(|name| Mechanism::parse(name.trim()));
    if mechanisms.any(|it| it == Some(Mechanism::OAuthBearer)) {
        return Credentials::of_file(path).security();
    }
    Ok(Arc::new(
        login::security(&read(path)?, Allowlist::default()).map_err(Error::msg)?,
    ))
}

fn secret(properties: &BTreeMap<String, String>, references: &References) -> Result<SourceSecret> {
    // Otherwise a wrong file would silently turn encryption off.
    if properties
        .get("security.protocol")
        .is_none_or(|name| name.trim().is_empty())
    {
        bail!("security.protocol is not set: set it to SASL_SSL, SSL, SASL_PLAINTEXT or PLAINTEXT");
    }
    let given = |key: &str| properties.get(key).cloned();
    let settings = Lookup::new(&given);
    let protocol = protocol(&settings).map_err(Error::msg)?;
    let mut logins = Vec::new();
    let mut token = None;
    let name = settings.text("sasl.mechanism");
    if protocol.has_sasl()
        && name.as_deref().and_then(Mechanism::parse) == Some(Mechanism::OAuthBearer)
    {
        token = Some(TokenLogin::resolve(&settings)?);
    } else if protocol.has_sasl() {
        let chosen = name.as_deref().map(login::mechanism);
        for mechanism in
            password_mechanisms(chosen.transpose().map_err(Error::msg)?, protocol.has_tls())
        {
            logins.push(PasswordLogin::resolve(&settings, mechanism)?.context(
                "the file lacks a username or a password: set them in sasl.jaas.config, or as sasl.username and sasl.password",
            )?);
        }
    }
    let tls = protocol.has_tls().then(|| TlsConfig::resolve(&settings));
    references
        .secret(tls.transpose()?, logins, token)
        .map_err(Error::msg)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_cannot_work_is_refused_with_the_cause() {
        for (file, cause) in [
            ("sasl.mechanism=PLAIN", "security.protocol is not set"),
            (
                "security.protocol=SASL_SSL sasl.mechanism=GSSAPI",
                "with GSSAPI",
            ),
            (
                "security.protocol=SASL_SSL sasl.mechanism=OAUTHBEARER",
                "with OAUTHBEARER",
            ),
            ("security.protocol=SASL_PLAINTEXT", "lacks a username"),
            (
                "security.protocol=SSL ssl.truststore.certificates=x",
                "neither PEM",
            ),
        ] {
            let pairs = file.split(' ').filter_map(|pair| pair.split_once('='));
            let properties = pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            let error = secret(&properties, &References::default())
                .unwrap_err()
                .to_string();
            assert!(error.contains(cause), "{file}: {error}");
        }
    }
}
