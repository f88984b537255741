//! Makes a copy writable, and makes its former source follow it.

pub(crate) mod aborts;
pub(crate) mod fork;
pub(crate) mod freeze;
pub(crate) mod late_writes;
pub(crate) mod orphans;
pub(crate) mod promote;
pub(crate) mod reversal;
