//! `ottla login` and `ottla logout`: a person's login through the cluster's identity provider
//! (decision 0064).
//!
//! The command talks only to a console, and `browser` gets the code from that console's page. The
//! login belongs to a profile. `saved` keeps and renews it, and `known` lists the profile's consoles.

mod browser;
mod console;
mod known;
mod saved;
mod status;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::HostPort;
use ottla_security::provider::challenge_of;
use ottla_security::{nonce, principal};

use self::browser::{NoCode, Receiver};
pub use self::console::{CallError, Responsive};
pub use self::console::{Console, ConsoleUrl, Trust};
use self::console::{Grant, Listener, find_responsive};
use self::known::Known;
pub(crate) use self::saved::SavedLogin;
use ottla_client::message;

use crate::dry_run::DryRun;
use crate::output::{OutputFormat, Stdout, classify, joined, printable};
use crate::profile::{self, LOGIN, Profile, Store};
use crate::{block_on, credentials, say};

/// The settings of a profile that has another kind of login.
const OTHER_LOGINS: [&str; 3] = ["user", "token-file", "command-config"];

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The URL of one of the cluster's consoles [default: any that the profile knows]
    #[arg(value_name = "URL")]
    url: Option<ConsoleUrl>,
    /// The brokers that commands contact first [default: those that the console names]
    #[arg(short = 'b', long = "bootstrap", value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = credentials::address)]
    brokers: Vec<HostPort>,
    /// Trust the certificates in this file for the brokers, and for the console too
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// The profile that keeps the login [default: the one with this URL, or a new one that is named
    /// after it]
    #[arg(long = "profile", value_name = "PROFILE")]
    name: Option<String>,
    /// Print the address to open on another computer, and ask for the code that its browser shows
    /// [default over SSH]
    #[arg(long)]
    no_browser: bool,
    /// Print the profile's token for another tool, after renewing it if that is due
    #[arg(long, conflicts_with_all = ["url", "brokers", "tls_ca", "no_browser", "dry_run"])]
    print_token: bool,
    /// Show who is signed in, the groups that the cluster sees, and when the login ends
    #[arg(long, conflicts_with_all = ["url", "brokers", "tls_ca", "no_browser", "dry_run", "print_token"])]
    status: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, clap::Args)]
pub struct Logout {
    /// The profile to sign out of [default: the current one]
    #[arg(long = "profile", value_name = "PROFILE")]
    name: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

pub fn run(options: Options) -> Result<()> {
    let store = Store::find()?;
    if options.print_token {
        let token = SavedLogin::of(&selected(&store, options.name)?)?.token()?;
        return print_line(token.expose());
    }
    if options.status {
        let profile = selected(&store, options.name)?;
        return print_line(&status::text(
            profile.name(),
            &SavedLogin::of(&profile)?.status()?,
        ));
    }
    let (name, url) = choose_profile(&store, &options)?;
    let present = store.load_if_present(&name)?;
    if let Some(key) = present.as_ref().and_then(other_login) {
        bail!("profile {name} logs in with its {key}: name another profile with --profile");
    }
    // Another cluster's token must not go to the brokers of the old one.
    let known = present.filter(|it| known::own(it).is_none() || has_console(it, &url));
    if options.dry_run.is_on {
        let change = format!("sign in at {url}, and keep the login in profile {name}");
        return options.dry_run.would(&change, OutputFormat::Table);
    }
    let of_profile = known.as_ref().and_then(|it| it.path("tls-ca"));
    let authorities = options.tls_ca.clone().or(of_profile);
    let trust = authorities.map(Trust::File);
    let consoles = known.as_ref().and_then(Known::of_profile);
    let consoles = consoles.unwrap_or_else(|| Known::only(&url));
    block_on(async {
        let console = choose_console(options.url.as_ref(), &consoles, trust).await?;
        let grant = sign_in(&console, options.no_browser).await?;
        let settings = profile_settings(&url, &options, known.as_ref(), &grant.listeners)?;
        let profile = profile::change(&store, &name, settings)?;
        SavedLogin::of(&profile)?.begin(&console.console.url, &grant)?;
        let who = principal::user_name(&grant.principal).unwrap_or(&grant.principal);
        say(&format!("signed in as {who}"));
        if let Some(reason) = &grant.groups_unknown {
            say(&format!(
                "warning: your groups are unknown: {}",
                printable(reason)
            ));
        }
        if grant.renewal.is_none() {
            say(&format!(
                "warning: the provider has issued no refresh token, so this login ends in {} minutes; let its client have offline access",
                grant.lifetime_ms / 60_000
            ));
        }
        profile::select(&store, &name)
    })
}

pub fn log_out(options: Logout) -> Result<()> {
    let profile = selected(&Store::find()?, options.name)?;
    let login = SavedLogin::of(&profile)?;
    let name = profile.name();
    if options.dry_run.is_on {
        let change = format!("remove the login of profile {name}");
        return options.dry_run.would_succeed(&change, OutputFormat::Table);
    }
    match login.end()? {
        None => say(&format!("profile {name} was not signed in")),
        Some(Ok(())) => say(&format!("signed out of profile {name}")),
        Some(Err(error)) => say(&format!(
            "warning: the login of profile {name} is removed from this computer, but it was not revoked: {}",
            message(&error)
        )),
    }
    Ok(())
}

fn selected(store: &Store, name: Option<String>) -> Result<Profile> {
    let name = name.map_or_else(|| profile::selected(store), |name| Ok(Some(name)))?;
    store.load(&name.context("no profile is in use: sign in with `ottla login URL`")?)
}

fn print_line(text: &str) -> Result<()> {
    let mut out = Stdout::lock();
    let written = writeln!(out, "{text}").and_then(|()| out.flush());
    written.map_err(classify)
}

fn has_console(profile: &Profile, url: &ConsoleUrl) -> bool {
    Known::of_profile(profile).is_some_and(|it| it.has(url))
}

/// Whether the profile has a login whose token may go to this host: that of a console or a broker.
pub fn has_login_for_host(profile: &Profile, host: &str) -> bool {
    let Some(consoles) = Known::of_profile(profile) else {
        return false;
    };
    let brokers = profile.brokers().unwrap_or_default();
    let hosts = consoles.listed.iter().map(ConsoleUrl::host);
    let mut hosts = hosts.chain(brokers.iter().map(|it| it.host.as_str()));
    hosts.any(|it| it.eq_ignore_ascii_case(host))
}

/// The only profile that is signed in and has all of these brokers.
pub fn profile_for_brokers(brokers: &[HostPort]) -> Option<Profile> {
    let store = Store::find().ok()?;
    let profiles = store.names().ok()?.into_iter();
    let mut fitting = profiles
        .filter_map(|name| store.load(&name).ok())
        .filter(|profile| {
            let own = profile.brokers().unwrap_or_default();
            profile.login_files().renewal.exists() && brokers.iter().all(|it| own.contains(it))
        });
    fitting.next().filter(|_| fitting.next().is_none())
}

fn other_login(profile: &Profile) -> Option<&'static str> {
    OTHER_LOGINS
        .into_iter()
        .find(|key| profile.get(key).is_some())
}

/// The name of the profile that gets the login, and the console's URL.
fn choose_profile(store: &Store, options: &Options) -> Result<(String, ConsoleUrl)> {
    let Some(url) = options.url.clone() else {
        let profile = selected(store, options.name.clone())?;
        let url = known::own(&profile).context("name the console, as in `ottla login URL`")?;
        return Ok((profile.name().to_owned(), url));
    };
    if let Some(name) = &options.name {
        return Ok((name.clone(), url));
    }
    let names = profile::selected(store)?.into_iter().chain(store.names()?);
    let profiles: Vec<_> = names.filter_map(|name| store.load(&name).ok()).collect();
    let with_own = profiles
        .iter()
        .find(|it| known::own(it).as_ref() == Some(&url));
    if let Some(profile) = with_own.or_else(|| profiles.iter().find(|it| has_console(it, &url))) {
        return Ok((profile.name().to_owned(), url));
    }
    let name = url.as_name();
    ensure!(
        store.load_if_present(&name)?.is_none(),
        "profile {name} already exists: name the profile for this login with --profile"
    );
    Ok((name, url))
}

/// A console that the person has `named` comes first, because their browser may not reach the others.
/// Those stand in for it only if it is known to be of their cluster.
async fn choose_console(
    named: Option<&ConsoleUrl>,
    known: &Known,
    trust: Option<Trust>,
) -> Result<Responsive> {
    let others = known.listed.iter().filter(|it| Some(*it) != named);
    let others: Vec<_> = others.map(|it| known.console(it, trust.clone())).collect();
    if let Some(url) = named {
        let error = match known.console(url, trust).probe().await {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };
        ensure!(!others.is_empty(), error);
        ensure!(
            known.confirmed.contains(url),
            "{error}; without a URL, `ottla login` uses any console that the profile knows"
        );
        say(&format!("warning: {error}"));
    }
    Ok(find_responsive(others).await?)
}

/// Some providers refuse a person offline access, at either of their endpoints.
async fn sign_in(console: &Responsive, no_browser: bool) -> Result<Grant> {
    match attempt(console, no_browser, false).await {
        Err(error) if console.offers_online && may_be_about_offline_access(&error) => {
            say(&format!("warning: {error}"));
            say(
                "trying once more without offline access, in case that was the reason; such a login ends with your session at the provider",
            );
            attempt(console, no_browser, true).await
        }
        outcome => outcome,
    }
}

fn may_be_about_offline_access(error: &anyhow::Error) -> bool {
    error.is::<NoCode>() || matches!(error.downcast_ref(), Some(CallError::Offline(_)))
}

async fn attempt(console: &Responsive, no_browser: bool, is_online: bool) -> Result<Grant> {
    let receiver = Receiver::new(no_browser).await?;
    let verifier = nonce() + &nonce();
    let url = console
        .begin(is_online, &challenge_of(&verifier), receiver.state())
        .await?;
    let finish = async |code: &str| Ok(console.finish(is_online, code, &verifier).await?);
    receiver.receive(&url, &console.console.url, finish).await
}

/// The settings that the profile needs for its new login. `known` is the profile if it already
/// describes this cluster.
fn profile_settings(
    url: &ConsoleUrl,
    options: &Options,
    known: Option<&Profile>,
    listeners: &[Listener],
) -> Result<Vec<(&'static str, String)>> {
    let mut brokers = options.brokers.clone();
    if brokers.is_empty() {
        brokers = known.and_then(Profile::brokers).unwrap_or_default();
    }
    let has_port = |it: &&Listener| {
        it.brokers()
            .any(|own| brokers.iter().any(|it| it.port == own.port))
    };
    let listener = listeners
        .iter()
        .find(has_port)
        .or_else(|| listeners.first());
    let listener = listener.context("the console names no listener for this login")?;
    if brokers.is_empty() {
        brokers = listener.brokers().collect();
    }
    ensure!(
        !brokers.is_empty(),
        "the console names no broker: name one with --bootstrap"
    );
    let mut settings = vec![(LOGIN, url.to_string()), ("bootstrap", joined(&brokers))];
    let keeps_tls = known.is_some_and(|it| it.get("tls").is_some());
    settings.push(("tls", (listener.tls || keeps_tls).to_string()));
    if options.tls_ca.is_some() || known.is_none() {
        let path = options.tls_ca.as_ref().map(|it| it.display().to_string());
        settings.push(("tls-ca", path.unwrap_or_default()));
    }
    if !listener.tls && !brokers.iter().all(|it| ottla_config::is_loopback(&it.host)) {
        say("warning: the brokers have no TLS, so others on the network can read your token");
    }
    Ok(settings)
}
