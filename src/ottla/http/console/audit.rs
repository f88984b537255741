//! Records sign-ins and sign-outs in the audit log.

use super::super::guard::{Client, Guard};
use crate::config::security::HTTP_LISTENER;
use crate::security::audit::Act;
use crate::security::shortened;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    SignIn,
    SignOut,
    /// The provider has not confirmed the revocation.
    FailedSignOut,
}

/// A cluster without logins has nobody to record.
pub(super) async fn record(
    guard: &Guard,
    client: &Client,
    event: Event,
    principal: &str,
    groups: &[String],
) {
    let Some(log) = guard.security.audit.as_ref().filter(|_| guard.has_logins()) else {
        return;
    };
    let principal = shortened(principal);
    let act = Act {
        principal,
        groups,
        address: client.address.to_string(),
        listener: HTTP_LISTENER,
        client_id: None,
        api: if event == Event::SignIn {
            "SignIn"
        } else {
            "SignOut"
        },
        target: principal,
        detail: None,
        allowed: true,
        error: (event == Event::FailedSignOut).then_some("UNKNOWN_SERVER_ERROR"),
    };
    log.record(&[act]).await;
}
