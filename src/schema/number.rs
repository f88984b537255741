//! A JSON number with all its digits, for comparisons without the errors of floating-point
//! arithmetic.

use std::cmp::Ordering;
use std::fmt;

use serde_json::{Number, Value};

/// A number that needs more zeros than this is printed with an exponent.
const PRINTED_ZEROS_MAX: usize = 20;

/// The number `digits` * 10 ^ `exponent`. Each number has one form, so equal numbers have equal
/// fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Exact {
    is_negative: bool,
    /// They neither start nor end with a zero. Zero has none.
    digits: String,
    exponent: i64,
}

impl Exact {
    /// Returns `None` unless the text is a number in JSON's syntax.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        is_number(text).then(|| Self::read(text))
    }

    /// A double stands for the shortest text that yields it.
    pub(crate) fn of(number: &Number) -> Self {
        Self::read(&number.to_string())
    }

    /// The text must be a number in JSON's syntax.
    pub(crate) fn read(text: &str) -> Self {
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let padded = all.trim_start_matches(['-', '0']);
        let digits = padded.trim_end_matches('0');
        if digits.is_empty() {
            return Self::default();
        }
        let extreme = if power.starts_with('-') {
            i32::MIN
        } else {
            i32::MAX
        };
        let power = i64::from(power.parse().unwrap_or(extreme));
        Self {
            is_negative: whole.starts_with('-'),
            digits: digits.to_owned(),
            exponent: power + length(padded) - length(digits) - length(fraction),
        }
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Whether `value` is a double, and printing it with as many digits as this number has yields
    /// this number.
    ///
    /// This holds for `0.10000000000000001`, which is how C prints 0.1 with 17 digits.
    pub(crate) fn is_print_of(&self, value: &Value) -> bool {
        // No double has more digits, and the formatter panics on a very large precision.
        const DOUBLE_DIGITS_MAX: usize = 767;
        let Some(double) = value.as_f64().filter(|_| value.is_f64()) else {
            return false;
        };
        let precision = self.digits.len().clamp(1, DOUBLE_DIGITS_MAX) - 1;
        Self::parse(&format!("{double:.precision$e}")).as_ref() == Some(self)
    }

    /// Returns `None` if the factor is zero or has more than 37 digits.
    pub(crate) fn is_multiple_of(&self, factor: &Self) -> Option<bool> {
        // A `u128` has fewer factors 2 or 5 than this, so more zeros change nothing.
        const ZEROS_MAX: usize = 128;
        let divisor: u128 = factor.digits.parse().ok()?;
        if factor.digits.len() > 37 {
            return None;
        }
        if self.digits.is_empty() {
            return Some(true);
        }
        let Ok(zeros) = usize::try_from(self.exponent - factor.exponent) else {
            return Some(false);
        };
        let rest = self
            .digits
            .bytes()
            .chain(std::iter::repeat_n(b'0', zeros.min(ZEROS_MAX)))
            .fold(0, |rest, digit| {
                (rest * 10 + u128::from(digit - b'0')) % divisor
            });
        Some(rest == 0)
    }

    /// The number without an exponent, unless that takes more than `zeros_max` additional zeros.
    pub(crate) fn plain(&self, zeros_max: usize) -> Option<String> {
        let digits = &self.digits;
        if digits.is_empty() {
            return Some("0".to_owned());
        }
        let sign = self.sign();
        let zeros = |count: usize| (count <= zeros_max).then(|| "0".repeat(count));
        let shift = usize::try_from(self.exponent.unsigned_abs()).ok()?;
        if self.is_integer() {
            return Some(format!("{sign}{digits}{}", zeros(shift)?));
        }
        if shift >= digits.len() {
            return Some(format!("{sign}0.{}{digits}", zeros(shift - digits.len())?));
        }
        let (whole, fraction) = digits.split_at(digits.len() - shift);
        Some(format!("{sign}{whole}.{fraction}"))
    }

    fn sign(&self) -> &'static str {
        if self.is_negative { "-" } else { "" }
    }

    /// Sorts like the absolute value.
    fn magnitude(&self) -> Option<(i64, &str)> {
        let first_place = self.exponent + length(&self.digits);
        (!self.digits.is_empty()).then_some((first_place, &self.digits))
    }
}

impl Ord for Exact {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.magnitude().cmp(&other.magnitude()),
            (true, true) => other.magnitude().cmp(&self.magnitude()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }
}

impl PartialOrd for Exact {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Exact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.plain(PRINTED_ZEROS_MAX) {
            Some(text) => f.write_str(&text),
            None => write!(f, "{}{}e{}", self.sign(), self.digits, self.exponent),
        }
    }
}

fn length(text: &str) -> i64 {
    text.len().cast_signed() as i64
}

pub(crate) fn is_number(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, power) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let has_leading_zero = whole.len() > 1 && whole.starts_with('0');
    is_digits(whole)
        && !has_leading_zero
        && is_digits(fraction)
        && is_digits(power.strip_prefix(['+', '-']).unwrap_or(power))
}
