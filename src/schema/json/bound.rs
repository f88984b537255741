//! The bounds of numbers, lengths and counts.

use std::cmp::Ordering;

use crate::number::Exact;

/// A keyword such as `minLength` or `exclusiveMaximum`, with its value.
#[derive(Hash)]
pub(super) struct Bound {
    pub(super) keyword: &'static str,
    pub(super) limit: Exact,
}

impl Bound {
    /// `Less` means inside the bound, and `Greater` beyond it.
    pub(super) fn position(&self, number: &Exact) -> Ordering {
        let order = number.cmp(&self.limit);
        if self.keyword.starts_with("min") || self.keyword == "exclusiveMinimum" {
            order.reverse()
        } else {
            order
        }
    }

    pub(super) fn allows(&self, number: &Exact) -> bool {
        let position = self.position(number);
        position.is_lt() || (position.is_eq() && !self.keyword.starts_with("exclusive"))
    }
}
