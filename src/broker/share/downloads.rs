//! Tracks which share groups are waiting for a download from the object store. Their fetches return
//! neither records nor an error, so an operator needs this information to see why the groups are
//! stalled.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_coordinator::group::names::GroupId;
use ottla_replica::view::Led;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::wording;

use super::log;
use crate::Broker;

/// A download from the object store is overdue once a group's fetches have kept missing the cache
/// at the same offset for this long. The measurement starts over if this much time passes between
/// two misses.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// An overdue download is still reported for this long after a fetch last tried to read its
/// records. Operators often investigate only after the share group's member has stopped fetching.
const OVERDUE_REPORT_TTL: Duration = Duration::from_mins(10);
const AWAITED_DOWNLOADS_MAX: usize = 4096;

pub(super) type AwaitedDownloads = BTreeMap<(GroupId, ReplicaKey), AwaitedDownload>;

#[derive(Clone, Copy, Debug)]
pub(super) struct AwaitedDownload {
    offset: i64,
    first_miss: MonoMillis,
    last_miss: MonoMillis,
}

/// Notes that a fetch has not found a tiered record in the cache.
pub(super) fn note_cache_miss(broker: &Broker, group: &GroupId, key: ReplicaKey, offset: i64) {
    let mut waits = broker.shares.downloads.lock();
    let now = clock::mono();
    let key = (group.clone(), key);
    if let Some(wait) = waits.get_mut(&key)
        && wait.offset == offset
        && now.since(wait.last_miss) < OVERDUE_AFTER
    {
        wait.last_miss = now;
        return;
    }
    if waits.len() >= AWAITED_DOWNLOADS_MAX {
        waits.pop_first();
    }
    let wait = AwaitedDownload {
        offset,
        first_miss: now,
        last_miss: now,
    };
    waits.insert(key, wait);
}

pub(super) fn forget_cache_misses(broker: &Broker, group: &GroupId, key: ReplicaKey) {
    broker.shares.downloads.lock().remove(&(group.clone(), key));
}

/// If the share group has waited too long for its next record to be downloaded from the object
/// store, returns a message for the operator. Also retries that download, so that the problem can
/// go away even if no member is fetching.
pub(super) fn check_overdue_download(
    broker: &Broker,
    group: &GroupId,
    replica: &Replica,
    led: &Led,
) -> Option<String> {
    let key = replica.key();
    let wait = *broker.shares.downloads.lock().get(&(group.clone(), key))?;
    if wait.last_miss.since(wait.first_miss) < OVERDUE_AFTER {
        return None;
    }
    if clock::mono().since(wait.last_miss) >= OVERDUE_REPORT_TTL
        || wait.offset < log::start_offset(broker, replica, led)
        || broker
            .remote
            .get_or_request_chunk_at(key, Offset::from_wire(wait.offset)?)
            .is_some()
    {
        forget_cache_misses(broker, group, key);
        return None;
    }
    let partition = key.partition.get();
    Some(wording::overdue_download(
        replica.topic(),
        partition,
        wait.offset,
    ))
}
