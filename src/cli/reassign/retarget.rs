//! Finds other targets for the moves that take a replica off a leaving or dead broker and cannot
//! finish. Cancelling such a move would leave the replica where it is of no use.

use std::collections::BTreeSet;

use anyhow::Result;
use ottla_balance::{Extent, Repairs, Room, draft, heal};
use ottla_cli_base::extent::Name;

use super::layout::{Layout, Located, broker_ids};
use super::moves::without;
use super::plan::targets_of;
use super::plan_file::Target;
use crate::queries::log_dirs::LogDir;

/// Whether the disk that has or would get the broker's replica of the partition is full.
pub(super) fn is_full(dirs: &[LogDir], name: &Name, broker: i32) -> bool {
    let own = dirs.iter().filter(|dir| dir.broker == broker);
    match own.clone().find(|dir| dir.logs.contains_key(name)) {
        Some(home) => home.free_bytes == Some(0),
        None => own.filter_map(|dir| dir.free_bytes).max() == Some(0),
    }
}

/// The new replicas of the partition's move that are offline or on a full disk.
pub(super) fn stuck_targets(layout: &Layout, name: &Name, now: &Located) -> Vec<i32> {
    let mut awaited = without(&without(&now.replicas, &now.settled()), &now.isr);
    awaited.retain(|id| layout.is_stuck(name, now, *id));
    awaited
}

/// The broker that is being decommissioned, if the partition had a replica on one before its move.
pub(super) fn leaving_source(layout: &Layout, now: &Located) -> Option<i32> {
    let is_leaving = |id: &i32| {
        layout
            .brokers
            .get(id)
            .is_some_and(|it| it.is_decommissioned)
    };
    now.settled().into_iter().find(is_leaving)
}

/// Whether the partition's move takes a replica off a broker that is down, or off a failed disk.
pub(super) fn has_dead_source(layout: &Layout, now: &Located) -> bool {
    let has_failed_disk = |id| {
        layout
            .dirs
            .iter()
            .any(|it| it.broker == id && it.error.is_error())
    };
    let mut sources = without(&now.settled(), &now.replicas).into_iter();
    sources.any(|id| now.offline.contains(&id) && (!layout.is_running(id) || has_failed_disk(id)))
}

/// New targets for the moves of these partitions, as the controller would choose them once it has
/// waited long enough. A move for which there is none is left out.
pub(super) fn targets(layout: &Layout, is_meant: impl Fn(&Name) -> bool) -> Result<Vec<Target>> {
    let mut places = layout.places(&BTreeSet::new())?;
    let mut off_leaving = layout.movables(None);
    let mut off_dead = off_leaving.clone();
    let mut stuck = BTreeSet::new();
    let movables = off_leaving.iter_mut().zip(&mut off_dead);
    for ((name, now), (leaving, dead)) in layout.partitions.iter().zip(movables) {
        let targets = broker_ids(&stuck_targets(layout, name, now));
        if targets.is_empty() || !is_meant(name) {
            continue;
        }
        for id in &targets {
            if let Some(place) = places.get_mut(id).filter(|it| it.room == Room::Away) {
                place.room = Room::Closed;
            }
        }
        if leaving_source(layout, now).is_some() {
            leaving.unusable.extend(targets);
            stuck.insert(name.clone());
        } else if has_dead_source(layout, now) {
            dead.unusable.extend(targets);
        }
    }
    let mut targets = targets_of(
        layout,
        &draft(&places, &off_leaving, Extent::Needed, usize::MAX).moves,
    );
    targets.retain(|it| stuck.contains(&it.name()));
    for target in &targets {
        if let Some(now) = layout.partitions.get(&target.name()) {
            for id in broker_ids(&without(&target.replicas, &now.replicas)) {
                places.entry(id).or_default().space.incoming_bytes += now.bytes;
            }
        }
    }
    let all = Repairs {
        count_max: usize::MAX,
        ..Repairs::default()
    };
    targets.extend(targets_of(layout, &heal(&places, &off_dead, all).moves));
    Ok(targets)
}
