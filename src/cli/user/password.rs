//! `ottla user create` and `ottla user passwd`. The password is salted here and never sent.

use std::io::{IsTerminal as _, Read as _};
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::Loss;
use ottla_cli_base::credentials::prompt;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, say};
use ottla_client::Client;
use ottla_config::Secret;
use ottla_config::security::sasl::Mechanism;
use ottla_metadata::credential::ScramHash;
use ottla_security::files::{has_stray_space, read_secret};
use ottla_security::scram::{ITERATIONS, SaltedPassword};
use ottla_security::{nonce, principal};
use ottla_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};

use super::{Outcomes, alter, forget, no_such_user, users};

/// More than this on the standard input is a mistake, not a password.
const INPUT_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct CreateOptions {
    /// Do not fail if the user already exists; the password is then left unchanged
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    new: NewPassword,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ChangeOptions {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    new: NewPassword,
}

#[derive(Debug, clap::Args)]
struct NewPassword {
    /// The user's name
    name: String,
    /// A file with the new password [default: standard input, or a prompt]
    #[arg(long = "new-password-file", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Set the password for this mechanism only: SCRAM-SHA-256 or SCRAM-SHA-512; `passwd` removes
    /// the other one, and the user then needs --mechanism to log in [default: both]
    #[arg(long, value_name = "NAME", value_parser = scram)]
    new_mechanism: Option<ScramHash>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

fn scram(name: &str) -> Result<ScramHash, &'static str> {
    match Mechanism::parse(name) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("expected SCRAM-SHA-256 or SCRAM-SHA-512"),
    }
}

pub(super) async fn create(CreateOptions { if_not_exists, new }: CreateOptions) -> Result<()> {
    let name = &new.name;
    let mut client = new.reporting.connect.client()?;
    if users(&mut client).await?.contains_key(name) {
        if if_not_exists {
            return new.report("exists");
        }
        bail!("the user {name} already exists; `ottla user passwd` changes its password");
    }
    if let Some(doubt) = doubt_about(name) {
        say(&format!("warning: {doubt}"));
    }
    new.apply(&mut client, &[]).await?;
    new.report(new.dry_run.status("created", "would-create"))
}

/// Why a user of this name may be unable to log in.
fn doubt_about(name: &str) -> Option<String> {
    if name.trim() != name {
        Some(format!(
            "the spaces of {name:?} are part of the name, and a login must have them too"
        ))
    } else if let Some(plain) = principal::user_name(name) {
        Some(format!(
            "User: is part of this name, so the user cannot log in as {plain}, nor sign in to the console"
        ))
    } else {
        name.contains(':').then(|| {
            format!(
                "{name} cannot sign in to the console or over HTTP, because the name has a colon"
            )
        })
    }
}

pub(super) async fn change(ChangeOptions { consent, new }: ChangeOptions) -> Result<()> {
    let mut client = new.reporting.connect.client()?;
    let old = users(&mut client).await?.remove(&new.name);
    let old = old.ok_or_else(|| no_such_user(&new.name))?;
    let message = format!(
        "clients that use the present password of {} can then no longer log in",
        new.name
    );
    consent.obtain(vec![Loss::Access.of_exactly(1, message)], new.dry_run.is_on)?;
    new.apply(&mut client, &old).await?;
    new.report(new.dry_run.status("changed", "would-change"))
}

impl NewPassword {
    /// Sets the password, so that no earlier password works afterwards. `old` lists the mechanisms
    /// that currently have a password.
    async fn apply(&self, client: &mut Client, old: &[ScramHash]) -> Result<()> {
        if self.dry_run.is_on {
            // A dry run checks a password's file, but does not ask for a password.
            if self.file.is_some() {
                self.read()?;
            }
            self.dry_run.note_unvalidated();
            return Ok(());
        }
        let name = &self.name;
        let password = self.read()?;
        let is_wanted = |hash: &ScramHash| self.new_mechanism.is_none_or(|only| only == *hash);
        let unfinished = |hash: ScramHash| {
            let mechanism = hash.mechanism();
            let state = if old.contains(&hash) {
                "may still have the old password"
            } else {
                "may have no password"
            };
            format!("{name} {state} for {mechanism}, so run `ottla user passwd` again")
        };
        // Set the new passwords before deleting old ones. A user without any password ceases to
        // exist, and the first administrator would lose its role.
        for (step, hash) in ScramHash::ALL.into_iter().filter(is_wanted).enumerate() {
            let set = alter(client, &upsertion(name, hash, &password)).await;
            set.with_context(|| match step {
                0 => format!("cannot set the password of {name}"),
                _ => unfinished(hash),
            })?;
        }
        for hash in old.iter().copied().filter(|hash| !is_wanted(hash)) {
            let forgotten = forget(client, name, hash).await;
            forgotten.with_context(|| unfinished(hash))?;
        }
        Ok(())
    }

    fn read(&self) -> Result<Secret> {
        let password = match (&self.file, ottla_cli_base::embedded::input()) {
            (_, Some(given)) => piped(given.as_slice())?,
            (Some(path), None) => read_secret(path)?,
            (None, None) if std::io::stdin().is_terminal() => {
                let password = prompt(&format!("New password of {}: ", self.name))?;
                if password != prompt("The same again: ")? {
                    bail!("the two passwords differ; nothing was changed");
                }
                password
            }
            (None, None) => piped(std::io::stdin())?,
        };
        if password.expose().is_empty() {
            bail!(
                "the new password is empty: give it on the standard input, or with --new-password-file"
            );
        }
        if has_stray_space(&password) {
            say(
                "warning: the new password has leading or trailing spaces, or a second line, which count as part of it",
            );
        }
        Ok(password)
    }

    fn report(&self, status: &'static str) -> Result<()> {
        let outcomes = Outcomes::default().with(&self.name, status);
        print(&outcomes, self.reporting.format())
    }
}

/// Reads a password from the standard input, in the same way as from a password file.
fn piped(input: impl std::io::Read) -> Result<Secret> {
    let mut bytes = Vec::new();
    let mut input = input.take(INPUT_BYTES_MAX as u64);
    let read = input.read_to_end(&mut bytes);
    let count = read.context("cannot read the new password from the standard input")?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed || count == INPUT_BYTES_MAX {
        bail!("the standard input is not a valid password: it is too long, or is not text");
    }
    Ok(text.trim_end_matches(['\r', '\n']).to_owned().into())
}

pub(crate) fn upsertion<'a>(
    name: &'a str,
    hash: ScramHash,
    password: &Secret,
) -> AlterUserScramCredentialsRequest<'a> {
    let salt = nonce().into_bytes();
    let iterations = *ITERATIONS.start();
    let salted = SaltedPassword::derive(hash, password.expose().as_bytes(), &salt, iterations);
    AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![ScramCredentialUpsertion {
            name: name.into(),
            mechanism: hash.code(),
            iterations: iterations.cast_signed(),
            salt: salt.into(),
            salted_password: salted.bytes().to_vec().into(),
        }],
    }
}
