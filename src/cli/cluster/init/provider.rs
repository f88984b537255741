//! The identity provider of a cluster: its flags, the client's secret, and the steps that give
//! people their first rights.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use ottla_config::Secret;
use ottla_config::keys::key::list_items;
use ottla_platform::shell::shell_word;
use ottla_security::files::read_secret;

use super::directory::Directory;
use super::keys::SECRETS;
use super::layout::Layout;

const HEADING: &str = "The company's login (OpenID Connect)";
pub(super) const SECRET_FILE: &str = "oidc.secret";
pub(super) const SECRET_KEY: &str = "oidc.client.secret";
const ISSUER_KEY: &str = "oidc.issuer";
const CLIENT_KEY: &str = "oidc.client.id";
const CONSOLE_KEY: &str = "oidc.console.url";
pub(super) const MECHANISMS_KEY: &str = "sasl.enabled.mechanisms";
pub(super) const MECHANISMS: &str = "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER";
const SECRET_BYTES_MIN: usize = 16;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_field_names, reason = "they are the names of the flags")]
pub(super) struct Flags {
    /// The URL of the provider through which people sign in (oidc.issuer)
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    oidc_issuer: Option<String>,
    /// The id of this cluster's client at the provider
    #[arg(long, value_name = "ID", help_heading = HEADING)]
    oidc_client_id: Option<String>,
    /// A file with the secret of that client, which is copied to the other secrets
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    oidc_secret_file: Option<PathBuf>,
    /// The URLs of the consoles at which people sign in [default: those of all nodes]
    #[arg(long, value_name = "URL,...", help_heading = HEADING)]
    oidc_console_url: Option<String>,
    /// Who may sign in: pairs such as groups=kafka, or * for everybody whom the provider knows
    #[arg(long, value_name = "CLAIM=VALUE,...", help_heading = HEADING)]
    oidc_allow: Option<String>,
}

impl Flags {
    /// Adds the flags to the settings of all nodes. `consoles` has the URL of each node's.
    pub(super) fn add_to(&self, settings: &mut BTreeMap<String, String>, consoles: &[String]) {
        for (key, value) in [
            (ISSUER_KEY, &self.oidc_issuer),
            (CLIENT_KEY, &self.oidc_client_id),
            (CONSOLE_KEY, &self.oidc_console_url),
            ("oidc.allow", &self.oidc_allow),
        ] {
            settings.extend(value.clone().map(|value| (key.to_owned(), value)));
        }
        if settings.contains_key(ISSUER_KEY) {
            settings
                .entry(CONSOLE_KEY.to_owned())
                .or_insert_with(|| consoles.join(","));
        }
    }

    /// The client's secret, if the nodes get it as a file.
    pub(super) fn secret(
        &self,
        directory: &mut Directory,
        layout: &Layout,
    ) -> Result<Option<Secret>> {
        if !needs_secret_file(&layout.settings) {
            ensure!(
                self.oidc_secret_file.is_none(),
                "--oidc-secret-file needs --oidc-issuer, and cannot be combined with the setting {SECRET_KEY}"
            );
            return Ok(None);
        }
        let name = format!("{SECRETS}/{SECRET_FILE}");
        let own = directory.path(&name);
        ensure!(
            self.oidc_secret_file.is_some() || directory.has_original(&name)?,
            "the provider's client needs its secret: add --oidc-secret-file"
        );
        let path = self.oidc_secret_file.as_ref().unwrap_or(&own);
        let secret = read_secret(path)?.expose().trim().to_owned();
        ensure!(
            secret.len() >= SECRET_BYTES_MIN && !secret.contains(char::is_control),
            "{} must have one line of at least {SECRET_BYTES_MIN} bytes: copy the client's secret from the provider",
            path.display()
        );
        if !read_secret(&own).is_ok_and(|it| it.expose().trim() == secret) {
            directory.add_original(&name, format!("{secret}\n"));
        }
        Ok(Some(secret.into()))
    }
}

pub(super) fn is_configured(settings: &BTreeMap<String, String>) -> bool {
    settings.contains_key(ISSUER_KEY)
}

/// The provider has turned tokens on. If it is removed, the tokens of another issuer must go on
/// working.
pub(super) fn keep_tokens_of_applications(
    before: &BTreeMap<String, String>,
    after: &mut BTreeMap<String, String>,
) {
    let has_issuer = after
        .keys()
        .any(|it| it.ends_with("sasl.oauthbearer.jwks.endpoint.url"));
    if is_configured(before) && !is_configured(after) && has_issuer {
        let mechanisms = after.entry(MECHANISMS_KEY.to_owned());
        mechanisms.or_insert_with(|| MECHANISMS.to_owned());
    }
}

pub(super) fn needs_secret_file(settings: &BTreeMap<String, String>) -> bool {
    is_configured(settings) && !settings.contains_key(SECRET_KEY)
}

/// What the operator does after a run that has added the provider, or has changed its registration.
/// `authority` is the path of the clients' trust store, as a word of the shell.
pub(super) fn steps(before: &Layout, layout: &Layout, authority: &str) -> Vec<String> {
    let registration = |layout: &'_ Layout| {
        let [client, console] =
            [CLIENT_KEY, CONSOLE_KEY].map(|key| layout.settings.get(key).cloned());
        client.zip(console)
    };
    let Some((client, console)) =
        registration(layout).filter(|it| Some(it) != registration(before).as_ref())
    else {
        return Vec::new();
    };
    let consoles = list_items(&console);
    let these = if consoles.len() == 1 {
        "this redirect URI"
    } else {
        "these redirect URIs"
    };
    let mut steps = vec![format!(
        "At the identity provider, register {these} for the client {client}:\n\t{}",
        consoles.join("\n\t")
    )];
    if !is_configured(&before.settings) {
        // Keycloak's full paths begin with a slash.
        let allowed = layout.settings.get("oidc.allow");
        let has_paths = allowed.is_some_and(|it| it.replace('"', "").contains("=/"));
        let group = if has_paths {
            "/kafka-admins"
        } else {
            "kafka-admins"
        };
        steps.push(format!(
            "As the user admin, turn groups on and give one group all rights. Spell it as the provider's tokens do:\n\
             \tottla broker config set acl.groups.claim=groups\n\
             \tottla acl add --allow Group:{group} --operation all --cluster --topic '*' --group '*' --transactional-id '*'\n\
             Its members can then open the console, or run:\n\
             \tottla login {} --tls-ca {authority}", shell_word(consoles.first().unwrap_or(&""))
        ));
    }
    steps
}
