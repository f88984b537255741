//! Bounds and multiples, without the errors of floating-point arithmetic.

use std::cmp::Ordering;

use serde_json::Number;

/// A keyword such as `minLength` or `exclusiveMaximum`, with its value.
pub(super) struct Bound {
    pub(super) keyword: &'static str,
    pub(super) limit: Number,
}

impl Bound {
    /// `Less` means inside the bound, and `Greater` beyond it.
    pub(super) fn position(&self, number: &Number) -> Ordering {
        let order = match (number.as_i128(), self.limit.as_i128()) {
            (Some(number), Some(limit)) => number.cmp(&limit),
            _ => number
                .as_f64()
                .partial_cmp(&self.limit.as_f64())
                .unwrap_or(Ordering::Equal),
        };
        if self.keyword.starts_with("min") || self.keyword == "exclusiveMinimum" {
            order.reverse()
        } else {
            order
        }
    }

    pub(super) fn allows(&self, number: &Number) -> bool {
        let position = self.position(number);
        position.is_lt() || (position.is_eq() && !self.keyword.starts_with("exclusive"))
    }
}

pub(super) fn is_multiple(number: &Number, of: &Number) -> bool {
    let (Some((digits, exponent)), Some((divisor @ 1.., smallest))) =
        (decimal(number), decimal(of))
    else {
        return false;
    };
    digits == 0
        || (exponent >= smallest
            && (smallest..exponent).fold(digits % divisor, |rest, _| rest * 10 % divisor) == 0)
}

/// The digits without trailing zeros, and the power of ten.
fn decimal(number: &Number) -> Option<(u128, i32)> {
    let text = match number.as_i128() {
        Some(whole) => format!("{:e}", whole.abs()),
        None => format!("{:e}", number.as_f64()?.abs()),
    };
    let (digits, exponent) = text.split_once('e')?;
    let digits = digits.replace('.', "");
    Some((
        digits.parse().ok()?,
        exponent.parse::<i32>().ok()? + 1 - i32::try_from(digits.len()).ok()?,
    ))
}
