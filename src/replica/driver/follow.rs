//! Applies a leader's fetch responses to a follower's log, by appending records or by truncating
//! those that the leader lacks.
//!
//! - A response is applied only if its leader epoch and fetch offset still match the log, and no
//!   truncation is in progress. Any other response is outdated.
//! - Records that cannot be appended are dropped. The fetcher then sees that the log has not grown,
//!   and backs off.

use ottla_metadata::feature::Feature;
use ottla_storage::Offset;
use ottla_storage::log::{FollowerAppendError, PrepareError, TruncateError, WriteError};
use ottla_storage::time::MonoMillis;

use super::super::core::effect::{self, FollowerMetadata, LogBounds};
use super::super::core::follower::Follower;
use super::super::core::judge::Removal;
use super::super::following::{Answer, FromLeader};
use super::super::repair::TailRefetchState;
use super::Driver;
use super::log::{Log, log_bounds};

/// No producer is expected to retry a batch that is more than this many records below the high
/// watermark.
const PRODUCER_RETRY_WINDOW_RECORDS: u64 = 100_000;

impl Driver {
    pub(super) fn apply_fetch_response(&mut self, now: MonoMillis, from: FromLeader) {
        let has_hole_at_end = self.lost_range_at_log_end().is_some();
        let shares_start = self.isr_requires_matching_log_start();
        let may_be_left_out = self
            .replica_facts_if_log_open()
            .is_some_and(|facts| facts.may_have_records_left_out_by_election());
        let Some(follower) = self.core.follower() else {
            return;
        };
        let log = match &mut self.log {
            Log::Open(log) => log,
            Log::Unwritten(_) => return self.apply_response_to_unwritten_log(now, from),
            _ => return,
        };
        let leader_epoch = from.leader_epoch;
        let is_current =
            follower.metadata().leader_epoch == leader_epoch && log.log_end() == from.offset;
        if !is_current || !log.is_ready() {
            return;
        }
        let event = match from.answer {
            Answer::Records { records, state } => {
                let last_epoch = log.view().last_epoch();
                if follower.must_discard_log(state.log_start, last_epoch, may_be_left_out) {
                    return drop(self.remove_records(now, &Removal::BehindLeader(state.log_start)));
                }
                if shares_start && state.log_start < log.log_start() {
                    return self.lower_log_start_if_due(now, state.log_start);
                }
                self.damage.starts_after_leader_since = None;
                let damage_state = &mut self.damage.state;
                if damage_state.aligned != Some(leader_epoch) || damage_state.conflict.is_some() {
                    (damage_state.aligned, damage_state.conflict) = (Some(leader_epoch), None);
                    self.damage.is_stale = true;
                }

                let mut result = Ok(0);
                // Do not append if damage has left a hole at the end of the log. The log is about
                // to be truncated at the hole's start.
                if !records.is_empty() && !has_hole_at_end {
                    let behind = state.high_watermark.since(log.log_end());
                    let is_catching_up =
                        behind.is_some_and(|it| it > PRODUCER_RETRY_WINDOW_RECORDS);
                    let appended = if is_catching_up {
                        log.append_history(&records, self.clock.wall())
                    } else {
                        log.append_as_follower(&records, self.clock.wall())
                    };
                    result = appended.map(|appended| appended.bytes);
                }
                let bounds = log_bounds(log);
                let last_epoch = log.view().last_epoch();
                let is_back = |refetch: &mut TailRefetchState| {
                    bounds.end >= damage_state.former_end
                        || (!refetch.was_aligned && bounds.end >= state.high_watermark)
                };
                if !has_hole_at_end && damage_state.refetch.take_if(is_back).is_some() {
                    self.damage.is_stale = true;
                }
                match result {
                    Ok(bytes) => self.traffic.add(|flows| &flows.replication_bytes_in, bytes),
                    Err(error) => self.report_append_error(&error),
                }
                effect::Event::Replicated {
                    leader_epoch,
                    state,
                    bounds,
                    last_epoch,
                }
            }
            Answer::Diverged { epoch, end } => {
                let own = log.view().end_offset_for(epoch);
                let own = own.map(|own| (own.epoch, own.end));
                effect::Event::Diverged {
                    leader_epoch,
                    epoch,
                    end,
                    own,
                }
            }
            Answer::OutOfRange { start, end } => effect::Event::OutOfRange {
                leader_epoch,
                start,
                end,
            },
        };
        self.turn.is_changed = true;
        self.run_state_machine(now, event);
    }

    /// Whether invariant R12 applies: a follower is in sync only if its log starts no later than
    /// the leader's log. The rule does not apply at older feature levels, or to a tiered topic,
    /// whose earlier records are in the object store.
    pub(super) fn isr_requires_matching_log_start(&self) -> bool {
        Feature::Checkups.exists_at(self.directories.feature_level())
            && !self.core.policy().is_tiered
    }

    /// Handles a fetch response for a log that has no files yet. If the response has records or
    /// requires a truncation, the driver starts creating the files and drops the response. The
    /// fetcher then repeats its fetch.
    fn apply_response_to_unwritten_log(&mut self, now: MonoMillis, from: FromLeader) {
        if from.offset > Offset::ZERO {
            return;
        }
        match from.answer {
            Answer::Records { records, state } if records.is_empty() => {
                // Record that this follower's log is a prefix of the leader's log. That needs no
                // check, because the local log is empty.
                self.damage.state.aligned = Some(from.leader_epoch);
                self.damage.is_stale = true;
                let replicated = effect::Event::Replicated {
                    leader_epoch: from.leader_epoch,
                    state,
                    bounds: LogBounds::default(),
                    last_epoch: None,
                };
                self.run_state_machine(now, replicated);
            }
            Answer::Records { .. } | Answer::Diverged { .. } | Answer::OutOfRange { .. } => {
                self.start_creating_log_if_due(now);
            }
        }
    }

    /// Keeps this follower's log marked as a confirmed prefix of the leader's log, if the same
    /// leader begins the very next epoch.
    ///
    /// Normally each leader epoch needs a new confirmation, which comes with a fetch response. An
    /// idle partition would not get one, because fetch responses omit idle partitions.
    pub(super) fn carry_alignment_over(&mut self, next: &FollowerMetadata) {
        let before = self.core.follower().map(Follower::metadata);
        let goes_on = before.is_some_and(|before| {
            before.leader == next.leader
                && before.leader_epoch.next() == Some(next.leader_epoch)
                && self.damage.state.aligned == Some(before.leader_epoch)
        });
        if goes_on {
            self.damage.state.aligned = Some(next.leader_epoch);
        }
    }

    fn report_append_error(&self, error: &FollowerAppendError) {
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        // Running out of file descriptors is logged only at debug level here, because the data
        // directory warns once for all its logs.
        let is_told = matches!(
            error,
            FollowerAppendError::Write(WriteError::OutOfResources)
        );
        let is_passing = matches!(
            error,
            FollowerAppendError::NotWritable(
                PrepareError::Truncating | PrepareError::DiskFull | PrepareError::Backlogged
            ) | FollowerAppendError::Write(WriteError::DiskFull)
                | FollowerAppendError::Restart(TruncateError::Truncating | TruncateError::Shortage)
        );
        let topic = replica.topic();
        let partition = replica.key().partition.get();
        let error = error as &dyn std::error::Error;
        if is_told {
            tracing::debug!(%topic, partition, error, "could not append the records fetched from the leader, and will retry");
        } else if is_passing {
            tracing::warn!(%topic, partition, error, "could not append the records fetched from the leader, and will retry");
        } else {
            tracing::error!(%topic, partition, error, "could not append the records fetched from the leader");
        }
    }
}
