//! A client that starts a new producer for each record.

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;

use crate::lab::http::{http_address, shows};
use crate::lab::records::{batch, idempotent, produce};
use crate::lab::{Lab, until};

#[test]
fn a_client_with_too_many_producer_ids_gets_no_more_until_they_expire() {
    let lab = Lab::with(&[
        "client.state.max.bytes=40000",
        "producer.id.expiration.check.interval.ms=100",
    ]);
    lab.run("topic create t --partitions 1", "");
    let mut client = lab.connect(1);
    until("the partition has a leader", || {
        produce(&mut client, "t", -1, &batch(&["plain"])).0 == ErrorCode::None
    });
    let mut send = |id: i64, sequence| {
        let records = idempotent(1_000_000 + id, sequence, None, wall());
        produce(&mut client, "t", -1, &records)
    };
    let count = (0..200)
        .find(|id| send(*id, 0).0 != ErrorCode::None)
        .unwrap();
    assert_eq!(send(count, 0).0, ErrorCode::PolicyViolation);
    assert_eq!(send(0, 0), (ErrorCode::None, 1));
    assert_eq!(send(0, 1), (ErrorCode::None, count + 1));

    // The command line is another client.
    lab.run("produce t", "a\n");
    let shows_ids = |count: i64| {
        let line = format!("ottla_client_state{{kind=\"producer_ids\"}} {count}\n");
        shows(&http_address(lab.node(1), "http://"), "/metrics", &[&line]);
    };
    shows_ids(count + 1);

    lab.run("broker config set producer.id.expiration.ms=1", "");
    shows_ids(0);
    assert_eq!(send(count, 0).0, ErrorCode::None);
}
