//! Limits the rate of every warning and error that repeats, so that no client and no retry loop can
//! flood the log.
//!
//! Two lines are the same if they come from one place and have the same fields. A line with the
//! field `peer` is about a client, which varies its port and the numbers in its requests, so only
//! its host, its client id and the text without digits count.

use std::collections::HashMap;
use std::fmt::{Debug, Write as _};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use tracing::callsite::Identifier;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// How often a line is logged before the limit applies.
const UNLIMITED_COUNT: u64 = 10;
/// A limited line is logged once in this time, and is forgotten if it does not occur for as long.
const PERIOD: Duration = Duration::from_mins(1);
/// The different lines that are remembered for one place. Further clients share one limit, and
/// other lines are not limited.
const LINES_MAX: usize = 256;
const PEER: &str = "peer";

#[derive(Default)]
pub(super) struct Repeats(Mutex<HashMap<Identifier, CallSite>>);

/// The recent lines from one place in the code, by their digests.
#[derive(Default)]
struct CallSite(HashMap<u64, Line>);

struct Line {
    count: u64,
    last_seen: MonoMillis,
    last_logged: MonoMillis,
}

impl CallSite {
    /// Returns how often the line has occurred, if it is to be logged now.
    fn admit(&mut self, now: MonoMillis, mut digest: u64, is_of_client: bool) -> Option<u64> {
        self.0.retain(|_, line| now.since(line.last_seen) < PERIOD);
        if self.0.len() >= LINES_MAX && !self.0.contains_key(&digest) {
            if !is_of_client {
                return Some(1);
            }
            digest = 0;
        }
        let line = self.0.entry(digest).or_insert(Line {
            count: 0,
            last_seen: now,
            last_logged: now,
        });
        line.count += 1;
        line.last_seen = now;
        // The powers of two show the size of a burst that ends within the period.
        (line.count <= UNLIMITED_COUNT
            || line.count.is_power_of_two()
            || now.since(line.last_logged) >= PERIOD)
            .then(|| {
                line.last_logged = now;
                line.count
            })
    }
}

fn digest(event: &Event<'_>, is_of_client: bool) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut text = String::new();
    event.record(&mut |field: &Field, value: &dyn Debug| {
        text.clear();
        let _ = write!(text, "{value:?}");
        if field.name() == PEER {
            text.truncate(text.rfind(':').unwrap_or(text.len()));
        } else if is_of_client && field.name() != "client_id" {
            text.retain(|c| !c.is_ascii_digit());
        }
        text.hash(&mut hasher);
    });
    hasher.finish()
}

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let call_site = event.metadata();
        if *call_site.level() > Level::WARN || call_site.target() == module_path!() {
            return true;
        }
        let is_of_client = call_site.fields().field(PEER).is_some();
        let now = crate::clock::mono();
        let digest = digest(event, is_of_client);
        let mut call_sites = self.0.lock();
        let count =
            call_sites
                .entry(call_site.callsite())
                .or_default()
                .admit(now, digest, is_of_client);
        drop(call_sites);
        if let Some(count) = count.filter(|count| *count >= UNLIMITED_COUNT) {
            tracing::warn!(
                "the next line has occurred {count} times, and is logged only once a minute or when that count doubles"
            );
        }
        count.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_repeats_is_logged_once_a_minute_with_its_count() {
        let mut call_site = CallSite::default();
        let seconds = (0..140).chain([200]);
        let logged: Vec<_> = seconds
            .filter_map(|second| call_site.admit(MonoMillis::from_millis(second * 1000), 7, false))
            .collect();
        assert_eq!(
            logged,
            [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 16, 32, 64, 124, 128, 1]
        );
    }

    #[test]
    fn many_clients_are_limited_together_and_no_line_about_a_partition_is_lost() {
        for (is_of_client, expected) in [(true, LINES_MAX + 16), (false, 1000)] {
            let mut call_site = CallSite::default();
            let logged = (1..=1000)
                .filter_map(|digest| call_site.admit(MonoMillis::ZERO, digest, is_of_client));
            assert_eq!(logged.count(), expected);
            assert!(call_site.0.len() <= LINES_MAX + 1);
        }
    }
}
