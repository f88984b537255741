//! A command that waits for moves survives an outage, but not the loss of its access.

use std::fs::File;
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use ottla::clock::mono;

use super::listen;
use crate::lab::secured::{AUTHORIZER, PASSWORD};
use crate::lab::{IDS, Lab, until};

const TIMEOUT: Duration = Duration::from_secs(10);

fn as_admin(lab: &Lab, line: &str, input: &str) {
    lab.run(
        &format!("{line} --user admin --password-file admin.txt"),
        input,
    );
}

/// Three nodes that each hold one partition of `t`, and the user `bob`, who may move them.
fn cluster() -> Lab {
    let mut lab = Lab::three().with_keys();
    let settings = [AUTHORIZER, "cluster.secret.file={}/secret.txt"];
    listen(&mut lab, "SASL_PLAINTEXT", &settings);
    as_admin(&lab, "cluster health --wait --brokers 3", "");
    as_admin(&lab, "user create bob", PASSWORD);
    for resource in ["--cluster", "--topic t"] {
        let line = format!("acl add --allow bob --operation all {resource}");
        as_admin(&lab, &line, "");
    }
    as_admin(&lab, "topic create t -p 3 -r 1", "");
    let records = ("x".repeat(1000) + "\n").repeat(5000);
    for partition in 0..3 {
        as_admin(&lab, &format!("produce t -p {partition}"), &records);
    }
    lab
}

/// A command of `bob` that waits for moves which take longer than the test.
struct Waiter {
    process: Child,
    log: PathBuf,
}

impl Waiter {
    fn start(lab: &Lab, line: &str) -> Self {
        let flags = "--wait --throttle 1KiB --user bob --password-file admin.txt";
        let line = format!("{line} {flags} --timeout {}s", TIMEOUT.as_secs());
        let log = lab.path("waiter.log");
        let mut command = lab.client_command(&line);
        let process = command.stderr(File::create(&log).unwrap()).spawn().unwrap();
        let waiter = Self { process, log };
        until("the command shows its progress", || waiter.shows_progress());
        waiter
    }

    fn last_line(&self) -> Option<String> {
        let messages = std::fs::read_to_string(&self.log).unwrap();
        messages.lines().last().map(str::to_owned)
    }

    fn shows_progress(&self) -> bool {
        self.last_line()
            .is_some_and(|it| it.contains("partitions move"))
    }

    fn until_error(mut self) -> String {
        until("the command has ended", || {
            self.process.try_wait().unwrap().is_some()
        });
        let error = self.last_line().unwrap();
        assert_eq!(self.process.wait().unwrap().code(), Some(1), "{error}");
        error
    }

    fn assert_fails_after(self, lab: &Lab, revocation: &str, cause: &str) {
        let began = mono();
        as_admin(lab, revocation, "");
        let error = self.until_error();
        assert!(mono().since(began) >= TIMEOUT, "it did not retry: {error}");
        assert!(error.contains(cause), "{error}");
        assert!(error.contains("the moves continue"), "{error}");
    }
}

/// After a failed test, the command would otherwise wait for its cluster for ever.
impl Drop for Waiter {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn the_wait_continues_during_an_outage_that_exceeds_the_timeout() {
    let mut lab = cluster();
    let mut waiter = Waiter::start(&lab, "topic alter t --replication-factor 3");
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    until("the command shows an error", || !waiter.shows_progress());
    let began = mono();
    until("the timeout has passed", || {
        mono().since(began) > TIMEOUT * 3 / 2
    });
    assert_eq!(waiter.process.try_wait().unwrap(), None);
}

#[test]
fn the_wait_for_a_plan_fails_once_its_permission_is_removed() {
    let lab = cluster();
    lab.write(
        "plan.json",
        r#"{"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2, 3]}]}"#,
    );
    let waiter = Waiter::start(&lab, "reassign apply plan.json");
    let revocation = "acl remove --principal bob --cluster --yes";
    waiter.assert_fails_after(&lab, revocation, "CLUSTER_AUTHORIZATION_FAILED");
}

#[test]
fn the_wait_for_a_decommission_fails_once_its_user_is_deleted() {
    let lab = cluster();
    let waiter = Waiter::start(&lab, "broker decommission 3 --yes");
    waiter.assert_fails_after(&lab, "user delete bob --yes", "refused the login");
}

#[test]
fn a_topic_that_an_acl_hides_is_not_just_called_deleted() {
    let lab = cluster();
    let waiter = Waiter::start(&lab, "topic alter t --replication-factor 3");
    as_admin(&lab, "acl remove --principal bob --topic t --yes", "");
    as_admin(&lab, "reassign throttle 1GiB", "");
    let error = waiter.until_error();
    assert!(error.contains("lost the Describe permission"), "{error}");
}
