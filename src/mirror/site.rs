//! This cluster as the source of mirrors: the information that it gives them, and the orders that
//! prepare it for a standby (decision 0052).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::mirror::{Inventory, from_json};
use ottla_client::{RETRY_BACKOFF, Topics};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    BrokerStart, MirrorChange, MirrorState, NO_MIRROR, ReadOnly, Site, SourcePosition,
};
use ottla_metadata::{ImageVersion, MetadataImage, TopicId, TopicImage, is_internal};
use ottla_platform::collect::CollectTree as _;
use ottla_security::principal;
use ottla_wire::messages::describe_mirrors::DescribeMirrorsRequest;
use tokio::time::{Instant, sleep, timeout};

use super::history;
use super::local::Local;
use super::status::Scope;
use crate::sync::access::group_settings_of;
use crate::sync::users::{self, Export};

/// If the controller has not stored a new incarnation within this time, the position is sent
/// without one.
const DRAW_WITHIN: Duration = Duration::from_secs(3);
const APPLY_WITHIN: Duration = Duration::from_secs(30);

pub(super) fn inventory(
    local: &Local,
    image: &MetadataImage,
    hidden_topics: &BTreeSet<TopicId>,
    export_refusal: Option<String>,
) -> Inventory {
    let topics = image.topics().iter().map(|it| {
        let is_visible = !hidden_topics.contains(&it.id());
        (
            it.id().to_string(),
            is_visible.then(|| it.name().to_string()),
        )
    });
    let is_missed = |topic: &&Arc<TopicImage>| {
        hidden_topics.contains(&topic.id()) && !is_internal(topic.name())
    };
    let mirrors = image.mirrors();
    let promoted = mirrors
        .iter()
        .filter(|(_, it)| it.state == MirrorState::Promoted);
    let passwords = promoted.map(|(name, it)| {
        (
            it.source_cluster.clone(),
            history::standing(image, name).passwords,
        )
    });
    let site = image.mirrors().site();
    Inventory {
        level: image.feature_level(),
        position: position(image),
        is_read_only: site.is_read_only,
        standby_of: mirrors
            .standby()
            .and_then(|name| Some(mirrors.find(name)?.source_cluster.clone())),
        topics: topics.collect_tree(),
        hidden_topics: image.topics().iter().filter(is_missed).count(),
        passwords: passwords.collect_tree(),
        has_registry: local.has_registry(image),
        acl_groups: group_settings_of(image),
        users: users::salts(image.users()),
        administrator: image.users().administrator().map(str::to_owned),
        user_export: site.user_export.clone(),
        credentials: match export_refusal {
            Some(reason) => Err(reason),
            None => Ok(Export::of(image.users()).digest()),
        },
    }
}

/// Returns the position, and first creates the cluster's random incarnation if it has none. Only
/// mirrors and this module's orders ask for the position, so commands that only read cause no
/// write.
pub(super) async fn position_with_incarnation(local: &Local) -> SourcePosition {
    let image = local.image();
    if image.mirrors().site().incarnation.is_none() && image.supports(Feature::Standby) {
        let draw = |_: &MetadataImage, site: &mut Site| {
            site.incarnation
                .get_or_insert_with(|| uuid::Uuid::new_v4().into_bytes());
            Ok(())
        };
        // Ignore a failure, because the next request tries again.
        let _ = timeout(DRAW_WITHIN, edit(local, &draw)).await;
    }
    position(&local.image())
}

fn position(image: &MetadataImage) -> SourcePosition {
    let starts = image.brokers().iter().map(|it| BrokerStart {
        broker: it.id.get(),
        version: it.registered_at.0,
        process: it.incarnation.0.into_bytes(),
    });
    SourcePosition {
        incarnation: image.mirrors().site().incarnation,
        version: image.version().0,
        starts: starts.collect(),
    }
}

pub(super) async fn set_read_only(local: &Local, is_on: bool) -> Result<()> {
    let set = |image: &MetadataImage, site: &mut Site| {
        match image.read_only() {
            // A standby is already read-only. Do not set the flag, which would outlive the
            // standby's promotion.
            Some(ReadOnly::Standby(_)) if is_on => {}
            Some(reason @ ReadOnly::Standby(_)) => bail!(reason),
            _ => site.is_read_only = is_on,
        }
        Ok(())
    };
    edit(local, &set).await?;
    await_all_brokers(local).await
}

pub(super) async fn export_users(local: &Local, to: Option<&str>) -> Result<()> {
    if let Some(to) = to {
        ensure!(
            local.broker.security.access.has_authorizer(),
            "a cluster without an authorizer exports no users: set authorizer.class.name on every node"
        );
        let is_one_user = principal::user_name(to).is_some_and(|it| !it.is_empty())
            && ![principal::ANONYMOUS, principal::EVERYBODY].contains(&to);
        ensure!(
            is_one_user,
            "the users can only be exported to one user who logs in, such as User:standby"
        );
    }
    let set = |image: &MetadataImage, site: &mut Site| {
        match image.read_only() {
            // A read-only cluster allows a revocation, which must not wait. A standby copies this
            // setting, so the operator has to change it at the source.
            Some(ReadOnly::Ordered) if to.is_none() => {}
            Some(reason) => bail!(reason),
            None => {}
        }
        site.user_export = to.map(str::to_owned);
        Ok(())
    };
    edit(local, &set).await?;
    await_all_brokers(local).await
}

async fn edit(
    local: &Local,
    change: &dyn Fn(&MetadataImage, &mut Site) -> Result<()>,
) -> Result<()> {
    let mut decide = |image: &MetadataImage| {
        let old = image.mirrors().site();
        let mut site = old.clone();
        change(image, &mut site)?;
        let mut edited = MirrorChange::default();
        if site != *old {
            ensure!(image.supports(Feature::Standby), Feature::Standby.refusal());
            edited.standby.site = Some(site);
        }
        Ok(edited)
    };
    local.update(NO_MIRROR, &mut decide).await?;
    // Wait for the change, because the controller's response reaches this broker before the
    // metadata update does.
    let mut versions = local.broker.metadata.versions();
    let is_applied =
        |_: &ImageVersion| decide(&local.image()).is_ok_and(|it| it == MirrorChange::default());
    timeout(APPLY_WITHIN, versions.wait_for(is_applied))
        .await
        .context(NOT_APPLIED)??;
    Ok(())
}

const NOT_APPLIED: &str = "the change is stored, but a broker has not applied it yet: run `ottla cluster health`, and try again";

/// Returns once every live broker has reached this broker's metadata version.
async fn await_all_brokers(local: &Local) -> Result<()> {
    let version = local.image().version().0;
    let deadline = Instant::now() + APPLY_WITHIN;
    while !oldest_version(local).await.is_ok_and(|it| it >= version) {
        ensure!(Instant::now() < deadline, NOT_APPLIED);
        sleep(RETRY_BACKOFF).await;
    }
    Ok(())
}

async fn oldest_version(local: &Local) -> Result<u64> {
    let request = DescribeMirrorsRequest {
        name: None,
        scope: Scope::Position as i8,
    };
    let mut client = local.client();
    let mut oldest = u64::MAX;
    for id in client.metadata(Topics::NONE).await?.brokers.into_keys() {
        let answer = client.broker(id)?.call(&request).await?;
        let position: SourcePosition = from_json(&answer.decode()?.mirrors)?;
        oldest = oldest.min(position.version);
    }
    Ok(oldest)
}
