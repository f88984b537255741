//! The data directories that brokers report as full or cordoned, and their effect on replica
//! placement and ISR membership.
//!
//! A report outlives a restart of its broker, so that a cordoned broker gets no replicas while it
//! is down.

use ottla_storage::ids::DirectoryId;

use crate::ids::DIRECTORY_UNASSIGNED;
use crate::image::RecordError;
use crate::image::brokers::parse_directory_ids;
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::record::Record;
use crate::{BrokerId, MetadataImage, PartitionImage};

/// The data directories of one broker that are full or cordoned. Replica placement avoids these
/// directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryStates {
    /// The directories whose disks are full. The replicas in these directories cannot append
    /// records.
    pub full: Vec<DirectoryId>,
    /// The directories listed in `cordoned.log.dirs`. Their existing replicas work as usual.
    pub cordoned: Vec<DirectoryId>,
}

static NONE_FULL_OR_CORDONED: DirectoryStates = DirectoryStates {
    full: Vec::new(),
    cordoned: Vec::new(),
};

impl DirectoryStates {
    /// The record that gives a broker these states.
    pub fn to_record(&self, broker: BrokerId) -> Record {
        let bytes = |ids: &[DirectoryId]| ids.iter().map(|id| id.uuid().into_bytes()).collect();
        Record::DirectoryStates {
            broker: broker.get(),
            full: bytes(&self.full),
            cordoned: bytes(&self.cordoned),
        }
    }

    fn digest(&self, broker: BrokerId) -> u64 {
        let mut digest = Digest::new(20);
        digest.write_i32(broker.get());
        for ids in [&self.full, &self.cordoned] {
            digest.write_u64(ids.len() as u64);
            for id in ids {
                digest.write_uuid(id.uuid().into_bytes());
            }
        }
        digest.finish()
    }
}

/// Whether a broker has a directory for a new replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vacancy {
    /// At least one directory is neither full nor cordoned.
    Open,
    /// The online directories that are not cordoned are all full.
    Full,
    /// Every online directory is cordoned.
    Cordoned,
}

/// The full and cordoned directories of each broker. A broker without such directories has no
/// entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct DirectoryStatesImage {
    by_broker: CowMap<BrokerId, DirectoryStates>,
    digest: u64,
}

impl DirectoryStatesImage {
    pub(super) fn set(
        &mut self,
        broker: i32,
        full: &[[u8; 16]],
        cordoned: &[[u8; 16]],
    ) -> Result<(), RecordError> {
        let broker = BrokerId::from_wire(broker).ok_or(RecordError::UnknownBroker)?;
        let states = DirectoryStates {
            full: parse_directory_ids(full)?,
            cordoned: parse_directory_ids(cordoned)?,
        };
        if let Some(old) = self.by_broker.remove(&broker) {
            self.digest = self.digest.wrapping_sub(old.digest(broker));
        }
        if states != NONE_FULL_OR_CORDONED {
            self.digest = self.digest.wrapping_add(states.digest(broker));
            self.by_broker.insert(broker, states);
        }
        Ok(())
    }

    /// The directory states' part of the image's digest. `None` if no directory is full or
    /// cordoned, so that the image then has the same digest as in older releases, which have no
    /// directory states.
    pub(super) fn digest(&self) -> Option<u64> {
        (self.by_broker.len() > 0).then_some(self.digest)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let all = self.by_broker.iter();
        all.map(|(broker, states)| states.to_record(*broker))
    }
}

impl MetadataImage {
    /// The directory states that the broker last reported.
    pub fn directory_states(&self, broker: BrokerId) -> &DirectoryStates {
        let reported = self.directory_states.by_broker.find(&broker);
        reported.unwrap_or(&NONE_FULL_OR_CORDONED)
    }

    /// Whether one of a broker's online directories can take a new replica.
    pub fn vacancy(&self, broker: BrokerId) -> Vacancy {
        let states = self.directory_states.by_broker.find(&broker);
        let Some((states, registration)) = states.zip(self.brokers.find(broker)) else {
            return Vacancy::Open;
        };
        let online = registration.directories.iter();
        let mut allowed = online.filter(|id| !states.cordoned.contains(id)).peekable();
        if allowed.peek().is_none() {
            Vacancy::Cordoned
        } else if allowed.all(|id| states.full.contains(id)) {
            Vacancy::Full
        } else {
            Vacancy::Open
        }
    }

    /// Whether a replica in `directory` is out of disk space. A replica that has no directory yet
    /// (`DIRECTORY_UNASSIGNED`) is out of space if the broker's directories for new replicas are
    /// all full (`Vacancy::Full`).
    pub fn is_full(&self, broker: BrokerId, directory: Option<DirectoryId>) -> bool {
        if directory == Some(DIRECTORY_UNASSIGNED) {
            return self.vacancy(broker) == Vacancy::Full;
        }
        directory.is_some_and(|id| self.directory_states(broker).full.contains(&id))
    }

    /// Whether the broker's replica must stay out of the ISR because its disk is full. In the ISR,
    /// the replica would stall the next write.
    ///
    /// Returns false if writes are blocked anyway: the ISR is below its minimum size, or all its
    /// members have full disks too.
    pub fn waits_for_room(&self, partition: &PartitionImage, broker: BrokerId) -> bool {
        let is_full = |id: &BrokerId| self.is_full(*id, partition.directory_of(*id));
        let is_below_minimum = !partition.elr.is_empty() || !partition.last_known_elr.is_empty();
        is_full(&broker)
            && !partition.isr.contains(&broker)
            && !is_below_minimum
            && !partition.isr.iter().all(is_full)
    }
}
