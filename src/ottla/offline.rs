//! The operations that create or change the directories of a node that is not running.
//!
//! Each of them marks the directories as
//! [unfinished](crate::node::directories::UnfinishedOperationFlag) while it writes. Their requests
//! and reports are in [`ottla_client::offline`], which the command line shares.
//! The modules named `judge` hold their decisions, and do no I/O.

#[cfg(test)]
mod fixtures;
pub(crate) mod import;
mod incarnation;
mod mirrors;
pub(crate) mod recovery;
pub(crate) mod restore;
mod target;
