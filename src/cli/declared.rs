//! `ottla export`, `ottla diff` and `ottla apply`: a cluster's resources as TOML files.
//!
//! - `parse` makes a `State` of the files, and `observe` makes one of the cluster. `plan` compares the two, and `execute` sends its steps.
//! - Nothing is remembered between runs, so a repeated `apply` finishes an interrupted one.
//! - The cluster's state holds only the resources that the files name or own, so no plan can touch any other.

pub(super) mod apply;
mod document;
mod execute;
pub(super) mod export;
mod files;
mod observe;
mod owned;
mod parse;
mod plan;
mod render;
mod settings;
mod shown;
mod state;
mod usage;
