//! Gives the cluster its directory in the store: a new one, or after a recovery of the quorum the one that it had.

use std::collections::BTreeSet;
use std::rc::Rc;

use futures_util::TryStreamExt;
use ottla_platform::collect::CollectTree as _;
use ottla_remote::name::{Directory, Kind, Name};
use ottla_remote::{Bucket, Cloud, Limits, Result, Store};
use uuid::Uuid;

use super::{Agent, local};
use crate::clock;
use crate::metadata::TopicId;
use crate::metadata::remote::RemoteChange;
use crate::telemetry::listing::sentences;

impl Agent {
    /// The place of `remote.storage.url`, which several clusters may share.
    pub(super) fn top(&self) -> Result<Cloud> {
        let config = &self.broker.config.remote;
        let url = config.url.as_ref().ok_or_else(|| {
            local("remote.storage.url is not set: set it on all brokers, and restart them")
        })?;
        Cloud::open(url, config, self.traffic.clone())
    }
}

pub(super) fn new_id() -> String {
    Uuid::new_v4().simple().to_string()
}

pub(super) async fn claim(agent: &Agent, id: String) -> Result<()> {
    // The mark comes first, so every broker that learns the name can find it.
    agent
        .top()?
        .below(&id)
        .mark(agent.broker.cluster_id(&agent.image()))
        .await?;
    agent
        .record(RemoteChange::Claim {
            id,
            now_ms: clock::wall().as_millis(),
        })
        .await
}

async fn prefixes(top: &Cloud) -> Result<impl Iterator<Item = String>> {
    Ok(top
        .directories()
        .await?
        .into_iter()
        .filter(|it| Uuid::try_parse(it).is_ok()))
}

async fn topics_in(cloud: &Cloud, root: &str) -> Result<BTreeSet<TopicId>> {
    let names = cloud.below(root).directories().await?;
    Ok(names
        .iter()
        .filter_map(|it| Uuid::try_parse(it).ok())
        .map(TopicId::new)
        .collect_tree())
}

/// Whether a prefix has records of one of this cluster's topics, and whether its mark has this cluster's id.
async fn resemblance(agent: &Agent, cloud: &Cloud) -> Result<(bool, bool)> {
    let (image, tiered, copied) = (
        agent.image(),
        topics_in(cloud, "tier").await?,
        topics_in(cloud, "copies").await?,
    );
    let has_topic = tiered
        .union(&copied)
        .any(|id| image.existing_or_kept(*id).is_some());
    Ok((
        has_topic,
        cloud.owner().await?.as_deref() == Some(agent.broker.cluster_id(&image)),
    ))
}

/// Attaches the prefix that the recovered metadata have forgotten. Many clusters have the id of an example, and a restored cluster
/// has the topics of its original, so the operator decides unless exactly one prefix fits.
pub(super) async fn find(agent: &Agent) -> Result<()> {
    let (top, mut with_topics, mut with_id) = (agent.top()?, Vec::new(), Vec::new());
    for id in prefixes(&top).await? {
        match resemblance(agent, &top.below(&id)).await? {
            (true, _) => with_topics.push(id),
            (false, true) => with_id.push(id),
            (false, false) => {}
        }
    }
    if let ([id], []) = (&with_topics[..], &with_id[..]) {
        return attach(agent, id).await;
    }
    let found = Some(sentences(&[with_topics, with_id].concat())).filter(|it| !it.is_empty());
    Err(local(format!(
        "the recovered cluster does not know its prefix below {} (candidates: {}). Run \
         `ottla remote attach PREFIX`, or `ottla remote attach --new` if it had stored nothing",
        top.url(),
        found.as_deref().unwrap_or("none")
    )))
}

/// Makes `id` the cluster's prefix unless it is that already, and tiers the adopted topics that have tiered records there.
pub(super) async fn attach(agent: &Agent, id: &str) -> Result<()> {
    let (cloud, mut generation) = (agent.top()?.below(id), 0);
    if !agent.connection().is_ok_and(|it| it.id == id) {
        if resemblance(agent, &cloud).await? == (false, false) {
            return Err(local(format!(
                "{} has neither this cluster's id nor any of its topics",
                cloud.url()
            )));
        }
        generation = cloud.swept_generation().await?;
        let highest = async |highest: u64, it: ottla_remote::Listed| {
            Ok(Name::parse(&it.name).map_or(highest, |it| it.generation.max(highest)))
        };
        for root in ["backups", "tier", "copies"] {
            generation = cloud.list(root).try_fold(generation, highest).await?;
        }
        tracing::info!(
            url = cloud.url(),
            "attaching the prefix that the cluster had before its recovery"
        );
    }
    let tiered = topics_in(&cloud, "tier")
        .await?
        .iter()
        .map(|it| it.to_bytes())
        .collect();
    agent
        .record(RemoteChange::Attach {
            id: id.to_owned(),
            generation,
            tiered,
        })
        .await
}

/// A sentence about the backups of other clusters below the same URL. After the loss of all disks, the nodes found a new cluster there.
pub(super) async fn earlier_backups(agent: &Agent) -> Result<Option<String>> {
    let (top, own, mut found) = (agent.top()?, agent.connection()?.id.clone(), Vec::new());
    for id in prefixes(&top).await?.filter(|it| *it != own) {
        let bucket = Bucket::new(Rc::new(top.below(&id)), None, Limits::default());
        if !bucket
            .list(Directory::Backups, Kind::Backup)
            .await?
            .is_empty()
        {
            found.push(id);
        }
    }
    Ok((!found.is_empty()).then(|| format!(
        "this cluster began empty, but {} holds the backups of another cluster, in {}. `ottla cluster restore --list` shows them",
        top.url(), sentences(&found)
    )))
}
