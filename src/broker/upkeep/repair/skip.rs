//! Skips the lost offsets of a partition that this broker leads, so that consumers can continue.
//! Only an operator can request this.
//!
//! The broker first asks the other replicas for the records once more. If a replica has them,
//! nothing is skipped, even with `--force`. `--force` is required if a replica does not answer, or
//! if a backup or a mirror's source cluster may have the records.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_metadata::BrokerId;
use ottla_replica::Replica;
use ottla_replica::repair::{Lent, Need};
use ottla_storage::Offset;
use ottla_wire::error_code::ErrorCode;

use super::search::{Answer, MissingRangeSearch, Step};
use super::{donor, ranges, replicas_to_ask};
use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::repair::skip";

/// Why an operator's request to skip lost offsets was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SkipError {
    #[error("the log is being opened, checked or repaired: try again in a moment")]
    Busy,
    #[error("broker {donor} has offset {offset}, so it is not lost: wait for the repair to finish")]
    Repairable { donor: BrokerId, offset: Offset },
    #[error(
        "broker {donor} may have offsets {offsets} and has not answered ({reason}): bring that \
         broker back, or use --force to skip them anyway"
    )]
    Unanswered {
        donor: BrokerId,
        offsets: String,
        reason: String,
    },
    #[error("a backup has offset {0}, so it is not lost: wait for the repair to finish")]
    InBackup(Offset),
    #[error(
        "a backup may have these offsets, and cannot be read ({0}): repair the object store, or use --force to skip them anyway"
    )]
    BackupsUnread(String),
    #[error("the mirror's source has offset {0}, so it is not lost: wait for the repair to finish")]
    AtSource(Offset),
    #[error("the mirror's source may have these offsets ({0}); use --force to skip them anyway")]
    SourceUnread(String),
}

impl SkipError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Busy => ErrorCode::ReplicaNotAvailable,
            _ => ErrorCode::PolicyViolation,
        }
    }
}

/// Gives up the records that the replica has lost, so that readers can skip them. Returns the
/// skipped offset ranges.
///
/// Fails if the records can still be recovered from another replica, from a mirror's source cluster
/// or from a backup. With `force`, only the other replicas are checked, and a replica that does not
/// answer is ignored.
pub(crate) async fn skip_lost_ranges(
    broker: &Broker,
    replica: &Replica,
    force: bool,
) -> Result<Vec<Range<Offset>>, SkipError> {
    let condition = replica.condition().filter(|it| !it.is_suspect);
    let condition = condition.ok_or(SkipError::Busy)?;
    if condition.holes.is_empty() {
        return Ok(Vec::new());
    }
    for offsets in &condition.holes {
        let hole = Need {
            leader_epoch: condition.leader_epoch,
            offsets: offsets.clone(),
        };
        check_no_replica_has_range(broker, replica, hole, force).await?;
        if !force {
            let lent = broker
                .fetch_from_mirror_source(replica.key(), offsets.clone())
                .await;
            if lent.map_err(SkipError::SourceUnread)?.is_some() {
                return Err(SkipError::AtSource(offsets.start));
            }
            let lent = broker
                .find_records_in_backups(replica.key(), offsets.clone(), true)
                .await;
            if let Some((start, _)) = lent.map_err(SkipError::BackupsUnread)? {
                return Err(SkipError::InBackup(start));
            }
        }
    }
    // The replica skips nothing if its missing ranges have changed during the checks above.
    let skipped = replica.skip(condition.holes).await.unwrap_or_default();
    if skipped.is_empty() {
        return Err(SkipError::Busy);
    }
    for offsets in &skipped {
        tracing::warn!(
            target: LOG_TARGET,
            topic = &**replica.topic(),
            partition = replica.key().partition.get(),
            offsets = %ranges::format_inclusive(offsets),
            force,
            "skipped lost records on request"
        );
    }
    Ok(skipped)
}

/// Fails if another replica returns records for the missing range `hole`. Without `force`, also
/// fails if a replica does not answer.
async fn check_no_replica_has_range(
    broker: &Broker,
    replica: &Replica,
    hole: Need,
    force: bool,
) -> Result<(), SkipError> {
    let key = replica.key();
    let donors = replicas_to_ask(&broker.metadata.load(), key, broker.id).ok_or(SkipError::Busy)?;
    let mut search = MissingRangeSearch::new(hole.offsets, donors);
    let mut reasons = BTreeMap::new();
    while let Some(step) = search.next_step() {
        match step {
            Step::Ask(donor, offsets) => {
                let leader_epoch = hole.leader_epoch;
                let offset = offsets.start;
                let need = Need {
                    leader_epoch,
                    offsets,
                };
                search.record_answer(
                    match donor::request_batches(broker, donor, key, &need, 1).await {
                        Ok(Lent::Records { .. }) => {
                            return Err(SkipError::Repairable { donor, offset });
                        }
                        Ok(Lent::Deleted { log_start }) => Answer::Deleted { log_start },
                        Ok(Lent::Lacks { until }) => Answer::Lacks { until },
                        Err(reason) => {
                            reasons.insert(donor, reason);
                            Answer::None
                        }
                    },
                );
            }
            Step::Unanswered(silent, offsets) => {
                if let Some(&donor) = silent.first().filter(|_| !force) {
                    let reason = reasons.remove(&donor);
                    return Err(SkipError::Unanswered {
                        donor,
                        offsets: ranges::format_inclusive(&offsets),
                        reason: reason.unwrap_or_else(|| "its response is malformed".to_owned()),
                    });
                }
            }
            Step::Deleted(..) | Step::Lost(_) => {}
        }
    }
    Ok(())
}
