//! Counts pushed series in the ledger of clients' state (decision 0053).

use ottla_telemetry::holdings::{Hold, Kind, Size, exceeds_share};

use super::instances::{Account, SIZE_MAX};
use super::series::Series;

/// What a refusal calls [`SIZE_MAX`].
const LIMIT_NAME: &str = "its fixed limit of 32 MiB for the metrics that clients push";

impl Account for Hold {
    fn admits(&self, growth: usize, size: usize) -> bool {
        let holder = self.holder();
        let held = holder.held(Kind::MetricSeries).bytes;
        if exceeds_share(SIZE_MAX as u64, (size + growth) as u64, held) {
            holder.report_refusal(Kind::MetricSeries, LIMIT_NAME);
            return false;
        }
        holder
            .admit(Kind::MetricSeries, Size::one(growth as u64))
            .is_ok()
    }

    fn count(&mut self, series: &Series) {
        self.resize(Size {
            count: series.count() as u64,
            bytes: series.size() as u64,
        });
    }
}
