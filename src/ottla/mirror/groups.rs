//! Copies the committed offsets of consumer groups, and the start offsets of share groups.
//!
//! An offset is stored without its leader epoch, because it may have been moved into the local log, where that epoch does not fit.

mod requests;
mod switching;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result};
use ottla_client::mirror::SyncStatus;
use ottla_client::{Client, ClientError, CommittedOffsets, Said, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use tokio::time::Instant;

use super::acls::Names;
use super::complete::named;
use super::history;
use super::local::Local;
use super::partition::TopicPartition;
use super::source::explained;
use super::sync::Syncer;
use crate::config::{agreement, broker_keys};
use crate::metadata::feature::Feature;
use crate::telemetry::listing::listed;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::list_groups::ListGroupsRequest;

pub(super) use switching::{renew, rewind};

/// The local log start and high watermark of each partition whose offsets are copied.
pub(super) type Bounds = BTreeMap<TopicPartition, RangeInclusive<Offset>>;

type Commits<'a> = Vec<(&'a TopicPartition, Offset, &'a str)>;

/// For each partition: nothing committed, a position, or why that is not known.
type Positions = BTreeMap<TopicPartition, Result<Option<Position>, ErrorCode>>;

/// Where a group continues in one partition.
#[derive(Clone)]
struct Position {
    offset: Offset,
    leader_epoch: Option<i32>,
    metadata: String,
}

/// A negative offset means that nothing is committed.
fn positions(committed: CommittedOffsets) -> Positions {
    let positions = committed.into_iter().filter_map(|((topic, index), found)| {
        let position = found.map(|it| {
            let it = it?;
            Some(Position {
                offset: Offset::from_wire(it.offset)?,
                leader_epoch: it.leader_epoch,
                metadata: it.metadata,
            })
        });
        Some((TopicPartition::from_wire(&topic, index)?, position))
    });
    positions.collect_tree()
}

/// Why offsets are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Sync,
    /// No group may be left behind.
    Promotion,
    /// Like a promotion, but nothing is committed.
    DryRun,
}

/// What one sync has to know about the last one.
#[derive(Default)]
pub(super) struct Memory {
    source: BTreeMap<String, Group>,
    renewed_at: Option<Instant>,
}

struct Rules<'a> {
    bounds: &'a Bounds,
    /// After a reversal, earlier members of a group do not show that its consumers have moved here.
    is_reversal: bool,
    /// Whether equal offsets are committed again, so that they do not expire.
    renews: bool,
}

#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Group {
    is_classic: bool,
    has_members: bool,
    /// It is always false for a share group, which therefore follows the source while it has no members.
    has_had_members: bool,
    is_shared: bool,
    /// `None` if its coordinator has refused to tell them.
    offsets: Option<Positions>,
}

/// Groups of one cluster, by name.
pub(super) struct Groups(BTreeMap<String, Group>);

impl Groups {
    /// Asks every broker for the groups that it coordinates.
    pub(super) async fn read(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
        require_stable: bool,
    ) -> Result<Self, ClientError> {
        let mut groups = BTreeMap::new();
        for id in client.metadata(Topics::NONE).await?.brokers.into_keys() {
            let link = client.broker(id)?;
            let answer = link.call(&ListGroupsRequest::default()).await?;
            let mut response = answer.decode()?;
            answer.check(response.error_code)?;
            response.groups.retain(|it| is_wanted(&it.group_id));
            let names: Vec<_> = response
                .groups
                .iter()
                .map(|it| it.group_id.to_string())
                .collect();
            let mut offsets = link.committed_with(&names, require_stable).await?;
            for (name, listed) in names.into_iter().zip(&response.groups) {
                let is_shared = listed.protocol_type == "share";
                let group = Group {
                    is_classic: listed.group_type.is_empty()
                        || listed.group_type.eq_ignore_ascii_case("classic"),
                    has_members: !matches!(&*listed.group_state, "" | "Empty" | "Dead"),
                    has_had_members: !is_shared && !listed.protocol_type.is_empty(),
                    is_shared,
                    offsets: if is_shared {
                        requests::start_offsets(&link, &name).await?.map(positions)
                    } else {
                        offsets.remove(&name).map(positions)
                    },
                };
                groups.insert(name, group);
            }
        }
        Ok(Self(groups))
    }

    pub(super) async fn read_local(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Self> {
        Self::read(client, is_wanted, false)
            .await
            .context("cannot list this cluster's groups")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Asks the source by name for the local groups that it has not listed. No broker lists a group while its coordinator moves.
    pub(super) async fn complete(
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
        // The question would make a source that has never had a group create its offsets topic.
        unlisted.retain(|_, it| {
            it.is_about(bounds) && !((it.has_had_members || it.is_shared) && self.is_empty())
        });
        for (name, group) in unlisted {
            let offsets = if group.is_shared {
                async {
                    requests::start_offsets(&source.coordinator(&name).await?.link, &name).await
                }
                .await
            } else {
                source.committed(&name).await.map(Some)
            };
            let offsets = match offsets {
                Err(ClientError::Refused {
                    code: ErrorCode::GroupAuthorizationFailed | ErrorCode::GroupIdNotFound,
                    ..
                })
                | Ok(None) => continue,
                offsets => offsets.map_err(explained)?.map(positions),
            };
            self.0.insert(
                name,
                Group {
                    has_members: false,
                    offsets,
                    ..group
                },
            );
        }
        Ok(())
    }

    /// The groups that have members and an offset in one of the partitions.
    pub(super) fn reading(&self, bounds: &Bounds) -> Vec<&String> {
        let reads = |group: &Group| group.has_members && group.is_about(bounds);
        self.0
            .iter()
            .filter(|(_, it)| reads(it))
            .map(|(name, _)| name)
            .collect()
    }

    /// Counts the groups that have an offset in one of the partitions, and says which groups cannot be copied.
    pub(super) fn check(&self, bounds: &Bounds, status: &mut SyncStatus) {
        status.groups = self.0.values().filter(|it| it.is_about(bounds)).count();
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
    pub(super) fn with_settings(&self) -> impl Iterator<Item = &String> {
        self.0
            .iter()
            .filter(|(_, it)| !it.is_classic)
            .map(|(name, _)| name)
    }

    /// The groups that have an offset in one of these topics.
    pub(super) fn of_topics(&self, topics: &Names<'_>) -> Vec<String> {
        let reads = |group: &Group| {
            group
                .offsets
                .iter()
                .flatten()
                .any(|(key, _)| topics.contains(key.topic.as_str()))
        };
        self.0
            .iter()
            .filter(|(_, it)| reads(it))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Commits these groups' offsets in this cluster, where they differ.
    pub(super) async fn copy(
        &self,
        sync: &mut Syncer<'_>,
        bounds: &Bounds,
        occasion: Occasion,
    ) -> Result<()> {
        let (local, status, memory) = (sync.local, &mut sync.status, &mut sync.memory);
        self.check(bounds, status);
        let (image, mut client) = (local.image(), local.client());
        let retention = agreement::duration(
            &local.broker.config_layers(&image, None),
            &image,
            broker_keys::OFFSETS_RETENTION_MINUTES.name,
        );
        let rules = Rules {
            bounds,
            is_reversal: history::of(&image, sync.name).is_reversal,
            renews: memory
                .renewed_at
                .is_none_or(|it| it.elapsed() >= retention / 10),
        };
        let here = Self::read_local(&mut client, &|name| self.0.contains_key(name)).await?;
        let (mut moved, mut ahead, mut failed) =
            (Vec::new(), Vec::new(), BTreeMap::<String, Vec<_>>::new());
        for (name, group) in self.0.iter().filter(|(_, it)| it.is_about(bounds)) {
            if group.is_shared && !image.supports(Feature::ShareGroups) {
                status.notes.push(format!(
                    "the share group {name} is not copied, because {}",
                    Feature::ShareGroups.refusal()
                ));
                continue;
            }
            let (own, mut kept) = (here.0.get(name), Vec::new());
            let commits = group.commits_over(own, memory.source.get(name), &rules, &mut kept);
            let is_done = match &commits {
                Ok(commits) if !commits.is_empty() && own.is_some_and(|it| it.has_members) => {
                    Ok(false)
                }
                Ok(_) if occasion == Occasion::DryRun => Ok(true),
                Ok(commits) => requests::store(&mut client, name, group.is_shared, commits).await?,
                Err(code) => Err(*code),
            };
            if !kept.is_empty() {
                ahead.push(format!("{name} ({})", listed(kept)));
            }
            match is_done {
                Ok(true) => {
                    memory.source.insert(name.clone(), group.clone());
                }
                Ok(false) => moved.push(format!(
                    "{name} ({})",
                    named(commits.iter().flatten().map(|it| it.0))
                )),
                Err(code) => failed
                    .entry(Said(code).to_string())
                    .or_default()
                    .push(name.as_str()),
            }
        }
        memory.source.retain(|name, _| self.0.contains_key(name));
        if rules.renews {
            memory.renewed_at = Some(Instant::now());
        }
        if !ahead.is_empty() {
            status.notes.push(format!(
                "consumers of these groups have read further in this cluster than at the source, \
                 and keep their offsets: {}; if that was only a trial, move them back with \
                 `ottla group reset-offsets`",
                ahead.join(", ")
            ));
        }
        if occasion != Occasion::Sync && !moved.is_empty() {
            status.problems.push(format!(
                "these groups have members in this cluster, which must stop so that their offsets \
                 can be copied: {}",
                moved.join(", ")
            ));
        } else if !moved.is_empty() {
            status.notes.push(format!(
                "these groups have members in this cluster, so their offsets are not copied: {}",
                moved.join(", ")
            ));
        }
        status.problems.extend(failed.iter().map(|(reason, names)| {
            format!(
                "the offsets of the groups {} were not copied: {reason}",
                names.join(", ")
            )
        }));
        Ok(())
    }
}

impl Group {
    fn is_about(&self, bounds: &Bounds) -> bool {
        self.offsets
            .iter()
            .flatten()
            .any(|(key, _)| bounds.contains_key(key))
    }

    fn offset(&self, key: &TopicPartition) -> Option<&Position> {
        self.offsets.as_ref()?.get(key)?.as_ref().ok()?.as_ref()
    }

    /// What has to be committed so that the local group `own` goes on where this one is. `earlier` is this group at the last sync.
    /// Offsets that stay ahead are added to `kept`.
    fn commits_over(
        &self,
        own: Option<&Self>,
        earlier: Option<&Self>,
        rules: &Rules<'_>,
        kept: &mut Vec<String>,
    ) -> Result<Commits<'_>, ErrorCode> {
        if own.is_some_and(|it| it.offsets.is_none()) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let mut commits = Vec::new();
        for (key, committed) in self.offsets.iter().flatten() {
            let Some(log) = rules.bounds.get(key) else {
                continue;
            };
            let Some(there) = committed.as_ref().map_err(|code| *code)? else {
                continue;
            };
            // Outside the log, a consumer would reset its position and might skip records.
            let offset = there.offset.max(*log.start()).min(*log.end());
            let is_settled = own
                .and_then(|own| Some((own, own.offset(key)?)))
                .is_some_and(|(own, here)| {
                    // Consumers that have moved here may only be restarting. Only a consumer commits a leader epoch.
                    let has_moved =
                        here.leader_epoch.is_some() || (own.has_had_members && !rules.is_reversal);
                    let is_replay = earlier
                        .and_then(|it| it.offset(key))
                        .is_some_and(|it| it.offset > there.offset);
                    if here.offset > offset && (own.has_members || (has_moved && !is_replay)) {
                        kept.push(format!("{key} at {} instead of {offset}", here.offset));
                        true
                    } else if own.has_members || own.is_shared {
                        here.offset.max(*log.start()) == offset
                    } else {
                        here.offset == offset
                            && !rules.renews
                            && (has_moved || here.metadata == there.metadata)
                    }
                });
            if !is_settled {
                commits.push((key, offset, there.metadata.as_str()));
            }
        }
        Ok(commits)
    }
}
