//! Decides when backups and sweeps run, what a backup holds, and which store and which objects the
//! cluster trusts. Pure.
//!
//! The other modules gather the facts and carry out the verdicts. `ottla_remote` decides which
//! records are uploaded, which expire and which objects are deleted.

pub(super) mod backup;
pub(super) mod basis;
pub(super) mod cut;
pub(super) mod losses;
pub(super) mod schedule;
pub(super) mod store;
pub(super) mod sweep;
