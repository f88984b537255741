//! Measures the phases of a request for [`Served`]. The phases add up to the request's total time.

use std::time::Duration;

use tokio::time::Instant;

use crate::reply::Served;

#[derive(Debug)]
pub(super) struct Stopwatch {
    served: Served,
    /// The end of the last measured interval.
    measured_until: Instant,
}

/// The duration of one call or poll of a request's handler, and the request's API key.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandlerCallTiming {
    pub(super) time: Duration,
    pub(super) api_key: i16,
}

impl Stopwatch {
    /// Starts timing a request whose handler starts now, and whose last byte was read at
    /// `received`.
    pub(super) fn start(frame: &[u8], received: Instant) -> Self {
        let measured_until = Instant::now();
        let served = Served {
            api_key: frame.first_chunk().copied().map_or(-1, i16::from_be_bytes),
            request_bytes: frame.len() as u64,
            queue: measured_until - received,
            ..Served::default()
        };
        Self {
            served,
            measured_until,
        }
    }

    /// Counts the time since the last measurement as time in which the handler ran.
    pub(super) fn record_handler_run_time(&mut self) -> HandlerCallTiming {
        let time = take_lap(&mut self.measured_until);
        self.served.local += time;
        let api_key = self.served.api_key;
        HandlerCallTiming { time, api_key }
    }

    /// Counts the time since the last measurement as time in which the handler waited.
    pub(super) fn record_handler_wait_time(&mut self) {
        self.served.remote += take_lap(&mut self.measured_until);
    }

    pub(super) fn set_response_bytes(&mut self, response_bytes: u64) {
        self.served.response_bytes = response_bytes;
    }

    pub(super) fn stop(mut self) -> Served {
        Served {
            send: take_lap(&mut self.measured_until),
            ..self.served
        }
    }
}

/// Returns the time since `measured_until`, and advances `measured_until` to now.
fn take_lap(measured_until: &mut Instant) -> Duration {
    let now = Instant::now();
    now - std::mem::replace(measured_until, now)
}
