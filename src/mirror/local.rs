//! A mirror's requests to its own cluster. They go through the same relay as the console's
//! requests, with a node's principal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_broker::Broker;
use ottla_client::mirror::from_json;
use ottla_client::{Client, RETRY_BACKOFF, Topics, printable};
use ottla_config::registry;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{Mirror, MirrorChange, MirrorHistory, MirroredTopic, Standing};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_quorum::{Carriers, relay};
use ottla_security::client::Login;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_mirrors::DescribeMirrorsRequest;
use ottla_wire::messages::update_mirror::UpdateMirrorRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::history;
use super::status::{BrokerReport, Gathered, Scope};
use crate::records::shared_source::SharedSource;

const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// The longest time that an unresponsive broker can delay a status.
const REPORT_WITHIN: Duration = Duration::from_secs(5);

/// The controller has refused a change, and has applied no part of it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refused(String);

#[derive(Clone)]
pub(super) struct Local {
    pub(super) broker: Arc<Broker>,
    pub(super) incarnation: String,
    pub(super) shared_source: SharedSource,
    carriers: Carriers,
    /// Separate connections for reports. Responses arrive in order, so a slow write would delay a
    /// report on a shared connection.
    report_carriers: Carriers,
}

impl Local {
    pub(super) fn new(
        broker: Arc<Broker>,
        incarnation: String,
        carriers: impl Fn() -> Carriers,
    ) -> Self {
        Self {
            broker,
            incarnation,
            shared_source: SharedSource::default(),
            carriers: carriers(),
            report_carriers: carriers(),
        }
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.broker.metadata.image()
    }

    /// The user as whom the brokers log in to each other, if they use a password.
    pub(super) fn own_user(&self) -> Option<&str> {
        match &self.broker.security.to_brokers.login {
            Some(Login::Password(login)) => Some(&login.user),
            _ => None,
        }
    }

    pub(super) fn has_registry(&self, image: &MetadataImage) -> bool {
        image.supports(Feature::Schemas)
            && registry::is_enabled(&self.broker.config_layers(image, None))
    }

    pub(super) fn client(&self) -> Client {
        relay::node_client(&self.broker, &self.carriers, REQUEST_WITHIN)
    }

    /// Submits the change that `decide` derives from the metadata. If the metadata change in the
    /// meantime, calls `decide` again.
    pub(super) async fn update(
        &self,
        name: &str,
        decide: &mut dyn FnMut(&MetadataImage) -> Result<MirrorChange>,
    ) -> Result<()> {
        let deadline = Instant::now() + REQUEST_WITHIN;
        loop {
            let image = self.image();
            let mut change = decide(&image)?;
            if change == MirrorChange::default() {
                return Ok(());
            }
            change.revision = image.mirrors().revision();
            let request = UpdateMirrorRequest {
                name: name.into(),
                change: change.encode().into(),
            };
            let unknown = "the controller has not confirmed the change, so check `ottla mirror status` before you try again";
            let answer = self.client().call_any(&request).await.context(unknown)?;
            let response = answer.decode()?;
            let reason = response
                .error_message
                .as_deref()
                .unwrap_or_else(|| response.error_code.message());
            match response.error_code {
                ErrorCode::None => {
                    for effect in effects(&change, name, &image)
                        .iter()
                        .filter(|_| !change.validate_only)
                    {
                        tracing::info!(
                            mirror = name,
                            "the mirror has changed {}",
                            printable(effect)
                        );
                    }
                    return Ok(());
                }
                ErrorCode::InvalidUpdateVersion | ErrorCode::NotController
                    if Instant::now() < deadline =>
                {
                    sleep(RETRY_BACKOFF).await;
                }
                ErrorCode::InvalidRequest | ErrorCode::PolicyViolation => {
                    bail!(Refused(reason.to_owned()))
                }
                _ => bail!("{unknown}: {reason}"),
            }
        }
    }

    /// Lets `edit` change the states of the mirror's topics.
    pub(super) async fn edit_topics(
        &self,
        name: &str,
        edit: &dyn Fn(&TopicImage, &mut MirroredTopic),
    ) -> Result<()> {
        self.update(name, &mut |image| Ok(edited(image, name, edit)))
            .await
    }

    pub(super) async fn edit_history(
        &self,
        name: &str,
        edit: &dyn Fn(&MetadataImage, &mut MirrorHistory),
    ) -> Result<()> {
        let mut decide = |image: &MetadataImage| {
            find(image, name)?;
            let mut history = history::of(image, name);
            edit(image, &mut history);
            Ok(MirrorChange {
                addition: history::stored(image, name, history),
                ..MirrorChange::default()
            })
        };
        self.update(name, &mut decide).await
    }

    /// Lets `edit` change the mirror's standing. Below feature level 20, nothing is stored.
    pub(super) async fn edit_standing(
        &self,
        name: &str,
        edit: &dyn Fn(&mut Standing),
    ) -> Result<()> {
        let mut decide = |image: &MetadataImage| {
            find(image, name)?;
            let mut standing = history::standing(image, name);
            edit(&mut standing);
            let mut change = MirrorChange::default();
            change.standby.standing = history::stored_standing(image, name, standing);
            Ok(change)
        };
        self.update(name, &mut decide).await
    }

    /// Asks every live broker about the partitions that it leads. The result omits the partitions
    /// of a broker that does not answer.
    pub(super) async fn gather(&self, name: Option<&str>, scope: Scope) -> Result<Gathered> {
        let mut client = relay::node_client(&self.broker, &self.report_carriers, REPORT_WITHIN);
        let mut requests = JoinSet::new();
        for id in client.metadata(Topics::NONE).await?.brokers.into_keys() {
            let link = client.broker(id)?;
            let request = DescribeMirrorsRequest {
                name: name.map(|it| it.to_owned().into()),
                scope: scope as i8,
            };
            requests.spawn_local(async move {
                let answer = link.call(&request).await.ok()?;
                from_json::<Vec<BrokerReport>>(&answer.decode().ok()?.mirrors).ok()
            });
        }
        Ok(Gathered::of(
            requests.join_all().await.into_iter().flatten().flatten(),
        ))
    }
}

pub(super) fn find<'i>(image: &'i MetadataImage, name: &str) -> Result<&'i Mirror> {
    let found = image.mirrors().find(name).map(AsRef::as_ref);
    found.with_context(|| {
        format!("there is no mirror named {name}: `ottla mirror list` shows the mirrors")
    })
}

/// The topics of a mirror, by name.
pub(super) fn topics_of<'i>(
    image: &'i MetadataImage,
    name: &'i str,
) -> BTreeMap<&'i str, (&'i TopicImage, &'i MirroredTopic)> {
    let topics = image.mirrors().topics_of(name).filter_map(|(id, state)| {
        let topic = image.topics().by_id(id)?;
        Some((&**topic.name(), (&**topic, &**state)))
    });
    topics.collect_tree()
}

/// Applies `edit` to the states of the mirror's topics, and returns a change that stores the
/// modified ones.
pub(super) fn edited(
    image: &MetadataImage,
    name: &str,
    edit: &dyn Fn(&TopicImage, &mut MirroredTopic),
) -> MirrorChange {
    let states = topics_of(image, name)
        .into_values()
        .filter_map(|(topic, old)| {
            let mut new = old.clone();
            edit(topic, &mut new);
            (new != *old).then(|| (topic.id().to_bytes(), new))
        });
    MirrorChange {
        states: states.collect(),
        ..MirrorChange::default()
    }
}

/// One line for each topic, ACL and quota that a change affects.
pub(super) fn effects(change: &MirrorChange, name: &str, image: &MetadataImage) -> Vec<String> {
    change
        .effects(name, image)
        .iter()
        .map(|(resource, effect)| format!("{resource}: {effect}"))
        .collect()
}
