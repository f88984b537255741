//! The kernel's counters for this process. Those that the system does not provide are left out.

use std::time::Duration;

use ottla_platform::process::{cpu_time, disk_bytes, resident_bytes};
use ottla_storage::time::WallMillis;
use rustix::process::{Resource, getrlimit};

use super::catalog::Metric;
use super::page::Page;
use crate::telemetry::facts::open_descriptors;

pub(super) fn write(page: &mut Page, started: WallMillis) {
    page.set(
        Metric::StartTime,
        Duration::from_millis(started.as_millis().unsigned_abs()),
    );
    if let Some(time) = cpu_time() {
        page.set(Metric::Cpu, time);
    }
    let (read, written) = disk_bytes().unzip();
    for (metric, value) in [
        (Metric::Memory, resident_bytes()),
        (Metric::OpenFds, open_descriptors()),
        (Metric::MaxFds, getrlimit(Resource::Nofile).current),
        (Metric::DiskRead, read),
        (Metric::DiskWritten, written),
    ] {
        if let Some(value) = value {
            page.set(metric, value);
        }
    }
}
