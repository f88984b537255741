//! Finds the credentials for each new connection of a command or a mirror, by reading their files
//! again and fetching a token if one is due.
//!
//! A link replaces its connection before the SASL session ends, so this is also how a client
//! re-authenticates. If a token cannot be renewed, it stays in use until it expires or the broker
//! refuses it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Secret;
use ottla_config::security::sasl::ClientCredentials;
use ottla_security::client::Login;
use ottla_security::messages::Bearer;
use ottla_security::oauth;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Security;

/// How long a failure, or credentials that the broker has refused, stand before the token endpoint
/// is asked again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The longest pause between two attempts to replace a token that is still valid.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// A result that a [`Supply`] is working on.
pub type Supplying<'a, T> = Pin<Box<dyn Future<Output = Result<T, Shortage>> + Send + 'a>>;

/// Where credentials come from that can change.
pub trait Supply: Send + Sync {
    /// Reads the secrets from which the credentials are made, for each new connection. If they have
    /// changed, the last credentials are discarded.
    fn inputs(&self) -> Supplying<'_, Vec<Secret>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Returns new credentials and their lifetime. With a lifetime of zero, each connection asks
    /// again, and the last credentials are used if that fails.
    fn credentials<'a>(&'a self, inputs: &'a [Secret]) -> Supplying<'a, (Security, Duration)>;
}

/// Why a [`Supply`] has no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// The server that issues them does not answer now.
    #[error("{0}")]
    Outage(String),
    /// Another attempt would end in the same way.
    #[error("{0}")]
    Mistake(String),
}

/// Fetches a token with client credentials, and returns it with its lifetime.
pub async fn fetch_token(client: &ClientCredentials) -> Result<(Secret, Duration), Shortage> {
    oauth::fetch(client).await.map_err(|error| {
        let reason = format!("the token endpoint returned no token: {error}");
        if oauth::is_outage(&*error) {
            Shortage::Outage(reason)
        } else {
            Shortage::Mistake(reason)
        }
    })
}

/// The login with a token and SASL extensions. Unlike a password, a token never has spaces around
/// it.
pub fn token_login(token: &Secret, extensions: &BTreeMap<String, String>) -> Login {
    Login::Token(Bearer::extended(token.expose().trim(), extensions).into())
}

pub(crate) struct Renewal {
    supply: Box<dyn Supply>,
    /// The lock is held during a fetch, so that connections which open together share one token.
    last: Mutex<Option<Attempt>>,
}

struct Attempt {
    inputs: Vec<Secret>,
    outcome: Result<Arc<Security>, Shortage>,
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
    inputs: &[Secret],
    build: impl Future<Output = Result<(Security, Duration), Shortage>>,
) -> Result<Arc<Security>, Shortage> {
    last.take_if(|last| last.inputs != inputs);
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
        inputs: inputs.to_vec(),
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
    pub(crate) fn new(supply: Box<dyn Supply>) -> Self {
        Self {
            supply,
            last: Mutex::default(),
        }
    }

    pub(crate) async fn current(&self) -> Result<Arc<Security>, Shortage> {
        let mut last = self.last.lock().await;
        let inputs = self.supply.inputs().await?;
        renew(&mut last, &inputs, self.supply.credentials(&inputs)).await
    }

    /// Notes that the broker has refused a login with `used`. The token may have been revoked
    /// before its end.
    pub(crate) async fn note_refusal(&self, used: &Arc<Security>) {
        if let Some(last) = &mut *self.last.lock().await
            && last.outcome.as_ref().is_ok_and(|it| Arc::ptr_eq(it, used))
        {
            last.term = last.term.refused();
        }
    }
}
