//! Adds examples to the help pages.
//!
//! `help/examples.txt` has one paragraph for each example: a comment, and a shell command of at most 98 columns. An example appears
//! on the page of the command that it runs. The page of a noun shows the first example of each of its first verbs.

use clap::Command;

const EXAMPLES: &str = include_str!("help/examples.txt");
/// The number of examples on the page of a command that has subcommands.
const OVERVIEW_EXAMPLES: usize = 3;

/// Completes the pages of all commands. A command that runs does not need them.
pub(crate) fn complete(root: Command) -> Command {
    complete_page(root, "ottla")
}

/// `name` is the whole name of `command`, such as `ottla topic create`.
fn complete_page(command: Command, name: &str) -> Command {
    let examples = examples_of(&command, name).join("\n\n");
    let indented = examples.replace('\n', "\n  ").replace("\n  \n", "\n\n");
    let style = *command.get_styles().get_header();
    let section = format!("{style}Examples:{style:#}\n  {indented}");
    let text = match command.get_after_help() {
        Some(notes) => format!("{notes}\n\n{section}"),
        None => section,
    };
    command.after_help(text).mut_subcommands(|inner| {
        let name = format!("{name} {}", inner.get_name());
        complete_page(inner, &name)
    })
}

fn examples_of(command: &Command, name: &str) -> Vec<&'static str> {
    if !command.has_subcommands() {
        return examples().filter(|example| runs(example, name)).collect();
    }
    let first_of = |inner: &Command| {
        let name = format!("{name} {}", inner.get_name());
        examples().find(|example| runs(example, &name))
    };
    let firsts = command.get_subcommands().filter_map(first_of);
    firsts.take(OVERVIEW_EXAMPLES).collect()
}

fn examples() -> impl Iterator<Item = &'static str> {
    EXAMPLES.split("\n\n").map(str::trim)
}

/// The part of an example's pipeline that starts with `ottla`.
fn invocation(example: &str) -> Option<&str> {
    let mut stages = example.lines().last()?.split(" | ");
    stages.find(|stage| stage.starts_with("ottla "))
}

fn runs(example: &str, name: &str) -> bool {
    invocation(example)
        .and_then(|line| line.strip_prefix(name))
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}
