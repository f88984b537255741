//! The kinds of state, their pools, and the rule that admits more. Pure.

/// A client may hold this many times what is still free. One client alone therefore stops at 8/9 of
/// a pool, and the next at 8/9 of the rest.
const HELD_PER_FREE: u64 = 8;
/// A failover can load more than a pool holds. This part of what the known clients leave always
/// counts as free, so small clients go on.
const ALWAYS_FREE_DIVISOR: u64 = 64;
/// The default limit refuses nothing until the node needs this much of its memory. Requests,
/// backups and a mirror can take half of a small node's memory, and must still fit after a leak.
const SCARCE_PERCENT: u64 = 40;
/// Small clients are admitted up to here.
const FULL_PERCENT: u64 = 60;
/// A restart or a failover can load more than that. Up to here, it leaves small clients some room.
const LOADED_PERCENT_MAX: u64 = 80;
/// While memory is scarce, a client may hold this part of what is left. A leak starts anew after
/// each restart, so it must not get most.
const SCARCE_DIVISOR: u64 = 8;

/// What a client can make a node keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Connections,
    ProducerIds,
    TransactionalIds,
    Groups,
    Members,
    /// Fetch sessions and share sessions.
    Sessions,
    /// The series that clients push.
    MetricSeries,
    /// The records that wait in the index of a schedule topic.
    ScheduledRecords,
}

impl Kind {
    /// In the order of the variants.
    pub const ALL: [Self; 8] = [
        Self::Connections,
        Self::ProducerIds,
        Self::TransactionalIds,
        Self::Groups,
        Self::Members,
        Self::Sessions,
        Self::MetricSeries,
        Self::ScheduledRecords,
    ];

    /// The name in messages.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::ProducerIds => "producer ids",
            Self::TransactionalIds => "transactional ids",
            Self::Groups => "groups",
            Self::Members => "group members",
            Self::Sessions => "sessions",
            Self::MetricSeries => "metric series",
            Self::ScheduledRecords => "waiting records",
        }
    }

    /// The value of a metric's label.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::ProducerIds => "producer_ids",
            Self::TransactionalIds => "transactional_ids",
            Self::Groups => "groups",
            Self::Members => "members",
            Self::Sessions => "sessions",
            Self::MetricSeries => "metric_series",
            Self::ScheduledRecords => "scheduled_records",
        }
    }

    pub const fn pool(self) -> Pool {
        match self {
            Self::Connections => Pool::Descriptors,
            _ => Pool::Memory,
        }
    }

    /// From this count on, one client probably leaks. A producer id counts once for each partition
    /// that it has written to.
    pub(super) const fn unusual_count(self) -> u64 {
        match self {
            Self::ProducerIds => 500_000,
            Self::MetricSeries => 50_000,
            Self::ScheduledRecords => u64::MAX,
            _ => 10_000,
        }
    }
}

/// A resource that several kinds of state share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Measured in file descriptors.
    Descriptors,
    /// Measured in bytes.
    Memory,
}

impl Pool {
    /// In the order of the variants.
    pub(crate) const ALL: [Self; 2] = [Self::Descriptors, Self::Memory];

    pub(super) fn kinds(self) -> impl Iterator<Item = Kind> {
        Kind::ALL.into_iter().filter(move |it| it.pool() == self)
    }

    pub(super) const fn measure(self, size: Size) -> u64 {
        match self {
            Self::Descriptors => size.count,
            Self::Memory => size.bytes,
        }
    }
}

/// A number of items, and an estimate of their memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub count: u64,
    pub bytes: u64,
}

impl Size {
    pub const ZERO: Self = Self { count: 0, bytes: 0 };

    pub const fn one(bytes: u64) -> Self {
        Self { count: 1, bytes }
    }
}

/// The sizes of the memory pool at which the node's memory becomes scarce, full and exhausted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Headroom {
    pub(super) scarce_at: u64,
    full_at: u64,
    ceiling: u64,
}

impl Headroom {
    /// The node needs `needed` of its `usable` bytes while the pool holds `used`, of which `loaded`
    /// belongs to the unknown client.
    ///
    /// A measurement cannot tell a passing peak from a lasting need. Small clients therefore keep
    /// the reserve that an `earlier` one has found for them, as far as it fits into the memory.
    pub(super) fn new(
        usable: u64,
        needed: u64,
        used: u64,
        loaded: u64,
        earlier: Option<Self>,
    ) -> Self {
        let part = |percent: u64| usable / 100 * percent;
        let pool_at = |percent| (used + part(percent)).saturating_sub(needed);
        let reserve = part(FULL_PERCENT - SCARCE_PERCENT);
        let kept = earlier.map_or(0, |it| it.full_at.min(used + reserve));
        let beside_loaded = pool_at(LOADED_PERCENT_MAX).min(loaded + reserve / 4);
        Self {
            scarce_at: pool_at(SCARCE_PERCENT),
            full_at: pool_at(FULL_PERCENT).max(kept).max(beside_loaded),
            ceiling: pool_at(100),
        }
    }
}

/// One pool and one client, in the pool's unit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) limit: u64,
    /// By all clients, including this one.
    pub(super) used: u64,
    /// The part of `used` that belongs to the unknown client.
    pub(super) loaded: u64,
    pub(super) held: u64,
    /// `None` if the limit holds however much memory is free.
    pub(super) headroom: Option<Headroom>,
}

impl Facts {
    pub(super) fn admits(self, requested: u64) -> bool {
        let Some(headroom) = self.headroom else {
            return self.is_within_limit(requested);
        };
        let left = headroom
            .full_at
            .min(headroom.ceiling)
            .saturating_sub(self.used);
        self.used + requested <= headroom.scarce_at
            || (self.used + requested <= self.limit && self.is_within_limit(requested))
            || self.held + requested <= left / SCARCE_DIVISOR
    }

    /// The less is free, the smaller the clients that are refused. The largest holder is therefore
    /// always refused first.
    fn is_within_limit(self, requested: u64) -> bool {
        let of_known_clients = self.used.saturating_sub(self.loaded);
        let always_free = self.limit.saturating_sub(of_known_clients) / ALWAYS_FREE_DIVISOR;
        let free_now = self.limit.saturating_sub(self.used).max(always_free);
        let Some(free) = free_now.checked_sub(requested) else {
            return false;
        };
        self.held <= free.saturating_mul(HELD_PER_FREE)
    }
}
