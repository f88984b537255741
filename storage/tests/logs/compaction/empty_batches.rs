//! Tests of reads that leave out the batches without records.

use ottla_storage::batch::{BatchBuilder, Batches, ProducerStamp};
use ottla_storage::log::PartitionLog;
use ottla_storage::{LogView, Offset, ProducerEpoch, ProducerId, Sequence, Sifted};

use super::support::*;
use crate::support::*;

/// A compacted log in which each of 60 producers has left its only batch. Some of those batches are
/// empty, alone and in rows that are longer than a segment.
fn log_of_many_producers() -> (Bench, PartitionLog) {
    let (_disk, bench, mut log) = open(&config());
    for id in 0..60 {
        let is_replaced = id % 3 == 0 || (20..45).contains(&id);
        let key = if is_replaced {
            "filler".to_owned()
        } else {
            format!("key {id}")
        };
        let builder = BatchBuilder::new().producer(ProducerStamp {
            id: ProducerId::from_wire(id).unwrap(),
            epoch: ProducerEpoch::ZERO,
            base_sequence: Some(Sequence::ZERO),
        });
        let batch = keyed_batch(builder, &[(&key, Some("value"))], 1_000_000);
        append(&mut log, epoch(1), batch).unwrap();
    }
    append_until_roll(&mut log);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    (bench, log)
}

/// Reads like a consumer, and returns the bytes of each read.
fn sifted_reads(view: &LogView, from: Offset, bytes_max: u64, span_max: u64) -> Vec<Vec<u8>> {
    let mut reads = Vec::new();
    let mut at = from;
    while at < view.log_end() {
        let range = view.read(at, read_limits(bytes_max)).unwrap();
        match range.without_empty_batches(span_max).unwrap() {
            Sifted::Records(range) => {
                let bytes = range.read_to_vec().unwrap();
                let last = Batches::new(&bytes).last().unwrap().unwrap();
                at = last.header().next_offset();
                assert!(range.has_more() || at == view.log_end());
                reads.push(bytes);
            }
            Sifted::OnlyEmpty { last, end } => {
                let bytes = last.read_to_vec().unwrap();
                let ends = Batches::new(&bytes).map(|it| it.unwrap().header().next_offset());
                assert_eq!(ends.collect::<Vec<_>>(), [end]);
                at = end;
            }
        }
    }
    reads
}

fn bytes_with_records(log: &PartitionLog, from: Offset) -> Vec<u8> {
    let mut batches = read_batches(log);
    batches.retain(|(header, _)| header.record_count() > 0 && header.last_offset() >= from);
    batches.into_iter().flat_map(|(_, bytes)| bytes).collect()
}

#[test]
fn every_batch_with_records_is_read_once_from_any_offset_and_within_any_limits() {
    let (_bench, log) = log_of_many_producers();
    let batches = read_batches(&log);
    assert!(batches.iter().filter(|it| it.0.record_count() == 0).count() > 30);
    for from in (0..log.log_end().get()).map(|it| Offset::from_wire(it).unwrap()) {
        let expected = bytes_with_records(&log, from);
        for (bytes_max, span_max) in [(1, 1 << 20), (300, 1 << 20), (1 << 20, 250), (1 << 20, 0)] {
            let reads = sifted_reads(&log.view(), from, bytes_max, span_max);
            assert_eq!(reads.concat(), expected, "{from} {bytes_max} {span_max}");
        }
    }
}

#[test]
fn empty_batches_cost_no_further_reads() {
    let (bench, log) = log_of_many_producers();
    let reads = sifted_reads(&log.view(), Offset::ZERO, 1 << 20, 1 << 20);
    assert!(reads.len() <= segment_file_names(&bench).len());
}

/// A follower and a mirror append empty batches. What was lately written is not verified, and is
/// read on a thread that must not search.
#[test]
fn only_records_after_the_last_appended_empty_batch_count_as_lately_written() {
    let (_bench, leader) = log_of_many_producers();
    let (_disk, _bench, mut log) = open(&config());
    for (header, bytes) in read_batches(&leader) {
        log.append_as_follower(&bytes, arrival().now).unwrap();
        let is_lately_written = log.view().is_lately_written(header.base_offset());
        assert_eq!(is_lately_written, header.record_count() > 0);
    }
    let reads = sifted_reads(&log.view(), Offset::ZERO, 1 << 20, 1 << 20);
    assert_eq!(reads.concat(), bytes_with_records(&leader, Offset::ZERO));
}
