//! Metrics of data directories and logs. No log is opened for them, and a disk that is known to
//! hang is not asked.

use std::collections::HashMap;

use ottla_storage::Offset;

use super::catalog::Metric;
use super::page::{Labels, Page};
use crate::broker::Broker;
use crate::replica::stats::Extent;
use crate::replica::view::View;
use crate::replica::{Replica, ReplicaKey, Replicas};

/// The sizes of closed logs at the last scrape, by log and start offset: only retention changes a
/// closed log.
pub(super) type ClosedSizes = HashMap<(ReplicaKey, Offset), u64>;

pub(super) fn of_directories(page: &mut Page, broker: &Broker) {
    let dirs = broker.replicas.directories();
    page.set(
        Metric::OfflineDirs,
        dirs.iter().filter(|dir| dir.failure().is_some()).count(),
    );
    page.set(Metric::OldestTransaction, broker.oldest_transaction_age());
    for dir in dirs {
        let labels: Labels<'_> = &[&dir.path().display()];
        page.add(Metric::DirOffline, labels, dir.failure().is_some());
        page.add(Metric::DirFull, labels, dir.is_disk_full());
        page.add(Metric::DirStall, labels, dir.oldest_call_age());
        page.add(Metric::DirRecovering, labels, dir.unrecovered().len());
        if broker.replicas.answers(dir)
            && let Ok(space) = dir.space()
        {
            page.add(Metric::DirSize, labels, space.total);
            page.add(Metric::DirFree, labels, space.available);
        }
    }
}

pub(super) fn of_partitions(page: &mut Page, broker: &Broker, known: &ClosedSizes) -> ClosedSizes {
    for_each_log(broker, known, |replica, extent, size| {
        let labels: Labels<'_> = &[replica.topic(), &replica.key().partition];
        page.add(Metric::LogStart, labels, extent.start);
        page.add(Metric::LogEnd, labels, extent.end);
        if let Some(size) = size {
            page.add(Metric::LogSize, labels, size);
        }
    })
}

/// Visits each replica with the offsets of its whole log, remote and local, and the bytes of its
/// local log. Returns what the next call should know.
pub(super) fn for_each_log(
    broker: &Broker,
    known: &ClosedSizes,
    mut visit: impl FnMut(&Replica, &Extent, Option<u64>),
) -> ClosedSizes {
    let mut sizes = ClosedSizes::new();
    let image = broker.metadata.image();
    for replica in broker.replicas.all() {
        let Some(extent) = broker.replicas.extent(&replica, &image) else {
            continue;
        };
        let size = match &*replica.view_owned() {
            View::Led(led) => Some(led.log.size_bytes()),
            View::Followed(followed) => Some(followed.log.size_bytes()),
            // A log that was never written has no files.
            View::Closed if extent.end == Offset::default() => Some(0),
            View::Closed | View::Refused(_) => {
                let key = (replica.key(), extent.start);
                let size = known
                    .get(&key)
                    .copied()
                    .or_else(|| size_on_disk(broker, &replica));
                sizes.extend(size.map(|size| (key, size)));
                size
            }
        };
        let key = replica.key();
        let remote = image.remote();
        let start = remote.visible_start(key.topic, key.partition, extent.start);
        visit(&replica, &Extent { start, ..extent }, size);
    }
    sizes
}

fn size_on_disk(broker: &Broker, replica: &Replica) -> Option<u64> {
    let dir = broker.replicas.home_of(replica)?;
    broker
        .replicas
        .answers(dir)
        .then(|| dir.size_on_disk(Replicas::log_key(replica.key())))
}
