//! The commands that pages may run, and the flags that each may have (pure).
//!
//! A command runs inside the node, so none here names a file, an address or a login, waits for a
//! terminal or goes on for ever.

use serde::Deserialize;

use crate::metadata::{GROUP_TOPIC, TRANSACTION_TOPIC};

/// How long a command waits for one broker, and retries.
const TIMEOUT: &str = "--timeout=3s";
const FLAGS_MAX: usize = 100;
/// A search text takes a hundred times its size while it is compiled.
const SEARCH_BYTES_MAX: usize = 4 << 10;

/// What a page asks for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    /// Such as `group describe`.
    pub command: String,
    /// Its positional arguments.
    #[serde(default)]
    pub names: Vec<String>,
    /// Each as `--name` or `--name=value`.
    #[serde(default)]
    pub flags: Vec<String>,
    /// Its standard input.
    #[serde(default)]
    pub input: String,
}

struct Allowed {
    command: &'static str,
    /// The most positional arguments. A second one of `produce` or `schema diff` would be a file.
    names: usize,
    /// Flags that the page may give.
    flags: &'static str,
    /// Flags that it always gets.
    always: &'static [&'static str],
    is_change: bool,
    /// Whether its last argument is a file. That is always `-`, the input from the page.
    takes_file: bool,
}

const fn reads(command: &'static str, names: usize, flags: &'static str) -> Allowed {
    Allowed {
        command,
        names,
        flags,
        always: &[],
        is_change: false,
        takes_file: false,
    }
}

const fn changes(command: &'static str, names: usize, flags: &'static str) -> Allowed {
    Allowed {
        is_change: true,
        ..reads(command, names, flags)
    }
}

impl Allowed {
    const fn with(self, always: &'static [&'static str]) -> Self {
        Self { always, ..self }
    }

    const fn with_file(self) -> Self {
        Self {
            takes_file: true,
            ..self
        }
    }
}

#[rustfmt::skip]
const ALLOWED: &[Allowed] = &[
    reads("cluster status", 0, ""),
    reads("cluster history", 0, "topic group broker last"),
    reads("top", 2, "").with(&["--once"]),
    reads("broker list", 0, ""),
    reads("broker describe", 1, ""),
    reads("broker config list", 0, "id all"),
    changes("broker config set", 1, "id dry-run"),
    changes("broker config unset", 1, "id dry-run"),
    changes("broker drain", 1, ""),
    changes("broker recommission", 1, ""),
    reads("reassign status", 0, ""),
    reads("reassign plan", 100, "to replication-factor balance throttle"),
    changes("reassign apply", 0, "throttle dry-run").with_file(),
    changes("reassign cancel", 0, "").with(&["--all"]),
    reads("mirror list", 0, ""),
    reads("mirror status", 1, ""),
    reads("remote status", 0, ""),
    reads("backup status", 0, ""),
    reads("topic list", 0, "internal"),
    reads("topic describe", 100, "summary configs partitions unavailable under-min-isr under-replicated"),
    changes("topic create", 1, "partitions replication-factor config"),
    changes("topic alter", 1, "set delete partitions dry-run"),
    changes("topic delete", 1, "dry-run").with(&["--yes"]),
    reads("topic deleted", 0, ""),
    changes("topic restore", 1, "id as"),
    changes("topic purge", 1, "id dry-run").with(&["--yes"]),
    changes("topic trim", 1, "dry-run").with(&["--all", "--yes"]),
    reads("find", 1, "key key-hex text field partition offset resume max-messages isolation decode"),
    changes("produce", 1, "partition key-schema key-schema-id key-message value-schema \
        value-schema-id value-message").with(&["--delivery-timeout=5s"]),
    reads("schema list", 1, ""),
    reads("schema show", 1, "version id"),
    reads("schema diff", 1, "from to"),
    reads("schema config", 1, ""),
    changes("schema register", 1, "format reference").with_file(),
    changes("schema delete", 1, "version permanent dry-run").with(&["--yes"]),
    reads("producer list", 1, "partition"),
    reads("group list", 0, ""),
    reads("group describe", 1, ""),
    // These three are changes only with `--execute`.
    reads("group reset-offsets", 1, "topic all-topics to-earliest to-latest to-offset to-datetime shift-by execute"),
    reads("group import-offsets", 1, "execute").with_file(),
    reads("group redrive", 1, "to max-messages execute"),
    reads("group config list", 1, ""),
    changes("group config set", 2, ""),
    changes("group config unset", 2, ""),
    changes("group delete", 1, "dry-run").with(&["--yes"]),
    reads("schedule list", 0, ""),
    reads("schedule describe", 1, ""),
    reads("schedule records", 1, "key max-messages"),
    changes("schedule cancel", 1, "key key-hex dry-run"),
    changes("schedule skip", 1, "partition offset dry-run").with(&["--yes"]),
    changes("schedule pause", 1, ""),
    changes("schedule resume", 1, ""),
    reads("txn list", 0, "state hanging"),
    reads("txn describe", 1, ""),
    changes("txn abort", 1, "topic partition start-offset dry-run").with(&["--yes"]),
    reads("user list", 0, ""),
    changes("user create", 1, ""),
    changes("user passwd", 1, "dry-run"),
    changes("user delete", 1, "dry-run").with(&["--yes"]),
    reads("acl list", 0, ""),
    reads("acl check", 3, "host member-of"),
    changes("acl add", 0, "allow deny host operation topic group transactional-id subject cluster prefixed dry-run"),
    changes("acl remove", 0, "allow deny host operation topic group transactional-id subject cluster prefixed dry-run").with(&["--yes"]),
    reads("quota list", 0, ""),
    changes("quota set", 2, "producer-byte-rate consumer-byte-rate request-percentage controller-mutation-rate connection-creation-rate"),
];

/// A command line that may be run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CommandLine {
    pub arguments: Vec<String>,
    pub is_change: bool,
}

impl Request {
    /// The internal topic that the command's search for a coordinator would create, and the kind of
    /// thing that it stores.
    pub(crate) fn coordinator_topic(&self) -> Option<(&'static str, &'static str)> {
        match self.command.as_str() {
            "group describe" | "group reset-offsets" | "group import-offsets" | "group redrive" => {
                Some((GROUP_TOPIC, "group"))
            }
            "txn describe" => Some((TRANSACTION_TOPIC, "transactional id")),
            _ => None,
        }
    }

    /// # Errors
    /// What the console does not run.
    pub(crate) fn command_line(&self) -> Result<CommandLine, String> {
        let command = &self.command;
        let allowed = ALLOWED.iter().find(|allowed| allowed.command == command);
        let allowed =
            allowed.ok_or_else(|| format!("the console does not run `ottla {command}`"))?;
        if self.names.len() > allowed.names || self.flags.len() > FLAGS_MAX {
            return Err(format!("too many arguments for `ottla {command}`"));
        }
        let is_long =
            |flag: &String| flag.len() > SEARCH_BYTES_MAX && !flag.starts_with("--resume=");
        if command == "find" && self.flags.iter().any(is_long) {
            return Err(format!(
                "the console searches for {SEARCH_BYTES_MAX} bytes at most: run `ottla find` in a terminal"
            ));
        }
        let mut is_change = allowed.is_change;
        for flag in &self.flags {
            let name = flag
                .split('=')
                .next()
                .and_then(|name| name.strip_prefix("--"));
            if !allowed
                .flags
                .split_whitespace()
                .any(|known| Some(known) == name)
            {
                return Err(format!(
                    "the console does not run `ottla {command}` with {flag:?}"
                ));
            }
            is_change |= name == Some("execute");
        }
        // The fixed flags stand first: a flag that lacks its value can't take one of them for it.
        let fixed = command
            .split(' ')
            .chain(["--json", TIMEOUT])
            .chain(allowed.always.iter().copied());
        let given = self
            .flags
            .iter()
            .map(String::as_str)
            .chain(["--"])
            .chain(self.names.iter().map(String::as_str))
            .chain(allowed.takes_file.then_some("-"));
        Ok(CommandLine {
            arguments: fixed.chain(given).map(str::to_owned).collect(),
            is_change,
        })
    }
}

/// Each command with each flag that it may have, for the test that the command line knows them.
#[cfg(test)]
pub(crate) fn all() -> impl Iterator<Item = (&'static str, Vec<String>)> {
    ALLOWED.iter().map(|allowed| {
        let always = allowed
            .always
            .iter()
            .chain(&["--json", TIMEOUT])
            .filter_map(|flag| flag[2..].split('=').next());
        (
            allowed.command,
            allowed
                .flags
                .split_whitespace()
                .chain(always)
                .map(str::to_owned)
                .collect(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(command: &str, names: &[&str], flags: &[&str]) -> Result<(String, bool), String> {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let request = Request {
            command: command.to_owned(),
            names: owned(names),
            flags: owned(flags),
            input: String::new(),
        };
        request
            .command_line()
            .map(|line| (line.arguments.join(" "), line.is_change))
    }

    #[test]
    fn a_name_is_never_a_flag_and_only_execute_makes_a_reset_a_change() {
        let reset = |names, flags| line("group reset-offsets", names, flags).unwrap();
        assert_eq!(
            reset(&["--execute"], &["--to-latest"]),
            (
                "group reset-offsets --json --timeout=3s --to-latest -- --execute".to_owned(),
                false
            )
        );
        assert!(reset(&["g"], &["--execute"]).1);
    }

    #[test]
    fn files_addresses_other_commands_and_huge_arguments_are_refused() {
        for (command, names, flags) in [
            ("log dump", &["x"][..], &[][..]),
            ("produce", &["t", "a-file"], &[]),
            ("topic list", &[], &["--bootstrap=other:1"]),
            ("schema diff", &["s", "a-file"], &[]),
            ("schema register", &["s", "a-file"], &[]),
            ("reassign apply", &["a-file"], &[]),
            ("reassign plan", &[], &["--out=a-file"]),
            ("schema config", &[], &["--mode=IMPORT"]),
            ("find", &["t"], &["--registry=http://127.0.0.1:1"]),
            ("topic list", &[], &["--"]),
            ("topic list", &[], &["-i"]),
            ("user create", &["u"], &["--new-password-file=x"]),
            ("find", &["t"], &["--field=a=1"; 101]),
            ("find", &["t"], &[&format!("--text={}", "x".repeat(5000))]),
            ("cluster status", &[], &["--watch"]),
        ] {
            assert!(line(command, names, flags).is_err(), "{command} {flags:?}");
        }
    }
}
