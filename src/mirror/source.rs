//! A mirror's requests to its source, apart from those for records and groups. None of them changes
//! anything at the source.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ottla_broker::Broker;
use ottla_client::mirror::{Inventory, from_json, login};
use ottla_client::{
    At, Client, ClientError, Isolation, Metadata, Said, Topics, all_acls_request, read_acls,
};
use ottla_config::ConfigSource;
use ottla_metadata::Overrides;
use ottla_metadata::acl::{Acl, Operation};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Mirror, MirrorOptions, OpenTransactions, SourcePosition, TRANSACTIONS_SCOPE, USERS_SCOPE,
};
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use ottla_platform::collect::CollectTree as _;
use ottla_security::allowlist::Allowlist;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_client_quotas::DescribeClientQuotasRequest;
use ottla_wire::messages::describe_cluster::DescribeClusterRequest;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_wire::messages::describe_mirrors::DescribeMirrorsRequest;
use ottla_wire::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use ottla_wire::messages::metadata::MetadataRequest;

use super::partition::{Offsets, TopicPartition};
use super::status::Scope;
use crate::sync::access::{Access, Quota};
use crate::sync::settings::{Described, Setting, in_topic_unit};
use crate::sync::users::Export;

const REQUEST_WITHIN: Duration = Duration::from_secs(10);
/// The resource type of topics in `DescribeConfigs`, and how many of them one request names.
const TOPIC: i8 = 2;
const TOPICS_IN_REQUEST: usize = 200;
const BROKER: i8 = 4;

#[derive(Clone)]
pub(super) struct Source {
    pub(super) client: Client,
    cluster_id: String,
}

impl Source {
    /// Does not connect. The first request opens the first connection.
    pub(super) fn of(broker: &Broker, mirror: &Mirror) -> Result<Self> {
        let addresses = mirror.options.source.iter().map(|it| {
            it.parse()
                .map_err(|expected| anyhow!("the source {it}: {expected}"))
        });
        ensure!(
            !mirror.secret.is_version_2() || broker.metadata.load().supports(Feature::Failover),
            Feature::Failover.refusal_of("OAUTHBEARER and references to secrets")
        );
        let allowlist = Allowlist::of(&broker.config.values);
        let security = login::security(&mirror.secret, allowlist).map_err(anyhow::Error::msg)?;
        let client = Client::new(
            addresses.collect::<Result<_>>()?,
            REQUEST_WITHIN,
            Arc::new(security),
        );
        Ok(Self {
            client,
            cluster_id: mirror.source_cluster.clone(),
        })
    }

    /// The named topics, or all that the mirror may see.
    pub(super) async fn metadata(&mut self, names: Option<&[String]>) -> Result<Metadata> {
        let topics = names.map_or(Topics::All, |names| Topics::Named {
            names,
            may_create: false,
        });
        let (id, metadata) = self
            .client
            .identified_metadata(topics)
            .await
            .map_err(explained)?;
        ensure!(
            id == self.cluster_id,
            "the source's address leads to the cluster {id}, but the mirror copies the cluster {}: \
             correct the address with `ottla mirror alter --source`",
            self.cluster_id
        );
        Ok(metadata)
    }

    /// Asks the leaders for offsets once, without retries. Returns the offsets that they reported,
    /// and an error if a leader could not be asked.
    pub(super) async fn offsets(
        &mut self,
        partitions: &[TopicPartition],
        at: At,
    ) -> (Offsets, Result<()>) {
        if partitions.is_empty() {
            return (Offsets::new(), Ok(()));
        }
        let partitions: Vec<_> = partitions.iter().map(TopicPartition::to_wire).collect();
        let response = self
            .client
            .offsets_now(&partitions, at, Isolation::ReadUncommitted)
            .await;
        let offsets = response
            .answers
            .into_iter()
            .filter_map(|((topic, index), found)| {
                let offset = Offset::from_wire(found.ok()?.offset?)?;
                Some((TopicPartition::from_wire(&topic, index)?, offset))
            });
        (
            offsets.collect_tree(),
            response
                .failure
                .map_or(Ok(()), |error| Err(explained(error))),
        )
    }

    /// Returns the values of those `keys` that are set explicitly on one of the source's brokers.
    pub(super) async fn broker_settings(
        &mut self,
        keys: impl Iterator<Item = &'static str>,
    ) -> Result<Overrides> {
        let brokers = self
            .client
            .metadata(Topics::NONE)
            .await
            .map_err(explained)?
            .brokers;
        let id = *brokers
            .keys()
            .next()
            .ok_or_else(|| anyhow!("the source lists no broker"))?;
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: BROKER,
                resource_name: id.to_string().into(),
                configuration_keys: Some(keys.map(Into::into).collect()),
            }],
            ..DescribeConfigsRequest::default()
        };
        let answer = self
            .client
            .broker(id)?
            .call(&request)
            .await
            .map_err(explained)?;
        let mut settings = Overrides::new();
        for result in answer.decode()?.results {
            answer.check(result.error_code).map_err(explained)?;
            let given = result
                .configs
                .into_iter()
                .filter(|it| it.config_source != ConfigSource::Default.wire_code());
            settings.extend(
                given.filter_map(|it| Some((it.name.into_owned(), it.value?.into_owned()))),
            );
        }
        Ok(settings)
    }

    /// Fails unless the mirror may read all of these topics, which are sorted.
    pub(super) async fn check_readable(&mut self, names: &[String]) -> Result<()> {
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        };
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        let topics = answer.decode()?.topics.into_iter();
        let denied = topics.filter(|it| !allows(it.topic_authorized_operations, Operation::Read));
        let denied: Vec<_> = denied
            .filter_map(|it| it.name)
            .filter(|name| names.binary_search(&name.to_string()).is_ok())
            .collect();
        ensure!(
            denied.is_empty(),
            "the source does not allow the mirror's user to read {}: grant it Read on the topics",
            listed(denied)
        );
        Ok(())
    }

    /// Whether the mirror's user has Describe on the cluster. Without it, `ListGroups` silently
    /// omits the groups that the user may not describe.
    pub(super) async fn lists_all_groups(&mut self) -> Result<bool> {
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..DescribeClusterRequest::default()
        };
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        Ok(allows(
            answer.decode()?.cluster_authorized_operations,
            Operation::Describe,
        ))
    }

    /// `None` if the source is Kafka or an earlier ottla, or if the mirror's user may not describe
    /// the cluster.
    pub(super) async fn inventory(&mut self) -> Result<Option<Inventory>> {
        if !self.lists_all_groups().await? {
            return Ok(None);
        }
        self.client.inventory().await.map_err(explained)
    }

    /// Only a source that provides an inventory supports this request.
    pub(super) async fn position(&mut self) -> Result<SourcePosition> {
        let request = DescribeMirrorsRequest {
            name: None,
            scope: Scope::Position as i8,
        };
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        let response = answer.decode()?;
        answer.check(response.error_code).map_err(explained)?;
        Ok(from_json(&response.mirrors)?)
    }

    /// `None` if the broker runs a release that cannot list them. Only a source that provides an
    /// inventory supports this request.
    pub(super) async fn open_transactions(
        &mut self,
        broker: i32,
    ) -> Result<Option<OpenTransactions>> {
        let request = DescribeMirrorsRequest {
            name: None,
            scope: TRANSACTIONS_SCOPE,
        };
        let answer = self.client.broker(broker)?.call(&request).await?;
        let response = answer.decode()?;
        if response.error_code == ErrorCode::InvalidRequest {
            return Ok(None);
        }
        answer.check(response.error_code)?;
        Ok(Some(from_json(&response.mirrors)?))
    }

    /// Returns `None` if the source does not list its users.
    pub(super) async fn user_names(&mut self) -> Result<Option<Vec<String>>> {
        if !self.lists_all_groups().await? {
            return Ok(None);
        }
        let request = DescribeUserScramCredentialsRequest { users: None };
        let answer = match self.client.call_known(&request).await {
            Err(ClientError::NoCommonVersion { .. }) => return Ok(None),
            answer => answer.map_err(explained)?,
        };
        let response = answer.decode()?;
        let names = response.results.iter().map(|it| it.user.to_string());
        Ok((!response.error_code.is_error()).then(|| names.collect()))
    }

    pub(super) async fn users(&mut self) -> Result<Export> {
        let request = DescribeMirrorsRequest {
            name: None,
            scope: USERS_SCOPE,
        };
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        let response = answer.decode()?;
        if response.error_code.is_error() {
            let reason = response.error_message.as_deref();
            bail!(
                "cannot copy the users: {}",
                reason.unwrap_or_else(|| response.error_code.message())
            );
        }
        // The parser's message could quote a credential.
        serde_json::from_slice(&response.mirrors).map_err(|_| {
            anyhow!("the source's export of its users cannot be read: upgrade this cluster")
        })
    }

    pub(super) async fn settings(&mut self, names: &[String]) -> Result<Described> {
        let mut described = Described::new();
        for names in names.chunks(TOPICS_IN_REQUEST) {
            let resources = names.iter().map(|name| DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: name.into(),
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                include_synonyms: true,
                ..DescribeConfigsRequest::default()
            };
            let answer = self.client.call_known(&request).await.map_err(explained)?;
            for result in answer.decode()?.results {
                let settings = result.configs.into_iter().filter_map(|it| {
                    let of_topic = ConfigSource::Topic.wire_code();
                    let is_override = it.config_source == of_topic;
                    let below_topic = it.synonyms.iter().find(|one| one.source != of_topic);
                    let overridden = below_topic
                        .filter(|_| is_override)
                        .and_then(|one| in_topic_unit(&it.name, &one.name, one.value.as_deref()?));
                    Some(Setting {
                        key: it.name.into_owned(),
                        value: it.value?.into_owned(),
                        is_override,
                        overridden,
                    })
                });
                let settings = match result.error_code {
                    ErrorCode::None => Ok(settings.collect()),
                    ErrorCode::TopicAuthorizationFailed => Err(
                        "the source does not allow the mirror's user to see the settings: grant it \
                         DescribeConfigs on the topic"
                            .to_owned(),
                    ),
                    code => Err(format!(
                        "the source does not describe the settings: {}",
                        Said(code)
                    )),
                };
                described.insert(result.resource_name.into_owned(), settings);
            }
        }
        Ok(described)
    }

    /// The ACLs and quotas, as far as the mirror copies them.
    pub(super) async fn access(&mut self, options: &MirrorOptions) -> Result<Access> {
        let mut access = Access::default();
        if options.copy_acls {
            access.acls = self.acls().await?;
        }
        if options.copy_quotas {
            access.quotas = Some(self.quotas(&mut access.unknown_quotas).await?);
        }
        Ok(access)
    }

    /// `None` if the source has no authorizer.
    async fn acls(&mut self) -> Result<Option<Vec<Acl>>> {
        let request = all_acls_request();
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        let response = answer.decode()?;
        match response.error_code {
            ErrorCode::SecurityDisabled => return Ok(None),
            ErrorCode::ClusterAuthorizationFailed => bail!(
                "the source does not allow the mirror's user to list ACLs: grant it Describe on the cluster, or use --no-acls"
            ),
            code => answer.check(code)?,
        }
        let acls: Option<_> = read_acls(&response).into_iter().collect();
        acls.map(Some).context(
            "the source has a kind of ACL that ottla does not know: use --no-acls, and add the \
             ACLs with `ottla acl add`",
        )
    }

    async fn quotas(&mut self, unknown: &mut Vec<String>) -> Result<Vec<Quota>> {
        let request = DescribeClientQuotasRequest::default();
        let answer = self.client.call_known(&request).await.map_err(explained)?;
        let response = answer.decode()?;
        ensure!(
            response.error_code != ErrorCode::ClusterAuthorizationFailed,
            "the source does not allow the mirror's user to list quotas: grant it DescribeConfigs on the cluster, or use --no-quotas"
        );
        answer.check(response.error_code)?;
        let mut quotas = Vec::new();
        for entry in response.entries.iter().flatten() {
            let entity =
                entry
                    .entity
                    .iter()
                    .try_fold(QuotaEntity::default(), |mut entity, part| {
                        *entity.part_mut(&part.entity_type)? =
                            Some(EntityName::from_wire(part.entity_name.as_deref()));
                        Some(entity)
                    });
            for it in &entry.values {
                match (
                    &entity,
                    QuotaKey::from_name(&it.key),
                    QuotaValue::new(it.value),
                ) {
                    (Some(entity), Some(key), Some(value)) => {
                        quotas.push((entity.clone(), key, value));
                    }
                    _ => unknown.push(format!("{}={}", it.key, it.value)),
                }
            }
        }
        Ok(quotas)
    }
}

/// Whether a bit field of authorized operations includes `operation`. A negative field carries no
/// information, and counts as allowing it.
const fn allows(operations: i32, operation: Operation) -> bool {
    operations < 0 || operations & (1 << operation.code()) != 0
}

/// The partitions that the named topics have in `metadata`.
pub(super) fn partitions_of(metadata: &Metadata, names: &[String]) -> Vec<TopicPartition> {
    let topics = names
        .iter()
        .filter_map(|name| metadata.topics.get_key_value(name));
    topics
        .flat_map(|(name, topic)| {
            topic
                .partitions
                .keys()
                .filter_map(|index| TopicPartition::from_wire(name, *index))
        })
        .collect()
}

/// Rewords a client error for the source. The client's own messages suggest the flags for
/// connecting to this cluster, which would be the wrong advice here.
pub(super) fn explained(error: ClientError) -> anyhow::Error {
    const FILE: &str = "in the file that you give to --source-config";
    match error {
        ClientError::Connect { address, cause, .. } => anyhow!(
            "cannot connect to the source at {address} ({cause}): every broker of this cluster \
             must reach the addresses that the source advertises"
        ),
        ClientError::Timeout {
            address,
            api,
            after,
        } => anyhow!(
            "the source at {address} did not answer {api} within {} s",
            after.as_secs()
        ),
        ClientError::NeedsTls { address } => {
            anyhow!("the source at {address} requires TLS: set security.protocol {FILE}")
        }
        ClientError::Tls { address, reason } => anyhow!(
            "no TLS connection to the source at {address}: {reason}; check security.protocol and ssl.* {FILE}"
        ),
        ClientError::Handshake { address, cause } => anyhow!(
            "the source at {address} closed the connection during the TLS handshake ({cause}): check security.protocol {FILE}"
        ),
        ClientError::NeedsLogin {
            address,
            mechanisms,
        } => anyhow!(
            "the source at {address} asks for a login ({mechanisms}): set security.protocol and sasl.* {FILE}"
        ),
        ClientError::Login {
            address, reason, ..
        } => anyhow!(
            "the source at {address} refused the login: {reason}; check sasl.mechanism and sasl.jaas.config {FILE}"
        ),
        ClientError::Credentials(reason) | ClientError::IssuerAway(reason) => {
            anyhow!("cannot log in at the source: {reason}")
        }
        error => anyhow!("the source: {error}"),
    }
}
