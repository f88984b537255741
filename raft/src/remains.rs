//! Recovers a quorum that has lost its majority, by reading a stopped node's files and creating a
//! new quorum from them.
//!
//! - The recovered state consists of the node's snapshot and the intact log entries that are proven
//!   to follow it. An entry is included even if this node did not know it to be committed, because
//!   the lost leader may have committed and acknowledged it.
//! - The recovered state is first written as a new snapshot with the highest index. After a crash
//!   during the recovery, [`Remains::read`] therefore finds either the old state or the new one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use crate::archive::{
    EntryRecord, LogIdRecord, MemberRecord, MembershipRecord, PayloadRecord, SnapshotMetaRecord,
};
use crate::engine::Membership;
use crate::error::StartError;
use crate::fs::{self, Fs};
use crate::log::IntactFrames;
use crate::node::{LOG_DIR, SNAPSHOTS_DIR};
use crate::ports::StateMachine;
use crate::repair;
use crate::snapshot::{self, io_error};
use crate::types::{LogIndex, Member, NodeId, Term};

/// A recovered quorum starts this many terms above the last term that this node saw, because the
/// lost voters may have reached later terms.
const RECOVERY_TERM_INCREMENT: u64 = 1_000_000;

/// The state of a quorum, as far as it can be read from the files of a stopped node.
#[derive(Debug)]
pub struct Remains {
    /// The last entry in the recovered state. When several nodes survive, the node with the
    /// greatest value has the newest state.
    pub last: Option<(Term, LogIndex)>,
    /// How many entries after `last` are known to be lost to damage. It is 0 if `damage` is empty.
    pub lost_count: u64,
    /// The voters and observers of the latest membership that can be read.
    pub members: BTreeMap<NodeId, Member>,
    /// The members that are voters.
    pub voters: BTreeSet<NodeId>,
    /// The damage that would prevent a node from starting with these files.
    pub damage: Vec<StartError>,
    /// The index after the last entry that is known to have existed in the log or in a snapshot,
    /// even if that entry is now damaged.
    end: u64,
    log: IntactFrames,
}

impl Remains {
    /// Restores the snapshot in `dir` into the empty `machine`, and applies the intact entries that
    /// follow the snapshot. Changes no file.
    ///
    /// # Errors
    ///
    /// A file cannot be read or is of a newer version, or the machine refuses the snapshot.
    pub fn read(
        fs: &dyn Fs,
        dir: &Path,
        machine: &mut dyn StateMachine,
    ) -> Result<Self, StartError> {
        let mut damage = Vec::new();
        for problem in repair::verify(fs, dir) {
            match problem {
                StartError::Corrupt { .. } => damage.push(problem),
                other => return Err(other),
            }
        }
        let snapshots = dir.join(SNAPSHOTS_DIR);
        let snapshot = restore_newest_snapshot(fs, &snapshots, machine)?;
        let base = snapshot.as_ref().and_then(|snapshot| snapshot.last);
        let mut membership = snapshot.map(|snapshot| snapshot.membership);

        let mut log =
            IntactFrames::read(fs, &dir.join(LOG_DIR)).map_err(io_error("read the log in", dir))?;
        let names =
            snapshot::list_file_names(fs, &snapshots).map_err(io_error("list", &snapshots))?;
        let covered = names
            .last()
            .and_then(|name| snapshot::index_from_file_name(name));
        let mut end = log
            .synced_end_index()
            .max(covered.map_or(0, |index| index + 1));
        let mut history = Vec::new();
        for run in log.take_entries_split_at_lost_frames() {
            let entries = run.into_values();
            let later = entries.filter(|entry| entry.id.index >= index_after(base));
            for (position, entry) in later.enumerate() {
                end = end.max(entry.id.index + 1);
                if let PayloadRecord::Membership(latest) = &entry.payload {
                    membership = Some(latest.clone());
                }
                extend_history(&mut history, base, entry, position == 0);
            }
        }
        for entry in &history {
            if let PayloadRecord::Command(command) = &entry.payload {
                machine.apply(LogIndex(entry.id.index), command);
            }
        }

        let last = history.last().map(|entry| entry.id).or(base);
        let membership = membership.map_or_default(Membership::from);
        let members = membership.nodes().map(|(id, it)| (*id, it.clone()));
        Ok(Self {
            last: last.map(|id| (Term(id.term), LogIndex(id.index))),
            // In an undamaged log, entries after a gap belong to a torn write, so they do not count
            // as lost.
            lost_count: if damage.is_empty() {
                0
            } else {
                end.saturating_sub(index_after(last))
            },
            members: members.collect(),
            voters: membership.voter_ids().collect(),
            damage,
            end,
            log,
        })
    }

    /// Creates a new quorum in `dir`, with `node` as its only voter and `state` as its first
    /// snapshot. Renames the old log segments and snapshots to `NAME.aside`. Returns the term and
    /// the index of the new snapshot.
    ///
    /// The caller must first store a new [`ClusterId`](crate::ClusterId) for the node durably. The
    /// node must not start until this method has succeeded.
    ///
    /// # Errors
    ///
    /// The file system failed. To retry, call `Remains::read` again and then this method.
    pub fn begin_anew(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        node: NodeId,
        member: Member,
        state: &[u8],
    ) -> io::Result<(Term, LogIndex)> {
        let seen = self
            .log
            .highest_term()
            .max(self.last.map_or(0, |(term, _)| term.0));
        let term = seen.saturating_add(RECOVERY_TERM_INCREMENT);
        let index = self.end;
        let first = Some(LogIdRecord { term, index });
        let meta = SnapshotMetaRecord {
            last: first,
            membership_at: first,
            membership: MembershipRecord {
                voters: vec![vec![node.0]],
                members: vec![MemberRecord {
                    node: node.0,
                    directory: member.directory.0,
                    address: member.address,
                }],
            },
            id: format!("{term}-{index}"),
        };
        let snapshots = dir.join(SNAPSHOTS_DIR);
        let log = dir.join(LOG_DIR);
        for dir in [dir, &snapshots, &log] {
            fs.create_dir(dir)?;
        }
        let old = snapshot::list_file_names(fs, &snapshots)?;
        snapshot::write_file_durably(fs, &snapshots, &meta, state)?;
        fs::rename_with_aside_suffix(fs, &snapshots, old)?;
        self.log.rewrite_log(fs, &log, first, node)?;
        Ok((Term(term), LogIndex(index)))
    }
}

/// Restores the newest snapshot, unless it is damaged.
fn restore_newest_snapshot(
    fs: &dyn Fs,
    dir: &Path,
    machine: &mut dyn StateMachine,
) -> Result<Option<SnapshotMetaRecord>, StartError> {
    let current = match snapshot::read_newest(fs, dir) {
        Ok(Some(current)) => current,
        Ok(None) | Err(StartError::Corrupt { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let meta = SnapshotMetaRecord::from(&current.meta);
    let index = LogIndex(meta.last.map_or(0, |id| id.index));
    let restored = machine.restore(index, current.state());
    restored.map_err(|source| StartError::Restore {
        path: current.path,
        source,
    })?;
    Ok(Some(meta))
}

/// Truncates `history` at the index of `entry`. Then appends `entry`, provided that it has the next
/// index and its term does not decrease. `base` is the id of the entry that precedes `history`.
///
/// `is_after_loss` means that the part of the log just before `entry` may be lost. `entry` is then
/// appended only if it has the same term as the last entry of `history`. With a different term, a
/// new leader might have replaced that last entry in the lost part.
fn extend_history(
    history: &mut Vec<EntryRecord>,
    base: Option<LogIdRecord>,
    entry: EntryRecord,
    is_after_loss: bool,
) {
    history.truncate(history.partition_point(|held| held.id.index < entry.id.index));
    let held = history.last().map(|held| held.id);
    let before = held.or(base);
    let is_next =
        entry.id.index == index_after(before) && before.is_none_or(|id| id.term <= entry.id.term);
    let is_in_doubt = is_after_loss && held.is_some_and(|id| id.term != entry.id.term);
    if is_next && !is_in_doubt {
        history.push(entry);
    }
}

fn index_after(id: Option<LogIdRecord>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}
