//! Reads the header `deliver-at`.

use ottla_storage::time::WallMillis;

pub const DELIVER_AT_HEADER: &str = "deliver-at";

/// As milliseconds, a smaller number lies before March 1973. As seconds, it reaches the year 5138.
const MILLIS_MIN: i64 = 100_000_000_000;
/// An error quotes at most this many bytes of a header.
const QUOTED_BYTES_MAX: usize = 64;

/// Why a header is not a time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error(
        "The header deliver-at is {0}, which looks like seconds. Give milliseconds since 1970."
    )]
    Seconds(i64),
    #[error(
        "The header deliver-at is {0:?}, which is not a time. Give milliseconds since 1970 as text, or an \
         RFC 3339 time with a zone, such as 2027-01-08T09:00:00Z."
    )]
    Malformed(String),
}

/// A fraction of a millisecond is rounded up, so that no record is early.
pub(crate) fn parse(header: &[u8]) -> Result<WallMillis, TimeError> {
    let malformed = || {
        let quoted = header.get(..QUOTED_BYTES_MAX).unwrap_or(header);
        TimeError::Malformed(String::from_utf8_lossy(quoted).into_owned())
    };
    let text = str::from_utf8(header.trim_ascii()).map_err(|_| malformed())?;
    if text.bytes().all(|it| it.is_ascii_digit()) {
        return match text.parse().map_err(|_| malformed())? {
            seconds @ ..MILLIS_MIN => Err(TimeError::Seconds(seconds)),
            millis => Ok(WallMillis::from_millis(millis)),
        };
    }
    let time: jiff::Timestamp = text.parse().map_err(|_| malformed())?;
    let has_fraction = time.subsec_nanosecond() % 1_000_000 > 0;
    Ok(WallMillis::from_millis(
        time.as_millisecond() + i64::from(has_fraction),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NINE: i64 = 1_799_398_800_000;

    #[test]
    fn a_time_is_milliseconds_or_has_a_zone() {
        for (header, millis) in [
            ("1799398800000", NINE),
            (" 1799398800000\n", NINE),
            ("2027-01-08T09:00:00Z", NINE),
            ("2027-01-08t09:00:00z", NINE),
            ("2027-01-08 10:00:00+01:00", NINE),
            // Java leaves out zero seconds, and can add the name of a zone.
            ("2027-01-08T10:00+01:00[Europe/Paris]", NINE),
            ("2027-01-08T09:00:00.250Z", NINE + 250),
            ("2027-01-08T09:00:00.000001+00:00", NINE + 1),
        ] {
            let expected = WallMillis::from_millis(millis);
            assert_eq!(parse(header.as_bytes()), Ok(expected), "{header}");
        }
    }

    #[test]
    fn seconds_are_refused_as_such() {
        assert_eq!(parse(b"1799398800"), Err(TimeError::Seconds(1_799_398_800)));
        assert_eq!(parse(b"0"), Err(TimeError::Seconds(0)));
    }

    #[test]
    fn anything_else_is_refused() {
        let binary = NINE.to_be_bytes();
        let long = [b'x'; 10_000];
        let headers: [&[u8]; 10] = [
            b"",
            b"-1799398800000",
            b"+30m",
            b"1799398800000.5",
            b"99999999999999999999",
            b"2027-01-08",
            b"2027-01-08T09:00:00",
            b"2027-02-30T09:00:00Z",
            &binary,
            &long,
        ];
        for header in headers {
            let error = parse(header).unwrap_err();
            assert!(matches!(error, TimeError::Malformed(_)), "{error}");
            assert!(error.to_string().len() < 400, "{error}");
        }
    }
}
