//! The levels of the loggers, which change while the process runs.
//!
//! A logger is a module of the program. What `OTTLA_LOG` says of it holds until somebody sets a
//! level, which `kafka-configs.sh --entity-type broker-loggers` does; a restart forgets that.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use ottla_platform::sync::Mutex;
use tracing_subscriber::EnvFilter;

/// The logger above all others.
pub const ROOT: &str = "root";

/// Every logger, by name. Each has those whose names begin with its own below it.
pub(super) const LOGGERS: &[&str] = &[
    "openraft",
    "ottla",
    "ottla::broker",
    "ottla::config",
    "ottla::controller",
    "ottla::coordinator",
    "ottla::delivery",
    "ottla::fetcher",
    "ottla::http",
    "ottla::mirror",
    "ottla::monitor",
    "ottla::net",
    "ottla::node",
    "ottla::quorum",
    "ottla::remote",
    "ottla::replica",
    "ottla::security",
    "ottla::telemetry",
    "ottla::tiering",
    "ottla_raft",
    "ottla_storage",
    ROOT,
];

/// The lowest level of events that are logged, in the words of Kafka's tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Everything.
    Trace,
    /// What helps to find a fault.
    Debug,
    /// What an operator may want to know.
    Info,
    /// What may need somebody.
    Warn,
    /// What needs somebody.
    Error,
    /// Nothing: ottla has no events of this level.
    Fatal,
}

impl Level {
    /// From the lowest to the highest.
    pub const ALL: [Self; 6] = [
        Self::Trace,
        Self::Debug,
        Self::Info,
        Self::Warn,
        Self::Error,
        Self::Fatal,
    ];

    /// As Kafka's tools write it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Trace => "TRACE",
            Self::Debug => "DEBUG",
            Self::Info => "INFO",
            Self::Warn => "WARN",
            Self::Error => "ERROR",
            Self::Fatal => "FATAL",
        }
    }

    /// Reads a name, in any case.
    pub fn parse(text: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        let text = text.trim();
        let found = all.find(|level| level.name().eq_ignore_ascii_case(text));
        found.or_else(|| text.eq_ignore_ascii_case("off").then_some(Self::Fatal))
    }

    const fn directive(self) -> &'static str {
        match self {
            Self::Trace => "trace",
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
            Self::Fatal => "off",
        }
    }
}

/// Puts a filter in the place of the last one.
type Reload = Box<dyn Fn(EnvFilter) + Send>;

#[derive(Default)]
struct Levels {
    /// `OTTLA_LOG`.
    given: String,
    set: BTreeMap<&'static str, Level>,
    reload: Option<Reload>,
}

/// Logs belong to the process, and so do their levels.
static LEVELS: Mutex<Option<Levels>> = Mutex::new(None);

fn levels() -> MutexGuard<'static, Option<Levels>> {
    LEVELS.lock()
}

/// From now on a change reaches the log of the process.
pub(super) fn begin(given: &str, reload: Reload) {
    *levels() = Some(Levels {
        given: given.to_owned(),
        set: BTreeMap::new(),
        reload: Some(reload),
    });
}

/// The logger of a name, with dots or as `OTTLA_LOG` has it. Kafka calls the one above all others
/// `root`, too.
pub fn find(name: &str) -> Option<&'static str> {
    let is_called = |logger: &&&str| **logger == name || dotted(logger) == name;
    LOGGERS.iter().find(is_called).copied()
}

/// A filter whose loggers may be written with dots, as they are listed.
pub(super) fn with_module_paths(filter: &str) -> String {
    LOGGERS.iter().fold(filter.to_owned(), |filter, logger| {
        filter.replace(&dotted(logger), logger)
    })
}

/// As Java's loggers are called: kafka-configs.sh takes no colons.
fn dotted(logger: &str) -> String {
    logger.replace("::", ".")
}

/// Every logger with its level.
pub fn all() -> Vec<(String, Level)> {
    let levels = levels();
    let nothing = Levels::default();
    let levels = levels.as_ref().unwrap_or(&nothing);
    let of = |logger: &&str| (dotted(logger), levels.level_of(logger));
    LOGGERS.iter().map(of).collect()
}

/// Sets levels; `None` goes back to what the environment says.
pub fn set(changes: &[(&'static str, Option<Level>)]) {
    let mut levels = levels();
    let levels = levels.get_or_insert_default();
    for (logger, level) in changes {
        match level {
            Some(level) => levels.set.insert(logger, *level),
            None => levels.set.remove(logger),
        };
    }
    if let Some(reload) = &levels.reload
        && let Ok(filter) = crate::targets::filter(&levels.filter())
    {
        reload(filter);
    }
}

impl Levels {
    /// A directive for each logger behind what was given: of two for one target the last one
    /// counts. Without them a level of `ottla` would also be that of `ottla_storage`, because the
    /// filter looks at how names begin.
    fn filter(&self) -> String {
        let given = Some(self.given.clone()).filter(|given| !given.is_empty());
        let loggers = LOGGERS.iter().map(|logger| {
            let level = self.level_of(logger).directive();
            match *logger {
                ROOT => level.to_owned(),
                logger => format!("{logger}={level}"),
            }
        });
        given
            .into_iter()
            .chain(loggers)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The level of the nearest logger above, of those that were given or set.
    fn level_of(&self, logger: &str) -> Level {
        let given = self.given.split(',').filter_map(|directive| {
            let (target, level) = directive.rsplit_once('=').unwrap_or(("", directive));
            Some((target.trim(), Level::parse(level)?))
        });
        let set = self.set.iter().map(|(target, level)| match *target {
            ROOT => ("", *level),
            target => (target, *level),
        });
        let is_above = |target: &str| {
            let rest = logger.strip_prefix(target);
            target.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        };
        let above = given.chain(set).filter(|(target, _)| is_above(target));
        // Of equals the last one, which was set later.
        let nearest = above.max_by_key(|(target, _)| target.len());
        nearest.map_or(Level::Error, |(_, level)| level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_takes_loggers_as_they_are_listed() {
        assert_eq!(
            with_module_paths("info,ottla.net=debug"),
            "info,ottla::net=debug"
        );
    }

    /// `ottla node log-level ottla.mirror=debug` answered that the logger does not exist, although
    /// the log had its lines.
    #[test]
    fn mirrors_tiered_storage_and_security_have_loggers() {
        let listed: Vec<_> = all().into_iter().map(|(name, _)| name).collect();
        for part in ["mirror", "remote", "security", "tiering"] {
            assert!(listed.contains(&format!("ottla.{part}")), "{part}");
        }
    }

    #[test]
    fn a_logger_has_the_level_of_the_nearest_one_above_it() {
        let mut levels = Levels {
            given: "info,openraft=off".to_owned(),
            ..Levels::default()
        };
        assert_eq!(levels.level_of("openraft"), Level::Fatal);
        assert_eq!(levels.level_of("ottla::net"), Level::Info);
        levels.set.insert("ottla", Level::Warn);
        levels.set.insert("ottla::net", Level::Trace);
        levels.set.insert(ROOT, Level::Debug);
        assert_eq!(levels.level_of("ottla::net"), Level::Trace);
        assert_eq!(levels.level_of("ottla::node"), Level::Warn);
        assert_eq!(levels.level_of("ottla_storage"), Level::Debug);
        let filter = levels.filter();
        assert!(filter.ends_with("ottla_storage=debug,debug"), "{filter}");
        assert!(EnvFilter::builder().parse(filter).is_ok());
    }
}
