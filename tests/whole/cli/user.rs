//! `ottla user`, judged by who can log in afterwards.

use serde_json::json;

use super::secured::{ADMIN, rows, secured};
use crate::lab::Lab;

/// Whether the password works with SCRAM-SHA-256, and with SCRAM-SHA-512.
fn logins(lab: &Lab, password: &str) -> [bool; 2] {
    ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|mechanism| {
        let line = format!("topic list --mechanism {mechanism}");
        lab.try_as("alice", password, &line, "").code() == 0
    })
}

#[test]
fn a_user_is_created_changed_and_deleted() {
    let lab = secured(&[]);
    let created = lab.try_admin("user create alice", "first one\r\n");
    assert_eq!(rows(&created.succeeded()), ["alice created"]);
    assert_eq!(logins(&lab, "first one"), [true, true]);
    lab.try_admin("user create alice", "x")
        .assert_failed(&["exists", "passwd"]);
    lab.try_admin("user create alice --if-not-exists", "x")
        .succeeded();
    assert_eq!(logins(&lab, "first one"), [true, true]);

    lab.write("new.txt", "\u{feff}second\r\n");
    lab.admin("user passwd alice --new-password-file new.txt --new-mechanism SCRAM-SHA-256");
    assert_eq!(logins(&lab, "first one"), [false, false]);
    assert_eq!(logins(&lab, "second"), [true, false]);
    assert_eq!(
        lab.admin_json("user list")["users"][1],
        json!({"name": "alice", "mechanisms": ["SCRAM-SHA-256"]})
    );
    lab.try_admin("user passwd alice", "third").succeeded();
    assert_eq!(logins(&lab, "third"), [true, true]);

    lab.try_admin("user delete alice", "")
        .assert_failed(&["--yes"]);
    lab.try_admin("user delete alice bob -y", "")
        .assert_failed(&["no user bob"]);
    let deleted = lab.admin("user delete alice bob -y --if-exists");
    assert_eq!(rows(&deleted), ["alice deleted", "bob absent"]);
    assert_eq!(logins(&lab, "third"), [false, false]);
    assert_eq!(
        rows(&lab.admin("user list")),
        ["admin SCRAM-SHA-256,SCRAM-SHA-512"]
    );
}

#[test]
fn what_is_no_password_or_no_user_is_refused() {
    let lab = secured(&[]);
    lab.try_admin("user create alice", "\n")
        .assert_failed(&["empty"]);
    let binary = lab.try_with(&format!("user create alice {ADMIN}"), &[], b"\x80\x81");
    binary.assert_failed(&["not text"]);
    lab.try_admin("user passwd alice", "x")
        .assert_failed(&["no user alice", "user create"]);
    lab.try_admin("user create alice", "x").succeeded();
    let denied = lab.try_as("alice", "x", "user passwd admin", "y");
    denied.assert_failed(&["CLUSTER_AUTHORIZATION_FAILED", "ottla acl check"]);
}

#[test]
fn the_administrator_stays_one_with_a_new_password() {
    let lab = secured(&[]);
    lab.try_admin("user passwd admin --new-mechanism SCRAM-SHA-256", "a")
        .succeeded();
    let line = "user passwd admin --mechanism SCRAM-SHA-256 --new-mechanism SCRAM-SHA-512";
    lab.try_as("admin", "a", line, "b").succeeded();
    lab.try_as("admin", "b", "acl list", "").succeeded();
}

#[test]
fn a_dump_of_the_metadata_shows_no_salts_or_keys() {
    let lab = secured(&[]);
    let mut directories = vec![lab.data(1)];
    let mut dumped = String::new();
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|ending| ending == "log") {
                dumped += &lab
                    .try_run(&format!("log dump --records {}", path.display()), "")
                    .stdout();
            }
        }
    }
    assert!(
        dumped.contains("Some(Credential { iterations: 4096, .. })"),
        "{dumped}"
    );
    assert!(
        !dumped.contains("salt") && !dumped.contains("_key"),
        "{dumped}"
    );
}
