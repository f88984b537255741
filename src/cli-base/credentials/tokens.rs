//! The tokens with which a command logs in. A command may run for longer than a token lasts, so
//! each new connection asks for the current one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ottla_client::Security;
use ottla_client::renewal::{Shortage, Supply, Supplying, fetch_token, token_login};
use ottla_config::Secret;
use ottla_config::security::sasl::{ClientCredentials, TokenLogin, TokenOrigin};
use ottla_security::files::read_secret;
use ottla_security::tls::ClientTls;

use crate::login::SavedLogin;

/// A saved login knows when its token ends, so an earlier token must never stand in for its answer.
const ONE_CONNECTION: Duration = Duration::from_nanos(1);

/// How long a connection waits for a renewal while the present token is valid.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

/// How a command logs in with tokens.
pub(super) struct Tokens {
    source: Source,
    extensions: BTreeMap<String, String>,
}

enum Source {
    Fixed(Secret),
    /// Another program may replace it.
    File(PathBuf),
    Endpoint(Box<ClientCredentials>),
    Login(Box<SavedLogin>),
    /// That of a process which does not wait for its threads before it exits.
    HurriedLogin(Box<SavedLogin>),
}

impl Source {
    /// Reads the file at once, so that a wrong path fails before anything is sent.
    fn file(path: &Path) -> Result<Self> {
        let token = read_secret(path)?;
        // A pipe can be read only once.
        Ok(if path.is_file() {
            Self::File(path.to_owned())
        } else {
            Self::Fixed(token)
        })
    }

    /// The token and its lifetime, as [`Supply::credentials`] wants it.
    async fn token(&self) -> Result<(Secret, Duration), Shortage> {
        match self {
            Self::Fixed(token) => Ok((token.clone(), Duration::MAX)),
            Self::File(path) => match read_secret(path) {
                Ok(token) => Ok((token, Duration::ZERO)),
                Err(error) => Err(Shortage::Mistake(error.to_string())),
            },
            Self::Endpoint(client) => fetch_token(client).await,
            Self::Login(login) => Ok((token_of(login).await?, ONE_CONNECTION)),
            Self::HurriedLogin(login) => {
                let login = login.clone();
                let token = tokio::task::spawn_blocking(move || login.token_in_a_hurry()).await;
                let ended = || Shortage::Mistake("the login has no valid token".to_owned());
                Ok((token.ok().flatten().ok_or_else(ended)?, ONE_CONNECTION))
            }
        }
    }
}

/// A renewal runs on a thread of its own, for which the command waits before it exits. So its answer
/// is saved even if the command has gone on with its present token, or has given up.
async fn token_of(login: &SavedLogin) -> Result<Secret, Shortage> {
    let renewing = login.clone();
    let mut renewed = tokio::task::spawn_blocking(move || renewing.token());
    let outcome = match tokio::time::timeout(RENEWAL_WAIT, &mut renewed).await {
        Ok(outcome) => outcome,
        Err(_) => match login.valid_token() {
            Some(present) => return Ok(present),
            None => renewed.await,
        },
    };
    outcome.map_err(|error| Shortage::Mistake(error.to_string()))?
}

impl Tokens {
    pub(super) fn of_file(path: &Path) -> Result<Self> {
        Ok(Self {
            source: Source::file(path)?,
            extensions: BTreeMap::new(),
        })
    }

    pub(super) fn of_login(login: SavedLogin, is_hurried: bool) -> Self {
        let login = Box::new(login);
        Self {
            source: if is_hurried {
                Source::HurriedLogin(login)
            } else {
                Source::Login(login)
            },
            extensions: BTreeMap::new(),
        }
    }

    pub(super) fn of_properties(login: TokenLogin) -> Result<Self> {
        let source = match login.origin {
            TokenOrigin::Given(token) => Source::Fixed(token),
            TokenOrigin::File(path) => Source::file(Path::new(&path))?,
            TokenOrigin::Endpoint(client) => Source::Endpoint(client),
        };
        Ok(Self {
            source,
            extensions: login.extensions,
        })
    }

    pub(super) fn security(self, tls: Option<Arc<ClientTls>>) -> Security {
        Security::renewed(tls.clone(), TokenSupply { tokens: self, tls })
    }
}

struct TokenSupply {
    tokens: Tokens,
    tls: Option<Arc<ClientTls>>,
}

impl Supply for TokenSupply {
    fn credentials<'a>(&'a self, _: &'a [Secret]) -> Supplying<'a, (Security, Duration)> {
        Box::pin(async move {
            let (token, lifetime) = self.tokens.source.token().await?;
            let login = token_login(&token, &self.tokens.extensions);
            Ok((Security::new(self.tls.clone(), vec![login]), lifetime))
        })
    }
}
