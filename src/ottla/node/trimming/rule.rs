//! Decides when to *trim* the heap, which returns the allocator's free memory to the operating
//! system. Pure: it uses no I/O and no clock.
//!
//! A busy node soon reuses its free memory. Its heap is therefore measured less often, and trimmed
//! only if two consecutive measurements both find enough free memory.

const TRIMMABLE_BYTES_MIN: u64 = 8 << 20;
/// Free memory is returned to the operating system only if it amounts to at least the resident
/// memory divided by this number.
const TRIM_THRESHOLD_DIVISOR: u64 = 8;
/// On a busy node, only one in this many periodic checks measures the heap.
const BUSY_CHECKS_PER_MEASUREMENT: u32 = 12;

/// A measurement of the heap, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeapUsage {
    pub(super) resident: u64,
    pub(super) allocated: u64,
}

impl HeapUsage {
    /// The resident bytes minus the allocated bytes. The result can be negative, because allocated
    /// pages become resident only when they are first touched.
    fn unused_bytes(self) -> i128 {
        i128::from(self.resident) - i128::from(self.allocated)
    }
}

#[derive(Debug, Default)]
pub(super) struct TrimPolicy {
    /// An estimate of the unused memory that trimming the heap cannot return to the operating
    /// system, such as stacks and partly used pages. The estimate is the lowest value of
    /// `HeapUsage::unused_bytes` since the last trim.
    unreturnable_bytes: i128,
    checks_since_measurement: u32,
    had_surplus: bool,
}

impl TrimPolicy {
    /// Called at each periodic check. Returns whether to measure the allocated bytes this time. A
    /// busy node skips most measurements, and a small heap is not measured.
    pub(super) fn on_check(&mut self, resident: u64, is_busy: bool) -> bool {
        self.checks_since_measurement = self.checks_since_measurement.saturating_add(1);
        let is_due = !is_busy || self.checks_since_measurement >= BUSY_CHECKS_PER_MEASUREMENT;
        if !is_due || resident < TRIMMABLE_BYTES_MIN {
            return false;
        }
        self.checks_since_measurement = 0;
        true
    }

    /// Records a measurement, and returns whether to trim the heap.
    pub(super) fn on_measurement(&mut self, heap: HeapUsage, is_busy: bool) -> bool {
        self.unreturnable_bytes = self.unreturnable_bytes.min(heap.unused_bytes());
        let worthwhile = TRIMMABLE_BYTES_MIN.max(heap.resident / TRIM_THRESHOLD_DIVISOR);
        let has_surplus = heap.unused_bytes() - self.unreturnable_bytes >= i128::from(worthwhile);
        let had_surplus = std::mem::replace(&mut self.had_surplus, has_surplus);
        has_surplus && (had_surplus || !is_busy)
    }

    pub(super) fn note_trimmed(&mut self, heap: HeapUsage) {
        self.unreturnable_bytes = heap.unused_bytes();
        self.had_surplus = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heap_in_mib(resident: u64, allocated: u64) -> HeapUsage {
        HeapUsage {
            resident: resident << 20,
            allocated: allocated << 20,
        }
    }

    #[test]
    fn the_heap_is_trimmed_once_after_an_allocation_burst() {
        let mut policy = TrimPolicy::default();
        assert!(
            !policy.on_measurement(heap_in_mib(400, 390), false),
            "it is in use"
        );
        assert!(policy.on_measurement(heap_in_mib(400, 40), false));
        policy.note_trimmed(heap_in_mib(70, 40));
        assert!(
            !policy.on_measurement(heap_in_mib(70, 40), false),
            "nothing more returns"
        );
        assert!(policy.on_measurement(heap_in_mib(70, 20), false));
    }

    #[test]
    fn a_busy_node_is_seldom_measured_and_trims_only_if_memory_stays_free() {
        let mut policy = TrimPolicy::default();
        let measured =
            (0..2 * BUSY_CHECKS_PER_MEASUREMENT).filter(|_| policy.on_check(400 << 20, true));
        assert_eq!(measured.count(), 2);
        let heaps = [
            heap_in_mib(400, 40),
            heap_in_mib(400, 390),
            heap_in_mib(400, 40),
            heap_in_mib(400, 40),
        ];
        let trims = heaps.map(|heap| policy.on_measurement(heap, true));
        assert_eq!(trims, [false, false, false, true]);
    }
}
