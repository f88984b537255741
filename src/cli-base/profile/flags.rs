//! The flags of `ottla profile create`: those of every client command and those for decoding,
//! without their variables and defaults.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};

use super::text::FLAGS;
use crate::Connect;
use crate::decode_flags::DecodeFlags;

/// The flags that were given, each with its value.
#[derive(Debug)]
pub(super) struct Flags(pub(super) Vec<(&'static str, String)>);

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        let all = DecodeFlags::augment_args(Connect::augment_args(Command::new("all")));
        let saved = all
            .get_arguments()
            .filter(|flag| flag.get_long().is_some_and(|long| FLAGS.contains(&long)));
        command.args(saved.map(|flag| flag.clone().env(None).default_value(None)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let given = FLAGS.into_iter().filter_map(|flag| {
            let id = flag.replace('-', "_");
            let values: Vec<_> = matches
                .get_raw(&id)?
                .map(|it| it.to_string_lossy())
                .collect();
            let is_given = matches.value_source(&id) == Some(ValueSource::CommandLine);
            is_given.then(|| (flag, values.join(",")))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
