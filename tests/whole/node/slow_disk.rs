//! A slow disk takes no partition offline that has no other replica.
#![cfg(target_os = "linux")]

use std::thread;

use ottla::wire::error_code::ErrorCode;

use crate::lab::Lab;
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, consume, produce};

/// Regression: a single node asked to be fenced during each sync, so it acknowledged nothing and
/// refused its readers.
#[test]
fn a_single_node_serves_and_warns_while_its_syncs_take_longer_than_a_stall() {
    let mut lab = Lab::alone().with_machines();
    lab.listen("PLAINTEXT", &["log.dir.stall.ms=1000"]);
    lab.run("produce written", "first\n");
    lab.run("produce read", "first\n");
    let mut writer = lab.connect(1);
    let mut reader = lab.connect(1);

    lab.set_machine(1, "sync-ms", 2000);
    let writes = thread::spawn(move || {
        ["second", "third"].map(|it| produce(&mut writer, "written", -1, &batch(&[it])).0)
    });
    lab.until_health(|it| it.to_string().contains("its partitions stay online"));
    lab.until_problem("disk-stalled", "directory:");
    assert_eq!(consume(&mut reader, "read"), ["first"]);
    assert_eq!(writes.join().unwrap(), [ErrorCode::None; 2]);

    lab.set_machine(1, "sync-ms", 0);
    lab.until_cured("disk-stalled");
    let log = lab.node(1).output().join("\n");
    assert!(!log.contains("no data directory is responding"), "{log}");
}
