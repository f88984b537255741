//! `ottla export`, `ottla diff` and `ottla apply`: a cluster's resources as TOML files.
//!
//! - `parse` builds a `State` from the files, and `observe` builds one from the cluster. `plan`
//!   compares the two, and `execute` sends the resulting steps.
//! - No state is kept between runs, so a repeated `apply` finishes an interrupted one.
//! - The cluster's `State` holds only the resources that the files name or own, so a plan cannot
//!   touch any others.

pub(super) mod apply;
mod document;
mod execute;
pub(super) mod export;
mod files;
mod losses;
mod observe;
mod owned;
mod parse;
mod plan;
mod render;
mod settings;
mod shown;
mod state;
mod undeclared;
mod usage;
