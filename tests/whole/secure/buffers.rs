//! The buffers that the TLS connections of a thread share.

use std::thread;

use ottla::wire::error_code::ErrorCode;

use super::secured;
use crate::lab::Lab;
use crate::lab::records::{batch, consume, create_topic, produce};

fn write(lab: &Lab, topic: &str, values: &[String]) {
    let mut client = lab.connect_tls(lab.address(1));
    assert_eq!(create_topic(&mut client, topic), ErrorCode::None);
    for value in values {
        let (code, _) = produce(&mut client, topic, -1, &batch(&[value]));
        assert_eq!(code, ErrorCode::None);
    }
}

fn assert_reads(lab: &Lab, topic: &str, values: &[String]) {
    let read = consume(&mut lab.connect_tls(lab.address(1)), topic);
    assert!(read == values, "the topic {topic} has other records");
}

/// All topics have batches of the same sizes at the same positions. There are more clients than
/// buffers for verification, and the small socket buffer interrupts each response.
#[test]
fn clients_of_one_thread_get_only_the_records_of_their_own_topics() {
    let mut lab = secured(
        "SSL",
        &["num.network.threads=1", "socket.send.buffer.bytes=65536"],
    );
    let sizes = [1, 4_000, 600_000, 16_384, 131_073, 500_000, 300];
    let with_each_client = |work: &(dyn Fn(&str, &[String]) + Sync)| {
        thread::scope(|scope| {
            for topic in ('a'..='l').map(String::from) {
                scope.spawn(move || work(&topic, &sizes.map(|size| topic.repeat(size))));
            }
        });
    };
    with_each_client(&|topic, values| {
        write(&lab, topic, values);
        assert_reads(&lab, topic, values);
    });
    // A new process verifies the records.
    lab.stop_and_restart(1);
    with_each_client(&|topic, values| assert_reads(&lab, topic, values));
}

#[cfg(target_os = "linux")]
#[test]
fn old_records_are_read_once_for_both_verification_and_encryption() {
    let mut lab = secured("SSL", &[]);
    let values = vec!["x".repeat(900_000); 8];
    write(&lab, "t", &values);
    lab.stop_and_restart(1);
    let bytes_read = || -> usize {
        let counters = std::fs::read_to_string(format!("/proc/{}/io", lab.node(1).id())).unwrap();
        let line = counters.lines().find_map(|it| it.strip_prefix("rchar: "));
        line.unwrap().parse().unwrap()
    };
    let before = bytes_read();
    assert_reads(&lab, "t", &values);
    let read = bytes_read() - before;
    assert!(read < 8 * 900_000 * 5 / 4, "{read} bytes were read");
}
