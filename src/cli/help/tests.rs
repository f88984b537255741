//! Rules that hold for the whole tree of commands.

use super::*;
use crate::{HELP_COLUMNS, definition};

/// The last words of the commands that only read, or write only their own report.
const READING: &[&str] = &[
    "bundle",
    "check",
    "completions",
    "current",
    "deleted",
    "describe",
    "diff",
    "doctor",
    "dump",
    "export",
    "export-offsets",
    "find",
    "get",
    "health",
    "history",
    "list",
    "offsets",
    "plan",
    "print",
    "ready",
    "records",
    "show",
    "status",
    "top",
    "verify",
];

/// The other commands that need no `--dry-run`.
const EXEMPT: &[&str] = &[
    // These run nodes, and `node config` is the dry run of a start.
    "ottla node start",
    "ottla node config",
    "ottla dev",
    // This reads without a group.
    "ottla bench consume",
    // The user's editor makes the change.
    "ottla profile edit",
];

/// Returns every command with its full name.
fn tree(root: &Command) -> Vec<(String, &Command)> {
    let mut all = vec![(root.get_name().to_owned(), root)];
    for (name, command) in root.get_subcommands().flat_map(tree) {
        all.push((format!("{} {name}", root.get_name()), command));
    }
    all
}

#[test]
fn every_command_that_changes_something_takes_dry_run() {
    let root = definition();
    let mut lacking = Vec::new();
    for (name, command) in tree(&root) {
        let is_exempt = command.has_subcommands()
            || READING.contains(&command.get_name())
            || EXEMPT.contains(&name.as_str());
        let has_flag = command
            .get_arguments()
            .any(|it| it.get_long() == Some("dry-run"));
        if !is_exempt && !has_flag {
            lacking.push(name);
        }
    }
    assert!(lacking.is_empty(), "add --dry-run to {lacking:?}");
}

#[test]
fn every_help_page_has_an_example() {
    let root = complete(definition());
    let mut lacking = Vec::new();
    for (name, command) in tree(&root) {
        let text = command
            .get_after_long_help()
            .or_else(|| command.get_after_help())
            .unwrap()
            .to_string();
        let has_example = text
            .split_once("Examples:")
            .is_some_and(|(_, rest)| rest.contains(&name));
        if !has_example {
            lacking.push(name);
        }
    }
    assert!(lacking.is_empty(), "add {lacking:?} to help/examples.txt");
}

#[test]
fn every_example_is_a_valid_command_that_fits_the_page() {
    let mut root = definition();
    let mut faults = Vec::new();
    for example in examples() {
        let fits = example.lines().all(|line| line.len() + 2 <= HELP_COLUMNS);
        assert!(
            fits && example.starts_with("# ") && example.lines().count() == 2,
            "{example}"
        );
        if let Err(error) = root.try_get_matches_from_mut(words(invocation(example).unwrap())) {
            faults.push(format!("{example}\n{error}"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// The arguments of a shell command that may have single quotes and a redirection.
fn words(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let words = line.split(move |c: char| {
        is_quoted ^= c == '\'';
        c == ' ' && !is_quoted
    });
    words
        .take_while(|word| !["<", ">"].contains(word))
        .map(|word| word.trim_matches('\''))
        .collect()
}

/// The descriptions of possible values must not trigger clap's long layout, in which this page has
/// over 200 lines.
#[test]
fn the_help_of_produce_has_the_compact_layout() {
    let page = |flag: &str| {
        complete(definition())
            .try_get_matches_from(["ottla", "produce", flag])
            .unwrap_err()
            .to_string()
    };
    assert_eq!(page("--help"), page("-h"));
    assert!(page("--help").contains("murmur2:"));
}
