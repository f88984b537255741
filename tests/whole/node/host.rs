//! A node among the other users, the signals and the temporary directories of its host.

use std::os::unix::fs::PermissionsExt as _;

use ottla_launch::NodeCommand;
use rustix::process::Signal;

use crate::lab::run::{run_against, signal};
use crate::lab::{Lab, assert_says};
use crate::restore::files;
use crate::tiering::SETTINGS;

/// With the usual umask, every user could read the records and the decrypted secrets of a restore.
#[test]
fn other_users_can_read_neither_data_nor_objects_nor_a_restore() {
    let lab = Lab::with(&SETTINGS);
    lab.run("topic create t", "");
    lab.run("produce t", "a\n");
    lab.run("backup now", "");
    lab.run(
        &format!(
            "cluster restore --from file://{} --data restored",
            lab.path("store").display()
        ),
        "",
    );
    let mode = |path: &std::path::Path| path.metadata().map_or(0, |it| it.permissions().mode());
    for path in files(&lab.path("")).keys() {
        assert_eq!(mode(path) & 0o007, 0, "{}", path.display());
    }
    lab.write("usual", "");
    assert_eq!(
        mode(&lab.path("restored/meta.properties")),
        mode(&lab.path("usual")) & !0o007
    );
}

/// SIGHUP killed a node without a word.
#[test]
fn a_node_survives_sighup() {
    let mut lab = Lab::start();
    signal(lab.node(1).id(), Signal::HUP);
    lab.run("topic create t", "");
    lab.stop(1);
}

#[test]
fn data_below_tmp_causes_a_warning_but_no_problem() {
    let data = tempfile::tempdir_in("/tmp").unwrap();
    let node = NodeCommand::node(env!("CARGO_BIN_EXE_ottla"), data.path())
        .arguments(["--config", "http.listener=off"])
        .start()
        .unwrap();
    assert_says(&node, &["WARN", "below /tmp"]);
    let said = run_against(&node.address().to_string(), "doctor", "").stdout();
    assert!(
        said.contains("warning on broker 1: a data directory is below /tmp"),
        "{said}"
    );
}
