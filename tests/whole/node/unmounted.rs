//! No cluster is created below a mount point that `/etc/fstab` lists and that is not mounted.

use std::fs;
use std::os::unix::fs::symlink;

use crate::lab::{Lab, assert_says, until};

const REFUSAL: &str = "is listed in /etc/fstab but is not mounted";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_single_node_and_a_restore_exit_and_leave_nothing_beneath_the_mount() {
    let lab = Lab::alone().with_machines();
    let point = lab.path("disk");
    fs::create_dir(&point).unwrap();
    symlink(&point, lab.path("link")).unwrap();
    for (listed, dirs) in [
        ("disk", "--data disk"),
        ("disk", "--data link/ottla"),
        ("link", "--data data-1 --data disk/ottla"),
    ] {
        lab.list_in_fstab(1, &lab.path(listed));
        let line = format!("node start --listen 127.0.0.1:0 --http off {dirs}");
        lab.run_on_machine(1, &line).assert_failed(&[REFUSAL]);
    }
    let store = lab.path("store");
    let line = format!(
        "cluster restore --from file://{} --id 1 --data disk/ottla",
        store.display()
    );
    fs::create_dir(store).unwrap();
    lab.run_on_machine(1, &line).assert_failed(&[REFUSAL]);
    assert_eq!(fs::read_dir(point).unwrap().count(), 0);
    assert!(!lab.data(1).exists());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_node_with_peers_creates_no_cluster_but_joins_one_and_restarts() {
    let mut lab = Lab::three().with_machines();
    lab.configure("PLAINTEXT", &[]);
    lab.list_in_fstab(1, &lab.data(1));
    lab.spawn(2);
    lab.spawn(3);
    let mut founder = lab.commands[0].spawn().unwrap();
    assert_says(&founder, &[REFUSAL]);
    until("node 1 exits", || !founder.is_running().unwrap());

    lab.list_in_fstab(1, &lab.path("elsewhere"));
    lab.list_in_fstab(3, &lab.data(3));
    lab.start_all();
    lab.list_in_fstab(1, &lab.data(1));
    lab.crash_and_restart(1);
}
