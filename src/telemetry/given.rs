//! Reads `OTTLA_LOG`, so that a mistake in it cannot hide the log.
//!
//! To the filter, every word that is not a level is the name of a logger, and all other loggers are
//! off unless a level stands alone.

use tracing_subscriber::filter::LevelFilter;

use crate::{levels, targets};

/// The engine of the quorum repeats for every heartbeat that a peer does not answer; `quorum` says
/// so once.
const DEFAULT: &str = "info,openraft=off";

/// The directives to apply, and the names in them that are neither a level nor a logger. If there
/// is such a name and no level for all loggers, the default comes first.
pub(super) fn read(given: &str) -> (String, Vec<String>) {
    let filter = levels::with_module_paths(given);
    let directives = filter.split(',').map(str::trim);
    let directives: Vec<_> = directives.filter(|it| !it.is_empty()).collect();
    let is_level = |directive: &&str| directive.parse::<LevelFilter>().is_ok();
    let names = directives.iter().copied().filter(|it| !is_level(it));
    let names = names.filter_map(|directive| directive.split(['[', '=']).next());
    let unknown: Vec<_> = names
        .filter(|name| !is_logger(name))
        .map(str::to_owned)
        .collect();
    let needs_default =
        directives.is_empty() || !(unknown.is_empty() || directives.iter().any(is_level));
    let all: Vec<_> = needs_default
        .then_some(DEFAULT)
        .into_iter()
        .chain(directives)
        .collect();
    (all.join(","), unknown)
}

/// Whether a directive for this name applies to a logger, or to a module below one.
fn is_logger(name: &str) -> bool {
    let listed = levels::LOGGERS
        .iter()
        .filter(|logger| ![levels::ROOT, "ottla"].contains(logger));
    let crates = targets::CRATES
        .iter()
        .flat_map(|name| [format!("ottla::{name}"), format!("ottla_{name}")]);
    let mut loggers = listed
        .chain(&["ottla::console"])
        .map(|logger| (*logger).to_owned())
        .chain(crates);
    loggers.any(|logger| {
        let below = name.strip_prefix(&logger);
        logger.starts_with(name) || below.is_some_and(|rest| rest.starts_with("::"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With `OTTLA_LOG=inof`, a node logged nothing and did not say why.
    #[test]
    fn a_misspelled_name_is_reported_and_leaves_the_default_in_place() {
        for (given, name) in [
            ("inof", "inof"),
            ("warning", "warning"),
            ("root=debug", "root"),
            ("otla=debug", "otla"),
            ("ottla::nett=debug", "ottla::nett"),
        ] {
            assert_eq!(
                read(given),
                (format!("{DEFAULT},{given}"), vec![name.to_owned()])
            );
        }
        assert_eq!(
            read("warn,inof"),
            ("warn,inof".to_owned(), vec!["inof".to_owned()])
        );
    }

    #[test]
    fn levels_and_loggers_are_taken_as_given() {
        for given in [
            "off",
            "DEBUG",
            "ottla",
            "ottla_storage=debug",
            "ottla::net::connection=trace",
            DEFAULT,
        ] {
            assert_eq!(read(given), (given.to_owned(), Vec::new()));
        }
        assert_eq!(read("info, ottla.net=debug").0, "info,ottla::net=debug");
        assert_eq!(read(" "), (DEFAULT.to_owned(), Vec::new()));
    }
}
