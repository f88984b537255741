//! Decides which adjacent segments compaction merges into one segment. Each such run of segments is
//! a *group*. Pure: it uses no I/O and no clock.
//!
//! - A group of several segments spans at most `i32::MAX` offsets, so that its relative offsets fit
//!   an index entry.
//! - Recompression can make the merged segment larger than the originals. To allow for this growth,
//!   the broker caps `segment.bytes` of a compacted topic below the 2 GiB that an index can
//!   address.
//! - A segment that is larger than `segment.bytes` forms a group by itself.

use std::ops::Range;

use crate::ids::Offset;

/// The offsets and size of a segment that compaction will copy, possibly merged with its
/// neighbours.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentOffsetsAndSize {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) size: u64,
}

/// Splits the segments `members` into groups of adjacent segments, each of which compaction merges
/// into one. Returns ranges of indexes into `members`. A group exceeds `bytes_max` only if it
/// consists of a single segment.
pub(crate) fn split_into_groups(
    members: &[SegmentOffsetsAndSize],
    bytes_max: u64,
) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    let mut open: Option<(Offset, u64)> = None;
    for (at, member) in members.iter().enumerate() {
        let joined = open.filter(|(base, bytes)| {
            let span = member.end.since(*base).unwrap_or(u64::MAX);
            let is_narrow = span <= i32::MAX.unsigned_abs().into();
            is_narrow && bytes.saturating_add(member.size) <= bytes_max
        });
        if let (Some((base, bytes)), Some(last)) = (joined, found.last_mut()) {
            last.end = at + 1;
            open = Some((base, bytes + member.size));
        } else {
            found.push(at..at + 1);
            open = Some((member.base, member.size));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        /// Supports invariant S2 (offsets increase along the log): the groups must cover the
        /// segments in their original order.
        #[test]
        fn every_segment_is_in_one_group_within_the_size_limits(parts in vec((1..3_000_000_000_u64, 0..2000_u64), 0..20)) {
            let mut base = Offset::ZERO;
            let mut members = Vec::new();
            for (span, size) in parts {
                let end = base.saturating_add(span.min(i32::MAX.unsigned_abs().into()));
                members.push(SegmentOffsetsAndSize { base, end, size });
                base = end;
            }
            let groups = split_into_groups(&members, 3000);
            let covered: Vec<usize> = groups.iter().cloned().flatten().collect();
            prop_assert_eq!(covered, (0..members.len()).collect::<Vec<_>>());
            for group in groups.iter().filter(|group| group.len() > 1) {
                let members = &members[group.clone()];
                prop_assert!(members.iter().map(|member| member.size).sum::<u64>() <= 3000);
                let first = members[0];
                let last = members[members.len() - 1];
                prop_assert!(last.end.since(first.base).unwrap() <= i32::MAX.unsigned_abs().into());
            }
            for pair in groups.windows(2) {
                let [a, b] = pair else { unreachable!() };
                let next = members[b.start];
                let size: u64 = members[a.clone()].iter().map(|member| member.size).sum();
                let span = next.end.since(members[a.start].base).unwrap();
                let would_fit = size + next.size <= 3000 && span <= i32::MAX.unsigned_abs().into();
                prop_assert!(!would_fit, "a group is as large as it can be");
            }
        }
    }
}
