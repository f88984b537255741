//! Finds the credentials for each new connection, by reading the references again and fetching a token if one is due.
//!
//! A link replaces its connection before the SASL session ends, so this is also how a mirror re-authenticates.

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

/// How long a failure, or credentials that the source has refused, stand before the token endpoint is asked again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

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
    stands_for: Duration,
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
        if let Some(last) = &*last
            && last.resolved == resolved
            && last.at.elapsed() < last.stands_for
        {
            return last.outcome.clone();
        }
        let (outcome, stands_for) = match self.build(&resolved).await {
            // The other half of a token's lifetime is for the session that begins with it.
            Ok((security, lifetime)) => (Ok(Arc::new(security)), lifetime / 2),
            Err(error) => (Err(error), RETRY_AFTER),
        };
        *last = Some(Attempt {
            resolved,
            outcome: outcome.clone(),
            at: Instant::now(),
            stands_for,
        });
        outcome
    }

    /// Notes that the source has refused a login. The token may have been revoked before its end.
    pub(crate) async fn note_refusal(&self) {
        if let Some(last) = &mut *self.last.lock().await {
            last.stands_for = last.stands_for.min(RETRY_AFTER);
        }
    }

    async fn resolve(&self) -> Result<Stored, String> {
        let (mut stored, allowlist) = (self.stored.clone(), self.allowlist.clone());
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
