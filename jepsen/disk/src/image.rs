//! The live and durable images of a [`SimDisk`](super::SimDisk), and how a power cut changes them.
//!
//! Inodes and names are lost independently. A synced file without a durable name is gone after a
//! power cut, and a durable name can lead to a file whose bytes never reached the disk.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use super::names::Names;
use crate::rng::Rng;

const SECTOR: usize = 512;
/// A page is smaller than a real one, so that the small files of tests have several.
const PAGE: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    pub(super) live: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// The writes since the last sync, in order.
    pub(super) pending: Vec<WriteOp>,
    /// The bytes that stay zero on the disk whatever is written to them, until a truncation frees
    /// them or the power fails.
    pub(super) unwritten: Vec<Range<usize>>,
}

#[derive(Clone, Debug)]
pub(super) enum WriteOp {
    Write { start: usize, bytes: Vec<u8> },
    SetSize(usize),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    pub(super) inodes: BTreeMap<u64, Inode>,
    pub(super) names: Names,
    next_inode: u64,
}

impl Inode {
    /// Returns whether some of the bytes are written in vain.
    pub(super) fn write(&mut self, mut op: WriteOp) -> bool {
        apply_write(&mut self.live, &op);
        let mut is_vain = false;
        for range in &mut self.unwritten {
            match &mut op {
                WriteOp::SetSize(size) => range.end = range.end.min(*size),
                WriteOp::Write { start, bytes } => {
                    for at in range.start.max(*start)..range.end.min(*start + bytes.len()) {
                        bytes[at - *start] = 0;
                        is_vain = true;
                    }
                }
            }
        }
        self.pending.push(op);
        is_vain
    }

    pub(super) fn sync(&mut self) {
        for op in self.pending.drain(..) {
            apply_write(&mut self.durable, &op);
        }
    }

    /// What the disk has once the pending writes have reached it. This differs from the live
    /// content only after a failed write-back.
    pub(super) fn on_disk(&self) -> Cow<'_, [u8]> {
        let mut content = Cow::from(self.durable.as_slice());
        for op in &self.pending {
            apply_write(content.to_mut(), op);
        }
        content
    }

    /// Forgets the pending writes, as Linux does after a failed write-back. Readers still see their
    /// bytes, but no later sync stores them. Only the file's size can still become durable.
    ///
    /// With `are_rewrites_vain`, the blocks by which these writes extended the file stay unwritten.
    pub(super) fn fail_write_back(&mut self, are_rewrites_vain: bool) {
        self.pending.retain(|op| matches!(op, WriteOp::SetSize(_)));
        if are_rewrites_vain {
            let allocated = self.on_disk().len();
            self.unwritten.push(allocated..self.live.len());
        }
        self.pending.push(WriteOp::SetSize(self.live.len()));
    }

    /// Evicts one of the pages that differ from the disk, so that readers get the disk's bytes.
    /// Returns whether there was such a page.
    pub(super) fn drop_page(&mut self, rng: &mut Rng) -> bool {
        let on_disk = self.on_disk().into_owned();
        let pages = self.live.chunks_mut(PAGE).zip(on_disk.chunks(PAGE));
        let mut differing: Vec<_> = pages
            .filter(|(cached, stored)| **cached != **stored)
            .collect();
        if differing.is_empty() {
            return false;
        }
        let (cached, stored) = differing.swap_remove(rng.index(differing.len()));
        cached.copy_from_slice(stored);
        true
    }

    /// Returns how many pending writes were lost and torn.
    fn crash(&mut self, rng: &mut Rng) -> (u64, u64) {
        let mut lost = 0;
        let mut torn = 0;
        for op in std::mem::take(&mut self.pending) {
            match rng.below(3) {
                0 => lost += 1,
                1 => apply_write(&mut self.durable, &op),
                _ => {
                    torn += 1;
                    for piece in tear(&op, rng) {
                        apply_write(&mut self.durable, &piece);
                    }
                }
            }
        }
        self.live.clone_from(&self.durable);
        self.unwritten.clear();
        (lost, torn)
    }
}

impl Image {
    pub(super) fn new_inode(&mut self) -> u64 {
        self.next_inode += 1;
        self.next_inode
    }

    /// Returns how many pending changes were lost and torn.
    pub(super) fn crash(&mut self, rng: &mut Rng) -> (u64, u64) {
        let mut lost = self.names.crash(rng);
        let mut torn = 0;
        for inode in self.inodes.values_mut() {
            let (inode_lost, inode_torn) = inode.crash(rng);
            lost += inode_lost;
            torn += inode_torn;
        }
        let named = self.names.named();
        self.inodes.retain(|id, _| named.contains(id));
        (lost, torn)
    }
}

fn apply_write(content: &mut Vec<u8>, op: &WriteOp) {
    match op {
        WriteOp::SetSize(size) => content.resize(*size, 0),
        WriteOp::Write { start, bytes } => {
            let end = start + bytes.len();
            if content.len() < end {
                content.resize(end, 0);
            }
            if let Some(target) = content.get_mut(*start..end) {
                target.copy_from_slice(bytes);
            }
        }
    }
}

/// Returns the pieces of a write that reach the disk if the power fails during it.
fn tear(op: &WriteOp, rng: &mut Rng) -> Vec<WriteOp> {
    let WriteOp::Write { start, bytes } = op else {
        return vec![op.clone()];
    };
    if rng.chance(50) {
        let cut = rng.index(bytes.len() + 1);
        let kept = bytes.get(..cut).unwrap_or_default().to_vec();
        return vec![WriteOp::Write {
            start: *start,
            bytes: kept,
        }];
    }
    let mut pieces = Vec::new();
    let mut from = 0;
    while from < bytes.len() {
        let to_boundary = SECTOR - (start + from) % SECTOR;
        let to = (from + to_boundary).min(bytes.len());
        if rng.chance(50) {
            let piece = bytes.get(from..to).unwrap_or_default().to_vec();
            pieces.push(WriteOp::Write {
                start: start + from,
                bytes: piece,
            });
        }
        from = to;
    }
    pieces
}
