//! How a mirror logs in at its source, and where its credentials are stored.

use std::fs;
use std::path::{Path, PathBuf};

use super::secured;
use crate::lab::run::Done;
use crate::lab::{Lab, until_answer};

/// A source that knows the users `old` and `new`.
fn with_passwords() -> Lab {
    secured(
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN",
            r#"listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_old="first-secret" user_new="second-secret";"#,
            "super.users=User:old;User:new",
            "connections.max.reauth.ms=1000",
        ],
    )
}

fn plain(user: &str, password: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=PlainLoginModule required username=\"{user}\" password=\"{password}\";"
    )
}

/// Creates or alters the mirror `m` with these properties.
fn give(target: &Lab, verb: &str, source: &Lab, properties: &str) -> Done {
    target.write("source.properties", properties);
    let source = source.address(1);
    target.try_run(
        &format!(
            "mirror {verb} m --source {source} --source-config source.properties --sync-interval 1s"
        ),
        "",
    )
}

fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries
            .flatten()
            .flat_map(|it| files_with(&it.path(), text))
            .collect();
    }
    let found = memchr::memmem::find(&fs::read(path).unwrap_or_default(), text.as_bytes());
    found.map(|_| path.to_owned()).into_iter().collect()
}

#[track_caller]
fn until_gone(lab: &Lab, text: &str) {
    for id in lab.running() {
        until_answer(|| files_with(&lab.data(id), text), Vec::is_empty);
    }
}

/// The password stayed in the quorum's log after a rotation and after the deletion of the mirror.
#[test]
fn a_replaced_password_leaves_nodes_that_run_were_down_or_were_killed() {
    let (source, mut target) = (with_passwords(), Lab::start_three());
    give(&target, "create", &source, &plain("old", "first-secret")).succeeded();
    let held = until_answer(
        || files_with(&target.data(3), "first-secret"),
        |it| !it.is_empty(),
    );
    target.stop(3);
    let aside = held[0].with_extension("log.aside");
    fs::copy(&held[0], &aside).unwrap();
    give(&target, "alter", &source, &plain("new", "second-secret")).succeeded();
    until_gone(&target, "first-secret");
    target.spawn(3);
    target.until_ready();
    until_gone(&target, "first-secret");
    assert!(aside.exists());

    target.run("mirror delete m --yes", "");
    for id in target.running() {
        target.kill(id);
    }
    target.start_all();
    until_gone(&target, "second-secret");
}
