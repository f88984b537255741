//! Publishes the partition's `View` for readers, and then answers requests. Because of this order,
//! an append is in the view before it is acknowledged.

use super::super::core::effect::{Refusal, RequestOutcome};
use super::super::core::partition::RoleState;
use super::super::request::{Done, RequestError};
use super::super::view::{Change, Followed, Led, View};
use super::{AssignedRole, Driver, Log};

impl Driver {
    pub(super) fn publish_view(&mut self) {
        let is_deposed = self.is_deposed();
        let role_state = if is_deposed {
            RoleState::Refuses(Refusal::NotLeader)
        } else {
            self.core.role_state()
        };
        if !self.turn.is_changed && self.published_state == Some(role_state) {
            return;
        }
        let pending_role_needs_log = self.pending_role_needs_log() && !is_deposed;
        let is_being_created = matches!(self.log, Log::Creating);
        let view = match (role_state, &mut self.log) {
            (RoleState::Leads(state), Log::Unwritten(_) | Log::Creating) => View::Led(Led {
                state,
                log: self
                    .directories
                    .empty_log_view(self.core.policy().epoch_to_record(state.leader_epoch)),
            }),
            (
                RoleState::Follows {
                    following,
                    high_watermark,
                },
                Log::Unwritten(_) | Log::Creating,
            ) => View::Followed(Followed {
                leader: following.leader,
                leader_epoch: following.leader_epoch,
                high_watermark,
                is_fetchable: !is_being_created,
                flushing_from: None,
                reported_start: ottla_storage::Offset::ZERO,
                log: self.directories.empty_log_view(None),
            }),
            (RoleState::Leads(state), Log::Open(log)) => {
                log.note_high_watermark(state.high_watermark);
                View::Led(Led {
                    state,
                    log: log.view(),
                })
            }
            (
                RoleState::Follows {
                    following,
                    high_watermark,
                },
                Log::Open(log),
            ) => {
                log.note_high_watermark(high_watermark);
                let is_flushed =
                    !self.config.settings.flush_on_ack || log.flushed_end() >= log.log_end();
                // The reported start acknowledges a `DeleteRecords`.
                let start = if self.config.settings.flush_on_ack {
                    log.flushed_start()
                } else {
                    log.log_start()
                };
                View::Followed(Followed {
                    leader: following.leader,
                    leader_epoch: following.leader_epoch,
                    high_watermark,
                    is_fetchable: log.is_ready() && is_flushed && !self.core.awaits_first_sync(),
                    flushing_from: (log.is_ready() && !is_flushed).then(|| log.flushed_end()),
                    reported_start: self.damage.log_start_to_report(&log.view(), start),
                    log: log.view(),
                })
            }
            (RoleState::Leads(state), Log::Moving(log)) => View::Led(Led {
                state,
                log: log.clone(),
            }),
            (
                RoleState::Follows {
                    following,
                    high_watermark,
                },
                Log::Moving(log),
            ) => View::Followed(Followed {
                leader: following.leader,
                leader_epoch: following.leader_epoch,
                high_watermark,
                is_fetchable: false,
                flushing_from: None,
                reported_start: self.damage.log_start_to_report(log, log.log_start()),
                log: log.clone(),
            }),
            (RoleState::Refuses(Refusal::NotLeader), _) if pending_role_needs_log => View::Closed,
            (RoleState::Refuses(refusal), _) => View::Refused(refusal),
            (RoleState::Leads(_) | RoleState::Follows { .. }, _) => {
                unreachable!("a partition plays its part only with an open log")
            }
        };
        let change = self.diff_against_published_view(&view);
        let before = self.published_state.replace(role_state);
        self.turn.is_changed = false;
        self.published.publish(view, change);
        let is_offline = role_state == RoleState::Refuses(Refusal::Offline);
        if is_offline
            && before != Some(role_state)
            && let Some(replica) = self.replica.upgrade()
        {
            // Report the offline replica, so that the controller can elect another leader. This
            // must follow the `publish` call above, because the report reads the replica's state
            // from the published view.
            self.directories.queue_directory_report(replica.key());
        }
    }

    /// Whether the replica will lead, or fetch from a leader, once its log is open.
    fn pending_role_needs_log(&self) -> bool {
        match &self.pending_role {
            Some(AssignedRole::Lead(_)) => true,
            Some(AssignedRole::Follow(following)) => following.leader.is_some(),
            None => false,
        }
    }

    /// Computes how `view` differs from the last published view.
    fn diff_against_published_view(&mut self, view: &View) -> Change {
        let appended_bytes = std::mem::take(&mut self.turn.appended_bytes);
        let other = Change {
            visible_bytes: 0,
            appended_bytes,
            is_other: true,
        };
        let View::Led(led) = view else {
            return other;
        };
        let bounds = (led.log.log_start(), led.log.log_end());
        let was = std::mem::replace(&mut self.published_bounds, bounds);
        let was_stable =
            std::mem::replace(&mut self.published_last_stable, led.last_stable_offset());
        let (Some(RoleState::Leads(before)), after) = (self.published_state, led.state) else {
            return other;
        };
        if before.leader_epoch != after.leader_epoch || was.0 != bounds.0 {
            return other;
        }
        // The end of a transaction can make an unknown number of bytes visible to `read_committed`
        // consumers. `u64::MAX` means "unknown".
        let ends_transaction =
            was_stable < before.high_watermark && was_stable != self.published_last_stable;
        // If the high watermark is at the log's end in both views, exactly the appended bytes have
        // become visible.
        let is_level = before.high_watermark == was.1 && after.high_watermark == bounds.1;
        let visible_bytes = if ends_transaction {
            u64::MAX
        } else if before.high_watermark == after.high_watermark {
            0
        } else if is_level {
            appended_bytes
        } else {
            u64::MAX
        };
        Change {
            visible_bytes,
            appended_bytes,
            is_other: false,
        }
    }

    /// Sends the results in `self.turn.answers` to the requesters. The partition's new view must
    /// have been published first.
    pub(super) fn send_pending_answers(&mut self) {
        let mut answers = std::mem::take(&mut self.turn.answers);
        for (ticket, answer) in answers.drain(..) {
            let Some(pending) = self.pending_requests.remove(&ticket) else {
                continue;
            };
            let outcome = match (answer, pending.done) {
                (Ok(RequestOutcome::Done), Some(done)) => Ok(done),
                (Ok(RequestOutcome::Done), None) => {
                    unreachable!("success for what was not appended")
                }
                (Ok(RequestOutcome::Deleted { log_start }), _) => {
                    Ok(Done::for_delete_records(log_start))
                }
                (Ok(RequestOutcome::Refused(Refusal::NotLeader)), None) => {
                    Err(RequestError::NotLeaderBeforeAppend)
                }
                (Ok(RequestOutcome::Refused(refusal)), _) => Err(refusal.into()),
                (Err(error), _) => Err(error),
            };
            pending.by.tell(outcome);
        }
        self.turn.answers = answers;
    }
}
