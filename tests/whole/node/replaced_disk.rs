//! A broker that comes back with an empty disk.

use std::fs;

use crate::lab::http::{http_address, shows};
use crate::lab::{Lab, free_address};
use crate::repair::create;

/// The proof that the store had worked lay on the old disk. A partition without another replica
/// then kept the node unready.
#[test]
fn a_known_broker_gets_ready_while_the_store_is_down_and_a_new_one_is_refused() {
    let quorum = crate::lab::free_addresses();
    let mut lab = Lab::three_at(&quorum);
    fs::create_dir(lab.path("mount")).unwrap();
    lab.listen("PLAINTEXT", &["remote.storage.url=file://{}/mount/store"]);
    create(&lab, &[3], &[]);
    lab.run("produce t", "0\n");
    crate::lab::until("the store is in use", || {
        lab.try_run("backup now", "").code() == 0
    });
    lab.kill(3);
    lab.wipe(3);
    fs::rename(lab.path("mount"), lab.path("away")).unwrap();
    lab.write("mount", "");
    lab.start_all();
    lab.crash_and_restart(3);
    shows(
        &http_address(lab.node(3), "http://"),
        "/readyz",
        &["200 OK"],
    );

    let line = format!(
        "node start --id 4 --data data-4 --listen 127.0.0.1:0 --http off --join {} --quorum-listen {} -c remote.storage.url=file://{}",
        quorum[0],
        free_address(),
        lab.path("typo/store").display()
    );
    let done = lab.try_run(&line, "");
    assert!(
        done.stderr().contains("Check remote.storage.url"),
        "{}",
        done.stderr()
    );
    // If it had joined first, the quorum might now wait for its vote.
    assert!(!lab.path("data-4/raft").exists());
}
