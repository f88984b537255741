//! Copies the committed offsets of consumer groups.
//!
//! An offset is stored without its leader epoch, because it may have been moved into the local log, where that epoch does not fit.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail};
use ottla_client::mirror::SyncStatus;
use ottla_client::{Client, ClientError, Committed, CommittedOffsets, Said, Topics};

use super::listed;
use super::local::Local;
use super::source::{Offsets, explained};
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::list_groups::ListGroupsRequest;
use crate::wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

/// The local log start and high watermark of each partition whose offsets are copied.
pub(super) type Bounds = BTreeMap<(String, i32), RangeInclusive<i64>>;

type Commits<'a> = Vec<(&'a (String, i32), i64, &'a str)>;

/// Why offsets are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Sync,
    /// No group may be left behind.
    Promotion,
    /// Like a promotion, but nothing is committed.
    DryRun,
}

pub(super) struct Group {
    has_members: bool,
    has_had_members: bool,
    is_shared: bool,
    /// `None` if its coordinator has refused to tell them.
    offsets: Option<CommittedOffsets>,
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
                let group = Group {
                    has_members: !matches!(&*listed.group_state, "" | "Empty" | "Dead"),
                    has_had_members: !listed.protocol_type.is_empty(),
                    is_shared: listed.protocol_type == "share",
                    offsets: offsets.remove(&name),
                };
                groups.insert(name, group);
            }
        }
        Ok(Self(groups))
    }

    async fn read_local(client: &mut Client, is_wanted: &dyn Fn(&str) -> bool) -> Result<Self> {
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
        unlisted.retain(|_, it| it.is_about(bounds) && !(it.has_had_members && self.is_empty()));
        for (name, group) in unlisted {
            let offsets = match source.committed(&name).await {
                Err(ClientError::Refused {
                    code: ErrorCode::GroupAuthorizationFailed | ErrorCode::GroupIdNotFound,
                    ..
                }) => continue,
                offsets => Some(offsets.map_err(explained)?),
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
        let named = |is_meant: fn(&Group) -> bool| {
            let names = listed(
                self.0
                    .iter()
                    .filter(|(_, it)| is_meant(it))
                    .map(|(name, _)| name),
            );
            Some(names).filter(|it| !it.is_empty())
        };
        status.groups = self.0.values().filter(|it| it.is_about(bounds)).count();
        if let Some(names) = named(|it| it.is_shared) {
            status
                .notes
                .push(format!("share groups are not copied: {names}"));
        }
        if let Some(names) = named(|it| !it.is_shared && it.offsets.is_none()) {
            status.problems.push(format!("the source does not tell the offsets of the groups {names}: if that lasts, grant the mirror's user Describe on them, or choose others with --group or --no-groups"));
        }
    }

    /// Commits these groups' offsets in this cluster, where they differ.
    pub(super) async fn copy(
        &self,
        local: &Local,
        bounds: &Bounds,
        occasion: Occasion,
        status: &mut SyncStatus,
    ) -> Result<()> {
        self.check(bounds, status);
        let mut client = local.client();
        let here = Self::read_local(&mut client, &|name| self.0.contains_key(name)).await?;
        let (mut moved, mut ahead, mut failed) =
            (Vec::new(), Vec::new(), BTreeMap::<String, Vec<_>>::new());
        for (name, group) in self.0.iter().filter(|(_, it)| it.is_about(bounds)) {
            let own = here.0.get(name);
            let mut kept = Vec::new();
            let is_done = match group.commits_over(own, bounds, &mut kept) {
                Ok(commits) if !commits.is_empty() && own.is_some_and(|it| it.has_members) => {
                    Ok(false)
                }
                Ok(_) if occasion == Occasion::DryRun => Ok(true),
                Ok(commits) => commit(&mut client, name, &commits).await?,
                Err(code) => Err(code),
            };
            if !kept.is_empty() {
                ahead.push(format!("{name} ({})", listed(kept)));
            }
            match is_done {
                Ok(true) => {}
                Ok(false) => moved.push(name),
                Err(code) => failed.entry(Said(code).to_string()).or_default().push(name),
            }
        }
        if !ahead.is_empty() {
            status.notes.push(format!("consumers of these groups have read further in this cluster than at the source, and keep their offsets: {}; if that was only a trial, move them back with `ottla group reset-offsets`", listed(ahead)));
        }
        if occasion != Occasion::Sync && !moved.is_empty() {
            status.problems.push(format!("these groups have members in this cluster, which must stop so that their offsets can be copied: {}", listed(moved)));
        } else if !moved.is_empty() {
            status.notes.push(format!(
                "these groups have members in this cluster, so their offsets are not copied: {}",
                listed(moved)
            ));
        }
        status.problems.extend(failed.iter().map(|(reason, names)| {
            format!(
                "the offsets of the groups {} were not copied: {reason}",
                listed(names)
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

    /// What has to be committed so that the local group `own` goes on where this one is. Offsets that stay ahead are added to `kept`.
    fn commits_over(
        &self,
        own: Option<&Self>,
        bounds: &Bounds,
        kept: &mut Vec<String>,
    ) -> Result<Commits<'_>, ErrorCode> {
        let own_offsets = own
            .map(|it| {
                it.offsets
                    .as_ref()
                    .ok_or(ErrorCode::CoordinatorNotAvailable)
            })
            .transpose()?;
        let mut commits = Vec::new();
        for (key, committed) in self.offsets.iter().flatten() {
            let Some(log) = bounds.get(key) else { continue };
            let Some(Committed {
                offset, metadata, ..
            }) = committed.as_ref().map_err(|code| *code)?
            else {
                continue;
            };
            // Outside the log, a consumer would reset its position and might skip records.
            let offset = (*offset).max(*log.start()).min(*log.end());
            let is_settled = match own_offsets.and_then(|it| it.get(key)) {
                // Consumers that have moved here may only be restarting. Only a consumer commits a leader epoch.
                Some(Ok(Some(it)))
                    if it.leader_epoch.is_some() || own.is_some_and(|own| own.has_had_members) =>
                {
                    if it.offset > offset {
                        kept.push(format!(
                            "{}-{} at {} instead of {offset}",
                            key.0, key.1, it.offset
                        ));
                    }
                    it.offset >= offset
                }
                Some(Ok(Some(it))) => it.offset == offset && it.metadata == *metadata,
                _ => false,
            };
            if !is_settled {
                commits.push((key, offset, metadata.as_str()));
            }
        }
        Ok(commits)
    }
}

/// Moves the local offsets back that lie beyond `ends`, because a reversal puts other records there.
pub(super) async fn rewind(local: &Local, ends: &Offsets, is_check: bool) -> Result<()> {
    let mut client = local.client();
    for (name, group) in Groups::read_local(&mut client, &|_| true).await?.0 {
        let offsets = group.offsets.with_context(|| {
            format!("the coordinator of the group {name} is not ready: try again")
        })?;
        let beyond = offsets.iter().filter_map(|(key, committed)| {
            let (end, committed) = (*ends.get(key)?, committed.as_ref().ok()?.as_ref()?);
            (committed.offset > end).then_some((key, end, committed.metadata.as_str()))
        });
        let beyond: Commits<'_> = beyond.collect();
        let is_done = if is_check {
            Ok(beyond.is_empty() || !group.has_members)
        } else {
            commit(&mut client, &name, &beyond).await?
        };
        match is_done {
            Ok(true) => {}
            Ok(false) => bail!(
                "the group {name} has read records that the reversal sets aside, and still has members: stop its consumers first"
            ),
            Err(code) => bail!(
                "the offsets of the group {name} cannot be moved back: {}",
                Said(code)
            ),
        }
    }
    Ok(())
}

/// The inner result is `false` if the coordinator has refused because the group has members.
async fn commit(
    client: &mut Client,
    group: &str,
    commits: &Commits<'_>,
) -> Result<Result<bool, ErrorCode>> {
    if commits.is_empty() {
        return Ok(Ok(true));
    }
    let topics = commits
        .chunk_by(|one, next| one.0.0 == next.0.0)
        .map(|commits| {
            let partitions =
                commits.iter().map(
                    |((_, index), offset, metadata)| OffsetCommitRequestPartition {
                        partition_index: *index,
                        committed_offset: *offset,
                        committed_leader_epoch: -1,
                        committed_metadata: Some((*metadata).into()),
                    },
                );
            OffsetCommitRequestTopic {
                name: commits[0].0.0.as_str().into(),
                partitions: partitions.collect(),
                ..OffsetCommitRequestTopic::default()
            }
        });
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    };
    let answer = client
        .call_coordinator(group, &request)
        .await
        .with_context(|| format!("cannot commit the offsets of the group {group}"))?;
    let partitions = answer
        .decode()?
        .topics
        .into_iter()
        .flat_map(|it| it.partitions);
    Ok(
        match partitions
            .map(|it| it.error_code)
            .find(|code| code.is_error())
        {
            None => Ok(true),
            Some(ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress) => Ok(false),
            Some(code) => Err(code),
        },
    )
}
