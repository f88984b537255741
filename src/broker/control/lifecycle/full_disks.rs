//! Decides which directories a broker reports as full. After a full disk regains free space, the
//! broker keeps reporting it as full for several seconds. Otherwise the disk's replicas could keep
//! joining and leaving their ISRs.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_storage::DirectoryId;
use ottla_storage::time::MonoMillis;

/// The broker keeps reporting a disk as full until the disk has had free space for this long.
const DELAY_BEFORE_CLEARING_DISK_FULL: Duration = Duration::from_secs(5);

/// The directories that are reported as full. A directory stays listed for a few seconds after it
/// has regained free space. The value is the time at which it did so, or `None` while it is still
/// full.
#[derive(Debug, Default)]
pub(super) struct FullDisks(BTreeMap<DirectoryId, Option<MonoMillis>>);

impl FullDisks {
    /// Records that the directories in `full` are full now. Returns these directories and the
    /// directories that were full until recently.
    pub(super) fn refresh_recently_full(
        &mut self,
        now: MonoMillis,
        full: impl IntoIterator<Item = DirectoryId>,
    ) -> Vec<DirectoryId> {
        self.0.retain(|_, since| {
            now.since(*since.get_or_insert(now)) < DELAY_BEFORE_CLEARING_DISK_FULL
        });
        self.0.extend(full.into_iter().map(|id| (id, None)));
        self.0.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_reported_full_until_it_has_had_space_for_five_seconds() {
        let id = DirectoryId::new(uuid::Uuid::from_u128(7000));
        let mut disks = FullDisks::default();
        for (millis, is_full, is_reported) in [
            (0, false, false),
            (1000, true, true),
            (2000, false, true),
            (6000, true, true),
            (8000, false, true),
            (12_999, false, true),
            (13_000, false, false),
        ] {
            let reported =
                disks.refresh_recently_full(MonoMillis::from_millis(millis), is_full.then_some(id));
            assert_eq!(reported.contains(&id), is_reported, "at {millis}");
        }
    }
}
