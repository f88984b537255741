//! What a stock consumer gets from a log that has a history: no batch without records, and no error
//! that Kafka would not give. Followers and ottla's own client get the log as it is.

mod followers;
mod groups;
mod holes;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use ottla::wire::own_client;
use ottla::wire::records::Records;
use ottla_storage::batch::{BatchBuilder, Batches, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use crate::lab::client::Client;
use crate::lab::records::produce;
use crate::lab::transaction::Transactor;
use crate::lab::{Lab, until_answer};
use crate::repair::create;
use crate::tiering::{SETTINGS, until_local_start};

/// One partition of a response.
#[derive(Debug, PartialEq, Eq)]
struct Fetched {
    error: ErrorCode,
    /// The base offsets of the batches with records.
    full: Vec<i64>,
    /// The base offsets of the batches without records.
    empty: Vec<i64>,
}

impl Fetched {
    fn of(partition: &PartitionData<'_>) -> Self {
        let records = partition.records.as_ref().and_then(Records::as_slice);
        let mut fetched = Self::nothing(partition.error_code);
        for batch in Batches::new(records.unwrap_or_default()).map(Result::unwrap) {
            assert!(batch.is_crc_valid());
            let list = match batch.header().record_count() {
                0 => &mut fetched.empty,
                _ => &mut fetched.full,
            };
            list.push(batch.header().base_offset().get());
        }
        fetched
    }

    fn nothing(error: ErrorCode) -> Self {
        Self {
            error,
            full: Vec::new(),
            empty: Vec::new(),
        }
    }
}

fn request(topic: &'static str, offset: i64, bytes_max: i32) -> FetchRequest<'static> {
    let partition = FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: bytes_max,
        ..FetchPartition::default()
    };
    FetchRequest {
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        }],
        max_bytes: 1 << 24,
        min_bytes: 1,
        max_wait_ms: 200,
        ..FetchRequest::default()
    }
}

fn fetch(client: &mut Client, request: &FetchRequest<'_>) -> Fetched {
    client.call(12, request, |it| {
        Fetched::of(&it.responses[0].partitions[0])
    })
}

/// Each response that a reader of `t` gets until `end`. Every batch must have one offset.
fn responses(client: &mut Client, end: i64, bytes_max: i32) -> Vec<Fetched> {
    let mut all = Vec::new();
    let mut next = 0;
    while next < end {
        let request = request("t", next, bytes_max);
        let nothing = Fetched::nothing(ErrorCode::None);
        let fetched = until_answer(|| fetch(client, &request), |it| *it != nothing);
        assert_eq!(fetched.error, ErrorCode::None);
        next = fetched.full.iter().chain(&fetched.empty).max().unwrap() + 1;
        all.push(fetched);
    }
    all
}

/// The offsets of the batches with records and of those without, in all [`responses`].
fn batches(client: &mut Client, end: i64, bytes_max: i32) -> (Vec<i64>, Vec<i64>) {
    let all = responses(client, end, bytes_max);
    let full = all.iter().flat_map(|it| it.full.clone()).collect();
    (full, all.into_iter().flat_map(|it| it.empty).collect())
}

fn compacted(more: &[(&str, &str)]) -> Lab {
    let quick = [
        "log.cleaner.backoff.ms=20",
        "log.retention.check.interval.ms=100",
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
    ];
    let lab = Lab::with(&[&SETTINGS[..], &quick].concat());
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1000"),
        ("delete.retention.ms", "100"),
    ];
    create(&lab, &[1], &[&settings, more].concat());
    lab
}

/// Each record comes from a producer of its own, so that compaction keeps the header of its batch.
fn write(lab: &Lab, records: impl IntoIterator<Item = (String, Option<&'static str>)>) {
    let mut client = lab.connect(1);
    for (id, (key, value)) in (5000..).zip(records) {
        let mut batch = BatchBuilder::new().producer(ProducerStamp {
            id: ProducerId::from_wire(id).unwrap(),
            epoch: ProducerEpoch::ZERO,
            base_sequence: Some(Sequence::ZERO),
        });
        let record = NewRecord {
            key: Some(key.as_bytes()),
            value: value.map(str::as_bytes),
            timestamp: wall(),
            ..NewRecord::default()
        };
        batch.append(&record).unwrap();
        let answer = produce(&mut client, "t", -1, &batch.build().unwrap());
        assert_eq!(answer.0, ErrorCode::None);
    }
}

/// Waits until ottla's own client finds records at exactly these offsets, and empty batches at all
/// others below `end`.
fn until_compacted(lab: &Lab, end: i64, full: &[i64]) {
    let mut own = lab.connect(1).named(own_client::CLIENT_ID);
    let empty = (0..end).filter(|it| !full.contains(it)).collect();
    let expected = (full.to_vec(), empty);
    until_answer(|| batches(&mut own, end, 1 << 20), |it| *it == expected);
}

/// Returns a log of 200 batches, and the offsets of those that still have their record.
fn log_of_many_producers() -> (Lab, Vec<i64>) {
    let lab = compacted(&[]);
    let stays = |offset: &i64| offset % 2 == 1 && !(50..150).contains(offset);
    let key = |offset| format!("key {}", if stays(&offset) { offset } else { 199 });
    write(&lab, (0..200).map(|offset| (key(offset), Some("value"))));
    let full: Vec<_> = (0..200).filter(stays).collect();
    until_compacted(&lab, 200, &full);
    (lab, full)
}

#[test]
fn a_consumer_gets_no_empty_batch_and_needs_no_more_fetches_for_that() {
    let (mut lab, full) = log_of_many_producers();
    lab.stop_and_restart(1);
    let mut client = lab.connect(1);
    for bytes_max in [1, 500, 1 << 20, 1 << 24] {
        let found = batches(&mut client, 200, bytes_max);
        assert_eq!(found, (full.clone(), Vec::new()), "{bytes_max}");
    }
    let as_stored = responses(
        &mut lab.connect(1).named(own_client::CLIENT_ID),
        200,
        1 << 20,
    );
    assert!(responses(&mut client, 200, 1 << 20).len() <= as_stored.len());
}

#[test]
fn a_consumer_gets_no_empty_batch_from_the_object_store() {
    let (lab, full) = log_of_many_producers();
    lab.run("topic alter t --set cleanup.policy=delete", "");
    lab.run(
        "topic alter t --set remote.storage.enable=true --set local.retention.bytes=0",
        "",
    );
    until_local_start(&lab, 1, 200);
    for bytes_max in [500, 500, 1 << 20] {
        let found = batches(&mut lab.connect(1), 200, bytes_max);
        assert_eq!(found, (full.clone(), Vec::new()), "{bytes_max}");
    }
    until_compacted(&lab, 200, &full);
}

/// Otherwise the consumer's position would never reach the end offset, for which Kafka Streams waits.
#[test]
fn a_consumer_gets_the_last_empty_batch_unless_it_may_read_a_later_record() {
    let lab = compacted(&[("max.compaction.lag.ms", "3600000")]);
    let records = [("kept", Some("x")), ("gone", Some("x")), ("gone", None)];
    write(&lab, records.map(|(key, value)| (key.to_owned(), value)));
    until_compacted(&lab, 3, &[0]);
    let mut client = lab.connect(1);
    for bytes_max in [1, 1 << 20] {
        assert_eq!(batches(&mut client, 3, bytes_max), (vec![0], vec![2]));
    }

    let mut transactor = Transactor::start(&lab, "open");
    assert_eq!(transactor.begin(), ErrorCode::None);
    assert_eq!(transactor.write("later"), ErrorCode::None);
    assert_eq!(batches(&mut client, 4, 1 << 20), (vec![0, 3], vec![]));
    let mut read_committed = request("t", 1, 1 << 20);
    read_committed.isolation_level = 1;
    assert_eq!(fetch(&mut client, &read_committed).empty, [2]);
    assert_eq!(transactor.commit(), ErrorCode::None);
    let fetched = until_answer(
        || fetch(&mut client, &read_committed),
        |it| it.empty.is_empty(),
    );
    assert_eq!(fetched.full[0], 3);
}
