//! Nothing is created below a mount point that `/etc/fstab` lists and that is not mounted.

use std::fs;
use std::os::unix::fs::symlink;

use crate::lab::problems::Health as _;
use crate::lab::{Lab, assert_says, until};
use crate::tiering::SETTINGS;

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
        ("link", "--data disk/ottla --data data-1"),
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
fn a_node_with_peers_exits_unless_its_directory_has_its_identity() {
    let mut lab = Lab::three().with_machines();
    lab.configure("PLAINTEXT", &[]);
    lab.list_in_fstab(3, &lab.data(3));
    lab.spawn(1);
    lab.spawn(2);
    let mut third = lab.commands[2].spawn().unwrap();
    assert_says(&third, &[REFUSAL]);
    until("node 3 exits", || !third.is_running().unwrap());
    assert!(!lab.data(3).exists());

    lab.list_in_fstab(3, &lab.path("elsewhere"));
    lab.start_all();
    lab.list_in_fstab(3, &lab.data(3));
    lab.crash_and_restart(3);
    let problem = lab.until_problem("disk-not-mounted", "directory:");
    let point = format!("{} is listed in /etc/fstab", lab.data(3).display());
    assert!(problem.to_string().contains(&point), "{problem}");
    lab.run("cluster health --wait", "");
    lab.list_in_fstab(3, &lab.path("elsewhere"));
    lab.stop_and_restart(3);
    lab.until_cured("disk-not-mounted");
}

/// Regression: the node preferred the empty directory for new logs, and the mount then hid them.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_second_directory_is_offline_until_its_disk_is_mounted() {
    let mut lab = Lab::alone().with_machines();
    lab.configure("PLAINTEXT", &["delete.topic.retention.ms=1d"]);
    let point = lab.path("disk");
    lab.add_flags(1, &["--data", point.to_str().unwrap()]);
    lab.start_all();
    lab.run("topic create old -p 2", "");
    lab.run("produce old -p 0", "a\n");
    lab.run("produce old -p 1", "a\n");
    lab.run("topic delete old --yes", "");
    lab.stop(1);
    fs::rename(&point, lab.path("unmounted")).unwrap();
    fs::create_dir(&point).unwrap();
    lab.list_in_fstab(1, &point);

    lab.run_on_machine(1, "quorum recover --data data-1 --data disk --dry-run")
        .assert_failed(&[REFUSAL]);
    // A new object store is noted in each data directory.
    lab.configure(
        "PLAINTEXT",
        &[&SETTINGS[..], &["delete.topic.retention.ms=1d"]].concat(),
    );
    lab.add_flags(1, &["--data", point.to_str().unwrap()]);
    lab.start_all();
    lab.run("produce new", "b\n");
    assert_eq!(fs::read_dir(&point).unwrap().count(), 0);
    let problem = lab.until_problem("disk-missing", &format!("directory:{}", point.display()));
    assert!(problem.to_string().contains("is offline"), "{problem}");
    // This advised starting the broker, which was running.
    let restored = lab.run("topic restore old --timeout 3s", "");
    assert!(restored.contains("a broker or a disk"), "{restored}");

    lab.stop(1);
    fs::remove_dir(&point).unwrap();
    fs::rename(lab.path("unmounted"), &point).unwrap();
    lab.list_in_fstab(1, &lab.path("elsewhere"));
    lab.start_all();
    lab.until_cured("disk-missing");
    assert_eq!(lab.run("consume old --from-beginning --exit", ""), "a\na\n");
    assert_eq!(lab.run("consume new --from-beginning --exit", ""), "b\n");
}
