//! Measures the phases of a request for [`Served`]. The phases add up to the request's total time.

use std::time::Duration;

use tokio::time::Instant;

use crate::reply::Served;

#[derive(Debug)]
pub(super) struct Stopwatch {
    served: Served,
    /// The end of the last measured interval.
    mark: Instant,
}

/// The duration of one call or poll of a request's handler, and the request's API key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lap {
    pub(super) time: Duration,
    pub(super) api_key: i16,
}

impl Stopwatch {
    /// Starts timing a request whose handler starts now, and whose last byte was read at `received`.
    pub(super) fn start(frame: &[u8], received: Instant) -> Self {
        let mark = Instant::now();
        let served = Served {
            api_key: frame.first_chunk().copied().map_or(-1, i16::from_be_bytes),
            request_bytes: frame.len() as u64,
            queue: mark - received,
            ..Served::default()
        };
        Self { served, mark }
    }

    /// Counts the time since the last measurement as time in which the handler ran.
    pub(super) fn record_local_time(&mut self) -> Lap {
        let time = lap(&mut self.mark);
        self.served.local += time;
        let api_key = self.served.api_key;
        Lap { time, api_key }
    }

    /// Counts the time since the last measurement as time in which the handler waited.
    pub(super) fn record_remote_time(&mut self) {
        self.served.remote += lap(&mut self.mark);
    }

    pub(super) fn set_response_bytes(&mut self, response_bytes: u64) {
        self.served.response_bytes = response_bytes;
    }

    pub(super) fn stop(mut self) -> Served {
        Served {
            send: lap(&mut self.mark),
            ..self.served
        }
    }
}

fn lap(mark: &mut Instant) -> Duration {
    let now = Instant::now();
    now - std::mem::replace(mark, now)
}
