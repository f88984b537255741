//! A data core does not read what may have to come from the disk. The kernel counts the bytes that
//! each thread reads.

use std::fs;
use std::path::{Path, PathBuf};

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla::wire::records::Records;

use crate::lab::client::Client;
use crate::lab::records::{PRODUCE_VERSION, batch, produce_request};
use crate::lab::{Lab, until, until_answer};

const PARTITIONS: i32 = 20;

/// The core's directory in `/proc`. A thread takes its name when it first runs, which can be after
/// the node has begun to listen.
fn core_thread(lab: &Lab) -> PathBuf {
    let find = || {
        let threads = fs::read_dir(format!("/proc/{}/task", lab.node(1).id())).unwrap();
        let mut threads = threads.map(|it| it.unwrap().path());
        threads.find(|it| fs::read_to_string(it.join("comm")).is_ok_and(|name| name == "core-0\n"))
    };
    until_answer(find, Option::is_some).unwrap()
}

fn bytes_read_by(thread: &Path) -> usize {
    let counters = fs::read_to_string(thread.join("io")).unwrap();
    let line = counters.lines().find_map(|it| it.strip_prefix("rchar: "));
    line.unwrap().parse().unwrap()
}

/// Fetches from the start until every partition has returned its batch.
fn fetch_all(client: &mut Client) {
    let mut unread: Vec<_> = (0..PARTITIONS).collect();
    until("all partitions are read", || {
        let partitions = unread.iter().map(|&partition| FetchPartition {
            partition,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        });
        let request = FetchRequest {
            topics: vec![FetchTopic {
                topic: "t".into(),
                partitions: partitions.collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        unread = client.call(12, &request, |response| {
            let partitions = response.responses[0].partitions.iter();
            let empty = partitions.filter(|it| {
                it.records
                    .as_ref()
                    .and_then(Records::as_slice)
                    .is_none_or(<[u8]>::is_empty)
            });
            empty.map(|it| it.partition_index).collect()
        });
        unread.is_empty()
    });
}

fn look_up_all(client: &mut Client) {
    let partitions = (0..PARTITIONS).map(|partition_index| ListOffsetsPartition {
        partition_index,
        timestamp: 1,
        ..ListOffsetsPartition::default()
    });
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "t".into(),
            partitions: partitions.collect(),
        }],
        ..ListOffsetsRequest::default()
    };
    until("all partitions have found the time", || {
        client.call(7, &request, |response| {
            response.topics[0]
                .partitions
                .iter()
                .all(|it| it.offset == 0)
        })
    });
}

/// A fetch of 600 small partitions, or a lookup by time in them, was read entirely on the core,
/// whose producers waited for seconds.
#[test]
fn a_core_only_sends_the_records_of_logs_that_were_closed() {
    let mut lab = Lab::with(&["num.network.threads=1"]);
    lab.run(&format!("topic create t -p {PARTITIONS}"), "");
    let records = batch(&[&"x".repeat(50_000)]);
    let mut request = produce_request("t", -1, &records);
    request.timeout_ms = 60_000;
    let partitions = &mut request.topic_data[0].partition_data;
    for index in 1..PARTITIONS {
        partitions.push(partitions[0].clone());
        partitions.last_mut().unwrap().index = index;
    }
    let total = records.len() * partitions.len();
    lab.connect(1).call(PRODUCE_VERSION, &request, |response| {
        for partition in &response.responses[0].partition_responses {
            assert_eq!(partition.error_code, ErrorCode::None);
        }
    });
    lab.stop_and_restart(1);

    let mut client = lab.connect(1);
    let core = core_thread(&lab);
    let before = bytes_read_by(&core);
    fetch_all(&mut client);
    let fetched = bytes_read_by(&core);
    look_up_all(&mut client);
    let for_lookups = bytes_read_by(&core) - fetched;
    let for_fetches = fetched - before;
    let counts = format!("{for_fetches} and {for_lookups} bytes read for {total}");
    assert!(for_fetches < total * 3 / 2, "{counts}");
    assert!(for_lookups < total / 2, "{counts}");
}
