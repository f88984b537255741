//! The flags for encryption and authentication, and the Kafka client properties that they override.
//!
//! - A flag takes precedence over its environment variable, and both take precedence over the file.
//! - No flag takes a password, because every user of the machine could read it.
//! - Each command reads its files and prompts for a password only once. Only a token's file is read
//!   again.

mod tokens;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result, anyhow, bail};
use clap::builder::FalseyValueParser;
use ottla_client::{HostPort, Security};
use ottla_config::security::Lookup;
use ottla_config::security::jaas::JvmOptions;
use ottla_config::security::sasl::{Mechanism, PasswordLogin, TokenLogin};
use ottla_config::security::tls::{Store, TlsConfig};
use ottla_config::source::{file, providers};
use ottla_config::{Secret, SecurityProtocol, Sources};
use ottla_metadata::credential::ScramHash;
use ottla_platform::collect::CollectTree as _;
use ottla_security::client::Login;
use ottla_security::files::read_secret;
use ottla_security::node_secret::NodeSecret;
use ottla_security::tls::ClientTls;
use ottla_telemetry::listing::listed;

use self::tokens::Tokens;
use crate::login::SavedLogin;
use crate::profile::{self, Profile};
use crate::say;

pub(crate) const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const HEADING: &str = "Encryption and login";
const USER: &str = "OTTLA_USER";
pub const PASSWORD: &str = "OTTLA_PASSWORD";
const TOKEN_FILE: &str = "OTTLA_TOKEN_FILE";
/// The environment variable that sets `ssl.allow.legacy.certificates` for a node.
const ALLOW_LEGACY: &str = "OTTLA_SSL_ALLOW_LEGACY_CERTIFICATES";

#[derive(clap::Args, Clone, Debug, Default)]
pub struct Credentials {
    /// Use this profile instead of the current one; an empty name means no profile
    #[arg(long, value_name = "PROFILE", env = crate::profile::VARIABLE, hide_env_values = true)]
    profile: Option<String>,
    /// A properties file of Kafka's Java client or of librdkafka, with bootstrap.servers,
    /// security.protocol, sasl.* and ssl.*
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG", hide_env_values = true, help_heading = HEADING)]
    command_config: Option<PathBuf>,
    /// Use TLS, and trust the system's certificate authorities
    #[arg(long, env = "OTTLA_TLS", value_parser = FalseyValueParser::new(), hide_env_values = true, help_heading = HEADING)]
    tls: bool,
    /// Use TLS, and trust the certificates in this file
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_CA", hide_env_values = true, help_heading = HEADING)]
    tls_ca: Option<PathBuf>,
    /// Use TLS, and present this client certificate
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_CERT", hide_env_values = true, help_heading = HEADING)]
    tls_cert: Option<PathBuf>,
    /// The private key for --tls-cert, if it is not in the same file
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_KEY", requires = "tls_cert", hide_env_values = true, help_heading = HEADING)]
    tls_key: Option<PathBuf>,
    /// Log in as this user
    #[arg(long, value_name = "NAME", env = USER, hide_env_values = true, help_heading = HEADING)]
    user: Option<String>,
    #[arg(
        long,
        value_name = "FILE",
        env = "OTTLA_PASSWORD_FILE",
        hide_env_values = true,
        help_heading = HEADING,
        help = "A file with the password of --user [default: OTTLA_PASSWORD, or a prompt]"
    )]
    password_file: Option<PathBuf>,
    /// The SASL mechanism: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER [default for
    /// passwords: the first of these that the broker offers; PLAIN only over TLS]
    #[arg(long, value_name = "NAME", env = "OTTLA_MECHANISM", value_parser = mechanism, hide_env_values = true, help_heading = HEADING)]
    mechanism: Option<Mechanism>,
    /// Log in with the token in this file (OAUTHBEARER); each new connection reads it again
    #[arg(long, value_name = "FILE", env = TOKEN_FILE, hide_env_values = true, help_heading = HEADING)]
    token_file: Option<PathBuf>,
    /// Log in as a node, using the cluster secret in this file; use this if the administrator's
    /// password is lost
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    secret_file: Option<PathBuf>,
    /// The profile whose login from `ottla login` is used, unless there is another one. `target`
    /// adds this flag.
    #[arg(long, value_name = "PROFILE", hide = true)]
    saved_login: Option<String>,
    #[arg(skip)]
    is_loopback: bool,
    /// The process exits without waiting for its threads.
    #[arg(skip)]
    pub is_hurried: bool,
    #[arg(skip)]
    resolved: OnceLock<Arc<Security>>,
}

pub(crate) fn mechanism(name: &str) -> Result<Mechanism, &'static str> {
    Mechanism::parse(name).ok_or("expected SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER")
}

/// Parses an address. Like Kafka's clients, it ignores a listener name in front of the address.
pub(crate) fn address(text: &str) -> Result<HostPort, String> {
    text.rsplit("://").next().unwrap_or(text).parse()
}

/// Reads a list of brokers.
pub fn addresses(list: &str) -> Result<Vec<HostPort>, String> {
    let items = list.split(',').filter(|item| !item.trim().is_empty());
    let address = |item: &str| {
        let address = address(item)?;
        let is_host = |c: char| c.is_alphanumeric() || ".-_:%".contains(c);
        if address.host.chars().all(is_host) {
            Ok(address)
        } else {
            Err("expected HOST:PORT".to_owned())
        }
    };
    items.map(address).collect()
}

/// The brokers that a properties file names; there may be none.
pub fn bootstrap_servers(path: &Path) -> Result<Vec<HostPort>> {
    let properties = properties(path, |_| true)?;
    let list = properties.get(BOOTSTRAP_SERVERS).map_or("", String::as_str);
    addresses(list).map_err(|expected| {
        anyhow!(
            "{}: {BOOTSTRAP_SERVERS} is {list}: {expected}, with commas between the addresses",
            path.display()
        )
    })
}

/// The wanted settings of a properties file, with their placeholders resolved.
pub(crate) fn properties(
    path: &Path,
    is_wanted: fn(&str) -> bool,
) -> Result<BTreeMap<String, String>> {
    properties_leaving(path, is_wanted, &mut |_| false)
}

/// Like `properties`, but keeps a placeholder if the file does not list its provider and `stays`
/// accepts it.
pub fn properties_leaving(
    path: &Path,
    is_wanted: fn(&str) -> bool,
    stays: &mut dyn FnMut(&str) -> bool,
) -> Result<BTreeMap<String, String>> {
    /// The file may be a pipe, which can be read only once.
    static FIRST: OnceLock<(PathBuf, Vec<(String, String)>)> = OnceLock::new();
    let pairs = match FIRST.get() {
        Some((read, pairs)) if read == path => pairs.clone(),
        _ => file::read_client(path).inspect(|pairs| warn_of_quotes(path, pairs))?,
    };
    FIRST.get_or_init(|| (path.to_owned(), pairs.clone()));
    let wanted = pairs.into_iter().filter(|(key, _)| is_wanted(key));
    let env = Sources::with_process_env(Vec::new(), None).env;
    providers::resolve_for_client(&wanted.collect_tree(), &env, stays)
        .map_err(|error| anyhow!("{}: {error}", path.display()))
}

/// Warns about quoted values, but keeps the quotes. Kafka's clients keep them too, and a password
/// may really contain them.
fn warn_of_quotes(path: &Path, pairs: &[(String, String)]) {
    const QUOTES: [char; 6] = ['"', '\'', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}'];
    let quoted = pairs
        .iter()
        .filter(|(_, value)| value.starts_with(QUOTES) && value.trim_end().ends_with(QUOTES));
    let keys: Vec<_> = quoted.map(|(key, _)| key).collect();
    if !keys.is_empty() {
        say(&format!(
            "warning: {}: quotes are part of a value in a properties file; remove them from {}",
            path.display(),
            listed(keys)
        ));
    }
}

pub fn protocol(settings: &Lookup<'_>) -> Result<SecurityProtocol, String> {
    let Some(name) = settings.text("security.protocol") else {
        return Ok(SecurityProtocol::Plaintext);
    };
    SecurityProtocol::parse(&name).ok_or_else(|| {
        format!(
            "security.protocol is {name}, not one of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL"
        )
    })
}

/// The mechanisms with which a password may be used, the preferred one first.
pub fn password_mechanisms(chosen: Option<Mechanism>, has_tls: bool) -> Vec<Mechanism> {
    let mut mechanisms = vec![
        Mechanism::Scram(ScramHash::Sha512),
        Mechanism::Scram(ScramHash::Sha256),
    ];
    // Offer PLAIN only over TLS, because it sends the password itself.
    mechanisms.extend(has_tls.then_some(Mechanism::Plain));
    chosen.map_or(mechanisms, |chosen| vec![chosen])
}

impl Credentials {
    pub fn security(&self) -> Result<Arc<Security>> {
        if let Some(security) = self.resolved.get() {
            return Ok(Arc::clone(security));
        }
        let security = Arc::new(self.resolve()?);
        Ok(Arc::clone(self.resolved.get_or_init(|| security)))
    }

    /// Those of a properties file alone.
    pub fn of_file(path: &Path) -> Self {
        Self {
            command_config: Some(path.to_owned()),
            ..Self::default()
        }
    }

    /// Uses the profile's login and its TLS settings, unless these credentials have their own.
    #[must_use]
    pub fn with_login_of(self, profile: &Profile) -> Self {
        if self.command_config.is_some() || self.secret_file.is_some() || self.names_login(None) {
            return self;
        }
        Self {
            saved_login: Some(profile.name().to_owned()),
            tls: self.tls || profile.get("tls") == Some("true"),
            tls_ca: self.tls_ca.or_else(|| profile.path("tls-ca")),
            ..self
        }
    }

    /// The profile that is named, or else the current one.
    pub fn profile(&self) -> Option<Profile> {
        let store = profile::Store::find().ok()?;
        let name = self.profile.clone().or_else(|| store.current().ok()?)?;
        store.load(&name).ok()
    }

    /// Enables TLS, whether or not the flags ask for it.
    #[must_use]
    pub fn with_tls(self) -> Self {
        Self { tls: true, ..self }
    }

    /// Adapts the credentials to loopback addresses, which certificates rarely name. With a trust
    /// store, any certificate that it vouches for is accepted.
    #[must_use]
    pub fn for_loopback(self) -> Self {
        Self {
            is_loopback: true,
            ..self
        }
    }

    /// The settings of `--command-config`, apart from the brokers.
    pub(crate) fn properties(&self) -> Result<BTreeMap<String, String>> {
        match &self.command_config {
            Some(path) => properties(path, |key| key != BOOTSTRAP_SERVERS),
            None => Ok(BTreeMap::new()),
        }
    }

    fn resolve(&self) -> Result<Security> {
        let properties = self.properties()?;
        let given = |key: &str| properties.get(key).cloned();
        let settings = Lookup::new(&given);
        let protocol = protocol(&settings).map_err(|error| self.in_file(&error))?;
        let has_tls =
            protocol.has_tls() || self.tls || self.tls_ca.is_some() || self.tls_cert.is_some();
        let tls = has_tls.then(|| self.encryption(&settings)).transpose()?;
        if let Some(path) = &self.secret_file {
            let login = Login::Node(Arc::new(NodeSecret::read(path)?));
            return Ok(Security::new(tls, vec![login]));
        }
        let sasl = protocol.has_sasl().then_some(&settings);
        if let Some(profile) = self
            .saved_login
            .as_ref()
            .filter(|_| !self.names_login(sasl))
        {
            let login = SavedLogin::of(&profile::Store::find()?.load(profile)?)?;
            return Ok(Tokens::of_login(login, self.is_hurried).security(tls));
        }
        let chosen = self.chosen_mechanism(sasl)?;
        if chosen == Some(Mechanism::OAuthBearer) {
            return Ok(self.tokens(sasl)?.security(tls));
        }
        let logins = self.password_logins(sasl, chosen, has_tls)?;
        let has_password = ["sasl.jaas.config", "sasl.password"]
            .into_iter()
            .any(|key| settings.text(key).is_some());
        if has_password && logins.is_empty() {
            let unused = "its password is not used, because security.protocol is neither SASL_SSL nor SASL_PLAINTEXT";
            say(&format!("warning: {}", self.in_file(&unused)));
        }
        Ok(Security::new(tls, logins))
    }

    fn encryption(&self, settings: &Lookup<'_>) -> Result<Arc<ClientTls>> {
        let mut config = TlsConfig::resolve(settings).map_err(|error| self.in_file(&error))?;
        config.allows_legacy |=
            std::env::var(ALLOW_LEGACY).is_ok_and(|value| value.eq_ignore_ascii_case("true"));
        if let Some(authorities) = &self.tls_ca {
            config.trust = Some(Store::File(authorities.clone()));
        }
        config.verifies_host &= !(self.is_loopback && config.trust.is_some());
        if self.tls_cert.is_some() {
            let files = self.tls_cert.iter().chain(&self.tls_key);
            config.identity = files.cloned().map(Store::File).collect();
        }
        ClientTls::client(&config).map_err(|error| match self.tls_cert {
            Some(_) => anyhow!(error.to_string().replace("ssl.key.location", "--tls-key")),
            None => error.into(),
        })
    }

    /// The logins to choose from. `sasl` are the file's settings if its protocol has a login.
    fn password_logins(
        &self,
        sasl: Option<&Lookup<'_>>,
        chosen: Option<Mechanism>,
        has_tls: bool,
    ) -> Result<Vec<Login>> {
        let Some((user, password)) = self.user_and_password(sasl, chosen)? else {
            return Ok(Vec::new());
        };
        let mechanisms = password_mechanisms(chosen, has_tls);
        let login = |mechanism| {
            Login::Password(PasswordLogin {
                mechanism,
                user: user.clone(),
                password: password.clone(),
            })
        };
        Ok(mechanisms.into_iter().map(login).collect())
    }

    fn names_login(&self, sasl: Option<&Lookup<'_>>) -> bool {
        sasl.is_some()
            || self.user().is_some()
            || self.password_file.is_some()
            || self.token_file.is_some()
            || self
                .mechanism
                .is_some_and(|it| it != Mechanism::OAuthBearer)
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref().filter(|user| !user.is_empty())
    }

    /// Returns `None` to let the listener determine which password mechanism is used.
    fn chosen_mechanism(&self, sasl: Option<&Lookup<'_>>) -> Result<Option<Mechanism>> {
        if self.mechanism.is_some() {
            return Ok(self.mechanism);
        }
        if let Some(token_file) = &self.token_file {
            let is_token = match self.user() {
                None => true,
                Some(user) => match (is_in(USER, user), is_in(TOKEN_FILE, token_file)) {
                    (true, false) => true,
                    (false, true) => false,
                    _ => bail!(
                        "both a user and a token are given: leave one out, or choose with --mechanism"
                    ),
                },
            };
            if is_token {
                return Ok(Some(Mechanism::OAuthBearer));
            }
        }
        let Some(name) = sasl.and_then(|settings| settings.text("sasl.mechanism")) else {
            return Ok(None);
        };
        match mechanism(&name) {
            Ok(Mechanism::OAuthBearer) | Err(_) if self.user().is_some() => Ok(None),
            Ok(named) => Ok(Some(named)),
            Err(expected) => Err(self.in_file(&format!("sasl.mechanism is {name}: {expected}"))),
        }
    }

    fn tokens(&self, sasl: Option<&Lookup<'_>>) -> Result<Tokens> {
        if let Some(path) = &self.token_file {
            return Tokens::of_file(path);
        }
        let Some(settings) = sasl.filter(|settings| TokenLogin::is_given(settings)) else {
            bail!(
                "OAUTHBEARER needs a token: name its file with --token-file, or set sasl.oauthbearer.token.endpoint.url in the \
                 file of --command-config"
            );
        };
        Tokens::of_properties(TokenLogin::resolve(settings).map_err(|error| self.in_file(&error))?)
    }

    fn user_and_password(
        &self,
        sasl: Option<&Lookup<'_>>,
        chosen: Option<Mechanism>,
    ) -> Result<Option<(String, Secret)>> {
        let mechanism = chosen.unwrap_or(Mechanism::Scram(ScramHash::Sha512));
        let saved = sasl.map(|settings| PasswordLogin::resolve(settings, mechanism));
        let saved = saved.transpose().map_err(|error| self.in_file(&error))?;
        let saved = match saved {
            Some(None) if self.user().is_none() => {
                let jvm = JvmOptions::parse(&std::env::var("KAFKA_OPTS").unwrap_or_default());
                PasswordLogin::from_jaas_file(&jvm, mechanism)?
            }
            saved => saved.flatten(),
        };
        let user = self.user().map(str::to_owned);
        let Some(user) = user.or_else(|| Some(saved.as_ref()?.user.clone())) else {
            if sasl.is_some() {
                return Err(self.in_file(
                    &"the file lacks a username or a password: set them in sasl.jaas.config, or as \
                      sasl.username and sasl.password, or give --user",
                ));
            }
            if self.password_file.is_some() || chosen.is_some() {
                bail!("--password-file and --mechanism need --user");
            }
            return Ok(None);
        };
        let password = if let Some(path) = &self.password_file {
            read_secret(path)?
        } else if let Some(text) = std::env::var(PASSWORD).ok().filter(|text| !text.is_empty()) {
            text.into()
        } else if let Some(saved) = saved.filter(|saved| saved.user == user) {
            saved.password
        } else if std::io::stderr().is_terminal() {
            prompt(&format!("Password of {user}: "))?
        } else {
            bail!(
                "{user} needs a password and there is no terminal to ask on: give --password-file, or set {PASSWORD}"
            );
        };
        Ok(Some((user, password)))
    }

    fn in_file(&self, problem: &dyn std::fmt::Display) -> anyhow::Error {
        match &self.command_config {
            Some(path) => anyhow!("{}: {problem}", path.display()),
            None => anyhow!("{problem}"),
        }
    }
}

/// Whether a flag's value is that of its environment variable.
fn is_in(variable: &str, value: impl AsRef<OsStr>) -> bool {
    std::env::var_os(variable).is_some_and(|found| found == value.as_ref())
}

/// Prompts on the terminal without echoing the answer. The standard input stays free for records.
pub fn prompt(question: &str) -> Result<Secret> {
    let answer = rpassword::prompt_password(crate::output::printable(question))
        .context("cannot prompt for the password")?;
    Ok(answer.into())
}
