//! How many bytes of new copies a broker's disks can take.
//!
//! The broker chooses each new replica's directory by the number of logs in it, so a plan cannot
//! know which disk a copy will reach.

/// Below a fifth of free space, brokers purge deleted topics early.
const FILL_PERCENT_MAX: u64 = 80;

/// The disks in which a broker creates new replicas. Without any, its space is unknown, and every
/// copy is taken to fit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    volumes: Vec<Volume>,
    /// The bytes that moves under way have yet to write to these disks.
    pub incoming_bytes: u64,
}

/// One file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Volume {
    id: Option<u64>,
    free_bytes: u64,
    capacity_bytes: u64,
    directories: u64,
}

/// How far a kind of move may fill disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fill {
    /// All free space may be used.
    Whole,
    /// No disk exceeds this percentage, if the copies spread evenly over the directories.
    Balancing(u64),
    /// No disk exceeds the usual limit, even if all copies reach the same one.
    Healing,
}

impl Fill {
    /// A cluster whose disks are on average above the usual limit may still be made more even.
    pub(super) fn for_balancing<'a>(spaces: impl Iterator<Item = &'a Space>) -> Self {
        let volumes: Vec<_> = spaces.flat_map(|space| &space.volumes).collect();
        let percents = volumes.iter().map(|volume| volume.used_percent());
        let average = percents.sum::<u64>().div_ceil(volumes.len().max(1) as u64);
        Self::Balancing((average + 1).clamp(FILL_PERCENT_MAX, 100))
    }
}

impl Volume {
    fn used_percent(&self) -> u64 {
        let free = self.free_bytes / (self.capacity_bytes / 100).max(1);
        100_u64.saturating_sub(free)
    }

    fn room_below(&self, percent: u64) -> u64 {
        let reserve = self.capacity_bytes.div_ceil(100) * (100 - percent);
        self.free_bytes.saturating_sub(reserve)
    }
}

impl Space {
    /// Adds a directory that works and is not cordoned. Directories with the same `file_system`
    /// share their space.
    pub fn add_directory(
        &mut self,
        file_system: Option<u64>,
        free_bytes: u64,
        capacity_bytes: u64,
    ) {
        let mut known = self.volumes.iter_mut();
        match known.find(|volume| volume.id.is_some() && volume.id == file_system) {
            Some(shared) => shared.directories += 1,
            None => self.volumes.push(Volume {
                id: file_system,
                free_bytes,
                capacity_bytes,
                directories: 1,
            }),
        }
    }

    /// The bytes that will be free after the moves under way, if the space is known.
    pub fn free_bytes(&self) -> Option<u64> {
        let each = self.volumes.iter().map(|volume| volume.free_bytes);
        let free = each.reduce(u64::saturating_add)?;
        Some(free.saturating_sub(self.incoming_bytes))
    }

    /// Whether each disk is filled to the same whole percentage in both.
    pub fn is_like(&self, other: &Self) -> bool {
        let own = self.volumes.iter().map(Volume::used_percent);
        own.eq(other.volumes.iter().map(Volume::used_percent))
    }

    /// Whether a copy of `bytes` fits beside the `planned` ones.
    pub(super) fn fits(&self, bytes: u64, planned: u64, fill: Fill) -> bool {
        let Some(free) = self.free_bytes() else {
            return true;
        };
        // The broker creates no log in a full directory.
        let mut usable = self.volumes.iter().filter(|volume| volume.free_bytes > 0);
        let directories: u64 = usable.clone().map(|volume| volume.directories).sum();
        let others = planned.saturating_add(self.incoming_bytes);
        bytes.saturating_add(planned) < free
            && match fill {
                Fill::Whole => usable.any(|volume| bytes < volume.free_bytes),
                Fill::Balancing(percent) => usable.all(|volume| {
                    let share = others / directories * volume.directories;
                    bytes.saturating_add(share) < volume.room_below(percent)
                }),
                Fill::Healing => usable.all(|volume| {
                    bytes.saturating_add(others) < volume.room_below(FILL_PERCENT_MAX)
                }),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each directory is given as its file system and its free bytes, of 1000.
    fn space(directories: &[(u64, u64)], incoming_bytes: u64) -> Space {
        let mut space = Space {
            incoming_bytes,
            ..Space::default()
        };
        for (file_system, free) in directories {
            space.add_directory(Some(*file_system), *free, 1000);
        }
        space
    }

    #[test]
    fn each_kind_of_move_has_its_limit() {
        // The smallest copy that does not fit a decommission, balancing and healing.
        for (space, planned, expected) in [
            (space(&[(1, 500)], 0), 0, [500, 300, 300]),
            (space(&[(1, 500)], 100), 50, [350, 150, 150]),
            (space(&[(1, 100)], 0), 0, [100, 0, 0]),
            (space(&[(1, 500), (1, 500)], 0), 200, [300, 100, 100]),
            (space(&[(1, 500), (2, 500)], 0), 200, [500, 200, 100]),
            (space(&[(1, 900), (2, 300)], 0), 0, [900, 100, 100]),
            (space(&[(1, 900), (2, 0)], 0), 0, [900, 700, 700]),
            (space(&[(1, 0)], 0), 0, [0, 0, 0]),
        ] {
            let fills = [Fill::Whole, Fill::Balancing(80), Fill::Healing];
            let limit = |fill| (0..1000).find(|bytes| !space.fits(*bytes, planned, fill));
            assert_eq!(fills.map(limit), expected.map(Some), "{space:?}");
        }
        assert!(Space::default().fits(u64::MAX, 0, Fill::Healing));
    }

    #[test]
    fn a_full_cluster_is_balanced_up_to_its_average() {
        for (free, percent) in [([900, 100], 80), ([50, 150], 91), ([0, 0], 100)] {
            let spaces = free.map(|free| space(&[(1, free)], 0));
            assert_eq!(Fill::for_balancing(spaces.iter()), Fill::Balancing(percent));
        }
    }
}
