//! The login that a profile keeps, and its renewal (docs/formats/sign-in.md).
//!
//! - A provider may end a login whose refresh token is used twice. So a command renews only while
//!   it holds the lock, and reads the file again once it has it.
//! - A renewal goes to one console that has just answered, and is not sent again in the same attempt.
//! - A token that is still valid stays in use, whatever becomes of its renewal. Its users do not wait
//!   for the lock.
//! - The functions here block.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use ottla_client::message;
use ottla_client::renewal::Shortage;
use ottla_config::Secret;
use ottla_telemetry::clock;
use serde::{Deserialize, Serialize};

use super::console::{CallError, ConsoleUrl, Grant, Responsive, Trust, User, find_responsive};
use super::known::{self, Known};
use crate::profile::{LoginFiles, Profile};
use crate::{private_file, runtime};

/// The pause after a failed renewal, so that commands do not all wait for a provider that hangs.
const RETRY_AFTER_MS: i64 = 2_000;
/// A token counts as expired this much earlier, so that it is still valid when it arrives.
const MARGIN_MS: i64 = 1_000;

#[derive(Clone)]
pub(crate) struct SavedLogin {
    profile: String,
    own: ConsoleUrl,
    trust: Option<Trust>,
    files: LoginFiles,
}

/// The contents of the file. It has no `Debug`, which would show the token.
#[derive(Serialize, Deserialize)]
struct Kept {
    console: String,
    token: String,
    renewal: Option<String>,
    renew_at_ms: i64,
    expires_ms: i64,
    /// When renewals end. Release 0.1.7 does not know that.
    #[serde(default)]
    ends_ms: Option<i64>,
    /// Why the last renewal was refused or has failed.
    #[serde(default)]
    refusal: Option<String>,
}

/// What `ottla login --status` shows. The times are in milliseconds since 1970.
pub(super) struct Status {
    pub(super) user: User,
    pub(super) expires_ms: i64,
    pub(super) is_renewed: bool,
    pub(super) ends_ms: Option<i64>,
}

impl Kept {
    fn is_due(&self) -> bool {
        self.renewal.is_some() && now_ms() >= self.renew_at_ms
    }

    fn is_valid(&self) -> bool {
        now_ms() < self.expires_ms
    }
}

fn now_ms() -> i64 {
    clock::wall().as_millis()
}

impl SavedLogin {
    pub(crate) fn of(profile: &Profile) -> Result<Self> {
        let name = profile.name();
        let own = known::own(profile).with_context(|| {
            format!("profile {name} has no login: sign in with `ottla login URL`")
        })?;
        Ok(Self {
            profile: name.to_owned(),
            own,
            trust: profile.path("tls-ca").map(Trust::File),
            files: profile.login_files(),
        })
    }

    pub(super) fn begin(&self, granter: &ConsoleUrl, grant: &Grant) -> Result<()> {
        let _lock = self.lock()?;
        self.write(&self.kept(grant))?;
        known::learn(&self.files, &self.own, granter, &grant.console_urls)
    }

    /// The saved token, unless it has expired.
    pub(crate) fn valid_token(&self) -> Option<Secret> {
        let kept = self.read().ok().flatten().filter(Kept::is_valid)?;
        Some(kept.token.into())
    }

    /// A valid token, for a process that may exit at any moment. Another process renews it if it has
    /// expired, so that the answer is saved in any case.
    pub(crate) fn token_in_a_hurry(&self) -> Option<Secret> {
        self.valid_token().or_else(|| {
            let mut renewal = Command::new(std::env::current_exe().ok()?);
            renewal.args(["login", "--print-token", "--profile", &self.profile]);
            renewal
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            renewal.process_group(0).status().ok()?;
            self.valid_token()
        })
    }

    pub(super) fn status(&self) -> Result<Status> {
        let token = self.token()?;
        let user = self.call(async |console| console.user(&token).await)??;
        let kept = self.read_present()?;
        Ok(Status {
            user,
            expires_ms: kept.expires_ms,
            is_renewed: kept.renewal.is_some(),
            ends_ms: kept.ends_ms,
        })
    }

    /// Makes one call at a responsive console.
    fn call<T, E: From<CallError>>(
        &self,
        call: impl AsyncFnOnce(&Responsive) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let known = Known::read(&self.files, &self.own);
        let urls = known.listed.iter();
        let consoles = urls.map(|url| known.console(url, self.trust.clone()));
        let runtime = runtime()?;
        let outcome =
            runtime.block_on(async { call(&find_responsive(consoles.collect()).await?).await });
        // The name of a dead node may take long to resolve.
        runtime.shutdown_background();
        Ok(outcome)
    }

    /// A valid token. It is renewed after half of its lifetime.
    pub(crate) fn token(&self) -> Result<Secret, Shortage> {
        let mut kept = self.read_present()?;
        let mut failure = None;
        if kept.is_due() {
            let lock = if kept.is_valid() {
                self.lock_if_free()
            } else {
                self.lock().map(Some)
            };
            match lock {
                Ok(None) => {}
                Ok(Some(_lock)) => {
                    kept = self.read_present()?;
                    failure = self
                        .renew_if_due(&mut kept)
                        .unwrap_or_else(|it| Some(message(&it)));
                }
                Err(error) => failure = Some(message(&error)),
            }
        }
        if kept.is_valid() {
            return Ok(kept.token.into());
        }
        let name = &self.profile;
        let reason = failure.or(kept.refusal);
        let reason = reason.map_or_default(|it| format!(" ({it})"));
        Err(match kept.renewal {
            Some(_) => Shortage::Outage(format!(
                "the login of profile {name} cannot be renewed at the moment{reason}; if that lasts, run `ottla login --profile {name}`"
            )),
            None => Shortage::Mistake(format!(
                "the login of profile {name} has ended{reason}: run `ottla login --profile {name}`"
            )),
        })
    }

    /// Changes `kept` and its file by the console's answer, and returns the error if that is one.
    fn renew_if_due(&self, kept: &mut Kept) -> Result<Option<String>> {
        if !kept.is_due() {
            return Ok(None);
        }
        let renewal = kept.renewal.as_deref().unwrap_or_default();
        let answer =
            self.call(async |found| Ok((found.renew(renewal).await?, found.console.url.clone())))?;
        match &answer {
            Ok((grant, _)) => *kept = self.kept(grant),
            Err(CallError::Refused(reason) | CallError::Offline(reason)) => {
                kept.renewal = None;
                kept.refusal = Some(reason.clone());
            }
            Err(failure @ CallError::Failed { renewal, .. }) => {
                kept.refusal = Some(failure.to_string());
                kept.renewal = renewal.clone().or_else(|| kept.renewal.take());
                kept.renew_at_ms = now_ms() + RETRY_AFTER_MS;
            }
        }
        self.write(kept)?;
        if let Ok((grant, granter)) = &answer {
            known::learn(&self.files, &self.own, granter, &grant.console_urls)?;
        }
        Ok(answer.err().map(|it| it.to_string()))
    }

    /// Removes the login. Returns the outcome of its revocation, or `None` if there was no login.
    pub(super) fn end(&self) -> Result<Option<Result<()>>> {
        let _lock = self.lock()?;
        let kept = self.read();
        self.files.remove_tokens()?;
        Ok(kept.transpose().map(|kept| self.revoke(kept?)))
    }

    fn revoke(&self, kept: Kept) -> Result<()> {
        if let Some(renewal) = &kept.renewal {
            return self.call(async |console| console.revoke(renewal).await)?;
        }
        if kept.is_valid() {
            // Nothing is left to revoke, so a failure only costs a line of the audit log.
            let token = kept.token.into();
            let _ = self.call(async |console| console.log_out(&token).await);
        }
        Ok(())
    }

    fn kept(&self, grant: &Grant) -> Kept {
        let now = now_ms();
        let lifetime = grant.lifetime_ms.saturating_sub(MARGIN_MS);
        Kept {
            console: self.own.to_string(),
            token: grant.token.clone(),
            renewal: grant.renewal.clone(),
            renew_at_ms: now.saturating_add(lifetime / 2),
            expires_ms: now.saturating_add(lifetime),
            ends_ms: grant.renewable_ms.map(|left| now.saturating_add(left)),
            refusal: None,
        }
    }

    fn read_present(&self) -> Result<Kept, Shortage> {
        let name = &self.profile;
        let reason = match self.read() {
            Ok(Some(kept)) => return Ok(kept),
            Ok(None) => format!("profile {name} is not signed in"),
            Err(error) => message(&error),
        };
        Err(Shortage::Mistake(format!(
            "{reason}: run `ottla login --profile {name}`"
        )))
    }

    /// The login of another console does not count, in case the profile has been edited.
    fn read(&self) -> Result<Option<Kept>> {
        let path = &self.files.renewal;
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes.with_context(|| format!("cannot read {}", path.display()))?,
        };
        // The parser's message could quote the token.
        let kept: Option<Kept> = serde_json::from_slice(&bytes).ok();
        let kept = kept.with_context(|| format!("{} is damaged", path.display()))?;
        Ok(Some(kept).filter(|it| it.console == self.own.to_string()))
    }

    /// The renewal comes first, because the provider may have ended the one before.
    fn write(&self, kept: &Kept) -> Result<()> {
        private_file::write(&self.files.renewal, &serde_json::to_string(kept)?)?;
        private_file::write(&self.files.token, &kept.token)
    }

    fn lock(&self) -> Result<File> {
        let file = self.open_lock()?;
        file.lock().with_context(|| self.cannot_lock())?;
        Ok(file)
    }

    fn lock_if_free(&self) -> Result<Option<File>> {
        let file = self.open_lock()?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error).with_context(|| self.cannot_lock()),
        }
    }

    fn open_lock(&self) -> Result<File> {
        let mut options = OpenOptions::new();
        let file = options.append(true).create(true).mode(0o600);
        file.open(&self.files.lock)
            .with_context(|| self.cannot_lock())
    }

    fn cannot_lock(&self) -> String {
        format!("cannot lock {}", self.files.lock.display())
    }
}
