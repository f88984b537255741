//! Exposes this broker's log levels as configs. A client can read and change only the levels of the
//! broker that it is connected to.

use std::borrow::Cow;

use ottla_config::ConfigSource;
use ottla_config::describe::ConfigEntry;
use ottla_config::keys::key::Kind;
use ottla_controller::command::ConfigOp;
use ottla_telemetry::levels::{self, Level, ROOT};
use ottla_wire::error_code::ErrorCode;

use crate::request::context::Context;

type Refusal = (ErrorCode, Option<Cow<'static, str>>);

/// Returns one config entry per logger, with the log level as its value. Fails if `broker` is not
/// this broker's id.
pub(crate) fn levels_as_config_entries(
    cx: &Context,
    broker: &str,
) -> Result<Vec<ConfigEntry>, Refusal> {
    check_is_own_broker_id(cx, broker)?;
    let all = levels::all().into_iter();
    let entries = all.map(|(name, level)| ConfigEntry {
        name,
        value: Some(level.name().to_owned()),
        is_read_only: false,
        is_sensitive: false,
        source: ConfigSource::Logger,
        synonyms: Vec::new(),
        kind: Kind::String,
        documentation: "The lowest level of events that this part of the broker logs.",
    });
    Ok(entries.collect())
}

/// Changes log levels. If any change is invalid, none is applied.
pub(crate) fn alter(
    cx: &Context,
    broker: &str,
    ops: &[(String, ConfigOp)],
    validate_only: bool,
) -> Result<(), Refusal> {
    check_is_own_broker_id(cx, broker)?;
    let invalid = |code: ErrorCode, text: String| (code, Some(text.into()));
    let mut changes = Vec::new();
    for (name, op) in ops {
        let Some(logger) = levels::find(name) else {
            let text = format!("Logger {name} does not exist!");
            return Err(invalid(ErrorCode::InvalidConfig, text));
        };
        let level = match op {
            ConfigOp::Set(Some(value)) => {
                let Some(level) = Level::parse(value) else {
                    let text = format!(
                        "Cannot set the log level of {name} to {value} as it is not a supported log level. Valid log \
                         levels are {}",
                        Level::ALL.map(Level::name).join(", ")
                    );
                    return Err(invalid(ErrorCode::InvalidConfig, text));
                };
                Some(level)
            }
            ConfigOp::Set(None) => {
                let text = format!("Null value not supported for : {name}");
                return Err(invalid(ErrorCode::InvalidRequest, text));
            }
            ConfigOp::Delete if logger == ROOT => {
                let text = format!("Removing the log level of the {ROOT} logger is not allowed");
                return Err(invalid(ErrorCode::InvalidRequest, text));
            }
            ConfigOp::Delete => None,
            ConfigOp::Append(_) | ConfigOp::Subtract(_) => {
                let text = "APPEND and SUBTRACT are not allowed for loggers".to_owned();
                return Err(invalid(ErrorCode::InvalidRequest, text));
            }
        };
        changes.push((logger, level));
    }
    if !validate_only {
        levels::set(&changes);
    }
    Ok(())
}

fn check_is_own_broker_id(cx: &Context, broker: &str) -> Result<(), Refusal> {
    let own = cx.broker.id;
    if broker.parse::<i32>() == Ok(own.get()) {
        return Ok(());
    }
    let text = format!("Unexpected broker id, expected {own} but received {broker}");
    Err((ErrorCode::InvalidRequest, Some(text.into())))
}
