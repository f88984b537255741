//! Avro's logical types as readable text. Unknown and invalid ones are ignored, as the
//! specification requires, except for a decimal whose value is certain.

use jiff::Timestamp;
use serde_json::Value;

use super::{Avro, Kind, Notes};
use crate::scalar::DIGITS_MAX;

#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal {
        precision: usize,
        scale: usize,
        /// The specification allows this precision. Otherwise other clients treat the value as
        /// plain bytes.
        is_valid: bool,
    },
    Uuid,
    Time(Time),
}

/// A count of units since 1970. Its text is an RFC 3339 timestamp without `prefix` and `suffix`.
#[derive(Clone, Copy)]
pub(super) struct Time {
    nanoseconds: i64,
    prefix: &'static str,
    suffix: &'static str,
}

impl Logical {
    pub(super) fn of(schema: &Value, kind: &Kind) -> Option<Self> {
        let (nanoseconds, prefix, suffix) = match (schema.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => return Self::decimal(schema),
            ("uuid", Kind::Fixed(16)) => return Some(Self::Uuid),
            ("date", Kind::Int) => (86_400_000_000_000, "", "T00:00:00Z"),
            ("time-millis", Kind::Int) => (1_000_000, "1970-01-01T", "Z"),
            ("time-micros", Kind::Long) => (1000, "1970-01-01T", "Z"),
            ("timestamp-millis", Kind::Long) => (1_000_000, "", ""),
            ("timestamp-micros", Kind::Long) => (1000, "", ""),
            ("timestamp-nanos", Kind::Long) => (1, "", ""),
            ("local-timestamp-millis", Kind::Long) => (1_000_000, "", "Z"),
            ("local-timestamp-micros", Kind::Long) => (1000, "", "Z"),
            ("local-timestamp-nanos", Kind::Long) => (1, "", "Z"),
            _ => return None,
        };
        Some(Self::Time(Time {
            nanoseconds,
            prefix,
            suffix,
        }))
    }

    /// The scale alone gives the value. Connectors copy columns such as `NUMERIC(3, 5)`, whose
    /// scale exceeds the precision.
    fn decimal(schema: &Value) -> Option<Self> {
        let number = |value: &Value| usize::try_from(value.as_u64()?).ok();
        let precision = schema.get("precision").and_then(number);
        let precision = precision.filter(|&digits| digits > 0);
        let scale = schema.get("scale").map_or(Some(0), number)?;
        let is_valid = precision.is_some_and(|digits| scale <= digits);
        // Without a point, the text of an invalid decimal could not be told from base64.
        ((is_valid || scale > 0) && scale <= DIGITS_MAX).then_some(Self::Decimal {
            precision: precision.unwrap_or(DIGITS_MAX),
            scale,
            is_valid,
        })
    }
}

impl Avro {
    pub(crate) fn ignored_logical_type(&self) -> Option<String> {
        let misplaced = self.fields().find_map(|(name, field)| {
            let logical = declared(&field.notes).filter(|_| self.types[field.id].logical.is_none())?;
            Some(format!(
                "clients ignore the logicalType {logical} on the field {name}; put it inside the field's type"
            ))
        });
        misplaced.or_else(|| {
            self.types.iter().find_map(|item| {
                let is_ignored = matches!(
                    item.logical,
                    None | Some(Logical::Decimal {
                        is_valid: false,
                        ..
                    })
                );
                let logical = declared(&item.notes).filter(|_| is_ignored)?;
                let needs = match logical.as_str() {
                    "decimal" => {
                        "the type bytes or fixed, a precision, and a scale of at most that \
                         precision, both as numbers without quotes"
                    }
                    "date" | "time-millis" => "the type int",
                    "time-micros"
                    | "timestamp-millis"
                    | "timestamp-micros"
                    | "timestamp-nanos"
                    | "local-timestamp-millis"
                    | "local-timestamp-micros"
                    | "local-timestamp-nanos" => "the type long",
                    _ => return None,
                };
                Some(format!(
                    "clients read a {logical} of this schema as plain {}, because it needs {needs}",
                    item.name
                ))
            })
        })
    }
}

/// The `logicalType` that the author wrote, whether or not it is valid.
fn declared(notes: &Notes) -> Option<String> {
    let properties: Value = serde_json::from_str(&notes.properties).ok()?;
    Some(properties.get("logicalType")?.as_str()?.to_owned())
}

impl Time {
    /// A warning if the count probably has another unit, or is a date such as 20260301.
    pub(super) fn doubt(self, count: i64) -> Option<String> {
        /// Smaller counts are placeholders, and not times in another unit.
        const COUNT_MIN: i64 = 10_000_000;
        /// The years 1971 to 9999.
        const LIKELY_SECONDS: std::ops::Range<i128> = 31_536_000..253_402_300_800;
        const EXAMPLE_NANOSECONDS: i64 = 1_772_323_200_000_000_000;
        let is_time_of_day = !self.prefix.is_empty();
        let seconds = i128::from(count) * i128::from(self.nanoseconds) / 1_000_000_000;
        if is_time_of_day || count < COUNT_MIN || LIKELY_SECONDS.contains(&seconds) {
            return None;
        }
        let meaning = self
            .show(count)
            .unwrap_or_else(|| "a day after the year 9999".to_owned());
        let example = self.show(EXAMPLE_NANOSECONDS / self.nanoseconds)?;
        Some(format!(
            "in the unit of its field, the number {count} means {meaning}; if you mean another time, write it like {example:?}"
        ))
    }

    pub(super) fn show(self, count: i64) -> Option<String> {
        let nanoseconds = i128::from(count) * i128::from(self.nanoseconds);
        let time = Timestamp::new(
            (nanoseconds / 1_000_000_000).try_into().ok()?,
            (nanoseconds % 1_000_000_000).try_into().ok()?,
        )
        .ok()?;
        Some(
            time.to_string()
                .strip_prefix(self.prefix)?
                .strip_suffix(self.suffix)?
                .to_owned(),
        )
    }

    /// Fails if the text is more precise than the unit.
    pub(super) fn read(self, text: &str) -> Option<i64> {
        let nanoseconds = [self.prefix, text, self.suffix]
            .concat()
            .parse::<Timestamp>()
            .ok()?
            .as_nanosecond();
        let unit = i128::from(self.nanoseconds);
        (nanoseconds % unit == 0)
            .then_some(nanoseconds / unit)?
            .try_into()
            .ok()
    }
}
