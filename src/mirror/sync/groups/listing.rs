//! Lists the groups of a cluster, and reads their offsets in slices. The offsets of all groups can
//! take a large part of a node's memory, so a sync holds them only once.

use std::collections::BTreeMap;

use anyhow::Context as _;
use ottla_client::{Client, ClientError, Topics};
use ottla_wire::messages::list_groups::ListGroupsRequest;

use super::position::{Group, Kind, Protocol};
use super::{Groups, LOCAL_FAILURE, requests};

/// The most groups whose offsets are read at a time.
pub(super) const SLICE: usize = 100;

/// Each group's coordinator, and its state without the offsets.
pub(super) struct Listing(BTreeMap<String, (i32, Group)>);

impl Listing {
    /// Asks every broker for the groups that it coordinates.
    pub(super) async fn read(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Self, ClientError> {
        let mut groups = BTreeMap::new();
        for id in client.metadata(Topics::NONE).await?.brokers.into_keys() {
            let link = client.broker(id)?;
            let answer = link.call(&ListGroupsRequest::default()).await?;
            let response = answer.decode()?;
            answer.check(response.error_code)?;
            for listed in response.groups.iter().filter(|it| is_wanted(&it.group_id)) {
                let kind = match &*listed.protocol_type {
                    "share" => Kind::Queue,
                    _ => Kind::Consumer,
                };
                let group = Group {
                    kind,
                    protocol: match &*listed.group_type.to_ascii_lowercase() {
                        "" | "classic" => Protocol::Classic,
                        "streams" => Protocol::Streams,
                        _ => Protocol::Other,
                    },
                    has_members: !matches!(&*listed.group_state, "" | "Empty" | "Dead"),
                    has_had_members: kind == Kind::Consumer && !listed.protocol_type.is_empty(),
                    offsets: None,
                };
                groups.insert(listed.group_id.to_string(), (id, group));
            }
        }
        Ok(Self(groups))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Reads the offsets of those among `names` that are listed.
    pub(super) async fn slice(
        &self,
        client: &mut Client,
        names: impl Iterator<Item = &String>,
        require_stable: bool,
    ) -> Result<Groups, ClientError> {
        let mut by_coordinator: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (name, (coordinator, group)) in names.filter_map(|it| self.0.get_key_value(it)) {
            by_coordinator
                .entry(*coordinator)
                .or_default()
                .push((name, group));
        }
        let mut groups = BTreeMap::new();
        for (coordinator, listed) in by_coordinator {
            let link = client.broker(coordinator)?;
            let names: Vec<_> = listed.iter().map(|(name, _)| (*name).clone()).collect();
            let mut committed = link.committed_with(&names, require_stable).await?;
            for (name, group) in listed {
                let offsets = match group.kind {
                    Kind::Consumer => committed
                        .remove(name)
                        .map(|it| requests::of_consumers(name, it)),
                    Kind::Queue => requests::of_queue(&link, name).await?,
                };
                groups.insert(name.clone(), Group { offsets, ..*group });
            }
        }
        Ok(Groups(groups))
    }
}

/// This cluster's groups, for a caller that asks for them in the order of their names.
pub(super) struct LocalGroups {
    pub(super) listing: Listing,
    slice: Groups,
}

impl LocalGroups {
    pub(super) async fn list(
        client: &mut Client,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            listing: Listing::read(client, is_wanted)
                .await
                .context(LOCAL_FAILURE)?,
            slice: Groups(BTreeMap::new()),
        })
    }

    pub(super) async fn get(
        &mut self,
        client: &mut Client,
        name: &str,
    ) -> anyhow::Result<Option<&Group>> {
        if self.listing.0.contains_key(name) && !self.slice.0.contains_key(name) {
            let following = self
                .listing
                .0
                .range(name.to_owned()..)
                .map(|(name, _)| name);
            let slice = self
                .listing
                .slice(client, following.take(SLICE), false)
                .await;
            self.slice = slice.context(LOCAL_FAILURE)?;
        }
        Ok(self.slice.0.get(name))
    }
}
