//! When the controller last said that this broker is alive. For one session from then on no other broker is given its
//! partitions, so what it knows of its groups is the newest that there is (C2).
//!
//! - A broker that is cut off, or was stopped for a while, finds its contact too old, and does not tell what may be older
//!   than what another one has acknowledged since.
//! - A broker that no node hears is fenced before its session ends, so the other nodes have to vouch for it too (decision 0044).
//! - What counts is when the heartbeat was sent: the controller counts from a later moment.
//! - A broker that is fenced because its port was closed to the controller (a probe) is deposed sooner; then a client that
//!   reaches it all the same may hear what is older, for one session at the most.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_storage::time::MonoMillis;

/// Nobody beats: there is no life yet.
const NEVER: u64 = u64::MAX;

/// The contact of this broker with the controller.
#[derive(Debug)]
pub struct Contact {
    session: Duration,
    /// When the heartbeat was sent, in milliseconds.
    sent: AtomicU64,
    vouched_until: AtomicU64,
    is_deaf: AtomicBool,
    is_stale: AtomicBool,
}

impl Contact {
    /// No contact yet, of a broker that is fenced after `session`.
    pub(super) fn new(session: Duration) -> Self {
        Self {
            session,
            sent: AtomicU64::new(NEVER),
            vouched_until: AtomicU64::new(u64::MAX),
            is_deaf: AtomicBool::new(false),
            is_stale: AtomicBool::new(false),
        }
    }

    /// The controller has answered a heartbeat that was sent then: the broker is not fenced, and knows what it leads.
    pub(super) fn heard(&self, sent: MonoMillis) {
        self.sent.store(sent.as_millis(), Ordering::Release);
    }

    /// The results of the checkups: until when this broker cannot be fenced early, and whether no other node's calls arrive.
    pub fn checked(&self, vouched_until: MonoMillis, is_deaf: bool) {
        self.vouched_until
            .store(vouched_until.as_millis(), Ordering::Release);
        self.is_deaf.store(is_deaf, Ordering::Relaxed);
    }

    pub(crate) fn is_deaf(&self) -> bool {
        self.is_deaf.load(Ordering::Relaxed)
    }

    /// Whether a controller has shown that this broker's metadata no longer advance.
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }

    /// Returns the value before.
    pub(crate) fn set_stale(&self, is_stale: bool) -> bool {
        self.is_stale.swap(is_stale, Ordering::Relaxed)
    }

    /// The last one until now.
    pub(crate) fn last(&self) -> LastContact {
        let sent = match self.sent.load(Ordering::Acquire) {
            NEVER => None,
            sent => Some(MonoMillis::from_millis(sent)),
        };
        LastContact {
            session: self.session,
            sent,
            vouched_until: MonoMillis::from_millis(if self.is_stale() {
                0
            } else {
                self.vouched_until.load(Ordering::Acquire)
            }),
        }
    }
}

/// A contact that was once the last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastContact {
    session: Duration,
    sent: Option<MonoMillis>,
    vouched_until: MonoMillis,
}

impl LastContact {
    /// Whether this contact is so recent that no other broker can have been given this one's partitions since.
    pub(crate) fn is_current(&self, now: MonoMillis) -> bool {
        self.is_recent(now) && now < self.vouched_until
    }

    /// Whether the session that this contact began still lasts.
    pub(crate) fn is_recent(&self, now: MonoMillis) -> bool {
        self.sent.is_none_or(|sent| now.since(sent) < self.session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    #[test]
    fn contact_lasts_for_a_session_from_the_heartbeat_that_was_answered() {
        let contact = Contact::new(Duration::from_secs(9));
        assert!(contact.last().is_recent(at(100_000)));
        contact.heard(at(100_000));
        let first = contact.last();
        assert!(first.is_recent(at(108_999)));
        assert!(!first.is_recent(at(109_000)));
        contact.heard(at(108_500));
        assert!(contact.last().is_recent(at(109_000)));
        assert!(
            !first.is_recent(at(109_000)),
            "what was read then may be old"
        );
    }
}
