//! Tells a new copy's backlog from the records that are written meanwhile. Pure.
//!
//! The rate of healing applies only to the backlog, so a copy catches up however busy its partition
//! is. A follower sees the leader's writes only as offsets, so each new offset makes one copied
//! offset free.

/// The state of one copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    high_watermark: i64,
    free_offsets: u64,
}

impl Backlog {
    pub(crate) const fn new(high_watermark: i64) -> Self {
        Self {
            high_watermark,
            free_offsets: 0,
        }
    }

    /// How many bytes of an answer with this many `offsets` and `bytes` belong to the backlog.
    pub(crate) fn share_of(&mut self, high_watermark: i64, offsets: u64, bytes: u64) -> u64 {
        if high_watermark > self.high_watermark {
            self.free_offsets += high_watermark.abs_diff(self.high_watermark);
            self.high_watermark = high_watermark;
        }
        let free = self.free_offsets.min(offsets);
        self.free_offsets -= free;
        bytes.saturating_mul(offsets - free) / offsets.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_much_as_the_leader_has_written_is_free() {
        let mut backlog = Backlog::new(1000);
        let watermarks = [1000, 1004, 1029, 1029, 1029, 1029];
        let charged = watermarks.map(|it| backlog.share_of(it, 10, 100));
        assert_eq!(charged, [100, 60, 0, 0, 50, 100]);
        assert_eq!(backlog.share_of(1029, 0, 0), 0);
    }
}
