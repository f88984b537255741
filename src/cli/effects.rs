//! Which commands can destroy something. A test fails for a command that is in no list.

use clap::ArgMatches;

/// They can delete records, offsets, copies or access, and announce their
/// [consequences](ottla_cli_base::consequences).
const DESTRUCTIVE: &[&str] = &[
    "acl add",
    "acl remove",
    "apply",
    "backup unpin",
    "broker config set",
    "broker config unset",
    "broker decommission",
    "cluster downgrade",
    "cluster upgrade",
    "group delete",
    "group delete-offsets",
    "group import-offsets",
    "group reset-offsets",
    "log repair",
    "mirror alter",
    "mirror create",
    "mirror delete",
    "mirror promote",
    "mirror resume",
    "mirror switch",
    "partition elect",
    "queue delete",
    "quorum recover",
    "reassign apply",
    "remote sweep",
    "schedule cancel",
    "schedule skip",
    "schema delete",
    "topic alter",
    "topic config set",
    "topic config unset",
    "topic delete",
    "topic purge",
    "topic trim",
    "txn abort",
    "user allow-export",
    "user delete",
    "user deny-export",
    "user passwd",
];

/// They are harmless, but replace something that the right cluster should not lose by accident.
const OVERWRITING: &[&str] = &[
    "broker drain",
    "client-metrics delete",
    "client-metrics set",
    "cluster writable",
    "group config set",
    "group config unset",
    "group redrive",
    "mirror pause",
    "profile delete",
    "profile set",
    "queue redrive",
    "quorum add",
    "quorum remove",
    "quorum transfer",
    "quota set",
    "reassign auto",
    "reassign cancel",
    "reassign throttle",
    "schedule pause",
    "schedule resume",
    "schema config",
    "schema enable",
    "schema import",
    "schema register",
];

/// Whether the command should name its cluster before it acts.
pub(crate) fn overwrites(matches: &ArgMatches) -> bool {
    let levels = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let name = levels.map(|(word, _)| word).collect::<Vec<_>>().join(" ");
    DESTRUCTIVE.contains(&&*name) || OVERWRITING.contains(&&*name)
}

#[cfg(test)]
mod tests {
    use clap::Command;

    use super::*;
    use crate::line::has_argument;

    /// The other harmless commands that change something.
    const HARMLESS: &[&str] = &[
        "backup now",
        "backup pin",
        "backup restore",
        "bench e2e",
        "bench produce",
        "broker recommission",
        "cluster init",
        "cluster read-only",
        "cluster restore",
        "consume",
        "dev",
        "import kafka",
        "login",
        "logout",
        "node log-level",
        "node start",
        "produce",
        "profile clear",
        "profile create",
        "profile edit",
        "profile use",
        "queue create",
        "reassign verify",
        "remote attach",
        "topic create",
        "topic restore",
        "user create",
    ];

    const READING: &[&str] = &[
        "acl check",
        "acl list",
        "backup list",
        "backup status",
        "backup verify",
        "bench consume",
        "broker config get",
        "broker config list",
        "broker describe",
        "broker list",
        "client-metrics list",
        "cluster health",
        "cluster history",
        "cluster status",
        "completions",
        "debug bundle",
        "diff",
        "doctor",
        "export",
        "find",
        "group config list",
        "group describe",
        "group export-offsets",
        "group list",
        "log dump",
        "log verify",
        "mirror list",
        "mirror status",
        "mirror verify",
        "node config",
        "node ready",
        "producer list",
        "profile current",
        "profile list",
        "profile print",
        "queue describe",
        "queue list",
        "quorum status",
        "quota list",
        "reassign plan",
        "reassign status",
        "remote status",
        "schedule describe",
        "schedule list",
        "schedule records",
        "schema check",
        "schema diff",
        "schema list",
        "schema show",
        "top",
        "topic config get",
        "topic config list",
        "topic deleted",
        "topic describe",
        "topic list",
        "topic offsets",
        "txn describe",
        "txn list",
        "user list",
    ];

    fn leaves(command: &Command, path: &str) -> Vec<(String, Command)> {
        if !command.has_subcommands() {
            return vec![(path.trim_start().to_owned(), command.clone())];
        }
        let inner = command.get_subcommands();
        inner
            .flat_map(|it| leaves(it, &format!("{path} {}", it.get_name())))
            .collect()
    }

    #[test]
    fn every_command_is_in_one_list() {
        let mut listed = [DESTRUCTIVE, OVERWRITING, HARMLESS, READING].concat();
        for (name, command) in leaves(&crate::definition(), "") {
            let at = listed.iter().position(|it| *it == name);
            listed.remove(at.unwrap_or_else(|| panic!("say whether `{name}` destroys anything")));
            let has = |flag| has_argument(&command, flag);
            let asks = has("yes") || has("execute");
            if DESTRUCTIVE.contains(&&*name) {
                assert!(asks && has("dry_run"), "{name}");
            } else if !OVERWRITING.contains(&&*name) {
                assert!(!asks, "{name}");
            }
            assert!(!(READING.contains(&&*name) && has("dry_run")), "{name}");
        }
        assert_eq!(listed, [""; 0]);
    }

    #[test]
    fn the_manual_lists_every_destructive_command() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/destructive.md");
        let page = std::fs::read_to_string(path).unwrap();
        for name in DESTRUCTIVE {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
