//! `--at`: the time at which a schedule topic delivers the records.

use std::str::FromStr;
use std::time::Duration;

use anyhow::Result;
use ottla_cli_base::value::{absolute_moment_ms, duration, rfc3339};
use ottla_cli_base::{say, schedules};
use ottla_client::Client;
use ottla_schedule::DELIVER_AT_HEADER;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;

use super::json::Header;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum At {
    /// Counts from when each record is read, because the input may be an endless stream.
    After(Duration),
    Time(WallMillis),
}

impl FromStr for At {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix('+') {
            Some(delay) if delay.ends_with(char::is_alphabetic) => duration(delay).map(Self::After),
            Some(_) => Err("a delay needs a unit, as in +90s, +30m or +2d".to_owned()),
            None => absolute_moment_ms(text)
                .map(|ms| Self::Time(WallMillis::from_millis(ms)))
                .map_err(|reason| format!("{reason}; a delay begins with a plus, as in +30m")),
        }
    }
}

impl At {
    /// Fails unless `topic` is a schedule topic. Any other would hand the records to its consumers at
    /// once.
    pub(super) async fn check(self, client: &mut Client, topic: &str) -> Result<()> {
        schedules::named(client, topic).await?;
        if let Self::Time(time) = self
            && time < clock::wall()
        {
            let time = rfc3339(time.as_millis());
            say(&format!(
                "warning: {time} has passed, so the records are delivered at once"
            ));
        }
        Ok(())
    }

    pub(super) fn header(self) -> Header {
        let time = match self {
            Self::After(delay) => clock::wall().saturating_add(delay),
            Self::Time(time) => time,
        };
        (
            DELIVER_AT_HEADER.into(),
            Some(time.as_millis().to_string().into()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_has_a_plus_and_a_unit() {
        let nine = At::Time(WallMillis::from_millis(1_799_398_800_000));
        for (text, at) in [
            ("+30m", Some(At::After(Duration::from_mins(30)))),
            ("2027-01-08T10:00+01:00", Some(nine)),
            ("2027-01-08 09:00", Some(nine)),
            ("1799398800000", Some(nine)),
            ("+30", None),
            ("30m", None),
            ("-30m", None),
            ("1799398800", None),
        ] {
            assert_eq!(text.parse().ok(), at, "{text}");
        }
    }
}
