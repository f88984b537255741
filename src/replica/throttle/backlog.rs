//! Tells a new copy's backlog from the records that are written meanwhile. Pure.
//!
//! A rate applies only to the backlog, so a copy catches up however busy its partition is. Each unit
//! that the leader writes makes one copied unit free. The leader counts bytes. A follower sees the
//! leader's writes only as offsets, so it counts those.

/// The state of one copy.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    written: u64,
    free: u64,
}

impl Backlog {
    /// Begins a copy when the leader has `written` this many units.
    pub const fn new(written: u64) -> Self {
        Self { written, free: 0 }
    }

    /// How many units may be copied without a charge.
    pub const fn free(&self, written: u64) -> u64 {
        self.free + written.saturating_sub(self.written)
    }

    /// How many bytes of an answer with this many `units` and `bytes` belong to the backlog.
    pub fn share_of(&mut self, written: u64, units: u64, bytes: u64) -> u64 {
        let free = self.free(written);
        self.written = written.max(self.written);
        self.free = free.saturating_sub(units);
        bytes.saturating_mul(units.saturating_sub(free)) / units.max(1)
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
