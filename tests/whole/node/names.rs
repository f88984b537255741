//! A listener's name that nobody knows yet is waited for, and the node says so.

use std::time::Duration;

use ottla_launch::NodeCommand;

use crate::lab::OTTLA;

/// It ended with an error. A container whose name came seconds later was started again and again.
#[test]
fn a_name_that_does_not_resolve_is_waited_for() {
    let directory = tempfile::tempdir().unwrap();
    let node = NodeCommand::new(OTTLA)
        .arguments(["node", "start", "--listen", "kafka-0.invalid:9092"])
        .arguments(["--data".as_ref(), directory.path()])
        .spawn()
        .unwrap();
    let words = ["waiting for kafka-0.invalid to resolve", "listeners="];
    assert!(node.says(&words, Duration::from_mins(1)));
    assert!(node.stop().unwrap().success());
}
