//! Suggests the ottla equivalent of a command that the user knows from another tool.

use clap::error::{ContextKind, ContextValue};

const COMMANDS: &[(&str, &str)] = &[
    ("cluster config", "broker config"),
    ("cluster info", "cluster status"),
    ("cluster metadata", "cluster status"),
    ("group seek", "group reset-offsets"),
    ("queue alter", "queue create"),
    ("queue delete", "group delete"),
    ("queue receive", "consume TOPIC --queue QUEUE"),
    ("queue send", "produce"),
    ("security", "acl` or `ottla user"),
    ("start", "node start"),
    ("status", "cluster status"),
    ("topic add-partitions", "topic alter --partitions"),
    ("topic alter-config", "topic alter --set"),
    ("topic consume", "consume"),
    ("topic produce", "produce"),
    ("version", "--version"),
];

/// Replaces clap's guess if the unknown word after `path` is a command of another tool.
pub(crate) fn with_advice(mut error: clap::Error, path: &[String]) -> clap::Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let typed = format!("{} {word}", path.join(" "));
    if let Some((_, ours)) = COMMANDS
        .iter()
        .find(|(theirs, _)| *theirs == typed.trim_start())
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![format!("use `ottla {ours}`").into()]),
        );
    }
    error
}
