//! Prints the answer to a share fetch, and collects the acknowledgements for what was printed.

use anyhow::{Context as _, Result};
use ottla_client::{Metadata, told};
use ottla_wire::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use ottla_wire::messages::share_fetch::{AcquiredRecords, ShareFetchResponse};

use crate::consume::printer::Printer;

/// The types of acknowledgement, with Kafka's codes.
#[derive(Clone, Copy)]
pub(super) enum Verdict {
    /// The offset belongs to a marker, or to a record that compaction has removed.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
}

/// Prints the records and returns their acknowledgements. The caller must send those even if the
/// outcome is an error.
pub(super) fn print(
    response: &ShareFetchResponse<'_>,
    metadata: &Metadata,
    printer: &mut Printer,
    verdict: Verdict,
) -> (Vec<AcknowledgeTopic>, Result<()>) {
    let mut topics = Vec::new();
    let mut refusal = Ok(());
    let mut outcome = Ok(());
    for topic in &response.responses {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::new();
        let known = metadata.topics.iter().find(|(_, one)| one.id == topic_id);
        let name = known.map_or_else(|| topic_id.to_string(), |(name, _)| name.clone());
        for data in &topic.partitions {
            let partition_index = data.partition_index;
            let mut offsets = Vec::new();
            if let Err(error) = told(data.error_code, data.error_message.as_deref()) {
                refusal = Err(error).context(format!("{name}-{partition_index}"));
            } else if outcome.is_ok() {
                let is_complete = printer.print_lent(&name, data, &mut offsets);
                let acknowledgement_batches = batches(
                    &data.acquired_records,
                    &offsets,
                    matches!(is_complete, Ok(true)),
                    verdict,
                );
                outcome = is_complete.map(drop);
                if !acknowledgement_batches.is_empty() {
                    partitions.push(AcknowledgePartition {
                        partition_index,
                        acknowledgement_batches,
                    });
                }
            }
        }
        if !partitions.is_empty() {
            topics.push(AcknowledgeTopic {
                topic_id,
                partitions,
            });
        }
    }
    (topics, outcome.and(refusal))
}

/// Acknowledges the printed offsets with `verdict`. The others become gaps, except those after the
/// point where printing stopped.
fn batches(
    lent: &[AcquiredRecords],
    printed: &[i64],
    is_complete: bool,
    verdict: Verdict,
) -> Vec<AcknowledgementBatch> {
    let mut batches = Vec::<AcknowledgementBatch>::new();
    let mut add = |first_offset: i64, last_offset: i64, verdict: Verdict| match batches.last_mut() {
        _ if first_offset > last_offset => {}
        Some(last)
            if last.last_offset == first_offset - 1
                && last.acknowledge_types == [verdict as i8] =>
        {
            last.last_offset = last_offset;
        }
        _ => batches.push(AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![verdict as i8],
        }),
    };
    let mut printed = printed.iter().copied().peekable();
    for range in lent {
        let mut next = range.first_offset;
        while let Some(offset) = printed.next_if(|offset| *offset <= range.last_offset) {
            add(next, offset - 1, Verdict::Gap);
            add(offset, offset, verdict);
            next = offset + 1;
        }
        if is_complete || printed.peek().is_some() {
            add(next, range.last_offset, Verdict::Gap);
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rejected gap would become a dead letter, and a gap in place of an unprinted record would
    /// lose that record.
    #[test]
    fn only_printed_offsets_of_a_queue_get_the_verdict() {
        let lent = [(0, 4), (7, 9)].map(|(first_offset, last_offset)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 1,
        });
        let of = |is_complete| -> Vec<_> {
            let all = batches(&lent, &[1, 2, 7], is_complete, Verdict::Reject).into_iter();
            all.map(|one| (one.first_offset, one.last_offset, one.acknowledge_types[0]))
                .collect()
        };
        let all = [(0, 0, 0), (1, 2, 3), (3, 4, 0), (7, 7, 3), (8, 9, 0)];
        assert_eq!(of(true), all);
        assert_eq!(of(false), all[..4]);
    }
}
