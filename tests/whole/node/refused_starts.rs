//! A node that can't start says why in one line, names the way out, and exits with 1.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use crate::lab::Lab;
use crate::lab::run::{Done, ottla};

pub(crate) fn start(data: &Path, arguments: &[&str]) -> Done {
    let mut line = vec!["node", "start", "--data", data.to_str().unwrap()];
    if !arguments.contains(&"--listen") {
        line.extend(["--listen", "127.0.0.1:0"]);
    }
    line.extend(arguments);
    ottla(&line)
}

/// Exit code 1 and one line on standard error that holds every one of `words`.
pub(crate) fn assert_refused(output: &Done, words: &[&str]) {
    let error = output.stderr();
    assert_eq!(output.code(), 1, "{error}");
    assert_eq!(error.trim_end().lines().count(), 1, "{error}");
    for word in words {
        assert!(error.contains(word), "{word:?} is not in: {error}");
    }
}

#[test]
fn a_port_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let setting = format!("listeners=PLAINTEXT://{address}");
    let output = start(directory.path(), &["--listen", &address]);
    assert_refused(&output, &[&setting, "in use"]);
    let peer = format!("1@{address}");
    let output = start(directory.path(), &["--peers", &peer]);
    assert_refused(&output, &["--peers", &peer, "in use"]);
}

#[test]
fn a_directory_that_another_process_has() {
    let lab = Lab::start();
    let output = start(&lab.data(1), &[]);
    assert_refused(&output, &["data", "another process"]);
}

#[test]
fn a_directory_of_another_node() {
    let mut lab = Lab::start();
    lab.stop_and_restart(1);
    let data = lab.data(1);
    lab.stop(1);
    let output = start(&data, &["--id", "7"]);
    assert_refused(&output, &["node", "7"]);
}

#[test]
fn a_directory_of_a_newer_format() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(
        directory.path().join("meta.properties"),
        "version=99\nnode.id=1\n",
    )
    .unwrap();
    let output = start(directory.path(), &[]);
    assert_refused(&output, &["99", "newer ottla"]);
}

/// A node alone whose quorum's log was gone began a second history under the old cluster's name,
/// and set every partition aside as a stray.
#[test]
fn a_directory_whose_quorum_log_is_gone() {
    let mut lab = Lab::start();
    let data = lab.data(1);
    lab.stop(1);
    fs::remove_dir_all(data.join("raft")).unwrap();
    assert_refused(&start(&data, &[]), &["raft", "which is gone"]);
}

/// The first directory holds the quorum's log: with another one there, the log seems never to have
/// been.
#[test]
fn directories_in_another_order() {
    let mut lab = Lab::start();
    let data = lab.data(1);
    lab.stop(1);
    let new = tempfile::tempdir().unwrap();
    let new = new.path().to_str().unwrap();
    let data_flag = ["--data", data.to_str().unwrap()];
    assert_refused(
        &start(Path::new(new), &data_flag),
        &[new, "metadata.log.dir"],
    );
}

#[test]
fn a_directory_that_is_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    assert_refused(&start(&file, &[]), &["file"]);
}

#[test]
fn a_configuration_that_cannot_be_read() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing.properties");
    let output = start(
        directory.path(),
        &["--config-file", missing.to_str().unwrap()],
    );
    assert_refused(&output, &["missing.properties"]);
    let output = start(directory.path(), &["--config", "log.segment.bytes=many"]);
    assert_refused(&output, &["log.segment.bytes", "many"]);
}

#[test]
fn a_typo_in_a_key_with_the_key_that_was_meant() {
    let directory = tempfile::tempdir().unwrap();
    let output = start(directory.path(), &["--config", "log.retention.mss=5"]);
    assert_refused(&output, &["log.retention.mss", "log.retention.ms"]);
}

#[test]
fn a_known_key_that_is_not_used_is_no_reason() {
    let lab = Lab::with(&["num.io.threads=8"]);
    lab.connect(1);
}

#[test]
fn a_new_directory_whose_path_looks_mistyped() {
    let mut lab = Lab::start();
    crate::lab::assert_says(lab.node(1), &["creating a new cluster"]);
    lab.stop(1);
    fs::rename(lab.data(1), lab.path("records")).unwrap();
    for (name, reason) in [
        ("records # the big disk", "a comment"),
        ("${HOME}/records", "not expanded"),
        ("records;/other", "a comma separates"),
        ("recrods", "holds this node's data"),
    ] {
        assert_refused(&start(&lab.path(name), &[]), &["log.dirs", reason]);
        assert!(!lab.path(name).exists());
    }
}

#[test]
fn a_store_in_a_directory_that_cannot_be_created() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        "-c",
        "remote.storage.url=file:///dev/null/archive",
        "-c",
        "backup.passphrase=",
    ];
    let said = start(directory.path(), &settings).stderr();
    assert!(
        said.contains("may create that directory") && said.contains("backup.passphrase is empty"),
        "{said}"
    );
}
