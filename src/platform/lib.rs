//! The system calls that differ between Linux and macOS. Each has a portable fallback, which
//! `OTTLA_PORTABLE=1` selects on Linux too.
//!
//! A fallback may be slower or report less, but it never weakens a sync. The crate also holds
//! [`sync`] and [`collect`], because every crate may use it.
//!
//! The public items exist for ottla's own parts and tests.

#![expect(
    clippy::missing_errors_doc,
    reason = "every call passes on the operating system's error"
)]
#![cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "some fallbacks do nothing")
)]

pub mod collect;
pub mod container;
pub mod file;
pub mod heap;
pub mod memory;
mod mount_table;
pub mod mounts;
pub mod process;
pub mod shell;
pub mod socket;
pub mod sync;

use std::path::Path;
use std::sync::LazyLock;

/// Whether this process uses the calls of Linux instead of the fallbacks.
pub fn uses_linux_calls() -> bool {
    static IS_PORTABLE: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("OTTLA_PORTABLE").is_some_and(|value| value == "1"));
    cfg!(target_os = "linux") && !*IS_PORTABLE
}

/// Reads a file below `/proc` or `/sys`.
fn kernel_file(path: impl AsRef<Path>) -> Option<String> {
    uses_linux_calls().then(|| std::fs::read_to_string(path).ok())?
}
