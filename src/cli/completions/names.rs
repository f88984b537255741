//! `ottla __names WORDS`: the topics, groups, subjects or profiles that can follow the words of an
//! unfinished command line, one on each line.
//!
//! The exit code is 1 if something other than a name follows. A cluster that fails or is slow
//! yields no names and no message.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Arg, ArgMatches, Command, FromArgMatches as _};
use ottla_cli_base::Connect;
use ottla_cli_base::credentials::Credentials;
use ottla_cli_base::output::Stdout;
use ottla_cli_base::profile::{Store, expand_home};
use ottla_cli_base::registry_location::Location;
use ottla_client::{Client, HostPort, Topics};
use ottla_wire::messages::list_groups::ListGroupsRequest;

use crate::line::{Line, has_argument};
use crate::target;

/// The first argument with which the scripts call the program. Clap does not know it, so that it is
/// not completed itself.
pub(crate) const REQUEST: &str = "__names";
/// A placeholder for the word at the cursor, so that the parser shows which argument that word
/// belongs to.
const CURSOR: &str = "ottla-word-at-the-cursor";
/// The shell does not react to keys during this time.
const WITHIN: Duration = Duration::from_secs(2);
/// These verbs take the names of topics that do not currently exist.
const WITHOUT_TOPICS: [&str; 3] = ["create", "restore", "purge"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Topic,
    Group,
    Subject,
    Profile,
}

pub(crate) fn run(words: &[OsString]) -> ExitCode {
    let root = crate::definition().ignore_errors(true);
    let Some((kind, line, matches)) = at_cursor(&root, words) else {
        return ExitCode::FAILURE;
    };
    let names = match kind {
        Kind::Profile => Store::find().and_then(|store| store.names()),
        Kind::Topic | Kind::Group | Kind::Subject => of_cluster(kind, &root, &line, matches),
    };
    let mut names = names.unwrap_or_default();
    names.retain(|name| !name.is_empty() && !name.contains(char::is_control));
    names.sort();
    let mut out = Stdout::lock();
    let written = names.iter().try_for_each(|name| writeln!(out, "{name}"));
    match written.and_then(|()| out.flush()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn at_cursor(root: &Command, words: &[OsString]) -> Option<(Kind, Line, ArgMatches)> {
    // The shell has not expanded the words yet.
    let typed = words.iter().map(|word| {
        let text = word.to_string_lossy();
        expand_home(Path::new(text.trim_matches(['"', '\'']))).into_os_string()
    });
    let mut all: Vec<_> = std::iter::once("ottla".into()).chain(typed).collect();
    all.push(CURSOR.into());
    let line = Line::new(root, all);
    // Before the noun there is no command yet that has this flag.
    if words.last().is_some_and(|word| word == "--profile") {
        return Some((Kind::Profile, line, ArgMatches::default()));
    }
    let matches = root.clone().try_get_matches_from(line.words(Vec::new()));
    let matches = matches.ok()?;
    let (command, own) = line.command(root, &matches)?;
    let argument = command.get_arguments().find(|argument| {
        let values = own.get_raw(argument.get_id().as_str());
        values.into_iter().flatten().any(|value| value == CURSOR)
    });
    let kind = kind(argument?)?;
    let is_offered = kind == Kind::Profile
        || (has_argument(command, "bootstrap") && !WITHOUT_TOPICS.contains(&command.get_name()));
    is_offered.then_some((kind, line, matches))
}

fn kind(argument: &Arg) -> Option<Kind> {
    let shown = argument.get_value_names().and_then(<[_]>::first);
    let shown = shown.map_or("", clap::builder::Str::as_str);
    match argument.get_id().as_str() {
        id if shown.starts_with("TOPIC") || id == "topic" => Some(Kind::Topic),
        id if shown.starts_with("GROUP") || id == "group" => Some(Kind::Group),
        _ if shown.starts_with("SUBJECT") => Some(Kind::Subject),
        _ => (shown == "PROFILE").then_some(Kind::Profile),
    }
}

fn of_cluster(kind: Kind, root: &Command, line: &Line, matches: ArgMatches) -> Result<Vec<String>> {
    let matches = target::choose(root, line, matches)?.matches;
    let (_, own) = line.command(root, &matches).context("no command")?;
    let brokers = own.get_many::<HostPort>("bootstrap").into_iter().flatten();
    let mut credentials = Credentials::from_arg_matches(own)?;
    credentials.is_hurried = true;
    let security = credentials.security()?;
    // With half of the time for each answer, one dead broker does not hide the others.
    let mut client = Client::new(brokers.cloned().collect(), WITHIN / 2, security);
    let runtime = ottla_cli_base::runtime()?;
    let mut names = Vec::new();
    let lookup = async {
        if kind != Kind::Subject {
            return query_names(&mut client, kind, &mut names).await;
        }
        let mut connect = Connect::from_arg_matches(own)?;
        connect.credentials.is_hurried = true;
        let mut registry = Location::from_arg_matches(own)?.open(&connect)?;
        names = serde_json::from_value(registry.get("/subjects").await?)?;
        Ok(())
    };
    let lookup = async { tokio::time::timeout(WITHIN, lookup).await };
    // The names that have arrived are offered even if the rest failed.
    let _ = runtime.block_on(lookup);
    // Dropping the runtime would wait for a name server that does not answer.
    runtime.shutdown_background();
    Ok(names)
}

async fn query_names(client: &mut Client, kind: Kind, names: &mut Vec<String>) -> Result<()> {
    if kind == Kind::Topic {
        names.extend(client.metadata(Topics::All).await?.topics.into_keys());
        return Ok(());
    }
    let request = ListGroupsRequest::default();
    for broker in client.metadata(Topics::NONE).await?.brokers.into_keys() {
        if let Ok(answer) = client.broker(broker)?.call(&request).await {
            let groups = answer.decode()?.groups.into_iter();
            names.extend(groups.map(|group| group.group_id.into_owned()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parser_says_which_kind_of_name_follows() {
        let root = crate::definition().ignore_errors(true);
        for (line, expected) in [
            ("topic delete a b", Some(Kind::Topic)),
            ("-b h:1 consume -n 1", Some(Kind::Topic)),
            ("consume t -g", Some(Kind::Group)),
            ("group reset-offsets", Some(Kind::Group)),
            ("group reset-offsets g --topic", Some(Kind::Topic)),
            ("acl list --group", Some(Kind::Group)),
            ("profile use", Some(Kind::Profile)),
            ("--profile", Some(Kind::Profile)),
            ("topic", None),
            ("topic create", None),
            ("produce t", None),
            ("consume t --tls-ca", None),
            ("consume -b $UNEXPANDED:port", None),
            ("topic delete --help", None),
        ] {
            let words: Vec<_> = line.split(' ').map(OsString::from).collect();
            let found = at_cursor(&root, &words).map(|(kind, ..)| kind);
            assert_eq!(found, expected, "{line}");
        }
    }
}
