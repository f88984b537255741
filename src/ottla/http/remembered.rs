//! What a kept connection remembers of its client's login, because checking it for every request
//! would be slow. Neither a password nor a certificate stays valid on a connection after it has
//! been revoked.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use rustls::ServerConfig;
use subtle::ConstantTimeEq as _;

use super::guard::{Client, Guard};
use crate::clock;
use crate::security::users::{Identity, Passwords, Refusal};

/// A certificate may expire, or a client listener may stop trusting it, without a change to this
/// listener's stores.
const TRUST_FOR: Duration = Duration::from_secs(10);

/// The last password that was right on a connection. Hashing it again would take milliseconds.
#[derive(Debug, Default)]
pub(super) struct LastPassword(Mutex<Option<Login>>);

#[derive(Debug)]
struct Login {
    header: HeaderValue,
    identity: Identity,
    /// What the cluster had stored for the user before the check.
    passwords: Passwords,
}

impl LastPassword {
    pub(super) fn note(&self, header: &HeaderValue, identity: Identity, passwords: Passwords) {
        // A copy, so that it does not keep the connection's read buffer alive.
        let Ok(mut header) = HeaderValue::from_bytes(header.as_bytes()) else {
            return;
        };
        // A3: this keeps it out of `Debug`.
        header.set_sensitive(true);
        *self.0.lock() = Some(Login {
            header,
            identity,
            passwords,
        });
    }

    /// The user, if `header` is the same as before and so are the user's stored passwords. A proxy
    /// sends the requests of many users over one connection.
    pub(super) fn recall(
        &self,
        header: &HeaderValue,
        passwords_of: &dyn Fn(&str) -> Passwords,
    ) -> Option<Identity> {
        let last = self.0.lock();
        let login = last.as_ref()?;
        let is_same = bool::from(login.header.as_bytes().ct_eq(header.as_bytes()));
        let is_unchanged = login.passwords == passwords_of(&login.identity.principal);
        (is_same && is_unchanged).then(|| login.identity.clone())
    }
}

/// When the certificates of a connection were last checked, and against which stores.
#[derive(Debug)]
pub(super) struct Trust {
    config: RefCell<Arc<ServerConfig>>,
    checked: Cell<MonoMillis>,
}

impl Trust {
    /// After a handshake with `config`.
    pub(super) fn new(config: Arc<ServerConfig>) -> Self {
        Self {
            config: RefCell::new(config),
            checked: Cell::new(clock::mono()),
        }
    }

    /// Checks that a new handshake with the client's certificates would have the same result.
    pub(super) fn confirm(&self, guard: &Guard, client: &Client) -> Result<(), Refusal> {
        let Some(encryption) = &guard.security.http.encryption else {
            return Ok(());
        };
        let config = encryption.config();
        let now = clock::mono();
        let is_reloaded = !Arc::ptr_eq(&config, &self.config.borrow());
        if !is_reloaded && now.since(self.checked.get()) < TRUST_FOR {
            return Ok(());
        }
        let logins = guard.security.logins(&client.certificates);
        let is_as_before = logins.is_certificate_trusted()
            && guard.certified(&client.certificates)? == client.certified;
        if !is_as_before {
            return Err(Refusal(
                "the certificate of an open connection has expired, or the trust in it has changed"
                    .to_owned(),
            ));
        }
        *self.config.borrow_mut() = config;
        self.checked.set(now);
        Ok(())
    }
}
