//! The requests and reports of the operations on a node that is not running.
//!
//! The command line builds a request and prints the report. The top crate's module `offline` does
//! the work.

pub mod import;
pub mod recovery;
pub mod restore;
