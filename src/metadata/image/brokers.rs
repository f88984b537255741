//! The registered brokers.

use std::sync::Arc;

use ottla_storage::ids::DirectoryId;
use uuid::Uuid;

use crate::ids::{Location, is_reserved_directory};
use crate::image::RecordError;
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::record::{BrokerChange, BrokerRegistration, EndpointRecord, Record};
use crate::{BrokerEpoch, BrokerId, ImageVersion, Incarnation};

/// The range of feature levels that a broker supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    /// The lowest supported level.
    pub min: u16,
    /// The highest supported level.
    pub max: u16,
}

/// One broker's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    /// The broker's node id.
    pub id: BrokerId,
    /// Identifies this registration. Requests from an earlier process of the broker carry a lower
    /// epoch.
    pub epoch: BrokerEpoch,
    /// Identifies the process that registered. It changes with every restart.
    pub incarnation: Incarnation,
    /// The first image version that contains this registration.
    pub registered_at: ImageVersion,
    /// The broker's advertised addresses, one for each listener.
    pub endpoints: Vec<EndpointRecord>,
    /// `broker.rack`: replicas of a partition are spread over racks.
    pub rack: Option<String>,
    /// Data directories that are online.
    pub directories: Vec<DirectoryId>,
    /// The levels of `ottla.version` that the broker supports.
    pub feature: FeatureRange,
    /// Whether the broker is fenced. A fenced broker leads no partition, is in no ISR, and is
    /// hidden from clients.
    pub is_fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
}

impl BrokerImage {
    /// Whether the broker is neither fenced nor in controlled shutdown.
    pub const fn is_active(&self) -> bool {
        !self.is_fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker can serve a replica in `directory`. `DIRECTORY_UNASSIGNED` counts as
    /// online. That is safe, because when any directory of a broker fails, the controller marks the
    /// broker's unassigned replicas as lost.
    pub fn is_online(&self, directory: DirectoryId) -> bool {
        match Location::of(directory) {
            Location::Unassigned => true,
            Location::Directory => self.directories.contains(&directory),
            Location::Lost | Location::Damaged | Location::Reserved => false,
        }
    }

    /// The broker's address for `listener`.
    ///
    /// An empty `listener` selects the first endpoint. Controller-only nodes pass an empty name, as
    /// they have no inter-broker listener.
    pub fn endpoint(&self, listener: &str) -> Option<&EndpointRecord> {
        self.endpoints
            .iter()
            .find(|endpoint| endpoint.listener == listener || listener.is_empty())
    }

    fn from_record(record: &BrokerRegistration) -> Result<Self, RecordError> {
        Ok(Self {
            id: BrokerId::from_wire(record.broker).ok_or(RecordError::UnknownBroker)?,
            epoch: BrokerEpoch::from_wire(record.epoch)
                .ok_or(RecordError::Field("broker epoch"))?,
            incarnation: Incarnation(Uuid::from_bytes(record.incarnation)),
            registered_at: ImageVersion(record.registered_at),
            endpoints: record.endpoints.clone(),
            rack: record.rack.clone(),
            directories: parse_directory_ids(&record.directories)?,
            feature: FeatureRange {
                min: record.feature_min,
                max: record.feature_max,
            },
            is_fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
        })
    }

    pub fn to_record(&self) -> BrokerRegistration {
        BrokerRegistration {
            broker: self.id.get(),
            epoch: self.epoch.get(),
            incarnation: self.incarnation.0.into_bytes(),
            registered_at: self.registered_at.0,
            endpoints: self.endpoints.clone(),
            rack: self.rack.clone(),
            directories: self
                .directories
                .iter()
                .map(|dir| dir.uuid().into_bytes())
                .collect(),
            feature_min: self.feature.min,
            feature_max: self.feature.max,
            fenced: self.is_fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
        }
    }

    fn digest(&self) -> u64 {
        let mut digest = Digest::new(3);
        digest.write_i32(self.id.get());
        digest.write_u64(self.epoch.get().cast_unsigned());
        digest.write_uuid(self.incarnation.0.into_bytes());
        digest.write_u64(self.registered_at.0);
        digest.write_u64(self.endpoints.len() as u64);
        for endpoint in &self.endpoints {
            digest.write_str(&endpoint.listener);
            digest.write_str(&endpoint.host);
            digest.write_u64(u64::from(endpoint.port));
            digest.write_i32(i32::from(endpoint.security_protocol));
        }
        digest.write_bool(self.rack.is_some());
        digest.write_str(self.rack.as_deref().unwrap_or_default());
        digest.write_u64(self.directories.len() as u64);
        self.directories
            .iter()
            .for_each(|dir| digest.write_uuid(dir.uuid().into_bytes()));
        digest.write_u64(u64::from(self.feature.min));
        digest.write_u64(u64::from(self.feature.max));
        digest.write_bool(self.is_fenced);
        digest.write_bool(self.in_controlled_shutdown);
        digest.finish()
    }
}

/// The registrations of all brokers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokersImage {
    by_id: CowMap<BrokerId, Arc<BrokerImage>>,
    digest: u64,
}

impl BrokersImage {
    /// The registration of the broker `id`.
    pub fn find(&self, id: BrokerId) -> Option<&Arc<BrokerImage>> {
        self.by_id.find(&id)
    }

    /// Every broker, sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.by_id.iter().map(|(_, broker)| broker)
    }

    /// Whether the broker is registered, unfenced and not shutting down.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.find(id).is_some_and(|broker| broker.is_active())
    }

    pub(crate) const fn by_id_map(&self) -> &CowMap<BrokerId, Arc<BrokerImage>> {
        &self.by_id
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    /// Adds or updates a registration, and returns its epoch. `next_epoch` is the lowest epoch that
    /// a new registration may have.
    pub(super) fn register(
        &mut self,
        record: &BrokerRegistration,
        next_epoch: BrokerEpoch,
    ) -> Result<BrokerEpoch, RecordError> {
        let broker = BrokerImage::from_record(record)?;
        let is_amendment = self
            .find(broker.id)
            .is_some_and(|old| old.epoch == broker.epoch && old.incarnation == broker.incarnation);
        if !is_amendment && broker.epoch < next_epoch {
            return Err(RecordError::Field("broker epoch"));
        }
        let epoch = broker.epoch;
        self.insert_registration(broker);
        Ok(epoch)
    }

    pub(super) fn apply_change(&mut self, change: &BrokerChange) -> Result<(), RecordError> {
        let mut broker =
            BrokerImage::clone(self.find_broker_with_epoch(change.broker, change.epoch)?);
        if let Some(fenced) = change.fenced {
            broker.is_fenced = fenced;
        }
        if let Some(in_controlled_shutdown) = change.in_controlled_shutdown {
            broker.in_controlled_shutdown = in_controlled_shutdown;
        }
        if let Some(named) = &change.directories {
            broker.directories = parse_directory_ids(named)?;
        }
        self.insert_registration(broker);
        Ok(())
    }

    pub(super) fn remove(&mut self, id: i32, epoch: i64) -> Result<(), RecordError> {
        let broker = self.find_broker_with_epoch(id, epoch)?;
        let id = broker.id;
        let digest = broker.digest();
        self.by_id.remove(&id);
        self.digest = self.digest.wrapping_sub(digest);
        Ok(())
    }

    pub(super) fn append_records(&self, records: &mut Vec<Record>) {
        let mut brokers: Vec<&Arc<BrokerImage>> = self.iter().collect();
        // Emit the records in ascending order of broker epochs, because `register` requires that
        // order when they are applied.
        brokers.sort_by_key(|broker| broker.epoch);
        records.extend(
            brokers
                .iter()
                .map(|b| Record::BrokerRegistration(b.to_record())),
        );
    }

    fn find_broker_with_epoch(
        &self,
        id: i32,
        epoch: i64,
    ) -> Result<&Arc<BrokerImage>, RecordError> {
        BrokerId::from_wire(id)
            .and_then(|id| self.find(id))
            .filter(|broker| broker.epoch.get() == epoch)
            .ok_or(RecordError::UnknownBroker)
    }

    fn insert_registration(&mut self, broker: BrokerImage) {
        let is = broker.digest();
        let old = self.by_id.insert(broker.id, Arc::new(broker));
        let was = old.map_or(0, |old| old.digest());
        self.digest = self.digest.wrapping_sub(was).wrapping_add(is);
    }
}

pub(super) fn parse_directory_ids(named: &[[u8; 16]]) -> Result<Vec<DirectoryId>, RecordError> {
    let ids: Vec<DirectoryId> = named
        .iter()
        .map(|id| DirectoryId::new(Uuid::from_bytes(*id)))
        .collect();
    if ids.iter().any(|id| is_reserved_directory(*id)) {
        return Err(RecordError::Field("directories"));
    }
    Ok(ids)
}
