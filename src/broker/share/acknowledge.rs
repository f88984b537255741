//! Applies the acknowledgements of one share group request. They take effect in memory when the
//! request starts. The client gets a confirmation only after the coordinator has replicated them
//! (invariant C5).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::share::{AckError, Acknowledgements, Revision};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::partition::SharePartition;
use super::session::Session;
use super::{Refusal, TopicIdPartition, find_readable_leader};
use crate::request::context::Context;

/// A request's acknowledgements, by partition. If the request lists a partition twice, the two
/// entries are merged.
#[derive(Debug, Default)]
pub(crate) struct RequestedAcks(BTreeMap<TopicIdPartition, Result<Acknowledgements, AckError>>);

/// The revision of a partition's delivery state that must be saved before the client gets its
/// response. `None` if the request acknowledged nothing in the partition.
type RevisionToSave = Result<Option<(Arc<SharePartition>, Revision)>, Refusal>;

/// Acknowledgements that have been applied in memory, but not yet confirmed to the client.
#[derive(Debug)]
pub(crate) struct AppliedAcks {
    revisions: Vec<(TopicIdPartition, RevisionToSave)>,
}

impl RequestedAcks {
    /// Adds a partition's acknowledgement batches. Each batch is a first offset, a last offset and
    /// the acknowledge types.
    pub(crate) fn add(
        &mut self,
        key: TopicIdPartition,
        batches: &mut dyn Iterator<Item = (i64, i64, &[i8])>,
        is_renewal: bool,
    ) {
        let entry = self
            .0
            .entry(key)
            .or_insert_with(|| Ok(Acknowledgements::default()));
        for (first, last, types) in batches {
            if let Ok(acks) = entry
                && let Err(error) = acks.add(first, last, types, is_renewal)
            {
                *entry = Err(error);
            }
        }
    }

    pub(crate) fn apply(self, cx: &Context, session: &Session) -> AppliedAcks {
        let now = clock::mono();
        let rules = super::rules_of_group(&cx.broker, &session.group);
        let apply = |key, acks: Result<Acknowledgements, AckError>| -> RevisionToSave {
            let acks = acks?;
            let replica = find_readable_leader(cx, key).map_err(|missing| missing.error_code())?;
            let Some(first) = acks.first_offset() else {
                return Ok(None);
            };
            session.with_permission_state(|state| {
                state.note_acknowledgement(now, rules.lock_duration);
            });
            let share_partition = cx
                .broker
                .shares
                .find_share_partition(&session.group, replica.key())
                .ok_or(AckError::NotHeld(first))?;
            let revision = share_partition.update_and_request_delayed_save(|window, _| {
                window.acknowledge(&session.member, &acks, now, &rules)
            });
            Ok(Some((
                share_partition,
                revision.unwrap_or(Err(AckError::NotHeld(first)))?,
            )))
        };
        AppliedAcks {
            revisions: self
                .0
                .into_iter()
                .map(|(key, acks)| (key, apply(key, acks)))
                .collect(),
        }
    }
}

impl AppliedAcks {
    /// Starts saving the acknowledgements, and waits until they are saved or `deadline` passes.
    /// Returns each partition's outcome, sorted by partition. A `Refusal` with the error code
    /// `NONE` means success.
    pub(crate) async fn save_and_wait(
        self,
        deadline: MonoMillis,
    ) -> Vec<(TopicIdPartition, Refusal)> {
        for (_, to_save) in &self.revisions {
            if let Ok(Some((share_partition, revision))) = to_save {
                share_partition.request_save_of(*revision);
            }
        }
        let mut outcomes = Vec::with_capacity(self.revisions.len());
        for (key, to_save) in self.revisions {
            let refusal = match to_save {
                Ok(Some((share_partition, revision))) => {
                    share_partition.await_save(revision, deadline).await.err()
                }
                other => other.err(),
            };
            outcomes.push((key, refusal.unwrap_or_default()));
        }
        outcomes
    }
}

impl From<AckError> for Refusal {
    fn from(error: AckError) -> Self {
        let code = match error {
            AckError::Malformed(_) => ErrorCode::InvalidRequest,
            AckError::NotHeld(_) | AckError::RenewalDisabled => ErrorCode::InvalidRecordState,
        };
        Self::new(code, error.to_string())
    }
}
