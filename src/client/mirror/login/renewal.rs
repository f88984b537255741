//! Finds the credentials for each new connection, by reading the references again and fetching a
//! token if one is due.
//!
//! A link replaces its connection before the SASL session ends, so this is also how a mirror
//! re-authenticates. If a token cannot be renewed, it stays in use until it expires or the source
//! refuses it.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Secret;
use ottla_config::sasl::ClientCredentials;
use ottla_security::allowlist::Allowlist;
use ottla_security::messages::Bearer;
use ottla_security::oauth;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Stored, Token, Value};
use crate::Security;

/// How long a failure, or credentials that the source has refused, stand before the token endpoint
/// is asked again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The longest pause between two attempts to replace a token that is still valid.
const PAUSE_MAX: Duration = Duration::from_mins(1);

pub(crate) struct Renewal {
    stored: Stored,
    allowlist: Allowlist,
    /// The lock is held during a fetch, so that connections which open together share one token.
    last: Mutex<Option<Attempt>>,
}

struct Attempt {
    resolved: Stored,
    outcome: Result<Arc<Security>, String>,
    at: Instant,
    term: Term,
}

/// How long the outcome of an attempt is used. Both values are ages of the attempt.
#[derive(Clone, Copy, Debug)]
struct Term {
    /// From then on, a new connection makes another attempt.
    due: Duration,
    /// Until then, the outcome is used if another attempt fails.
    end: Duration,
}

impl Term {
    const FAILED: Self = Self {
        due: RETRY_AFTER,
        end: Duration::ZERO,
    };

    /// `lifetime` is zero if it is unknown. It may have begun at any time during the fetch, which
    /// `took` so long.
    fn new(lifetime: Duration, took: Duration) -> Self {
        Self {
            // The other half of a token's lifetime is for the session that begins with it.
            due: lifetime / 2,
            end: match lifetime {
                Duration::ZERO => Duration::MAX,
                known => known.saturating_sub(took),
            },
        }
    }

    /// Puts off the next attempt, so that few connections wait for an endpoint that hangs. `None`
    /// if the outcome can no longer be used.
    fn postponed(self, age: Duration) -> Option<Self> {
        if age >= self.end {
            return None;
        }
        let pause = (self.end.saturating_sub(age) / 2).clamp(RETRY_AFTER, PAUSE_MAX);
        Some(Self {
            due: self.end.min(age + pause),
            ..self
        })
    }

    fn refused(self) -> Self {
        Self {
            due: self.due.min(RETRY_AFTER),
            ..Self::FAILED
        }
    }
}

impl Attempt {
    /// The outcome, if it can be used in place of a new one. The next attempt is then postponed.
    fn keep(&mut self) -> Option<Arc<Security>> {
        self.term = self.term.postponed(self.at.elapsed())?;
        self.outcome.clone().ok()
    }
}

/// The credentials of the last attempt, or those of `build` if another attempt is due.
async fn renew(
    last: &mut Option<Attempt>,
    resolved: &Stored,
    build: impl Future<Output = Result<(Security, Duration), String>>,
) -> Result<Arc<Security>, String> {
    last.take_if(|last| last.resolved != *resolved);
    if let Some(last) = last {
        if last.at.elapsed() < last.term.due {
            return last.outcome.clone();
        }
        // The caller may time out during the fetch. Its next connection must not wait for the
        // endpoint again.
        last.keep();
    }
    let began = Instant::now();
    let (outcome, term) = match build.await {
        Ok((security, lifetime)) => (Ok(Arc::new(security)), Term::new(lifetime, began.elapsed())),
        Err(error) => match last.as_mut().and_then(Attempt::keep) {
            Some(kept) => return Ok(kept),
            None => (Err(error), Term::FAILED),
        },
    };
    *last = Some(Attempt {
        resolved: resolved.clone(),
        outcome: outcome.clone(),
        at: Instant::now(),
        term,
    });
    outcome
}

impl fmt::Debug for Renewal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewal").finish_non_exhaustive()
    }
}

impl Renewal {
    pub(super) fn new(stored: Stored, allowlist: Allowlist) -> Self {
        Self {
            stored,
            allowlist,
            last: Mutex::default(),
        }
    }

    pub(crate) async fn current(&self) -> Result<Arc<Security>, String> {
        let mut last = self.last.lock().await;
        let resolved = self.resolve().await?;
        renew(&mut last, &resolved, self.build(&resolved)).await
    }

    /// Notes that the source has refused a login with `used`. The token may have been revoked
    /// before its end.
    pub(crate) async fn note_refusal(&self, used: &Arc<Security>) {
        if let Some(last) = &mut *self.last.lock().await
            && last.outcome.as_ref().is_ok_and(|it| Arc::ptr_eq(it, used))
        {
            last.term = last.term.refused();
        }
    }

    async fn resolve(&self) -> Result<Stored, String> {
        let mut stored = self.stored.clone();
        let allowlist = self.allowlist.clone();
        let read = tokio::task::spawn_blocking(move || {
            for value in stored.values() {
                if let Value::Reference { reference } = value {
                    *value = Value::Text(allowlist.read(reference)?.expose().to_owned());
                }
            }
            Ok(stored)
        });
        read.await.map_err(|error| error.to_string())?
    }

    async fn build(&self, resolved: &Stored) -> Result<(Security, Duration), String> {
        let Some(token) = &resolved.token else {
            return Ok((resolved.security(None)?, Duration::MAX));
        };
        let (text, lifetime) = self.token(token).await?;
        let text = Bearer::extended(text.expose().trim(), &token.extensions);
        Ok((resolved.security(Some(text.into()))?, lifetime))
    }

    async fn token(&self, token: &Token) -> Result<(Secret, Duration), String> {
        let secret = token.secret.text()?;
        let Some(endpoint) = token.endpoint.clone() else {
            return Ok((secret, Duration::MAX));
        };
        self.allowlist.check_endpoint(&endpoint.url)?;
        let client = ClientCredentials {
            url: endpoint.url,
            id: endpoint.client_id,
            secret,
            scope: endpoint.scope,
            encodes_header: endpoint.encodes_header,
            tls: endpoint.tls.config()?,
        };
        let fetched = oauth::fetch(&client).await;
        fetched.map_err(|error| format!("the token endpoint returned no token: {error}"))
    }
}
