//! `ottla profile`: named sets of connection flags. `target` decides whether a command uses one.

mod flags;
mod show;
mod store;
mod text;

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use ottla_config::Secret;
use ottla_security::files::read_secret;

use self::flags::Flags;
pub use self::show::Format;
use crate::credentials::{DEFAULT_BOOTSTRAP, prompt};
use crate::dry_run::DryRun;
use crate::output::{OutputFormat, Stdout, classify};
use crate::say;

pub use self::store::{LoginFiles, Profile, Store, expand_home};
pub use self::text::{FLAGS, LOGIN};

/// The variable that selects a profile in place of the current one.
pub(crate) const VARIABLE: &str = "OTTLA_PROFILE";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Save connection flags under a name, and make that profile the current one
    Create(Create),
    /// Make a profile the current one
    Use {
        /// The profile to use from now on
        #[arg(value_name = "PROFILE")]
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// List the profiles
    #[command(visible_alias = "ls")]
    List(Format),
    /// Print the name of the current profile
    Current,
    /// Print the settings of a profile
    #[command(alias = "describe", alias = "show")]
    Print {
        /// The profile to print [default: the current one]
        #[arg(value_name = "PROFILE")]
        name: Option<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Change settings of a profile
    Set(Set),
    /// Open a profile in your editor
    Edit {
        /// The profile to edit [default: the current one]
        #[arg(value_name = "PROFILE")]
        name: Option<String>,
    },
    /// Stop using the current profile, without deleting it
    Clear(DryRun),
    /// Delete a profile, with its saved password or login
    Delete {
        /// The profile to delete
        #[arg(value_name = "PROFILE")]
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
pub struct Create {
    /// The name of the new profile
    name: String,
    /// A note for `ottla profile list`
    #[arg(short, long, value_name = "TEXT")]
    description: Option<String>,
    /// A setting by its key, which is the name of its flag (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Ask for the password of --user, or read it from standard input, and save it in a file that
    /// only you can read
    #[arg(long, conflicts_with = "password_file")]
    save_password: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, clap::Args)]
pub struct Set {
    /// The new settings; a key is the name of a flag, and an empty value removes the setting
    #[arg(value_name = "KEY=VALUE", required_unless_present = "save_password")]
    settings: Vec<String>,
    /// The profile to change [default: the current one]
    #[arg(long = "profile", value_name = "PROFILE")]
    name: Option<String>,
    /// Ask for the user's password, or read it from standard input, and save it in a file that only
    /// you can read
    #[arg(long)]
    save_password: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub fn run(command: Command) -> Result<()> {
    let store = Store::find()?;
    match command {
        Command::Create(options) => create(&store, options),
        Command::Use { name, dry_run } if dry_run.is_on => {
            store.load(&name)?;
            dry_run.would_succeed(
                &format!("make {name} the current profile"),
                OutputFormat::Table,
            )
        }
        Command::Use { name, .. } => select(&store, &name),
        Command::List(format) => show::list(&store, &format),
        Command::Current => {
            let name = or_selected(&store, None)?;
            let mut out = Stdout::lock();
            writeln!(out, "{name}")
                .and_then(|()| out.flush())
                .map_err(classify)
        }
        Command::Print { name, format } => show::one(&store, or_selected(&store, name)?, &format),
        Command::Set(options) => {
            let name = or_selected(&store, options.name)?;
            let text = changed(store.text(&name)?, pairs(&options.settings)?)?;
            if options.dry_run.is_on {
                text::parse(&text)?;
                return options
                    .dry_run
                    .would_succeed(&format!("change profile {name}"), OutputFormat::Table);
            }
            save(&store, &name, text, options.save_password)?;
            say(&format!("changed profile {name}"));
            Ok(())
        }
        Command::Edit { name } => edit(&store, &or_selected(&store, name)?),
        Command::Clear(dry_run) if dry_run.is_on => {
            dry_run.would_succeed("leave no profile selected", OutputFormat::Table)
        }
        Command::Clear(_) => clear(&store),
        Command::Delete { name, dry_run } if dry_run.is_on => {
            store.existing(&name)?;
            dry_run.would_succeed(&format!("delete profile {name}"), OutputFormat::Table)
        }
        Command::Delete { name, .. } => {
            store.delete(&name)?;
            say(&format!("deleted profile {name}"));
            if store.current()? == Some(name) {
                clear(&store)?;
            }
            Ok(())
        }
    }
}

/// The profile that the variable names, or else the current one.
pub(crate) fn selected(store: &Store) -> Result<Option<String>> {
    match std::env::var(VARIABLE) {
        Ok(name) => Ok(Some(name).filter(|name| !name.is_empty())),
        Err(_) => store.current(),
    }
}

fn or_selected(store: &Store, name: Option<String>) -> Result<String> {
    let name = match name {
        None => selected(store)?,
        name => name,
    };
    let name = name.context("no profile is in use: select one with `ottla profile use NAME`")?;
    store.existing(&name)?;
    Ok(name)
}

fn create(store: &Store, options: Create) -> Result<()> {
    let name = &options.name;
    if store.file(name)?.exists() {
        bail!("profile {name} already exists: change it with `ottla profile set --profile {name}`");
    }
    let mut settings = options.flags.0;
    settings.extend(options.description.map(|note| (text::DESCRIPTION, note)));
    settings.extend(pairs(&options.set)?);
    let names_brokers = |(key, _): &(&str, _)| ["bootstrap", "command-config"].contains(key);
    if !settings.iter().any(names_brokers) {
        let address =
            crate::container::own_broker().unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        settings.insert(0, ("bootstrap", address));
    }
    let text = changed(String::new(), settings)?;
    if options.dry_run.is_on {
        text::parse(&text)?;
        let change = format!("create profile {name}, and make it the current one");
        return options.dry_run.would_succeed(&change, OutputFormat::Table);
    }
    save(store, name, text, options.save_password)?;
    say(&format!("created {}", store.file(name)?.display()));
    select(store, name)
}

/// Parses `KEY=VALUE` arguments. This is not left to clap, because its errors would echo a password
/// that was given by mistake.
fn pairs(arguments: &[String]) -> Result<Vec<(&'static str, String)>> {
    let mut pairs = Vec::new();
    for argument in arguments {
        let (key, value) = argument
            .split_once('=')
            .context("write each setting as KEY=VALUE")?;
        pairs.push((text::key(key)?, value.to_owned()));
    }
    Ok(pairs)
}

/// Applies the settings to a profile's text. Paths are made absolute, so that the profile works in
/// every directory.
fn changed(mut text: String, settings: Vec<(&str, String)>) -> Result<String> {
    for (key, mut value) in settings {
        if text::is_path(key) && !value.is_empty() {
            let path = std::path::absolute(expand_home(Path::new(&value)))?;
            if !path.exists() {
                say(&format!("warning: {key} {} does not exist", path.display()));
            }
            value = path.display().to_string();
        }
        text = text::with(&text, key, &text::checked(key, &value)?)?;
    }
    Ok(text)
}

/// Applies the settings to a profile, which is created if it is missing.
pub(crate) fn change(store: &Store, name: &str, settings: Vec<(&str, String)>) -> Result<Profile> {
    let exists = store.file(name)?.exists();
    let text = if exists {
        store.text(name)?
    } else {
        String::new()
    };
    save(store, name, changed(text, settings)?, false)?;
    store.load(name)
}

fn save(store: &Store, name: &str, mut text: String, with_password: bool) -> Result<()> {
    let settings = text::parse(&text).with_context(|| format!("profile {name} was not saved"))?;
    let mut password = None;
    if with_password {
        let user = settings.get("user");
        password = Some(read_password(
            user.context("--save-password needs a user in the profile")?,
        )?);
        text = text::with(&text, "password-file", &store::saved_password(name))?;
    }
    store.save(name, &text, password.as_ref())
}

fn read_password(user: &str) -> Result<Secret> {
    if !std::io::stdin().is_terminal() {
        return read_secret(Path::new("/dev/stdin")).context("cannot read the password");
    }
    let password = prompt(&format!("Password of {user}: "))?;
    if password.expose().is_empty() {
        bail!("the password is empty; nothing was saved");
    }
    Ok(password)
}

pub(crate) fn select(store: &Store, name: &str) -> Result<()> {
    let profile = store.load(name)?;
    store.select(Some(name))?;
    let brokers = profile.get("bootstrap").map(|list| format!(" ({list})"));
    say(&format!(
        "the current profile is {name}{}",
        brokers.unwrap_or_default()
    ));
    for variable in [VARIABLE, "OTTLA_BOOTSTRAP", "OTTLA_COMMAND_CONFIG"] {
        if std::env::var_os(variable).is_some() {
            say(&format!(
                "warning: {variable} is set and overrides the current profile: run `unset {variable}`"
            ));
        }
    }
    Ok(())
}

fn clear(store: &Store) -> Result<()> {
    let current = store.current()?;
    store.select(None)?;
    match current {
        Some(name) => say(&format!("{name} is no longer the current profile")),
        None => say("there was no current profile"),
    }
    Ok(())
}

fn edit(store: &Store, name: &str) -> Result<()> {
    let editor = ["VISUAL", "EDITOR"]
        .into_iter()
        .find_map(|variable| std::env::var(variable).ok().filter(|it| !it.is_empty()));
    let editor = editor.as_deref().unwrap_or("vi");
    // The variable may hold arguments too, as in `code --wait`.
    let status = std::process::Command::new("sh")
        .args(["-c", &format!("{editor} \"$1\""), "sh"])
        .arg(store.file(name)?)
        .status()
        .context("cannot start the editor")?;
    if !status.success() {
        bail!("the editor `{editor}` failed ({status}): name another one in VISUAL or EDITOR");
    }
    store.load(name).map(drop)
}
