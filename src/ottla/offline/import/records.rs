//! Decodes the records of Kafka's metadata log and folds them into the state that they describe.
//! Pure.
//!
//! A record of an unknown type or version is an error, because it could change the meaning of the
//! others.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_storage::DirectoryId;
use uuid::Uuid;

use crate::metadata::Overrides;
use crate::metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use crate::metadata::credential::{Credential, ScramHash};
use crate::metadata::quota::{EntityName, QuotaEntity};
use crate::metadata::record::PartitionState;
use crate::wire::reader::{DecodeError, Reader};

/// The `metadata.version` of Kafka 4.4.
const METADATA_VERSION_MAX: i16 = 33;
/// The resource type of a topic's settings.
pub(super) const TOPIC_RESOURCE: i8 = 2;
/// The leader in a change that does not elect one.
const LEADER_UNCHANGED: i32 = -2;

/// Kafka's numbers of the record types.
mod kind {
    pub(super) const REGISTER_BROKER: u32 = 0;
    pub(super) const UNREGISTER_BROKER: u32 = 1;
    pub(super) const TOPIC: u32 = 2;
    pub(super) const PARTITION: u32 = 3;
    pub(super) const CONFIG: u32 = 4;
    pub(super) const PARTITION_CHANGE: u32 = 5;
    pub(super) const FENCE_BROKER: u32 = 7;
    pub(super) const UNFENCE_BROKER: u32 = 8;
    pub(super) const REMOVE_TOPIC: u32 = 9;
    pub(super) const TOKEN: u32 = 10;
    pub(super) const CREDENTIAL: u32 = 11;
    pub(super) const FEATURE_LEVEL: u32 = 12;
    pub(super) const QUOTA: u32 = 14;
    pub(super) const PRODUCER_IDS: u32 = 15;
    pub(super) const BROKER_CHANGE: u32 = 17;
    pub(super) const ACL: u32 = 18;
    pub(super) const REMOVE_ACL: u32 = 19;
    pub(super) const NO_OP: u32 = 20;
    pub(super) const MIGRATION_STATE: u32 = 21;
    pub(super) const REMOVE_CREDENTIAL: u32 = 22;
    pub(super) const BEGIN_TRANSACTION: u32 = 23;
    pub(super) const END_TRANSACTION: u32 = 24;
    pub(super) const ABORT_TRANSACTION: u32 = 25;
    pub(super) const REMOVE_TOKEN: u32 = 26;
    pub(super) const REGISTER_CONTROLLER: u32 = 27;
    pub(super) const CLEAR_ELR: u32 = 28;
    pub(super) const UNREGISTER_CONTROLLER: u32 = 29;
}

#[derive(Clone, Default)]
pub(super) struct KafkaMetadata {
    /// `metadata.version`, which a cluster stores when it first runs.
    pub(super) version: Option<i16>,
    pub(super) is_migrating: bool,
    pub(super) brokers: BTreeMap<i32, Broker>,
    pub(super) controllers: BTreeSet<i32>,
    pub(super) topics: BTreeMap<Uuid, Topic>,
    /// By the type and the name of their resource.
    pub(super) settings: BTreeMap<(i8, String), Overrides>,
    pub(super) credentials: BTreeMap<(String, ScramHash), Credential>,
    pub(super) acls: BTreeMap<Uuid, Acl>,
    pub(super) quotas: BTreeMap<(QuotaEntity, String), f64>,
    /// The owners of the delegation tokens, by the tokens' ids.
    pub(super) tokens: BTreeMap<String, String>,
    pub(super) next_producer_id: i64,
}

#[derive(Clone)]
pub(super) struct Broker {
    pub(super) rack: Option<String>,
    /// The log directories that were online.
    pub(super) directories: Vec<DirectoryId>,
}

#[derive(Clone)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) partitions: BTreeMap<i32, PartitionState>,
}

#[derive(Default)]
pub(super) struct Replay {
    state: KafkaMetadata,
    before_transaction: Option<KafkaMetadata>,
}

impl Replay {
    pub(super) fn apply(&mut self, value: &[u8]) -> Result<()> {
        let mut reader = Reader::new(value);
        reader.set_flexible(true);
        ensure!(reader.varint()? == 1, "its frame has an unknown version");
        match (reader.varint()?, reader.varint()?) {
            (kind::BEGIN_TRANSACTION, 0) => self.before_transaction = Some(self.state.clone()),
            (kind::END_TRANSACTION, 0) => self.before_transaction = None,
            (kind::ABORT_TRANSACTION, 0) => {
                self.state = self
                    .before_transaction
                    .take()
                    .context("no transaction is open")?;
            }
            (kind, version) => self.state.apply(kind, version, &mut reader)?,
        }
        Ok(())
    }

    /// The state without an unfinished transaction, which Kafka's next controller would abort.
    pub(super) fn finish(self) -> KafkaMetadata {
        self.before_transaction.unwrap_or(self.state)
    }
}

impl KafkaMetadata {
    fn apply(&mut self, kind: u32, version: u32, reader: &mut Reader<'_>) -> Result<()> {
        match (kind, version) {
            (kind::NO_OP | kind::FENCE_BROKER | kind::UNFENCE_BROKER, 0) => {}
            (kind::REGISTER_BROKER, 0..=4) => {
                self.brokers.insert(reader.i32()?, broker(version, reader)?);
            }
            (kind::BROKER_CHANGE, 0..=3) => {
                let id = reader.i32()?;
                let _epoch = reader.i64()?;
                let online = tagged_directories(reader, 2)?;
                if let Some(broker) = self.brokers.get_mut(&id).filter(|_| !online.is_empty()) {
                    broker.directories = online;
                }
            }
            (kind::UNREGISTER_BROKER, 0) => {
                self.brokers.remove(&reader.i32()?);
            }
            (kind::REGISTER_CONTROLLER, 0) => {
                self.controllers.insert(reader.i32()?);
            }
            (kind::UNREGISTER_CONTROLLER, 0) => {
                self.controllers.remove(&reader.i32()?);
            }
            (kind::TOPIC, 0) => {
                let topic = Topic {
                    name: text(reader)?,
                    partitions: BTreeMap::new(),
                };
                self.topics.insert(reader.uuid()?, topic);
            }
            (kind::REMOVE_TOPIC, 0) => {
                let topic = self
                    .topics
                    .remove(&reader.uuid()?)
                    .context("its topic is unknown")?;
                self.settings.remove(&(TOPIC_RESOURCE, topic.name));
            }
            (kind::PARTITION | kind::PARTITION_CHANGE, 0..=2) => {
                let index = reader.i32()?;
                let topic = self
                    .topics
                    .get_mut(&reader.uuid()?)
                    .context("its topic is unknown")?;
                if kind == kind::PARTITION {
                    topic.partitions.insert(index, partition(version, reader)?);
                } else {
                    change(
                        topic
                            .partitions
                            .get_mut(&index)
                            .context("its partition is unknown")?,
                        reader,
                    )?;
                }
            }
            (kind::CLEAR_ELR, 0) => {
                let name = text(reader)?;
                let topics = self
                    .topics
                    .values_mut()
                    .filter(|it| name.is_empty() || it.name == name);
                for state in topics.flat_map(|it| it.partitions.values_mut()) {
                    state.elr.clear();
                    state.last_known_elr.clear();
                }
            }
            (kind::CONFIG, 0) => {
                let values = self
                    .settings
                    .entry((reader.i8()?, text(reader)?))
                    .or_default();
                match (text(reader)?, reader.nullable_string(true)?) {
                    (key, Some(value)) => values.insert(key, value.into_owned()),
                    (key, None) => values.remove(&key),
                };
            }
            (kind::CREDENTIAL, 0) => {
                self.credentials.insert(login(reader)?, credential(reader)?);
            }
            (kind::REMOVE_CREDENTIAL, 0) => {
                self.credentials.remove(&login(reader)?);
            }
            (kind::ACL, 0) => {
                self.acls.insert(reader.uuid()?, acl(reader)?);
            }
            (kind::REMOVE_ACL, 0) => {
                self.acls.remove(&reader.uuid()?);
            }
            (kind::QUOTA, 0) => {
                let key = (entity(reader)?, text(reader)?);
                let value = reader.f64()?;
                if reader.bool()? {
                    self.quotas.remove(&key);
                } else {
                    self.quotas.insert(key, value);
                }
            }
            (kind::TOKEN, 0) => {
                let owner = text(reader)?;
                let _requester = text(reader)?;
                let _renewers = reader.array(text)?;
                let _times = (reader.i64()?, reader.i64()?, reader.i64()?);
                self.tokens.insert(text(reader)?, owner);
            }
            (kind::REMOVE_TOKEN, 0) => {
                self.tokens.remove(&text(reader)?);
            }
            (kind::PRODUCER_IDS, 0) => {
                let _broker = (reader.i32()?, reader.i64()?);
                self.next_producer_id = self.next_producer_id.max(reader.i64()?);
            }
            (kind::FEATURE_LEVEL, 0) => {
                if let ("metadata.version", level) = (&*reader.string()?, reader.i16()?) {
                    ensure!(
                        level <= METADATA_VERSION_MAX,
                        "metadata.version {level} is newer than that of Kafka 4.4: use a newer ottla, or `ottla mirror`"
                    );
                    self.version = Some(level);
                }
            }
            // 0 is a cluster that never had ZooKeeper, and 3 one that has left it.
            (kind::MIGRATION_STATE, 0) => self.is_migrating = !matches!(reader.i8()?, 0 | 3),
            _ => bail!(
                "its type {kind} in version {version} is unknown to Apache Kafka 4.4: use a newer ottla, or `ottla mirror`"
            ),
        }
        Ok(())
    }
}

fn text(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    reader.string().map(Cow::into_owned)
}

/// Replaces a list of brokers, unless the record has null for it.
fn set_brokers(list: &mut Vec<i32>, reader: &mut Reader<'_>) -> Result<bool, DecodeError> {
    if let Some(brokers) = reader.nullable_array(true, Reader::i32)? {
        *list = brokers;
    }
    Ok(true)
}

fn set_directories(
    state: &mut PartitionState,
    reader: &mut Reader<'_>,
) -> Result<bool, DecodeError> {
    if let Some(ids) = reader.nullable_array(true, |it| it.uuid().map(Uuid::into_bytes))? {
        state.directories = ids;
    }
    Ok(true)
}

fn tagged_directories(
    reader: &mut Reader<'_>,
    wanted: u32,
) -> Result<Vec<DirectoryId>, DecodeError> {
    let mut directories = Vec::new();
    reader.tags(|reader, tag| {
        if tag == wanted {
            directories = reader.array(|it| it.uuid().map(DirectoryId::new))?;
        }
        Ok(tag == wanted)
    })?;
    Ok(directories)
}

fn broker(version: u32, reader: &mut Reader<'_>) -> Result<Broker, DecodeError> {
    let _is_migrating = version >= 2 && reader.bool()?;
    let _process = (reader.uuid()?, reader.i64()?);
    reader.array(|it| {
        let _endpoint = (it.string()?, it.string()?, it.u16()?, it.i16()?);
        it.skip_tags()
    })?;
    reader.array(|it| {
        let _feature = (it.string()?, it.i16()?, it.i16()?);
        it.skip_tags()
    })?;
    let rack = reader.nullable_string(true)?.map(Cow::into_owned);
    let _is_fenced = reader.bool()?;
    let _is_stopping = version >= 1 && reader.bool()?;
    Ok(Broker {
        rack,
        directories: tagged_directories(reader, 0)?,
    })
}

fn partition(version: u32, reader: &mut Reader<'_>) -> Result<PartitionState, DecodeError> {
    let mut state = PartitionState::default();
    for list in [
        &mut state.replicas,
        &mut state.isr,
        &mut state.removing,
        &mut state.adding,
    ] {
        set_brokers(list, reader)?;
    }
    (state.leader, state.leader_epoch, state.partition_epoch) =
        (reader.i32()?, reader.i32()?, reader.i32()?);
    if version >= 1 {
        set_directories(&mut state, reader)?;
    }
    reader.tags(|reader, tag| match tag {
        1 => set_brokers(&mut state.elr, reader),
        2 => set_brokers(&mut state.last_known_elr, reader),
        _ => Ok(false),
    })?;
    Ok(state)
}

/// A change carries no epochs. Each one raises the partition epoch, and each that names a leader
/// raises the leader epoch.
fn change(state: &mut PartitionState, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    state.partition_epoch = state.partition_epoch.saturating_add(1);
    reader.tags(|reader, tag| match tag {
        0 => set_brokers(&mut state.isr, reader),
        1 => {
            let leader = reader.i32()?;
            if leader != LEADER_UNCHANGED {
                (state.leader, state.leader_epoch) = (leader, state.leader_epoch.saturating_add(1));
            }
            Ok(true)
        }
        2 => set_brokers(&mut state.replicas, reader),
        3 => set_brokers(&mut state.removing, reader),
        4 => set_brokers(&mut state.adding, reader),
        6 => set_brokers(&mut state.elr, reader),
        7 => set_brokers(&mut state.last_known_elr, reader),
        8 => set_directories(state, reader),
        _ => Ok(false),
    })
}

fn login(reader: &mut Reader<'_>) -> Result<(String, ScramHash)> {
    Ok((
        text(reader)?,
        ScramHash::from_code(reader.i8()?).context("its SCRAM mechanism is unknown")?,
    ))
}

fn credential(reader: &mut Reader<'_>) -> Result<Credential> {
    Ok(Credential {
        salt: reader.bytes()?.into_owned(),
        stored_key: reader.bytes()?.into_owned(),
        server_key: reader.bytes()?.into_owned(),
        iterations: reader.i32()?.try_into()?,
    })
}

fn acl(reader: &mut Reader<'_>) -> Result<Acl> {
    Ok(Acl {
        resource_type: ResourceType::from_code(reader.i8()?)
            .context("the ACL's resource type is unknown")?,
        name: text(reader)?,
        pattern_type: PatternType::from_code(reader.i8()?)
            .context("the ACL's pattern type is unknown")?,
        principal: text(reader)?,
        host: text(reader)?,
        operation: Operation::from_code(reader.i8()?).context("the ACL's operation is unknown")?,
        permission: Permission::from_code(reader.i8()?)
            .context("the ACL's permission is unknown")?,
    })
}

fn entity(reader: &mut Reader<'_>) -> Result<QuotaEntity> {
    let parts = reader.array(|it| {
        let part = (it.string()?, it.nullable_string(true)?);
        it.skip_tags().map(|()| part)
    })?;
    let mut entity = QuotaEntity::default();
    for (kind, name) in parts {
        *entity
            .part_mut(&kind)
            .context("the quota's entity type is unknown")? =
            Some(EntityName::from_wire(name.as_deref()));
    }
    Ok(entity)
}
