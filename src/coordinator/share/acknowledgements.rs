//! Parses and validates a member's acknowledgements for one partition, without looking at the
//! records' states.

use std::ops::Range;

/// The maximum number of ranges that one request may acknowledge in a partition.
const ACKNOWLEDGED_RANGES_MAX: usize = 1 << 15;

/// The type of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckType {
    /// The member has processed the record, or reports that the offset holds no record (a gap).
    Accept,
    Release,
    Reject,
    Renew,
}

/// Why none of a member's acknowledgements for a partition took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The ranges or their types are invalid (`INVALID_REQUEST`).
    #[error("{0}")]
    Malformed(&'static str),
    /// The member does not have the acquisition lock of the record at this offset
    /// (`INVALID_RECORD_STATE`).
    #[error(
        "The member does not hold the record at offset {0}. Its lock has expired, it was already \
         acknowledged, or it was never lent to this member."
    )]
    NotHeld(i64),
    /// The group does not allow renewing locks (`INVALID_RECORD_STATE`).
    #[error(
        "The group does not allow renewing locks. Set share.renew.acknowledge.enable=true to allow it."
    )]
    RenewalDisabled,
}

/// A member's acknowledgements for one partition: ascending offset ranges, each with its
/// acknowledgement type.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgements(pub(super) Vec<(Range<i64>, AckType)>);

impl Acknowledgements {
    /// The lowest offset, or `None` if nothing is acknowledged.
    pub fn first_offset(&self) -> Option<i64> {
        self.0.first().map(|(range, _)| range.start)
    }

    /// Adds one `AcknowledgementBatch` of a request. `is_renewal` is the request's `IsRenewAck`
    /// flag, which allows the type Renew.
    ///
    /// # Errors
    /// The batch is malformed or out of order, or the request has too many ranges.
    pub fn add(
        &mut self,
        first: i64,
        last: i64,
        types: &[i8],
        is_renewal: bool,
    ) -> Result<(), AckError> {
        let malformed = |reason| Err(AckError::Malformed(reason));
        // As in Kafka, an overlap of exactly one offset passes this check. `Window::acknowledge`
        // refuses it later.
        if first > last || first < self.0.last().map_or(-1, |(range, _)| range.end - 1) {
            return malformed("The acknowledged ranges must ascend and must not overlap.");
        }
        let end = last.saturating_add(1);
        if types.is_empty() || (types.len() > 1 && end.abs_diff(first) != types.len() as u64) {
            return malformed("A range needs one acknowledgement type, or one for each offset.");
        }
        let mut from = first;
        for same in types.chunk_by(|a, b| a == b) {
            let verdict = match same[0] {
                0 | 1 => AckType::Accept,
                2 => AckType::Release,
                3 => AckType::Reject,
                4 if is_renewal => AckType::Renew,
                _ => {
                    return malformed(
                        "An acknowledgement type must be 0 to 3, or 4 in a request with IsRenewAck.",
                    );
                }
            };
            if self.0.len() == ACKNOWLEDGED_RANGES_MAX {
                return malformed("The request acknowledges more records than a member can hold.");
            }
            let to = if types.len() == 1 {
                end
            } else {
                from.saturating_add_unsigned(same.len() as u64)
            };
            self.0.push((from..to, verdict));
            from = to;
        }
        Ok(())
    }
}
