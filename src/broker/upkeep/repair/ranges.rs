//! Arithmetic on sets of offsets. A set is a list of ranges in ascending order that do not overlap.
//! Pure: it uses no I/O and no clock.

use std::ops::Range;

use ottla_storage::Offset;

/// Sorts `ranges`, and merges the ranges that overlap or touch.
pub(super) fn sort_and_merge(ranges: impl Iterator<Item = Range<Offset>>) -> Vec<Range<Offset>> {
    let mut ranges: Vec<_> = ranges.collect();
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    ranges
}

/// Splits the ranges of `set` at the boundaries of `other`. Each part is paired with `true` if the
/// part lies inside `other`.
pub(super) fn split_by_overlap(
    set: &[Range<Offset>],
    other: &[Range<Offset>],
) -> Vec<(Range<Offset>, bool)> {
    let mut parts = Vec::new();
    for range in set {
        let mut start = range.start;
        let first = other.partition_point(|inner| inner.end <= range.start);
        let overlapping = other.iter().skip(first);
        for inner in overlapping.take_while(|inner| inner.start < range.end) {
            let inner = inner.start.max(start)..inner.end.min(range.end);
            parts.push((start..inner.start, false));
            start = inner.end;
            parts.push((inner, true));
        }
        parts.push((start..range.end, false));
    }
    parts.retain(|(part, _)| !part.is_empty());
    parts
}

/// The offsets of `set` that are in `other`.
pub(super) fn intersection(set: &[Range<Offset>], other: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let parts = split_by_overlap(set, other).into_iter();
    parts
        .filter_map(|(part, is_inside)| is_inside.then_some(part))
        .collect()
}

/// The offsets of `set` that are not in `other`.
pub(super) fn difference(set: &[Range<Offset>], other: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let parts = split_by_overlap(set, other).into_iter();
    parts
        .filter_map(|(part, is_inside)| (!is_inside).then_some(part))
        .collect()
}

/// Formats a range for messages as `first-last`, both inclusive.
pub(super) fn format_inclusive(range: &Range<Offset>) -> String {
    format!("{}-{}", range.start, range.end.saturating_sub(1))
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn offset_ranges(pairs: &[(u32, u32)]) -> Vec<Range<Offset>> {
        let range = |(start, end): &(u32, u32)| Offset::from(*start)..Offset::from(*end);
        pairs.iter().map(range).collect()
    }

    fn arbitrary_ranges() -> impl Strategy<Value = Vec<Range<Offset>>> {
        let pair = (0..40_u32, 1..10_u32).prop_map(|(start, count)| (start, start + count));
        vec(pair, 0..6).prop_map(|pairs| offset_ranges(&pairs))
    }

    proptest! {
        #[test]
        fn intersection_and_difference_agree_with_set_membership(one in arbitrary_ranges(), two in arbitrary_ranges()) {
            let set = sort_and_merge(one.iter().cloned());
            let other = sort_and_merge(two.iter().cloned());
            let inside = intersection(&set, &other);
            let outside = difference(&set, &other);
            for offset in (0..50).map(Offset::from) {
                let count = |ranges: &[Range<Offset>]| ranges.iter().filter(|it| it.contains(&offset)).count();
                prop_assert_eq!(count(&inside), usize::from(count(&one) > 0 && count(&two) > 0));
                prop_assert_eq!(count(&outside), usize::from(count(&one) > 0 && count(&two) == 0));
            }
        }
    }
}
