//! Copies the committed offsets of consumer groups, and the progress of share groups.
//!
//! This file reads the groups of a cluster. `judge` decides what changes and `pending` decides
//! when. `copy` and `following` carry that out.

mod copy;
mod following;
mod judge;
mod listing;
mod pending;
mod position;
mod requests;
mod switching;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use ottla_client::mirror::SyncStatus;
use ottla_client::{Client, ClientError};
use ottla_metadata::MetadataImage;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use super::Syncer;
use crate::local::{Local, topics_of};
use crate::source::explained;
use listing::{Listing, SLICE};
use position::{Group, Kind, Protocol};

pub(crate) use following::{Memory, follow};
pub(crate) use position::Bounds;
pub(crate) use switching::{renew, rewind, unconfirmed_warning};

const LOCAL_FAILURE: &str = "cannot list this cluster's groups";

/// Why offsets are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Sync,
    /// A promotion, which must not leave any group behind.
    Promotion,
    /// Like a promotion, but nothing is committed.
    DryRun,
}

/// Groups of one cluster, by name.
pub(crate) struct Groups(BTreeMap<String, Group>);

/// Whether the groups follow the source exactly. That is true on a standby until its first topic is
/// promoted, after which clients can change the groups.
pub(crate) fn is_exact(sync: &Syncer<'_>) -> bool {
    sync.local.image().mirrors().standby() == Some(sync.name)
}

/// The mirror's topics that are not promoted.
fn followed<'i>(image: &'i MetadataImage, mirror: &'i str) -> BTreeSet<&'i str> {
    let topics = topics_of(image, mirror).into_iter();
    let unpromoted = topics.filter(|(_, (_, state))| state.promotion().is_none());
    unpromoted.map(|(name, _)| name).collect_tree()
}

/// One line for each local group and group setting that a standby of this source would remove or
/// overwrite.
pub(crate) async fn removals(sync: &mut Syncer<'_>) -> Result<Vec<String>> {
    // Read the local groups first, so that an offset that a running mirror has just copied cannot
    // appear to be ahead of the source's.
    let here = Groups::read_local(&mut sync.local.client(), &|_| true).await?;
    let there = Groups::read(&mut sync.source.client, &|_| true, false, None).await;
    let there = there.map_err(explained)?;
    let mut lines = Vec::new();
    for (name, group) in &here.0 {
        let loss = judge::loss(group, there.0.get(name));
        lines.extend(loss.map(|loss| format!("Group:{name}: {loss}")));
    }
    lines.extend(sync.replaced_group_settings(&there).await?);
    Ok(lines)
}

impl Groups {
    /// Reads a cluster's groups. Those that have not changed share their memory with `earlier`.
    pub(crate) async fn read(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
        require_stable: bool,
        earlier: Option<&Self>,
    ) -> Result<Self, ClientError> {
        let listing = Listing::read(client, is_wanted).await?;
        let names: Vec<_> = listing.names().collect();
        let mut groups = BTreeMap::new();
        let mut keys = BTreeSet::new();
        for names in names.chunks(SLICE) {
            let slice = listing
                .slice(client, names.iter().copied(), require_stable)
                .await?;
            for (name, mut group) in slice.0 {
                let known = earlier.and_then(|it| it.0.get(&name));
                if let Some(known) = known.filter(|it| it.offsets == group.offsets) {
                    group.offsets.clone_from(&known.offsets);
                } else if let Some(offsets) = &mut group.offsets {
                    offsets.share_keys(&mut keys);
                }
                groups.insert(name, group);
            }
        }
        Ok(Self(groups))
    }

    pub(crate) async fn read_local(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Self> {
        Self::read(client, is_wanted, false, None)
            .await
            .context(LOCAL_FAILURE)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the group with the progress of schedule topics is among these.
    pub(crate) fn has_schedules(&self) -> bool {
        self.0.contains_key(ottla_metadata::schedules::GROUP)
    }

    /// Asks the source by name for the local groups that it has not listed. No broker lists a group
    /// while its coordinator moves.
    pub(crate) async fn complete(
        &mut self,
        local: &Local,
        source: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
        bounds: &Bounds,
    ) -> Result<()> {
        let mut unlisted = Self::read_local(&mut local.client(), &|name| {
            is_wanted(name) && !self.0.contains_key(name)
        })
        .await?
        .0;
        // Skip groups that may be local if the source lists none. Asking for them would make a
        // source that has never had a group create its offsets topic.
        unlisted.retain(|_, it| {
            let may_be_own = it.has_had_members || it.kind == Kind::Queue;
            it.is_about(bounds) && !(may_be_own && self.is_empty())
        });
        for (name, group) in unlisted {
            let found = requests::read_positions(source, &name, group.kind).await;
            let offsets = found.map_err(explained)?.filter(|it| !it.is_empty());
            if offsets.is_some() {
                let group = Group {
                    has_members: false,
                    offsets,
                    ..group
                };
                self.0.insert(name, group);
            }
        }
        Ok(())
    }

    /// The groups that have members and an offset in one of the partitions.
    pub(crate) fn reading(&self, bounds: &Bounds) -> Vec<&String> {
        let reads = |group: &Group| group.has_members && group.is_about(bounds);
        self.0
            .iter()
            .filter(|(_, it)| reads(it))
            .map(|(name, _)| name)
            .collect()
    }

    /// Counts the groups that have an offset in one of the partitions, and says which groups cannot
    /// be copied.
    pub(crate) fn check(&self, bounds: &Bounds, status: &mut SyncStatus) {
        status.groups = self.0.values().filter(|it| it.is_about(bounds)).count();
        let of_streams = self
            .0
            .iter()
            .filter(|(_, it)| it.protocol == Protocol::Streams);
        let of_streams = listed(of_streams.map(|(name, _)| name));
        let note = format!(
            "these groups use group.protocol=streams, which ottla does not have: {of_streams}. Their offsets are copied, but their \
             applications start here only with group.protocol=classic, so set that when you move them"
        );
        if !of_streams.is_empty() && !status.notes.contains(&note) {
            status.notes.push(note);
        }
        let names = self
            .0
            .iter()
            .filter(|(_, it)| it.offsets.is_none())
            .map(|(name, _)| name.as_str())
            .collect::<Vec<_>>()
            .join(", ");
        if !names.is_empty() {
            status.problems.push(format!(
                "the source does not return the offsets of the groups {names}: if this persists, \
                 grant the mirror's user Describe on them, or choose others with --group or \
                 --no-groups"
            ));
        }
    }

    /// The groups that can have settings.
    pub(crate) fn with_settings(&self) -> impl Iterator<Item = &String> {
        self.0
            .iter()
            .filter(|(_, it)| it.protocol != Protocol::Classic)
            .map(|(name, _)| name)
    }

    /// The groups that have an offset in one of these topics.
    pub(crate) fn of_topics(&self, topics: &BTreeSet<&str>) -> Vec<String> {
        let reads = |group: &Group| {
            group
                .partitions()
                .any(|it| topics.contains(it.topic.as_str()))
        };
        self.0
            .iter()
            .filter(|(_, it)| reads(it))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_groups_of_the_streams_protocol_get_a_note() {
        let group = |protocol| Group {
            kind: Kind::Consumer,
            protocol,
            has_members: true,
            has_had_members: true,
            offsets: None,
        };
        let all = [("counter", Protocol::Streams), ("reader", Protocol::Other)];
        let groups = Groups(all.map(|(name, it)| (name.to_owned(), group(it))).into());
        let mut status = SyncStatus::default();
        groups.check(&Bounds::new(), &mut status);
        assert_eq!(status.notes.len(), 1);
        assert!(status.notes[0].contains("does not have: counter. "));
    }
}
