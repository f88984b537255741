//! Accounts for the memory of the metrics that clients push. Each time series is charged to the
//! client that pushed it, and counts against `client.state.max.bytes` (decision 0053).

use ottla_telemetry::holdings::{Hold, Kind, Size};

use super::instances::MemoryAccount;
use super::series::SeriesSet;

/// The words that describe [`super::instances::TOTAL_SERIES_BYTES_MAX`] to the operator when that
/// limit causes metrics to be dropped.
const MEMORY_LIMIT_DESCRIPTION: &str =
    "its fixed limit of 32 MiB for the metrics that clients push";

impl MemoryAccount for Hold {
    fn has_room_for(&self, growth: usize) -> bool {
        let size = Size::one(growth as u64);
        self.holder().admit(Kind::MetricSeries, size).is_ok()
    }

    fn report_node_limit_reached(&self) {
        self.holder()
            .report_refusal(Kind::MetricSeries, MEMORY_LIMIT_DESCRIPTION);
    }

    fn set_memory_usage(&mut self, series: &SeriesSet) {
        self.resize(Size {
            count: series.count() as u64,
            bytes: series.size_bytes() as u64,
        });
    }
}
