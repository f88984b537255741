//! The object that describes one backup: the cluster's metadata, and where the records of each
//! partition are (decision 0040).

use ottla_config::Secret;
use ottla_config::keys::{broker_keys, key};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::Condition;
use ottla_metadata::mirror::{NO_MIRROR, SourceSecret};
use ottla_metadata::record::{Entry, Record, Resource};
use ottla_metadata::remote::{BackupRef, GENERATION_MARGIN, Origin, RemoteLog, RemoteStore};
use ottla_metadata::{MetadataImage, Overrides, PartitionIndex, TRANSACTION_TOPIC, TopicId};
use rkyv::{Archive, Deserialize, Serialize, rancor};

use crate::bucket::Destination;
use crate::name::{Directory, Kind, Name};
use crate::{Bucket, Error, Result, frame, seal};

/// One partition in a backup.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct LogBackup {
    pub topic: [u8; 16],
    pub partition: i32,
    /// The epoch of the leader that cut the log for this backup.
    pub leader_epoch: i32,
    /// The remote log at the cut, if the partition had one. All of its transactions had ended.
    pub tier: Option<RemoteLog>,
    /// The records from the end of `tier`, or from the log's start, up to the high watermark at the
    /// cut.
    pub copy: RemoteLog,
}

impl LogBackup {
    pub fn key(&self) -> (TopicId, PartitionIndex) {
        (
            TopicId::new(uuid::Uuid::from_bytes(self.topic)),
            PartitionIndex::from_wire(self.partition).unwrap_or_default(),
        )
    }

    /// The partition's remote logs, each with its directory.
    pub fn logs(&self) -> impl Iterator<Item = (Directory, RemoteLog)> {
        let (topic, partition) = self.key();
        let tier = self
            .tier
            .map(|log| (Directory::Tier(topic, partition), log));
        tier.into_iter()
            .chain([(Directory::Copies(topic, partition), self.copy)])
    }
}

/// A cluster at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Backup {
    pub moment_ms: i64,
    /// The cluster's id, as `meta.properties` has it.
    pub cluster_id: String,
    pub next_producer_id: i64,
    pub logs: Vec<LogBackup>,
    /// Whether the secrets were left out, because the cluster had no passphrase to encrypt them.
    pub lacks_secrets: bool,
    /// An encoded metadata entry with the records that are not secret.
    facts: Vec<u8>,
    /// An encrypted metadata entry with the secret records, which are applied after `facts`.
    secrets: Option<Vec<u8>>,
    /// The partitions that a partial backup lacks, each in one sentence with the reason. Empty in a
    /// complete backup.
    #[rkyv(with = rkyv::with::Skip)]
    pub lacks: Vec<String>,
}

impl Backup {
    /// Builds a backup from `image` and `logs`. This can be slow, because it derives a key from the
    /// passphrase.
    pub fn new(
        moment_ms: i64,
        cluster_id: String,
        image: &MetadataImage,
        logs: Vec<LogBackup>,
        passphrase: Option<&Secret>,
    ) -> Result<Self> {
        let (facts, secrets) = sorted_facts(image)?;
        let encode = |records| encode_facts(records, image.feature_level());
        let lacks_secrets = !secrets.is_empty() && passphrase.is_none();
        let secrets = match passphrase.filter(|_| !secrets.is_empty()) {
            Some(passphrase) => Some(
                seal::seal(passphrase.expose(), encode(secrets)?)
                    .ok_or_else(|| Error::Local("the secrets cannot be encrypted".to_owned()))?,
            ),
            None => None,
        };
        Ok(Self {
            moment_ms,
            cluster_id,
            next_producer_id: image.next_producer_id(),
            logs,
            lacks_secrets,
            facts: encode(facts)?,
            secrets,
            lacks: Vec::new(),
        })
    }

    /// The features, topics, partitions, settings, ACLs, quotas and mirrors.
    pub fn facts(&self) -> Result<Vec<Record>> {
        let mut facts = decode_facts(&self.facts)?;
        facts.retain(|it| !matches!(it, Record::Condition(_)));
        Ok(facts)
    }

    /// Adds the brokers' defaults for topics and groups. They need feature level 14.
    pub fn with_defaults(mut self, defaults: Overrides, level: u16) -> Result<Self> {
        if Feature::Checkups.exists_at(level) {
            let mut records = self.facts()?;
            records.push(
                Condition::Settings {
                    node: i32::MAX,
                    values: Vec::from_iter(defaults),
                }
                .into(),
            );
            self.facts = encode_facts(records, level)?;
        }
        Ok(self)
    }

    /// The defaults that applied at the time of the backup, keyed by the name of the broker
    /// setting. A backup from an older release has none.
    pub fn defaults(&self) -> Result<Overrides> {
        if let Some(Record::Condition(last)) = decode_facts(&self.facts)?.pop()
            && let Condition::Settings { values, .. } = *last
        {
            return Ok(Overrides::from_iter(values));
        }
        Ok(Overrides::new())
    }

    /// The total size of the backup's records.
    pub fn bytes(&self) -> u64 {
        self.logs
            .iter()
            .flat_map(LogBackup::logs)
            .map(|(_, log)| log.bytes)
            .sum()
    }

    pub const fn has_secrets(&self) -> bool {
        self.secrets.is_some()
    }

    /// The users, the settings that are passwords, and the mirrors with their secrets.
    pub fn secrets(&self, passphrase: &Secret) -> Result<Vec<Record>> {
        let Some(sealed) = &self.secrets else {
            return Ok(Vec::new());
        };
        let wrong = || {
            Error::Local(
                "backup.passphrase is not the passphrase with which this backup was made"
                    .to_owned(),
            )
        };
        decode_facts(&seal::open(passphrase.expose(), sealed).ok_or_else(wrong)?)
    }

    /// The metadata records that add the backup's remote logs to a restored `image`. `url` and
    /// `generation` are the prefix and the generation of the backup's object.
    ///
    /// B2: the remote logs stay under the old prefix. The generation distinguishes their objects
    /// from those that the new cluster writes.
    pub fn inheritance(&self, image: &MetadataImage, url: &str, generation: u64) -> Vec<Record> {
        let tiered = self.logs.iter().filter(|it| image.is_tiered(it.key().0));
        let logs = tiered.filter_map(|it| Some((it.key(), it.tier?)));
        let generation = generation.saturating_add(GENERATION_MARGIN);
        let origin = logs
            .clone()
            .any(|(_, log)| log.manifest.is_some())
            .then(|| Origin {
                url: url.to_owned(),
                first_own_generation: generation,
            });
        let mut records = vec![Record::of_store(RemoteStore {
            generation,
            fence: generation,
            origin,
            ..RemoteStore::default()
        })];
        records.extend(logs.map(|(key, log)| {
            Record::of_remote_log(
                key,
                RemoteLog {
                    inherited_bytes: log.bytes,
                    ..log
                },
            )
        }));
        records
    }

    fn decode(name: &Name, bytes: &[u8]) -> Result<Self> {
        let payload = frame::unwrap(name, bytes)?;
        let backup = if name.kind == Kind::Partial {
            rkyv::from_bytes::<(Vec<String>, Self), rancor::Error>(payload)
                .map(|(lacks, rest)| Self { lacks, ..rest })
        } else {
            rkyv::from_bytes::<Self, rancor::Error>(payload)
        };
        backup
            .ok()
            .filter(|it| it.moment_ms == name.number)
            .ok_or_else(|| Error::Damaged(name.to_string()))
    }
}

fn encode_facts(records: Vec<Record>, level: u16) -> Result<Vec<u8>> {
    Entry {
        decided_on: 0,
        records,
    }
    .encode(level)
    .map_err(|error| Error::Local(error.to_string()))
}

fn decode_facts(bytes: &[u8]) -> Result<Vec<Record>> {
    Entry::decode(bytes)
        .map(|entry| entry.records)
        .map_err(|error| Error::Local(error.to_string()))
}

/// A3: splits the metadata into the records that a backup stores as plaintext, and those that it
/// must encrypt.
fn sorted_facts(image: &MetadataImage) -> Result<(Vec<Record>, Vec<Record>)> {
    let purges = image.deletions().iter().map(|it| Record::TopicPurge {
        id: it.id.to_bytes(),
        purged_at: None,
    });
    let transactions = image
        .topics()
        .by_name(TRANSACTION_TOPIC)
        .map(|it| Record::TopicRemoval {
            id: it.id().to_bytes(),
        });
    let mut reduced = image.clone();
    reduced
        .apply_records(&purges.chain(transactions).collect::<Vec<_>>())
        .map_err(|error| Error::Local(error.to_string()))?;

    let mut facts = Vec::new();
    let mut secrets = Vec::new();
    for record in reduced.to_records() {
        match &record {
            Record::Config {
                resource: Resource::Cluster,
                key,
                ..
            } if is_secret(key) => secrets.push(record),
            Record::Credential { .. } => secrets.push(record),
            Record::Mirror {
                name,
                value: Some(mirror),
            } if mirror.secret != SourceSecret::default() => {
                let mut open = mirror.clone();
                open.secret = SourceSecret::default();
                facts.push(Record::of_mirror(name, &open));
                secrets.push(record);
            }
            // The backup lacks the records of a topic that is being restored, and a new cluster
            // could not finish that work.
            Record::MirroredTopic { value, .. }
                if value.mirror == NO_MIRROR && value.is_read_only() => {}
            // These belong to the old nodes or to the old prefix, or do not occur in an image
            // without deleted topics.
            Record::Config {
                resource: Resource::Broker(_),
                ..
            }
            | Record::BrokerRegistration(_)
            | Record::BrokerChange(_)
            | Record::BrokerRemoval { .. }
            | Record::Node { .. }
            | Record::DirectoryStates { .. }
            | Record::Condition(_)
            | Record::StoreHistory(_)
            | Record::UncleanElection { .. }
            | Record::OutsiderElection { .. }
            | Record::Handover { .. }
            | Record::RemoteStore(_)
            | Record::RemoteLog { .. }
            | Record::Backup { .. }
            | Record::PartitionChange(_)
            | Record::ProducerIds { .. }
            | Record::TopicRemoval { .. }
            | Record::TopicDeletion { .. }
            | Record::TopicRestoration { .. }
            | Record::TopicPurge { .. }
            | Record::DeferredMarker { .. } => {}
            Record::FeatureLevel { .. }
            | Record::Topic { .. }
            | Record::Partition { .. }
            | Record::Config { .. }
            | Record::Administrator { .. }
            | Record::Acl { .. }
            | Record::Quota { .. }
            | Record::Mirror { .. }
            | Record::MirrorHistory { .. }
            | Record::MirrorStanding { .. }
            | Record::Site(_)
            | Record::MirroredTopic { .. } => facts.push(record),
        }
    }
    Ok((facts, secrets))
}

/// As in Kafka, an unknown setting counts as a secret. The internal marks that ottla stores among
/// the settings do not.
fn is_secret(name: &str) -> bool {
    use ottla_metadata::image::{CLUSTER_ID, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS};
    ![CLUSTER_ID, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS].contains(&name)
        && broker_keys::find(name).is_none_or(|it| it.kind == key::Kind::Password)
}

impl Bucket {
    /// Stores a backup that was begun in `generation`.
    pub async fn put_backup(&self, generation: u64, backup: &Backup) -> Result<BackupRef> {
        let (kind, payload) = if backup.lacks.is_empty() {
            (Kind::Backup, rkyv::to_bytes(backup))
        } else {
            (
                Kind::Partial,
                rkyv::to_bytes(&(backup.lacks.clone(), backup.clone())),
            )
        };
        let object = self
            .put(
                Destination::new(Directory::Backups, generation),
                kind,
                backup.moment_ms,
                frame::wrap(payload)?,
            )
            .await?;
        Ok(BackupRef {
            object,
            bytes: backup.bytes(),
            lacks_secrets: backup.lacks_secrets,
        })
    }

    /// Reads a backup that is recorded in the metadata.
    pub async fn backup(&self, BackupRef { object, .. }: &BackupRef) -> Result<Backup> {
        Backup::decode(
            &Directory::Backups.name(Kind::Backup, object),
            &self.get(Directory::Backups, Kind::Backup, object).await?,
        )
    }

    /// Reads a backup that was found in a listing. Several objects can have the same moment,
    /// because each upload attempt has its own name.
    pub async fn listed_backup(&self, name: &Name) -> Result<Backup> {
        Backup::decode(name, &self.get_listed(name).await?)
    }
}
