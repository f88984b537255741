//! All nodes are away at once, and return in another order or without their disks.

use std::fs;
use std::path::PathBuf;

use ottla::wire::error_code::ErrorCode;

use crate::lab::problems::Health as _;
use crate::lab::records::{PRODUCE_VERSION, batch, produce_request};
use crate::lab::{IDS, Lab, until};
use crate::repair::{create, shown, until_in_sync};

fn disk(lab: &Lab, id: i32) -> PathBuf {
    lab.path(&format!("disk-{id}"))
}

fn unmounted(lab: &Lab, id: i32) -> PathBuf {
    lab.path(&format!("unmounted-{id}"))
}

fn with_a_record_on_unmounted_disks() -> Lab {
    let mut lab = Lab::three();
    for id in IDS {
        let cordon = format!("cordoned.log.dirs={}", lab.data(id).display());
        let second = disk(&lab, id);
        lab.add_flags(id, &["--data", second.to_str().unwrap(), "-c", &cordon]);
    }
    lab.start_all();
    create(&lab, &IDS, &[]);
    lab.run("produce t", "first\n");
    for id in IDS {
        lab.kill(id);
        fs::rename(disk(&lab, id), unmounted(&lab, id)).unwrap();
    }
    lab.start_all();
    lab
}

/// Invariant R17. Regression: the brokers reported empty logs, one of which was elected. The
/// cluster was called healthy, and the records were gone when the disks returned.
#[test]
fn partitions_wait_for_disks_that_are_not_mounted_on_any_node() {
    let mut lab = with_a_record_on_unmounted_disks();
    // This opens empty logs in place of the missing ones.
    lab.try_run("partition elect t --replica 1 --dry-run", "");
    lab.until_problem("disk-missing", "");
    let listed = lab.run("partition elect t --json", "");
    assert!(listed.contains("offline"), "{listed}");
    assert_eq!(shown(&lab, 1).unwrap().leader, -1);

    for id in IDS {
        lab.kill(id);
        fs::remove_dir_all(disk(&lab, id)).unwrap();
        fs::rename(unmounted(&lab, id), disk(&lab, id)).unwrap();
    }
    lab.start_all();
    until_in_sync(&lab, &IDS);
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "first\n");
}

#[test]
fn one_command_gives_up_the_missing_disks_of_all_partitions() {
    let lab = with_a_record_on_unmounted_disks();
    lab.run("partition elect --unclean --yes", "");
    until_in_sync(&lab, &IDS);
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "");
}

/// Invariant N4. Regression: a replica that had stopped earlier was elected, and the last leader
/// truncated the records that it had acknowledged with `acks=1`.
#[test]
fn stopping_all_brokers_in_turn_loses_no_record() {
    let mut lab = Lab::three();
    let _controller = lab.start_separate_controller(&["-c", "broker.session.timeout.ms=60000"]);
    lab.start_all();
    create(&lab, &IDS, &[]);
    lab.run("produce t", "replicated\n");
    lab.stop(1);
    lab.stop(2);
    until_in_sync(&lab, &[3]);
    let records = batch(&["alone"]);
    until("the last leader accepts a write", || {
        lab.connect(3)
            .call(PRODUCE_VERSION, &produce_request("t", 1, &records), |it| {
                it.responses[0].partition_responses[0].error_code == ErrorCode::None
            })
    });
    lab.stop(3);
    for id in IDS {
        lab.spawn(id);
        lab.until_serves(id);
    }
    until_in_sync(&lab, &IDS);
    assert_eq!(
        lab.run("consume t --from-beginning --exit", ""),
        "replicated\nalone\n"
    );
}
