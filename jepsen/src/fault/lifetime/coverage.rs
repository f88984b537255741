//! Every command of `ottla` only reads, is run by the operator of a lifetime, or is exempt for a
//! stated reason.
//!
//! No list names the commands that the operator runs. The test looks for them in the string
//! literals of the operator's source, so a command stops counting when its step is removed.

use std::fs;
use std::path::Path;

/// The commands that change nothing in a cluster.
const READING: &str = "acl check, acl list, backup list, backup status, backup verify, broker config get, broker config list, \
    broker describe, broker list, client-metrics list, cluster health, cluster status, completions, debug bundle, doctor, find, \
    group config list, group describe, group export-offsets, group list, log dump, mirror list, mirror status, mirror verify, node config, \
    node ready, producer list, profile clear, profile create, profile current, profile delete, profile edit, profile list, profile print, \
    profile set, profile use, quorum status, quota list, reassign plan, reassign status, remote status, schema check, \
    schema diff, schema list, schema show, top, topic deleted, topic describe, topic list, topic offsets, txn describe, \
    queue describe, queue list, txn list, user list, cluster history, diff, export, topic config get, topic config list, \
    schedule describe, schedule list, schedule records";

/// The commands that can change a cluster and that no step runs, with the reasons.
const EXEMPT: &[(&str, &str)] = &[
    (
        "produce, consume, bench produce, bench consume, bench e2e, schema register",
        "The ledger's own clients send these requests, because the ledger has to book each of them.",
    ),
    (
        "dev, import kafka",
        "They create a cluster in another way, and never change an existing one.",
    ),
    (
        "cluster init",
        "It only writes files, and contacts no cluster. tests/whole/cli/init.rs covers it.",
    ),
    (
        "login, logout",
        "They change only the user's profile. tests/whole/secure/login_command.rs covers them.",
    ),
    (
        "node log-level, client-metrics set, client-metrics delete, quota set",
        "They change only what is logged, measured or throttled. The ledger judges none of that.",
    ),
    (
        "user allow-export, user deny-export",
        "The export needs TLS, which a lifetime lacks. The tests of secured standbys use both.",
    ),
    (
        "group delete, group delete-offsets, group import-offsets, group reset-offsets, group redrive, queue redrive, queue delete",
        "They skip or repeat records on purpose, and the ledger has no model of that. tests/whole/cli and tests/whole/share cover them.",
    ),
    (
        "schedule cancel, schedule pause, schedule skip",
        "The ledger's own client cancels timers, only restores pause them, and their target refuses none. \
         tests/whole/schedules covers all three.",
    ),
    (
        "schema delete, schema config",
        "The ledger's schemas are all compatible and never deleted. tests/whole/cli/schema.rs covers both.",
    ),
    (
        "broker config set, broker config unset, group config unset, queue create",
        "A lifetime fixes these settings at its start, and the ledger relies on them. tests/whole/cli covers changing them.",
    ),
    (
        "backup pin, backup unpin",
        "No backup expires within a lifetime, so a pin has no effect. tests/whole/backups/expiry.rs covers both.",
    ),
    (
        "broker drain, reassign auto, reassign cancel, reassign throttle, reassign verify",
        "They only start, slow or end moves of leaders and replicas, which other steps cause. tests/whole/cluster covers them.",
    ),
    (
        "apply, topic config set, topic config unset",
        "They send the same requests as the commands for single resources, such as `topic alter`. tests/whole/cli covers them.",
    ),
    (
        "schema import",
        "The ledger has no model of schemas that return after a failover has lost them. tests/whole/cli/schema.rs covers it.",
    ),
    (
        "cluster downgrade",
        "The features that a lifetime uses forbid lower levels. tests/whole/cli/upgrade.rs covers it.",
    ),
    (
        "quorum add, quorum remove",
        "The faults of a lifetime assume that the founders are the voters. tests/whole/cluster/controllers.rs covers both.",
    ),
];

/// The full names of the commands below `parent` that can be run.
fn commands(parent: &clap::Command, prefix: &str) -> Vec<String> {
    let mut found = Vec::new();
    for command in parent.get_subcommands() {
        let name = format!("{prefix}{}", command.get_name());
        if !command.is_subcommand_required_set() {
            found.push(name.clone());
        }
        found.extend(commands(command, &format!("{name} ")));
    }
    found
}

/// The code that runs commands, without comments and tests.
fn operator_source() -> String {
    let fault = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/fault");
    let steps = fs::read_dir(fault.join("lifetime/operator")).unwrap();
    let mut paths: Vec<_> = steps.map(|entry| entry.unwrap().path()).collect();
    paths.extend(["lifetime/operator.rs", "cluster.rs"].map(|name| fault.join(name)));
    let texts: Vec<_> = paths
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    let lines = texts
        .iter()
        .flat_map(|text| text.lines().take_while(|line| *line != "#[cfg(test)]"));
    lines
        .map(str::trim)
        .filter(|line| !line.starts_with("//"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Whether a literal begins with the command, or a list of literals does.
fn runs(source: &str, command: &str) -> bool {
    let listed = command.replace(' ', "\", \"");
    [
        format!("\"{command} "),
        format!("\"{command}\""),
        format!("\"{listed}\""),
    ]
    .iter()
    .any(|start| source.contains(start))
}

fn mistakes(root: &clap::Command, source: &str) -> Vec<String> {
    let all = commands(root, "");
    let reading: Vec<_> = READING.split(", ").collect();
    let exempt: Vec<_> = EXEMPT
        .iter()
        .flat_map(|(names, _)| names.split(", "))
        .collect();
    let mut mistakes = Vec::new();
    for command in &all {
        let is_exempt = exempt.contains(&command.as_str());
        let is_run = runs(source, command);
        if is_exempt && is_run {
            mistakes.push(format!(
                "the lifetime runs `{command}`: remove it from EXEMPT"
            ));
        }
        if !is_exempt && !is_run && !reading.contains(&command.as_str()) {
            mistakes.push(format!("the lifetime does not know `{command}`: add a step, or list it in READING or EXEMPT"));
        }
    }
    for name in reading.iter().chain(&exempt) {
        if !all.iter().any(|command| command == name) {
            mistakes.push(format!(
                "there is no command `{name}`: remove it from its list"
            ));
        }
    }
    mistakes
}

#[test]
fn every_command_that_changes_a_cluster_is_a_step_or_exempt() {
    let mistakes = mistakes(&ottla_cli::definition(), &operator_source());
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
}

#[test]
fn a_new_command_a_removed_step_and_a_needless_exemption_are_named() {
    let root = ottla_cli::definition().mut_subcommand("topic", |topic| {
        topic.subcommand(clap::Command::new("shuffle"))
    });
    let source = operator_source().replace("\"topic purge ", "\"backup pin ");
    let mistakes = mistakes(&root, &source).join("\n");
    for expected in [
        "not know `topic shuffle`",
        "not know `topic purge`",
        "runs `backup pin`",
    ] {
        assert!(mistakes.contains(expected), "{mistakes}");
    }
}
