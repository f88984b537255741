//! Parses small values on the command line: `key=value`, durations, sizes, times and escapes.
//!
//! Every parser either accepts the whole text, or refuses it with a description of the expected
//! form.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use ottla_telemetry::clock;

pub use ottla_client::text::{bytes, rfc3339};

/// `key=value`; the value may hold further `=` signs and may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: String,
    pub value: String,
}

impl FromStr for KeyValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('=') {
            Some((key, value)) if !key.trim().is_empty() => Ok(Self {
                key: key.trim().to_owned(),
                value: value.to_owned(),
            }),
            _ => Err("expected KEY=VALUE".to_owned()),
        }
    }
}

/// `250ms`, `5s`, `2m`, `1h`, `7d`; a bare number is milliseconds, as in Kafka's settings.
pub fn duration(text: &str) -> Result<Duration, String> {
    let expected = || "expected a duration such as 500ms, 5s, 2m, 1h or 7d".to_owned();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text.get(digits.len()..).unwrap_or_default();
    let number: u64 = digits.parse().map_err(|_| expected())?;
    let millis_per_unit: u64 = match unit {
        "" | "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(expected()),
    };
    number
        .checked_mul(millis_per_unit)
        .map(Duration::from_millis)
        .ok_or_else(expected)
}

/// `65536`, `64KiB`, `1MiB`, also `k`, `m`, `g` (powers of 1024).
pub fn size(text: &str) -> Result<usize, String> {
    let expected = || "expected a size such as 65536, 64KiB or 1MiB".to_owned();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text
        .get(digits.len()..)
        .unwrap_or_default()
        .to_ascii_lowercase();
    let number: usize = digits.parse().map_err(|_| expected())?;
    let shift: u32 = match unit.as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        _ => return Err(expected()),
    };
    number.checked_mul(1 << shift).ok_or_else(expected)
}

/// A note for each size on a command line that has a decimal unit. Flags read `MB` as MiB, and
/// settings do not.
pub fn notes_on_sizes(command: &clap::Command, matches: &clap::ArgMatches) -> Vec<String> {
    if let Some((name, matches)) = matches.subcommand()
        && let Some(inner) = command.find_subcommand(name)
    {
        return notes_on_sizes(inner, matches);
    }
    let takes_size = |argument: &&clap::Arg| {
        let mut names = argument.get_value_names().into_iter().flatten();
        names.any(|name| ["SIZE", "SIZE,...", "RATE"].contains(&name.as_str()))
    };
    command
        .get_arguments()
        .filter(takes_size)
        .filter_map(|argument| matches.get_raw(argument.get_id().as_str()))
        .flatten()
        .filter_map(|text| note_on_size(text.to_str()?))
        .collect()
}

fn note_on_size(text: &str) -> Option<String> {
    let text = text.strip_suffix("/s").unwrap_or(text);
    let count = size(text).ok()?;
    let upper = text.to_ascii_uppercase();
    let amount = upper
        .strip_suffix('B')
        .filter(|rest| rest.ends_with(['K', 'M', 'G']))?;
    Some(format!(
        "note: {text} is read as {amount}iB, which is {count} bytes"
    ))
}

/// Bytes a second.
pub fn rate(text: &str) -> Result<u64, String> {
    match size(text.strip_suffix("/s").unwrap_or(text))? {
        0 => Err("the rate must be greater than 0".to_owned()),
        size => Ok(size as u64),
    }
}

/// As [`bytes()`], in one word: the cells of a table are split at spaces.
pub fn cell_bytes(count: u64) -> String {
    bytes(count).replace(' ', "")
}

/// A moment as milliseconds since 1970: a duration before now, such as `-15m`, or what
/// [`absolute_moment_ms`] reads.
pub fn moment_ms(text: &str) -> Result<i64, String> {
    match text.strip_prefix('-') {
        Some(ago) if ago.ends_with(char::is_alphabetic) => {
            // Negative times have other meanings in Kafka's protocol.
            Ok(clock::wall()
                .saturating_sub(duration(ago)?)
                .as_millis()
                .max(0))
        }
        _ => absolute_moment_ms(text),
    }
}

/// A moment as milliseconds since 1970: a bare number, RFC 3339 (`2026-01-31T08:00:00Z`), or a date
/// with or without a time of day in UTC, as Kafka's tools read one that names no zone.
pub fn absolute_moment_ms(text: &str) -> Result<i64, String> {
    match text.parse::<i64>() {
        Ok(ms) if ms == 0 || ms >= BARE_MS_MIN => return Ok(ms),
        Ok(_) => {
            return Err(
                "the number is too small for a time in milliseconds since 1970: multiply seconds \
                 by 1000, or write a date such as 2026-01-31"
                    .to_owned(),
            );
        }
        Err(_) => {}
    }
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Ok(timestamp.as_millisecond());
    }
    // Refuse a zone in brackets, because the parser for civil times would accept and ignore it.
    let civil = Some(text).filter(|text| !text.contains('['));
    let civil = civil.and_then(|text| {
        let midnight = |date: Date| date.to_datetime(jiff::civil::Time::midnight());
        let date = || text.parse::<Date>().map(midnight);
        text.parse::<DateTime>().or_else(|_| date()).ok()
    });
    let timestamp = civil.and_then(|civil| TimeZone::UTC.to_timestamp(civil).ok());
    timestamp.map(Timestamp::as_millisecond).ok_or_else(|| {
        "expected milliseconds since 1970 or a time such as 2026-01-31T08:00:00Z (UTC unless it \
         names a time zone)"
            .to_owned()
    })
}

/// 3 March 1973. A smaller bare number is more likely a year, a date without dashes, or a time in
/// seconds.
const BARE_MS_MIN: i64 = 100_000_000_000;

/// The milliseconds since a moment, or 0 if it lies in the future.
pub fn age_ms(moment_ms: i64) -> u64 {
    let age = clock::wall().as_millis().saturating_sub(moment_ms);
    age.try_into().unwrap_or(0)
}

/// Milliseconds as one word, rounded down: `45s`, `90m`, `1h`, `7d`.
pub fn span(ms: u64) -> String {
    let units = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "m"),
        (1000, "s"),
    ];
    let fitting = units
        .into_iter()
        .find(|&(size, _)| ms == size || ms >= 2 * size);
    let (size, unit) = fitting.unwrap_or((1, "ms"));
    format!("{}{unit}", ms / size)
}

/// Bytes that were given as hexadecimal digits, with or without spaces.
#[derive(Clone, Debug)]
pub struct Hex(pub Vec<u8>);

impl FromStr for Hex {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits: Vec<_> = text.chars().filter(|digit| *digit != ' ').collect();
        let bytes = digits.chunks(2).map(|pair| match pair {
            [high, low] => u8::try_from(high.to_digit(16)? * 16 + low.to_digit(16)?).ok(),
            _ => None,
        });
        let bytes = bytes.collect::<Option<_>>().map(Self);
        bytes.ok_or("expected pairs of the digits 0-9 and a-f, such as 0000002a")
    }
}

/// A separator with the usual escapes: `\t`, `\n`, `\r`, `\0`, `\\`, `\xHH`.
pub fn escaped_bytes(text: &str) -> Result<Bytes, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c == '\\' {
            bytes.push(escape(&mut rest)?);
        } else {
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
    Ok(Bytes(bytes))
}

/// Bytes given as an escaped string. This is a separate type because clap reads a `Vec<u8>` as a
/// list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bytes(pub Vec<u8>);

/// Parses the escape sequence after a backslash, and returns its byte.
pub fn escape(rest: &mut std::str::Chars<'_>) -> Result<u8, String> {
    match rest.next() {
        Some('n') => Ok(b'\n'),
        Some('r') => Ok(b'\r'),
        Some('t') => Ok(b'\t'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = rest.by_ref().take(2).collect();
            u8::from_str_radix(&digits, 16)
                .ok()
                .filter(|_| digits.len() == 2)
                .ok_or_else(|| "expected two hexadecimal digits after \\x".to_owned())
        }
        Some(other) => Err(format!("unknown escape \\{other}")),
        None => Err(
            "the text ends in an incomplete escape: write two backslashes for a literal one"
                .to_owned(),
        ),
    }
}

/// Matches `text` against the `known` names, ignoring case, dashes and underscores.
pub fn one_of(known: &[&'static str], text: &str) -> Result<&'static str, String> {
    let plain = text.replace(['-', '_'], "");
    let found = known.iter().find(|one| one.eq_ignore_ascii_case(&plain));
    found
        .copied()
        .ok_or_else(|| format!("expected one of {}", known.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_hold_equal_signs_and_be_empty() {
        let parsed: KeyValue = "a=b=c".parse().unwrap();
        assert_eq!((parsed.key.as_str(), parsed.value.as_str()), ("a", "b=c"));
        assert_eq!("a=".parse::<KeyValue>().unwrap().value, "");
        assert!("a".parse::<KeyValue>().is_err());
        assert!("=b".parse::<KeyValue>().is_err());
    }

    #[test]
    fn durations_take_units_and_bare_milliseconds() {
        assert_eq!(duration("250"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("2m"), Ok(Duration::from_mins(2)));
        assert_eq!(duration("2d"), Ok(Duration::from_hours(48)));
        for bad in ["", "s", "5 s", "-1s", "99999999999999999999", "5w"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn sizes_take_binary_units() {
        assert_eq!(size("64KiB"), Ok(65_536));
        assert_eq!(size("1m"), Ok(1_048_576));
        assert!(size("1 TiB").is_err());
    }

    #[test]
    fn bytes_are_read_in_binary_units() {
        let said = [0, 1023, 1536, 12 << 30, u64::MAX].map(bytes);
        assert_eq!(said, ["0 B", "1023 B", "1.5 KiB", "12.0 GiB", "15.9 EiB"]);
    }

    #[test]
    fn moments_are_milliseconds_or_rfc_3339() {
        assert_eq!(moment_ms("1700000000000"), Ok(1_700_000_000_000));
        assert_eq!(moment_ms("0"), Ok(0));
        assert_eq!(moment_ms("2026-01-31T08:00:00Z"), Ok(1_769_846_400_000));
        for text in [
            "2026-01-31T08:00:00.250+01:00",
            "2026-01-31T08:00:00.250+0100",
            "2026-01-31T08:00:00.250+01",
        ] {
            assert_eq!(moment_ms(text), Ok(1_769_842_800_250), "{text}");
        }
        for bad in [
            "yesterday",
            "",
            "2026-02-30",
            "2026-01-31T08:00:00[Europe/Berlin]",
        ] {
            assert!(moment_ms(bad).is_err(), "{bad}");
        }
    }

    /// Kafka's tools do the same. With the local time zone, the same command would select different
    /// records on different machines.
    #[test]
    fn a_moment_without_a_zone_is_in_utc() {
        for text in [
            "2026-01-31T08:00:00",
            "2026-01-31T08:00",
            "2026-01-31 08:00:00.000",
        ] {
            assert_eq!(moment_ms(text), Ok(1_769_846_400_000), "{text}");
        }
        assert_eq!(moment_ms("2026-01-31"), Ok(1_769_817_600_000));
    }

    #[test]
    fn a_duration_after_a_minus_counts_back_from_now() {
        let before = clock::wall().as_millis();
        let moment = moment_ms("-15m").unwrap() + 900_000;
        assert!((before..=clock::wall().as_millis()).contains(&moment));
        assert_eq!(moment_ms("-99999d"), Ok(0));
        assert!(moment_ms("-15min").unwrap_err().contains("duration"));
    }

    /// As milliseconds, 2026 would be two seconds after the start of 1970, and so before every
    /// record.
    #[test]
    fn a_year_or_seconds_are_not_milliseconds() {
        for bad in ["2026", "20260131", "1769846400", "99999999999", "-1000"] {
            let refusal = moment_ms(bad).unwrap_err();
            assert!(refusal.contains("2026-01-31"), "{bad}: {refusal}");
        }
        assert_eq!(moment_ms("100000000000"), Ok(100_000_000_000));
    }

    #[test]
    fn moments_print_as_rfc_3339() {
        assert_eq!(rfc3339(1_769_842_800_250), "2026-01-31T07:00:00.250Z");
        assert_eq!(rfc3339(i64::MAX), i64::MAX.to_string());
    }

    #[test]
    fn separators_take_escapes() {
        assert_eq!(escaped_bytes("\\t|\\x00\\xff").unwrap().0, b"\t|\x00\xff");
        for bad in ["\\", "\\q", "\\x1", "\\xzz"] {
            assert!(escaped_bytes(bad).is_err(), "{bad}");
        }
    }
}
