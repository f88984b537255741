//! The words of a command line, split into the command's name and its arguments.
//!
//! Connection flags may come before the noun or the verb, as in `ottla -b HOST topic list`. They
//! are moved after the command's name, because each command defines them itself.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::{Arg, ArgMatches, Args as _, Command};

use ottla_cli_base::Reporting;

pub(crate) struct Line {
    program: OsString,
    /// The noun and the verbs, without aliases.
    path: Vec<String>,
    arguments: Vec<OsString>,
}

impl Line {
    pub(crate) fn new(root: &Command, words: Vec<OsString>) -> Self {
        let movable = Reporting::augment_args(Command::new("movable"));
        let mut words = VecDeque::from(words);
        let program = words.pop_front().unwrap_or_default();
        let mut command = root;
        let mut path = Vec::new();
        let mut early = Vec::<(&str, OsString)>::new();
        while command.has_subcommands() {
            let Some(word) = words.front().and_then(|word| word.to_str()) else {
                break;
            };
            if let Some(inner) = command.find_subcommand(word) {
                path.push(inner.get_name().to_owned());
                command = inner;
                words.pop_front();
            } else if let Some(flag) = take_flag(&movable, &mut words) {
                early.retain(|(long, _)| *long != flag.0);
                early.push(flag);
            } else {
                break;
            }
        }
        // A flag after the name overrides the same flag before it, which may come from a shell
        // alias.
        let late: Vec<_> = words
            .iter()
            .take_while(|word| *word != "--")
            .filter_map(|word| word.to_str())
            .flat_map(|word| flags_in(command, word))
            .filter_map(Arg::get_long)
            .collect();
        // If the name is incomplete, drop undefined flags, so that the user gets the help or an
        // error about the name.
        let is_kept = |long: &str| {
            let is_defined = command
                .get_arguments()
                .any(|it| it.get_long() == Some(long));
            (is_defined || !command.has_subcommands()) && !late.contains(&long)
        };
        let early = early.into_iter().filter(|(long, _)| is_kept(long));
        Self {
            program,
            path,
            arguments: early.map(|(_, flag)| flag).chain(words).collect(),
        }
    }

    pub(crate) fn path(&self) -> &[String] {
        &self.path
    }

    /// The words for clap, with `flags` added to those that were given.
    pub(crate) fn words(&self, flags: Vec<OsString>) -> Vec<OsString> {
        let name = self.path.iter().map(OsString::from);
        std::iter::once(self.program.clone())
            .chain(name)
            .chain(flags)
            .chain(self.arguments.iter().cloned())
            .collect()
    }

    /// The definition of the command that the line names, and the values of its arguments.
    pub(crate) fn command<'a>(
        &self,
        root: &'a Command,
        matches: &'a ArgMatches,
    ) -> Option<(&'a Command, &'a ArgMatches)> {
        self.path
            .iter()
            .try_fold((root, matches), |(command, matches), name| {
                command
                    .find_subcommand(name)
                    .zip(matches.subcommand_matches(name))
            })
    }
}

/// Whether the command has an argument for the field `id`.
pub(crate) fn has_argument(command: &Command, id: &str) -> bool {
    command.get_arguments().any(|it| it.get_id() == id)
}

/// Returns the flag that `word` names, and its value if that is part of the word.
fn find_flag<'c, 'w>(command: &'c Command, word: &'w str) -> Option<(&'c Arg, Option<&'w str>)> {
    let mut flags = command.get_arguments();
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long
            .split_once('=')
            .map_or((long, None), |(name, value)| (name, Some(value)));
        let is_named = |flag: &&Arg| {
            flag.get_long() == Some(name)
                || flag.get_all_aliases().unwrap_or_default().contains(&name)
        };
        return Some((flags.find(is_named)?, value));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let short = letters.next()?;
    let value = Some(letters.as_str()).filter(|rest| !rest.is_empty());
    let is_named = |flag: &&Arg| {
        flag.get_short() == Some(short)
            || flag
                .get_all_short_aliases()
                .unwrap_or_default()
                .contains(&short)
    };
    Some((
        flags.find(is_named)?,
        value.map(|rest| rest.strip_prefix('=').unwrap_or(rest)),
    ))
}

/// Returns the flags that `word` names. Short flags can share a word, as in `-yb`.
fn flags_in<'c>(command: &'c Command, word: &str) -> Vec<&'c Arg> {
    let mut flags = Vec::new();
    let mut word = word.to_owned();
    while let Some((flag, rest)) = find_flag(command, &word) {
        flags.push(flag);
        match rest.filter(|_| !flag.get_action().takes_values()) {
            Some(rest) => word = format!("-{rest}"),
            None => break,
        }
    }
    flags
}

/// Removes a flag and its value from the front. Returns the flag's long name, and both as one word.
fn take_flag<'c>(
    command: &'c Command,
    words: &mut VecDeque<OsString>,
) -> Option<(&'c str, OsString)> {
    let (flag, value) = find_flag(command, words.front()?.to_str()?)?;
    let long = flag.get_long()?;
    let value = match value {
        None if flag.get_action().takes_values() => Some(words.remove(1)?),
        value => value.map(OsString::from),
    };
    words.pop_front();
    let mut word = OsString::from(format!("--{long}"));
    if let Some(value) = value {
        word.push("=");
        word.push(value);
    }
    Some((long, word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_flags_move_behind_the_name() {
        let root = crate::definition();
        for (given, expected) in [
            ("-b h:1 topic ls x", "topic list --bootstrap=h:1 x"),
            ("-bh:1 topic --tls list", "topic list --bootstrap=h:1 --tls"),
            ("--user topic topic list", "topic list --user=topic"),
            ("--profile=p consume -- -b", "consume --profile=p -- -b"),
            ("-b h:1 consume -- -b", "consume --bootstrap=h:1 -- -b"),
            (
                "-b h:1 topic list --brokers h:2",
                "topic list --brokers h:2",
            ),
            (
                "--brokers h:1 cluster health --brokers 3",
                "cluster health --bootstrap=h:1 --brokers 3",
            ),
            ("-b h:1 -b h:2 topic list", "topic list --bootstrap=h:2"),
            ("-b h:1 topic delete t -yb h:2", "topic delete t -yb h:2"),
            ("-b h:1 consume t -fb", "consume --bootstrap=h:1 t -fb"),
            ("-b h:1 topic --help", "topic --help"),
            ("-b h:1 topik list", "topik list"),
            ("--yes topic delete t", "--yes topic delete t"),
            ("-b", "-b"),
        ] {
            let words = std::iter::once("ottla").chain(given.split(' '));
            let line = Line::new(&root, words.map(OsString::from).collect());
            let words = line.words(Vec::new()).join(std::ffi::OsStr::new(" "));
            assert_eq!(words, format!("ottla {expected}").as_str());
        }
    }
}
