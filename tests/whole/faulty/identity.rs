//! A node that is not the one that the cluster takes it for.

use std::fs;

use super::assert_exits;
use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, PATIENCE, copy_directory, free_address, named};
use crate::repair::{create, until_in_sync};

/// The two processes took the registration from each other.
#[test]
fn a_clone_exits_and_leaves_the_original_alone() {
    let mut lab = Lab::start_three();
    create(&lab, &[1, 2, 3], &[]);
    lab.stop(3);
    copy_directory(&lab.data(3), &lab.data(4));
    lab.start_all();
    let flags = [
        "--id",
        "3",
        "--peers",
        &named(&lab.quorum),
        "--quorum-listen",
        &free_address().to_string(),
    ];
    assert_exits(
        lab.command(4, "").arguments(flags).spawn().unwrap(),
        "this process is a copy",
    );
    lab.until_problem("node-duplicated", "node:3");
    until_in_sync(&lab, &[1, 2, 3]);
    let registrations = lab
        .node(3)
        .output()
        .into_iter()
        .filter(|it| it.contains("registered with the controller"));
    assert_eq!(registrations.count(), 1);

    // It used to wait, and took the id at the original's next restart.
    let flags = ["--id", "3", "--join", &lab.quorum[0].to_string()];
    assert_exits(
        lab.command(5, "").arguments(flags).spawn().unwrap(),
        "node 3 is already running",
    );
    lab.until_cured("node-duplicated");
}

#[test]
fn empty_voters_create_no_second_cluster_while_a_broker_of_the_first_one_runs() {
    let mut lab = Lab::start_three();
    let flags = [
        "--id",
        "4",
        "--roles",
        "broker",
        "--join",
        &lab.quorum[1].to_string(),
    ];
    let broker = lab.command(4, "").arguments(flags).start().unwrap();
    for id in IDS {
        lab.kill(id);
        lab.wipe(id);
    }
    for id in IDS {
        lab.spawn(id);
    }
    assert!(lab.node(1).says(
        &["node 4 of an existing cluster is contacting it"],
        PATIENCE
    ));
    assert!(
        !lab.node(1)
            .says(&["leads the quorum"], std::time::Duration::from_secs(2))
    );
    broker.kill().unwrap();
    lab.until_ready();
}

/// Q4. The voter went on acknowledging entries.
#[test]
fn a_voter_whose_log_is_removed_exits_and_copies_it_again() {
    let mut lab = Lab::start_three();
    lab.let_control(1);
    let voter = lab.take(3);
    fs::rename(lab.data(3).join("raft"), lab.path("removed")).unwrap();
    create(&lab, &[1, 2], &[]);
    assert_exits(voter, "was removed while the node was running");
    lab.start_all();
    lab.run("cluster health --wait --brokers 3", "");
}

/// Health called the node "down".
#[test]
fn a_voter_that_holds_what_the_restored_majority_has_lost_is_named() {
    let mut lab = Lab::start_three();
    for id in [1, 2] {
        lab.stop(id);
        copy_directory(&lab.data(id), &lab.data(id + 10));
    }
    lab.start_all();
    for number in 0..10 {
        lab.run(&format!("topic create lost-{number}"), "");
    }
    for id in [3, 2, 1] {
        lab.kill(id);
    }
    for id in [1, 2] {
        lab.wipe(id);
        copy_directory(&lab.data(id + 10), &lab.data(id));
        lab.spawn(id);
    }
    lab.until_ready();
    for id in [1, 2, 1, 2, 1] {
        lab.try_run(&format!("quorum transfer {id}"), "");
    }
    let forked = lab.commands[2].spawn().unwrap();
    lab.until_problem("metadata-forked", "node:3");
    forked.kill().unwrap();
    fs::remove_dir_all(lab.data(3).join("raft")).unwrap();
    lab.start_all();
    lab.until_cured("metadata-forked");
}

/// The two nodes awaited a vote that the leader was holding back, so they never became ready.
#[test]
fn replaced_voters_that_return_are_healthy() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["controller.quorum.replace.after.ms=2000"]);
    let _joined = [4, 5].map(|id| {
        lab.command(id, "")
            .arguments(["--join", &lab.quorum[0].to_string()])
            .start()
            .unwrap()
    });
    for id in [2, 3] {
        lab.stop(id);
        crate::lab::until("the voter is replaced", || {
            let voters = lab.voters();
            voters.len() == 3 && !voters.contains(&id.into())
        });
    }
    lab.start_all();
    lab.run("cluster health --wait --brokers 5", "");
}
