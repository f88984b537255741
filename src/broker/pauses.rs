//! Public items that remain only for compatibility with earlier releases.
//! [`contact`](crate::contact) has replaced them.

use ottla_storage::time::MonoMillis;

use crate::contact::Contact;

/// An empty type that remains for API compatibility. Pauses of this process are now detected by
/// [`Contact`].
#[derive(Debug)]
pub struct Pauses(pub(crate) ());

impl Pauses {
    /// Does nothing.
    #[deprecated = "no broker is fenced for silence before its session ends"]
    pub fn expect_early_fence(&self, _is_possible: bool) {}
}

impl Contact {
    /// The same as [`Contact::set_deaf`].
    #[deprecated = "use `set_deaf`"]
    pub fn checked(&self, _vouched_until: MonoMillis, is_deaf: bool) {
        self.set_deaf(is_deaf);
    }
}
