//! The keys of a token issuer: read from a file or fetched from a URL, cached, and renewed.
//!
//! - A failed fetch leaves the cached keys in use, and a node starts with those that it has saved.
//!   So an issuer that is away locks nobody out.
//! - A token with an unknown key causes a fetch and waits for it, so the issuer can rotate keys at
//!   any time. Fetches keep a distance, whatever tokens come.
//! - A token is refused for its key only if a fetch that began after the token's arrival lacks that
//!   key. Without such a fetch, the login is undecided.

mod saved;
mod source;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::sasl::TokenConfig;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem, Reporter};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::SetupError;
use super::token::{Claims, KeySet, TokenError, Unverified};
use super::users::{LoginError, Refusal};
use saved::SavedKeys;
use source::Document;
pub(super) use source::{FetchError, Source, download};

/// The least time between two fetches.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a login waits for a key.
const KEY_WITHIN: Duration = Duration::from_secs(3);

/// Verifies the tokens of one issuer.
#[derive(Debug)]
pub(super) struct Issuer {
    pub(super) config: TokenConfig,
    source: Source,
    /// `None` if the source is a file.
    saved: Option<SavedKeys>,
    /// Sent anew after every fetch, also after one that failed.
    known: watch::Sender<Known>,
    wanted: Notify,
}

/// The keys in use, and how the fetches have gone.
#[derive(Clone, Debug, Default)]
struct Known {
    document: Arc<Document>,
    /// When the last successful fetch began.
    confirmed: Option<Instant>,
    /// When the last unsuccessful fetch ended.
    failed: Option<Instant>,
}

impl Known {
    /// Whether newer keys could turn this refusal into a login. A key that has no name, or that was
    /// saved before the start, may have been replaced without a trace in the token.
    fn may_be_outdated_for(&self, token: &Unverified<'_>, error: &TokenError) -> bool {
        match error {
            TokenError::UnknownKey(_) => true,
            TokenError::Signature(_) => self.confirmed.is_none() || !token.names_its_key(),
            _ => false,
        }
    }
}

impl Issuer {
    /// A file is read at once. A URL is first fetched by [`Issuer::follow`], and until then the
    /// keys are those that were saved in `directory`.
    pub(super) fn new(
        config: &TokenConfig,
        source: Source,
        directory: &Path,
    ) -> Result<Arc<Self>, SetupError> {
        let mut known = Known::default();
        let mut saved = None;
        if let Source::File(path) = &source {
            known.document = Arc::new(Document::read(path)?);
            known.confirmed = Some(Instant::now());
        } else {
            let file = saved.insert(SavedKeys::new(directory, &config.jwks_url, &source));
            known.document = Arc::new(file.load());
        }
        Ok(Arc::new(Self {
            config: config.clone(),
            source,
            saved,
            known: watch::Sender::new(known),
            wanted: Notify::new(),
        }))
    }

    fn keys<T>(&self, read: impl FnOnce(&KeySet) -> T) -> T {
        let document = self.known.borrow().document.clone();
        read(&document.keys)
    }

    pub(super) fn has_keys(&self) -> bool {
        self.keys(KeySet::len) > 0
    }

    /// Whether one of the cached keys has signed the token.
    pub(super) fn has_signed(&self, token: &Unverified<'_>) -> bool {
        self.keys(|keys| keys.check_signature(token).is_ok())
    }

    pub(super) fn shares_keys_with(&self, other: &Self) -> bool {
        self.config.jwks_url == other.config.jwks_url
    }

    /// Whether the token names this issuer, or the name is not checked.
    pub(super) fn may_have_issued(&self, token: &Unverified<'_>) -> bool {
        token.check_issuer(&self.config).is_ok()
    }

    pub(super) async fn verify(&self, token: &Unverified<'_>) -> Result<Claims, LoginError> {
        token.check_issuer(&self.config)?;
        let arrival = Instant::now();
        let mut updates = self.known.subscribe();
        loop {
            let known = updates.borrow_and_update().clone();
            let keys = &known.document.keys;
            let error = match keys.accept(token, &self.config, clock::wall()) {
                Ok(claims) => return Ok(claims),
                Err(error) => error,
            };
            if !known.may_be_outdated_for(token, &error) || known.confirmed > Some(arrival) {
                return Err(error.into());
            }
            let has_failed = known.failed > Some(arrival);
            if !has_failed {
                self.want_fetch();
            }
            let update = timeout_at(arrival + KEY_WITHIN, updates.changed());
            if has_failed || update.await.is_err() {
                return Err(LoginError::Undecided(Refusal(format!(
                    "the token cannot be verified, because its key could not be loaded from {}{}",
                    self.source,
                    self.source.proxy_advice()
                ))));
            }
        }
    }

    /// Has the next fetch begin as soon as the distance to the last one allows.
    pub(super) fn want_fetch(&self) {
        self.wanted.notify_one();
    }

    /// Keeps the keys up to date, for ever.
    pub(super) async fn follow(self: Arc<Self>, mut reporter: Reporter) {
        let url = self.source.to_string();
        if !self.has_keys() {
            reporter.raise(self.problem(&FetchError::Pending));
        }
        loop {
            let began = Instant::now();
            let mut pause = match self.source {
                Source::File(_) => Duration::ZERO,
                Source::Url(..) | Source::Provider(_) => self.config.jwks_refresh,
            };
            let failure = match self.source.fetch().await {
                Ok(document) => {
                    let usable = document.keys.len();
                    let replaced = self.known.send_replace(Known {
                        document: Arc::new(document),
                        confirmed: Some(began),
                        failed: None,
                    });
                    let is_first = replaced.confirmed.is_none();
                    if is_first || self.keys(|keys| *keys != replaced.document.keys) {
                        tracing::info!(url, usable, "loaded the keys that sign tokens");
                    }
                    (usable == 0).then_some(FetchError::NoUsableKey)
                }
                Err(error) => {
                    let now = Instant::now();
                    self.known.send_modify(|known| known.failed = Some(now));
                    Some(error)
                }
            };
            if let Some(error) = failure {
                let effect = self.effect();
                tracing::warn!(url, %error, "could not load the keys that sign tokens: {effect}{}", self.source.advice(&error));
                reporter.raise(self.problem(&error));
                pause = RETRY_AFTER;
            } else {
                reporter.clear();
            }
            sleep(FETCH_INTERVAL_MIN).await;
            let _ = timeout(
                pause.saturating_sub(FETCH_INTERVAL_MIN),
                self.wanted.notified(),
            )
            .await;
        }
    }

    /// What a failed fetch means for logins.
    fn effect(&self) -> &'static str {
        if self.has_keys() {
            "the previously loaded keys stay in use"
        } else {
            "no token is accepted until they are loaded"
        }
    }

    fn problem(&self, error: &FetchError) -> Problem {
        let code = match self.source {
            // Applications do not depend on the provider, so it never stops a rolling restart.
            Source::Provider(_) => Code::SignInFailing,
            _ if self.has_keys() => Code::TokenKeysUnavailable,
            _ => Code::TokenKeysMissing,
        };
        let source = &self.source;
        let message = format!(
            "the keys that sign tokens cannot be loaded from {source} ({error}): {}{}",
            self.effect(),
            source.advice(error)
        );
        Problem::new(code, message)
    }

    /// Saves the keys whenever a fetch has changed them, for ever. The node must own the directory.
    pub(super) async fn keep_saved(self: Arc<Self>) {
        let Some(file) = &self.saved else { return };
        let mut updates = self.known.subscribe();
        let mut last_saved = None;
        loop {
            let known = updates.borrow_and_update().clone();
            if known.confirmed.is_some()
                && last_saved.as_ref() != Some(&known.document)
                && file.save(&known.document).await
            {
                last_saved = Some(known.document);
            }
            if updates.changed().await.is_err() {
                return;
            }
        }
    }
}
