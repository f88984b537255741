//! Adds examples to the help pages, and keeps the pages compact.
//!
//! `help/examples.txt` has one paragraph for each example: a comment, and a shell command of at
//! most 98 columns. An example appears on the page of the command that it runs. The page of a noun
//! shows the first example of each of its first verbs.

use clap::{Arg, Command};

const EXAMPLES: &str = include_str!("help/examples.txt");
/// The number of examples on the page of a command that has subcommands.
const OVERVIEW_EXAMPLES: usize = 3;

/// Completes the help pages of all commands. This is not needed to run a command.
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
    let command = command.after_help(text).mut_args(with_values_inline);
    command.mut_subcommands(|inner| {
        let name = format!("{name} {}", inner.get_name());
        complete_page(inner, &name)
    })
}

/// Moves the descriptions of a flag's values into its help. Otherwise clap gives every flag of the
/// page three lines or more.
fn with_values_inline(flag: Arg) -> Arg {
    let mut values = flag.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    let is_described = values.iter().any(|value| value.get_help().is_some());
    let Some(help) = flag.get_help().filter(|_| is_described) else {
        return flag;
    };
    let values = values.iter().map(|value| match value.get_help() {
        Some(meaning) => format!("{}: {meaning}", value.get_name()),
        None => value.get_name().to_owned(),
    });
    let help = format!("{help} [{}]", values.collect::<Vec<_>>().join("; "));
    flag.help(help).hide_possible_values(true)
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

#[cfg(test)]
mod tests;
