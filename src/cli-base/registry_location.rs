//! Chooses the registry and its login from the flags and the properties file.
//!
//! - The cluster's login and certificates are never sent to an outside registry.
//! - A file's login is sent only to the registry that the file names, if it names one.
//! - Inside a node, only the operator's setting applies.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::ClientError;
use ottla_config::security::Lookup;
use ottla_config::security::tls::{Store, TlsConfig};
use ottla_encoding::registry::{Login, Outside, Refusal, Registry, UNEXPECTED, escaped, urls};
use ottla_platform::collect::CollectTree as _;
use ottla_security::files::read_secret;

use crate::{Connect, embedded};

const HEADING: &str = "Outside schema registry";
/// How long a command that can do without the registry waits for it.
const LOOKUP_WITHIN: Duration = Duration::from_secs(3);
const URL: &str = "schema.registry.url";

#[derive(Debug, Default, clap::Args)]
pub struct Location {
    /// Use the schema registry at this URL [default: schema.registry.url of --command-config, or
    /// the cluster's own registry]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    registry: Option<String>,
    /// Log in to that registry as this user
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    registry_user: Option<String>,
    /// A file with the password of --registry-user
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    registry_password_file: Option<PathBuf>,
    /// Log in to that registry with the bearer token in this file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    registry_token_file: Option<PathBuf>,
    /// Trust the certificates in this file for that registry [default: the system's authorities]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    registry_ca: Option<PathBuf>,
}

/// Checks a URL of a flag or a profile, neither of which may hold a secret.
pub(crate) fn check_url(list: &str) -> Result<()> {
    ensure!(
        urls(list)?.iter().all(|url| url.password().is_none()),
        "others could read a password in the registry's URL: give --registry-user and --registry-password-file instead"
    );
    Ok(())
}

/// Whether the cluster has no registry, or the registry is turned off or refuses this user.
fn is_not_served(error: &anyhow::Error) -> bool {
    let is_refused = error
        .downcast_ref::<Refusal>()
        .is_some_and(|it| it.status < 500);
    is_refused
        || matches!(
            error.downcast_ref(),
            Some(ClientError::NoCommonVersion { .. })
        )
}

impl Location {
    pub fn open(&self, connect: &Connect) -> Result<Registry> {
        if embedded::is_inside_node() {
            let named = embedded::outside_registry().map(|url| (URL.to_owned(), url));
            return Self::default().open_with(&named.into_iter().collect_tree(), connect);
        }
        let mut file = connect.credentials.properties()?;
        if let Some(given) = &self.registry {
            check_url(given)?;
            if file
                .get(URL)
                .is_some_and(|named| urls(named).ok() != urls(given).ok())
            {
                file.clear();
            }
        }
        self.open_with(&file, connect)
    }

    /// Whether the topic has a subject for its keys, and one for its values. Without a registry
    /// that this user may use, it has none.
    pub async fn typed_sides(&self, topic: &str, connect: &Connect) -> Result<[bool; 2]> {
        let Ok(mut registry) = self.open(connect) else {
            return Ok([false; 2]);
        };
        // List the subjects, because a list only omits those that the user may not see, whereas a
        // request for one subject would be denied.
        let target = format!("/subjects?subjectPrefix={}-", escaped(topic));
        let answer = tokio::time::timeout(LOOKUP_WITHIN, Box::pin(registry.get(&target))).await;
        let subjects: Vec<String> = match answer
            .ok()
            .context("the schema registry did not answer in time")?
        {
            Ok(list) => serde_json::from_value(list).context(UNEXPECTED)?,
            Err(error) if is_not_served(&error) => Vec::new(),
            Err(error) => return Err(error),
        };
        Ok(["key", "value"].map(|side| subjects.contains(&format!("{topic}-{side}"))))
    }

    fn open_with(&self, file: &BTreeMap<String, String>, connect: &Connect) -> Result<Registry> {
        let named = file.get(URL).filter(|url| !url.is_empty());
        let Some(list) = self.registry.as_ref().or(named) else {
            ensure!(
                self.registry_user.is_none() && self.registry_token_file.is_none(),
                "a login for an outside registry needs --registry; the cluster's own registry uses --user"
            );
            return Ok(Registry::Own(connect.client()?));
        };
        let own = |key: &str| file.get(&format!("schema.registry.{key}")).cloned();
        let mut tls = TlsConfig::resolve(&Lookup::new(&own))?;
        if let Some(path) = self
            .registry_ca
            .clone()
            .or_else(|| own("ssl.ca.location").map(PathBuf::from))
        {
            tls.trust = Some(Store::File(path));
        }
        let login = self.login(&|key| {
            own(key)
                .or_else(|| file.get(key).cloned())
                .filter(|value| !value.is_empty())
        })?;
        Outside::new(urls(list)?, login, &tls, connect.timeout, embedded::relay())
            .map(Registry::Outside)
    }

    fn login(&self, setting: &dyn Fn(&str) -> Option<String>) -> Result<Option<Login>> {
        match (
            &self.registry_user,
            &self.registry_password_file,
            &self.registry_token_file,
        ) {
            (None, None, None) => {}
            (Some(user), Some(path), None) => {
                return Ok(Some(Login::Basic(user.clone(), read_secret(path)?)));
            }
            (None, None, Some(path)) => return Ok(Some(Login::Bearer(read_secret(path)?))),
            _ => bail!(
                "give either --registry-user with --registry-password-file, or --registry-token-file"
            ),
        }
        ensure!(
            setting("basic.auth.credentials.source").is_none_or(|it| it.trim() != "SASL_INHERIT"),
            "SASL_INHERIT is not supported, because the cluster's login is never sent to a registry: set basic.auth.user.info instead"
        );
        let Some(info) = setting("basic.auth.user.info") else {
            return Ok(setting("bearer.auth.token").map(|token| Login::Bearer(token.into())));
        };
        let (user, password) = info
            .trim()
            .split_once(':')
            .context("write basic.auth.user.info as USER:PASSWORD")?;
        Ok(Some(Login::Basic(
            user.to_owned(),
            password.to_owned().into(),
        )))
    }
}
