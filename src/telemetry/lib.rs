//! Logs: one line an event, text for people or JSON for machines, on standard error. Counters that
//! people ask for.
//!
//! `OTTLA_LOG` sets levels per module (`info,ottla::net=debug`), `OTTLA_LOG_FORMAT=json` the form.
//! Levels can be changed later, see [`levels`].
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod activity;
pub mod callers;
pub mod clients;
pub mod clock;
pub mod counters;
pub mod facts;
mod given;
pub mod histogram;
pub mod history;
pub mod holdings;
pub mod journal;
pub mod levels;
pub mod listing;
pub mod problems;
pub mod recent;
mod repeats;
pub mod steps;
mod targets;
pub mod traffic;

use std::io::IsTerminal as _;

use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, fmt, reload};

use self::targets::WithLoggerNames;

/// What the environment asked for and could not be had.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// `OTTLA_LOG` is no filter.
    #[error(
        "OTTLA_LOG={filter:?} is not a valid log filter; use for example info or info,ottla::net=debug"
    )]
    Filter {
        /// What was given.
        filter: String,
    },
    /// `OTTLA_LOG_FORMAT` names no format.
    #[error("OTTLA_LOG_FORMAT={format:?} is not a valid log format; use text or json")]
    Format {
        /// What was given.
        format: String,
    },
}

/// Sends the events of this process to standard error. Later calls change nothing.
///
/// # Errors
/// [`LogError`] when an environment variable can't be understood.
pub fn start() -> Result<(), LogError> {
    let given = std::env::var("OTTLA_LOG").unwrap_or_default();
    let (filter, unknown) = given::read(&given);
    let parsed = targets::filter(&filter).map_err(|_| LogError::Filter { filter: given })?;
    let (layer, handle) = reload::Layer::new(parsed);
    let events = fmt::layer().with_writer(WithLoggerNames(journal::Stderr));
    let colour = std::io::stderr().is_terminal();
    let format = std::env::var("OTTLA_LOG_FORMAT");
    let events = match format.as_deref() {
        Ok("json") => events.json().boxed(),
        Ok("text") | Err(_) => events.with_ansi(colour).boxed(),
        Ok(format) => {
            return Err(LogError::Format {
                format: format.to_owned(),
            });
        }
    };
    let kept = fmt::layer()
        .with_ansi(false)
        .with_writer(WithLoggerNames(|| recent::Writer));
    let subscriber = tracing_subscriber::registry()
        .with(layer)
        .with(repeats::Repeats::default())
        .with(events)
        .with(kept);
    if subscriber.try_init().is_ok() {
        let reload = move |filter| drop(handle.reload(filter));
        levels::begin(&filter, Box::new(reload));
        for name in unknown {
            tracing::warn!(
                %filter,
                "OTTLA_LOG contains {name:?}, which is neither a level nor one of ottla's loggers; the levels are trace, debug, \
                 info, warn, error and off, and `ottla node log-level` lists the loggers"
            );
        }
    }
    Ok(())
}
