//! Decides which cluster a command addresses. A profile, and `bootstrap.servers` of
//! `--command-config`, fill in the flags that were not given.
//!
//! - This happens once, before the command runs, so a command sees only its flags. A command inside
//!   a node skips this step.
//! - The current profile is ignored if anything else names a cluster, so its login is never sent to
//!   another cluster by accident. The profile of `OTTLA_PROFILE` is ignored if `--bootstrap` or
//!   `OTTLA_BOOTSTRAP` is given.
//! - A flag overrides a variable. That includes `--profile`, with which the connection variables
//!   are ignored.
//! - The token of `ottla login` goes only to the brokers of its profile.
//! - If nothing names a cluster, a command in a node's container addresses that node.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use ottla_cli_base::credentials::{self, PASSWORD};
use ottla_cli_base::output::joined;
use ottla_cli_base::profile::{FLAGS, LOGIN, Profile, Store};
use ottla_client::HostPort;

use crate::line::{Line, has_argument};

pub(crate) struct Target {
    /// The command line with the added flags.
    pub(crate) matches: ArgMatches,
    /// Says that the command does not use the brokers that its properties file names.
    pub(crate) warning: Option<String>,
    /// Says which profile is in use, or why the current one is not.
    pub(crate) notice: Option<String>,
}

/// The flags and variables of one command.
struct Given<'a> {
    command: &'a Command,
    matches: &'a ArgMatches,
}

impl Given<'_> {
    fn source(&self, id: &str) -> Option<ValueSource> {
        let is_set = has_argument(self.command, id)
            && self.matches.get_raw(id)?.any(|value| !value.is_empty());
        is_set.then(|| self.matches.value_source(id))?
    }

    fn uses_variables(&self) -> bool {
        self.source("profile") != Some(ValueSource::CommandLine)
    }

    /// Whether the flag with this long name is set, either on the command line or by a variable
    /// that is not ignored.
    fn has(&self, flag: &str) -> bool {
        match self.source(&flag.replace('-', "_")) {
            Some(ValueSource::CommandLine) => true,
            Some(ValueSource::EnvVariable) => self.uses_variables(),
            _ => false,
        }
    }

    fn properties_file(&self) -> Option<PathBuf> {
        let path = self.matches.get_one::<PathBuf>("command_config");
        path.filter(|_| self.has("command-config")).cloned()
    }

    /// The brokers, and the flag or variable that names them.
    fn brokers(&self) -> Option<(Vec<HostPort>, String)> {
        if !self.has("bootstrap") {
            return None;
        }
        let origin = match self.source("bootstrap") {
            Some(ValueSource::CommandLine) => "--bootstrap",
            _ => "OTTLA_BOOTSTRAP",
        };
        let brokers = self.matches.get_many::<HostPort>("bootstrap")?;
        Some((brokers.cloned().collect(), origin.to_owned()))
    }

    /// Whether the given flags and variables override a profile's value for this flag. A login, and
    /// a certificate with its key, are replaced as a whole.
    fn replaces(&self, flag: &str, profile: &Profile) -> bool {
        let user = self.matches.get_one::<String>("user").map(String::as_str);
        let has_login = (self.has("user") && user != profile.get("user"))
            || self.has("token-file")
            || self.has("secret-file");
        let has_password = self.uses_variables()
            && std::env::var_os(PASSWORD).is_some_and(|password| !password.is_empty());
        self.has(flag)
            || (self.has("command-config") && flag != "decode")
            || match flag {
                "user" | "mechanism" | "token-file" => has_login,
                "password-file" => has_login || has_password,
                "tls-key" => self.has("tls-cert"),
                "registry-user" | "registry-password-file" => {
                    self.has("registry")
                        || self.has("registry-user")
                        || self.has("registry-token-file")
                }
                "registry-token-file" => self.has("registry") || self.has("registry-user"),
                "registry-ca" => self.has("registry"),
                _ => false,
            }
    }
}

/// Completes the `matches` of `line`.
pub(crate) fn choose(root: &Command, line: &Line, matches: ArgMatches) -> Result<Target> {
    let found = line.command(root, &matches);
    let Some((command, own)) = found.filter(|(command, _)| has_argument(command, "profile")) else {
        return Ok(Target {
            matches,
            warning: None,
            notice: None,
        });
    };
    let given = Given {
        command,
        matches: own,
    };
    let (profile, mut notice) = profile_in_use(&given)?;
    let mut flags = Vec::new();
    let mut warning = None;
    if let Some(profile) = &profile {
        flags = profile.flags(|flag| {
            flag != "bootstrap"
                && has_argument(command, &flag.replace('-', "_"))
                && !given.replaces(flag, profile)
        })?;
    }
    if has_argument(command, "bootstrap") {
        let brokers;
        (brokers, warning) = choose_brokers(&given, profile.as_ref())?;
        if let Some(profile) = &profile {
            let name = profile.name();
            let has_login = profile.get(LOGIN).is_some();
            let own = profile.brokers().unwrap_or_default();
            let mut caveat = "";
            if has_login && brokers.iter().all(|it| own.contains(it)) {
                flags.push(OsString::from(format!("--saved-login={name}")));
            } else if has_login {
                caveat = "; its login goes only to its own brokers";
            }
            let brokers = joined(&brokers);
            notice = Some(match given.brokers() {
                Some((_, origin)) => {
                    format!("using profile {name}, with {brokers} from {origin}{caveat}")
                }
                None => format!("using profile {name} ({brokers}){caveat}"),
            });
        }
        if brokers.is_empty() {
            let own = ottla_cli_base::container::own_broker();
            flags.extend(own.map(|address| OsString::from(format!("--bootstrap={address}"))));
        } else if !given.has("bootstrap") {
            flags.push(OsString::from(format!("--bootstrap={}", joined(&brokers))));
        }
    }
    let matches = if flags.is_empty() && given.uses_variables() {
        matches
    } else {
        let mut root = root.clone();
        if !given.uses_variables() {
            root = without_variables(root, line.path());
        }
        root.try_get_matches_from(line.words(flags))?
    };
    Ok(Target {
        matches,
        warning,
        notice,
    })
}

/// The profile to use, or a notice that says why the current profile is ignored.
fn profile_in_use(given: &Given<'_>) -> Result<(Option<Profile>, Option<String>)> {
    match given.matches.get_one::<String>("profile") {
        Some(name) if name.is_empty() => return Ok((None, None)),
        Some(name) => {
            let Some((brokers, origin)) = given.brokers().filter(|_| given.uses_variables()) else {
                return Ok((Some(Store::find()?.load(name)?), None));
            };
            let brokers = joined(&brokers);
            let notice =
                format!("using {brokers} from {origin}, not the profile {name} of OTTLA_PROFILE");
            return Ok((None, Some(notice)));
        }
        None => {}
    }
    // An account without a home directory has no profiles.
    let store = Store::find().ok();
    let Some(store) = store.filter(|_| has_argument(given.command, "bootstrap")) else {
        return Ok((None, None));
    };
    let (brokers, _) = choose_brokers(given, None)?;
    if brokers.is_empty() {
        let current = store.current()?.map(|name| store.load(&name));
        return Ok((current.transpose()?, None));
    }
    let origin = given.brokers().map(|(_, origin)| origin);
    let notice = store.current().ok().flatten().map(|name| {
        format!(
            "using {} from {}, not the current profile {name}",
            joined(&brokers),
            origin.as_deref().unwrap_or("--command-config")
        )
    });
    Ok((None, notice))
}

/// The brokers to contact, or none for the default, and a warning if the properties file names
/// others.
fn choose_brokers(
    given: &Given<'_>,
    profile: Option<&Profile>,
) -> Result<(Vec<HostPort>, Option<String>)> {
    let of_profile = || {
        let profile = profile?;
        Some((profile.brokers()?, format!("profile {}", profile.name())))
    };
    let file = given.properties_file();
    let file = file.or_else(|| profile?.path("command-config"));
    let Some((brokers, origin)) = given.brokers().or_else(of_profile) else {
        let listed = file.as_deref().map(credentials::bootstrap_servers);
        let listed = listed.transpose()?.unwrap_or_default();
        if let Some(profile) = profile.filter(|_| listed.is_empty()) {
            bail!(
                "profile {0} names no brokers: add them with `ottla profile set --profile {0} bootstrap=HOST:PORT`",
                profile.name()
            );
        }
        return Ok((listed, None));
    };
    // Ignore errors in the file's broker list, because that list is not used here.
    let warning = file.and_then(|file| {
        let listed = credentials::bootstrap_servers(&file).ok()?;
        let differs = !listed.is_empty() && brokers.iter().any(|one| !listed.contains(one));
        differs.then(|| {
            format!(
                "warning: using {} from {origin}, not bootstrap.servers={} from {}",
                joined(&brokers),
                joined(&listed),
                file.display()
            )
        })
    });
    Ok((brokers, warning))
}

/// Makes the command at `path` ignore the variables of the flags that a profile can hold.
fn without_variables(command: Command, path: &[String]) -> Command {
    match path.split_first() {
        Some((name, rest)) => command.mut_subcommand(name, |inner| without_variables(inner, rest)),
        None => command.mut_args(|flag| {
            if flag.get_long().is_some_and(|long| FLAGS.contains(&long)) {
                flag.env(None)
            } else {
                flag
            }
        }),
    }
}
