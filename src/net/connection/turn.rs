//! Measures a connection's *turn*: how long the connection runs before it yields to the other
//! connections of its thread. The duration is reported to telemetry with `steps::record`.

use std::cell::Cell;
use std::fmt;
use std::task::Context;

use ottla_telemetry::steps;
use ottla_wire::api::ApiKey;
use tokio::time::Instant;

use super::TURN_DURATION;
use crate::stopwatch::HandlerCallTiming;

pub(super) struct Turn {
    began: Instant,
    /// The longest single call of a request handler in this turn. If that call took at least half
    /// of the turn, telemetry attributes the turn to the request's API.
    longest_handler_run: Cell<Option<HandlerCallTiming>>,
}

impl Turn {
    pub(super) fn begin() -> Self {
        Self {
            began: Instant::now(),
            longest_handler_run: Cell::new(None),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.began.elapsed() >= TURN_DURATION
    }

    pub(super) fn update_longest_handler_call(&self, lap: HandlerCallTiming) {
        if self
            .longest_handler_run
            .get()
            .is_none_or(|it| lap.time > it.time)
        {
            self.longest_handler_run.set(Some(lap));
        }
    }

    /// Reports the turn's duration to telemetry.
    pub(super) fn finish(self, client_id: Option<&str>) {
        let time = self.began.elapsed();
        let cause = fmt::from_fn(|f| {
            let main_part = self
                .longest_handler_run
                .get()
                .filter(|lap| lap.time >= time / 2);
            match main_part.and_then(|lap| ApiKey::from_code(lap.api_key)) {
                Some(api) => write!(f, "a {api} request")?,
                None => f.write_str("reading and writing the connection")?,
            }
            client_id.map_or(Ok(()), |id| write!(f, " of client {id:?}"))
        });
        steps::record(time, &cause);
    }
}

/// Schedules this task to continue after the runtime has polled its sockets and run its other
/// tasks. If the task simply woke itself, it could run again before the sockets are polled.
pub(super) fn yield_to_other_tasks(cx: &mut Context<'_>) {
    let others = std::pin::pin!(tokio::task::yield_now());
    let _ = others.poll(cx);
}
