//! Reads the resources of a cluster that the files manage. A part that cannot be read is an error,
//! and never counts as absent.

mod described;
mod subjects;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::registry_location::Location;
use ottla_cli_base::{Connect, access, share};
use ottla_client::{Client, ClientError, Topics};
use ottla_config::security::AuthorizerConfig;
use ottla_encoding::registry::{Refusal, Registry};
use ottla_platform::collect::CollectTree as _;
use ottla_security::client::Login;
use ottla_security::principal::{self, group_name};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_config_resources::ListConfigResourcesRequest;

use super::owned::{self, Section};
use super::settings;
use super::state::{Caller, ClusterName, Declared, Id, Observed, Topic};
use crate::acl::dormant::GroupSupport;
use crate::acl::letters::Letters;
use crate::queue::{SIZE_SETTING, partitions_of, required_prefix};
use crate::{acl, quota, reassign, topic, user};

const NO_BROKER: &str = "the cluster lists no live broker";
const DEFAULT_SIZE_SETTING: &str = "message.max.bytes";

/// The connections to a cluster and to its schema registry.
pub(super) struct Cluster {
    pub(super) client: Client,
    pub(super) registry: Registry,
    /// The principal derived from the login name. `None` for a certificate or a token.
    login: Option<String>,
}

/// Whether the error says that the cluster has no such resources at all.
pub(super) fn is_unsupported(error: &anyhow::Error) -> bool {
    let lacks_api = matches!(
        error.downcast_ref::<ClientError>(),
        Some(
            ClientError::NoCommonVersion { .. }
                | ClientError::Encode { .. }
                | ClientError::Told {
                    code: ErrorCode::SecurityDisabled,
                    ..
                }
        )
    );
    lacks_api || Refusal::code_of(error) == Refusal::DISABLED
}

impl Cluster {
    pub(super) fn open(connect: &Connect, location: &Location) -> Result<Self> {
        let security = connect.credentials.security()?;
        let login = match security.login() {
            Some(Login::Password(login)) => Some(principal::of_user(&login.user).to_string()),
            None if security.is_anonymous() => Some(principal::ANONYMOUS.to_owned()),
            _ => None,
        };
        Ok(Self {
            client: connect.client()?,
            registry: location.open(connect)?,
            login,
        })
    }

    pub(super) async fn observe(&mut self, files: &Declared) -> Result<Observed> {
        let (id, metadata) = self.client.identified_metadata(Topics::NONE).await?;
        let broker = metadata.brokers.values().next().context(NO_BROKER)?;
        let name = ClusterName {
            id,
            address: broker.address.to_string(),
        };
        if let Some((place, wanted)) = files
            .cluster_ids
            .iter()
            .find(|(_, wanted)| !wanted.contains(&name.id))
        {
            bail!(
                "{place}: the files are for the cluster {}, but this is {name}: check --bootstrap or the profile, or list both ids if \
                 you have switched to a standby",
                wanted.join(" or ")
            );
        }
        let mut found = Observed {
            name,
            ..Observed::default()
        };
        for section in Section::ALL {
            if !files.owned.has(section) && !files.declares(section) {
                if section == Section::Acls && files.declares(Section::Users) {
                    // These serve only a warning, so a failure to read them is no error.
                    found.foreign_acls = acl::all(&mut self.client).await.unwrap_or_default();
                }
                continue;
            }
            match self.read(section, files, &mut found).await {
                Err(error) if is_unsupported(&error) && !files.declares(section) => {}
                outcome => outcome?,
            }
        }
        let changes_groups = found.state.gives_other_groups_than(&files.state);
        if changes_groups && found.state.acls.is_empty() && found.foreign_acls.is_empty() {
            found.foreign_acls = acl::all(&mut self.client).await.unwrap_or_default();
        }
        let names_groups = files
            .state
            .acls
            .iter()
            .any(|it| group_name(&it.principal).is_some());
        if found.state.acls != files.state.acls
            || found.state.users != files.state.users
            || changes_groups
        {
            found.caller = self
                .caller()
                .await
                .context("cannot check whether the plan would take away your own access")?;
        } else if names_groups {
            // This is only for a warning, so a user who may not ask goes on.
            found.caller = self.caller().await.unwrap_or_default();
        }
        if found.state.acls != files.state.acls
            || found.state.groups != files.state.groups
            || changes_groups
        {
            found.letters = Letters::read(&mut self.client).await;
        }
        Ok(found)
    }

    pub(super) async fn read(
        &mut self,
        section: Section,
        files: &Declared,
        found: &mut Observed,
    ) -> Result<()> {
        let client = &mut self.client;
        let outcome = match section {
            Section::Settings => cluster_settings(client, files, found).await,
            Section::Topics => topics(client, files, found).await,
            Section::Groups => groups(client, files, found).await,
            Section::Users => users(client, files, found).await,
            Section::Acls => acls(client, files, found).await,
            Section::Quotas => quotas(client, files, found).await,
            Section::Subjects => subjects::read(&mut self.registry, files, found).await,
        };
        outcome.with_context(|| format!("cannot read the cluster's {}", section.name()))
    }

    async fn caller(&mut self) -> Result<Caller> {
        let answer = self.client.call_any(&access::request()).await?;
        let status = access::read(&answer)?;
        let is_guessed = status.is_none();
        let group_support = status.as_ref().map(|(status, _)| GroupSupport::of(status));
        let has_subgroups = status
            .as_ref()
            .is_some_and(|it| it.0.group_rules.has_subgroups);
        let rules = if let Some((status, _)) = status {
            AuthorizerConfig {
                super_users: status.super_users.into_iter().collect_tree(),
                allows_without_acl: status.allows_without_acl,
            }
        } else {
            // Apache Kafka lists this setting only if it was given, and hides its value.
            let (name, mut broker) = any_broker(&mut self.client).await?;
            let entries = configs::entries(&mut broker, Kind::Broker, &name).await?;
            AuthorizerConfig {
                super_users: BTreeSet::new(),
                allows_without_acl: entries
                    .iter()
                    .any(|it| it.key == "allow.everyone.if.no.acl.found"),
            }
        };
        let (principal, address) = access::caller(&answer)?.unzip();
        Ok(Caller {
            principal: principal.or_else(|| self.login.clone()),
            address,
            groups: access::caller_groups(&answer)?,
            group_support: group_support.unwrap_or_default(),
            has_subgroups,
            rules,
            is_guessed,
        })
    }

    /// Whether resources may be hidden from this user. Brokers silently omit the topics and
    /// subjects that a user may not describe.
    pub(super) async fn may_hide_resources(&mut self) -> bool {
        let has_no_acls = acl::all(&mut self.client)
            .await
            .is_err_and(|error| is_unsupported(&error));
        let is_super_user = |caller: Caller| {
            caller
                .principal
                .is_some_and(|it| caller.rules.super_users.contains(&it))
        };
        !has_no_acls && !self.caller().await.is_ok_and(is_super_user)
    }
}

/// The id of a live broker, and a client that asks only that broker.
async fn any_broker(client: &mut Client) -> Result<(String, Client)> {
    let mut brokers = client.metadata(Topics::NONE).await?.brokers;
    let (id, broker) = brokers.pop_first().context(NO_BROKER)?;
    Ok((id.to_string(), client.only(broker.address)))
}

pub(super) async fn keys_of_cluster_settings(client: &mut Client) -> Result<Vec<String>> {
    let described = described::read(client, Kind::Broker, &[String::new()]).await?;
    Ok(described
        .into_iter()
        .flat_map(|(_, it)| it.own.into_keys())
        .collect())
}

async fn cluster_settings(
    client: &mut Client,
    files: &Declared,
    found: &mut Observed,
) -> Result<()> {
    for (_, mut values) in described::read(client, Kind::Broker, &[String::new()]).await? {
        values.own.retain(|key, _| files.manages_setting(key));
        found.state.settings = values.own;
    }
    let (name, mut broker) = any_broker(client).await?;
    for (_, values) in described::read(&mut broker, Kind::Broker, &[name]).await? {
        found.inherited.insert(Id::Settings, values.inherited);
    }
    Ok(())
}

async fn topics(client: &mut Client, files: &Declared, found: &mut Observed) -> Result<()> {
    let mut metadata = client.metadata(Topics::All).await?;
    if !files.dead_letter_topics.is_empty() {
        found.dead_letter_prefix = required_prefix(client).await?;
    }
    let exists = |name: &String| metadata.topics.contains_key(name);
    if !files.dead_letter_topics.iter().all(exists) {
        for name in files.state.queue_topics.values().flatten() {
            let limit = size_limit(client, files, name, exists(name)).await?;
            found
                .job_size_limits
                .extend(limit.map(|it| (name.clone(), it)));
        }
    }
    metadata.topics.retain(|name, topic| {
        !topic.is_internal && !owned::is_internal(name) && files.manages(&Id::Topic(name.clone()))
    });
    // A partition has additional replicas while it moves. If the user may not list the moves, those
    // replicas are counted too.
    let moving = match reassign::target_sizes(client).await {
        Err(error)
            if matches!(
                error.downcast_ref::<ClientError>(),
                Some(ClientError::Refused {
                    code: ErrorCode::ClusterAuthorizationFailed,
                    ..
                })
            ) =>
        {
            BTreeMap::new()
        }
        outcome => outcome?,
    };
    found
        .restorable_topics
        .extend(topic::restorable(client).await?);
    let names: Vec<_> = metadata.topics.keys().cloned().collect();
    for (name, values) in described::read(client, Kind::Topic, &names).await? {
        let partitions = &metadata.existing(&name)?.partitions;
        let mut sizes = BTreeSet::new();
        for (index, partition) in partitions {
            let target = moving.get(&(name.clone(), *index)).copied();
            sizes.insert(i16::try_from(target.unwrap_or(partition.replicas.len()))?);
        }
        let topic = Topic {
            partitions: Some(i32::try_from(partitions.len())?),
            replication_factor: sizes.first().copied().filter(|_| sizes.len() == 1),
            settings: values.own,
        };
        found
            .inherited
            .insert(Id::Topic(name.clone()), values.inherited);
        found.state.topics.insert(name, topic);
    }
    Ok(())
}

/// Returns `None` for a new topic if the brokers' default cannot be read, which needs a permission
/// on the cluster.
async fn size_limit(
    client: &mut Client,
    files: &Declared,
    topic: &str,
    exists: bool,
) -> Result<Option<String>> {
    let value = |entries: Vec<configs::Entry>, key: &str| {
        entries.into_iter().find(|it| it.key == key)?.value
    };
    if exists {
        let entries = configs::entries(client, Kind::Topic, topic).await?;
        return Ok(value(entries, SIZE_SETTING));
    }
    if let Some(declared) = files.state.settings.get(DEFAULT_SIZE_SETTING) {
        return Ok(Some(declared.clone()));
    }
    let (name, mut broker) = any_broker(client).await?;
    let entries = configs::entries(&mut broker, Kind::Broker, &name).await;
    Ok(entries.ok().and_then(|it| value(it, DEFAULT_SIZE_SETTING)))
}

async fn configurable_groups(client: &mut Client) -> Result<Vec<String>> {
    let request = ListConfigResourcesRequest {
        resource_types: vec![Kind::Group as i8],
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let listed = response
        .config_resources
        .iter()
        .filter(|it| it.resource_type == Kind::Group as i8);
    Ok(listed.map(|it| it.resource_name.to_string()).collect())
}

pub(super) async fn groups_with_settings(client: &mut Client) -> Result<Vec<String>> {
    let names = configurable_groups(client).await?;
    let mut described = described::read(client, Kind::Group, &names).await?;
    described.retain(|(_, values)| !values.own.is_empty());
    Ok(described.into_iter().map(|(name, _)| name).collect())
}

async fn groups(client: &mut Client, files: &Declared, found: &mut Observed) -> Result<()> {
    let mut names = configurable_groups(client).await?;
    names.retain(|name| files.manages(&Id::Group(name.clone())));
    for (name, values) in described::read(client, Kind::Group, &names).await? {
        if settings::starts_at_oldest_job(&values.own) {
            let partitions = share::partitions(client, &name)
                .await
                .with_context(|| format!("queue {name}"))?;
            for (topic, _) in partitions.into_keys() {
                found
                    .state
                    .queue_topics
                    .entry(name.clone())
                    .or_default()
                    .insert(topic);
            }
        }
        if !values.own.is_empty() {
            found.state.groups.insert(name, values.own);
        }
    }
    for (name, wanted) in &files.state.queue_topics {
        let started = found.state.queue_topics.get(name);
        if started.is_some_and(|it| wanted.is_subset(it)) {
            continue;
        }
        // After a failure or for an unknown topic, the plan keeps its step, whose validation
        // reports the cause.
        if !matches!(share::member_count(client, name).await, Ok(Some(1..))) {
            continue;
        }
        let left = found.left_to_workers.entry(name.clone()).or_default();
        for topic in wanted {
            if files.state.topics.contains_key(topic)
                || partitions_of(client, topic)
                    .await
                    .is_ok_and(|it| !it.is_empty())
            {
                left.insert(topic.clone());
            }
        }
    }
    Ok(())
}

async fn users(client: &mut Client, files: &Declared, found: &mut Observed) -> Result<()> {
    for (name, hashes) in user::users(client).await? {
        if files.manages(&Id::User(name.clone())) {
            found
                .state
                .users
                .insert(name, hashes.into_iter().collect_tree());
        }
    }
    Ok(())
}

async fn acls(client: &mut Client, files: &Declared, found: &mut Observed) -> Result<()> {
    for acl in acl::all(client).await? {
        if files.manages(&Id::Acl(acl.clone())) {
            found.state.acls.insert(acl);
        } else {
            found.foreign_acls.push(acl);
        }
    }
    Ok(())
}

async fn quotas(client: &mut Client, files: &Declared, found: &mut Observed) -> Result<()> {
    for (entity, key, limit) in quota::all(client).await? {
        if files.manages(&Id::Quota(entity.clone())) {
            found
                .state
                .quotas
                .entry(entity)
                .or_default()
                .insert(key, limit.to_string());
        }
    }
    Ok(())
}
