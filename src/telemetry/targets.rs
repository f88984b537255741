//! Translates between the names of loggers and the targets that `tracing` gives to events.
//!
//! An event's target is its module path, which begins with the name of its crate:
//! `ottla_net::connection`. Operators know that logger as `ottla::net::connection`, both in filters
//! and in log lines, so the division into crates must not show in either.

use std::io;

use tracing::Metadata;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::MakeWriter;

const LOGGER_PREFIX: &str = "ottla::";
const CRATE_PREFIX: &str = "ottla_";

/// The crates in `src`. The crate `ottla_NAME` logs as `ottla::NAME`.
pub(super) const CRATES: &[&str] = &[
    "balance",
    "broker",
    "cli",
    "cli_base",
    "cli_records",
    "client",
    "config",
    "controller",
    "coordinator",
    "delivery",
    "encoding",
    "fetcher",
    "metadata",
    "mirror",
    "net",
    "platform",
    "quorum",
    "registry",
    "remote",
    "replica",
    "runtime",
    "schedule",
    "schema",
    "security",
    "telemetry",
    "tiering",
    "wire",
];

/// Whether a module path, without its prefix, lies in one of [`CRATES`].
fn is_in_crate(path: &str) -> bool {
    let name = path
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .next();
    name.is_some_and(|name| CRATES.contains(&name))
}

/// Parses directives that name loggers.
pub(super) fn filter(directives: &str) -> Result<EnvFilter, ParseError> {
    // The original directives stay, because the modules of the top crate have their loggers' names
    // as targets.
    let mut all: Vec<_> = directives.split(',').map(str::to_owned).collect();
    let mut paths: Vec<_> = directives
        .split(',')
        .filter_map(|directive| {
            let directive = directive.trim().strip_prefix(LOGGER_PREFIX)?;
            Some(directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        })
        .collect();
    // Of two directives for one crate the later one counts, and that must be the one that was more
    // specific.
    paths.sort_by_key(|(path, _)| path.len());
    for (path, rest) in paths {
        if path.contains("::") && is_in_crate(path) {
            all.push(format!("{CRATE_PREFIX}{path}{rest}"));
        }
        // A directive applies to every target that begins with its name, so `ottla::co` covers
        // three crates.
        let covered = CRATES.iter().filter(|name| name.starts_with(path));
        all.extend(covered.map(|name| format!("{CRATE_PREFIX}{name}{rest}")));
    }
    EnvFilter::builder().parse(all.join(","))
}

/// Makes writers that replace an event's target with the name of its logger.
pub(super) struct WithLoggerNames<M>(pub(super) M);

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for WithLoggerNames<M> {
    type Writer = Renaming<M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        Renaming {
            inner: self.0.make_writer(),
            path: None,
        }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        let path = event
            .target()
            .strip_prefix(CRATE_PREFIX)
            .filter(|path| is_in_crate(path));
        Renaming {
            inner: self.0.make_writer_for(event),
            path: path.map(str::to_owned),
        }
    }
}

/// Writes one event, which the formatter hands over in a single call.
pub(super) struct Renaming<W> {
    inner: W,
    /// The event's target without its prefix, if the target must be replaced.
    path: Option<String>,
}

impl<W: io::Write> io::Write for Renaming<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (Some(path), Ok(text)) = (self.path.take(), str::from_utf8(line)) else {
            return self.inner.write(line);
        };
        // JSON has the target behind the message, which may quote a client. Quotes in a message are
        // escaped, so it cannot hold the key.
        let key = if text.starts_with('{') {
            r#""target":""#
        } else {
            ""
        };
        let renamed = text.replacen(
            &format!("{key}{CRATE_PREFIX}{path}"),
            &format!("{key}{LOGGER_PREFIX}{path}"),
            1,
        );
        self.inner.write_all(renamed.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};
    use std::path::Path;
    use std::sync::Arc;

    use tracing_subscriber::util::SubscriberInitExt as _;

    use super::*;

    /// The lines that three crates log at the level debug.
    fn logged(directives: &str, is_json: bool) -> Vec<String> {
        let mut file = Arc::new(tempfile::tempfile().unwrap());
        let builder = tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_env_filter(filter(directives).unwrap())
            .with_writer(WithLoggerNames(file.clone()));
        let _guard = if is_json {
            builder.json().finish().set_default()
        } else {
            builder.finish().set_default()
        };
        tracing::debug!(target: "ottla_net::connection", "client ottla_net::connection");
        tracing::debug!(target: "ottla_broker::apply", "applied");
        tracing::debug!(target: "ottla_storage::log", "rolled");
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn filters_and_lines_use_the_names_of_loggers() {
        let net = "DEBUG ottla::net::connection: client ottla_net::connection";
        assert_eq!(logged("info,ottla::net=debug", false), [net]);
        assert_eq!(logged("ottla::broker=off,ottla::=debug", false), [net]);
        assert_eq!(logged("ottla::net::connection=debug", false), [net]);
        assert_eq!(
            logged("ottla=debug,ottla::broker=warn", false),
            [net, "DEBUG ottla_storage::log: rolled"]
        );
    }

    #[test]
    fn json_has_the_logger_as_its_target_and_the_message_unchanged() {
        let line = r#"{"level":"DEBUG","fields":{"message":"client ottla_net::connection"},"target":"ottla::net::connection"}"#;
        assert_eq!(logged("ottla::net=debug", true), [line]);
    }

    #[test]
    fn every_crate_in_src_is_listed() {
        let entries = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .read_dir()
            .unwrap()
            .map(Result::unwrap);
        let crates = entries.filter(|entry| entry.path().join("Cargo.toml").exists());
        let names = crates.map(|entry| entry.file_name().to_string_lossy().replace('-', "_"));
        let mut names: Vec<_> = names.collect();
        names.sort();
        assert_eq!(names, CRATES);
    }
}
