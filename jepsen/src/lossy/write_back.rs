//! Simulates the kernel's write-back, which makes some changes durable before any sync, in no
//! particular order.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::process;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::rng::Rng;

/// The percentage of changes that are durable at once.
const PERCENT: u64 = 25;
/// A write may be durable in part, by pages of the file.
const PAGE: usize = 4096;

/// Decides for each change whether it is written back. It is off by default, so that a test knows
/// exactly what survives.
#[derive(Debug, Default)]
pub(super) struct WriteBack(Option<AtomicU64>);

impl WriteBack {
    pub(super) fn on() -> Self {
        Self(Some(AtomicU64::new(u64::from(process::id()) << 32)))
    }

    pub(super) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the next change is durable at once.
    pub(super) fn takes_next(&self) -> bool {
        let is_taken = |changes: &AtomicU64| {
            let change = changes.fetch_add(1, Ordering::Relaxed);
            Rng::new(change).chance(PERCENT)
        };
        self.0.as_ref().is_some_and(is_taken)
    }

    /// Writes some pages of `bytes` to the durable side of a file.
    pub(super) fn write(&self, durable: &File, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let in_page = usize::try_from(at).unwrap_or(usize::MAX) % PAGE;
            let (piece, rest) = bytes.split_at(bytes.len().min(PAGE - in_page));
            if self.takes_next() {
                durable.write_all_at(piece, at)?;
            }
            at += piece.len() as u64;
            bytes = rest;
        }
        Ok(())
    }
}
