//! Where the metadata place a replica, and how a record stores that for all replicas of a partition.
//!
//! Kafka's directory ids are 128 random bits, and an imported cluster keeps them. So no bit of an id
//! can say that the replica is lost.

use ottla_storage::ids::DirectoryId;
use uuid::Uuid;

use crate::ids::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED, Location};
use crate::image::RecordError;

/// The place of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDirectory {
    /// A data directory, or one of the reserved ids.
    pub reported: DirectoryId,
    /// The directory that has the log of a lost replica, for example while that disk hangs. Always
    /// `None` below feature level 29.
    pub lost_in: Option<DirectoryId>,
}

impl From<DirectoryId> for ReplicaDirectory {
    fn from(reported: DirectoryId) -> Self {
        Self {
            reported,
            lost_in: None,
        }
    }
}

impl ReplicaDirectory {
    /// A lost replica, whose log is in `home` if that is known.
    pub const fn lost(home: Option<DirectoryId>) -> Self {
        Self {
            reported: DIRECTORY_LOST,
            lost_in: home,
        }
    }

    /// The field `directories` of a record: an id for each replica, and then a second one for each if
    /// any is lost in a known directory.
    pub fn encode(all: &[Self]) -> Vec<[u8; 16]> {
        let mut ids: Vec<_> = all.iter().map(|it| it.reported).collect();
        if all.iter().any(|it| it.lost_in.is_some()) {
            ids.extend(
                all.iter()
                    .map(|it| it.lost_in.unwrap_or(DIRECTORY_UNASSIGNED)),
            );
        }
        ids.iter().map(|id| id.uuid().into_bytes()).collect()
    }

    /// Reads that field for `count` replicas. An empty list leaves all of them unassigned.
    pub(super) fn decode(stored: &[[u8; 16]], count: usize) -> Result<Vec<Self>, RecordError> {
        if ![0, count, 2 * count].contains(&stored.len()) {
            return Err(RecordError::Field("directories"));
        }
        let id_at = |at: usize| Some(DirectoryId::new(Uuid::from_bytes(*stored.get(at)?)));
        let place = |at| Self {
            reported: id_at(at).unwrap_or(DIRECTORY_UNASSIGNED),
            lost_in: id_at(count + at).filter(|id| Location::of(*id) == Location::Directory),
        };
        Ok((0..count).map(place).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka 4.4 has made this id. It has the variant of RFC 4122, and 15 as its version.
    const OF_KAFKA: DirectoryId =
        DirectoryId::new(Uuid::from_u128(0xa7fe_813a_2da2_f578_aaf3_2fd0_387e_c3fa));

    #[test]
    fn any_id_can_name_a_directory_or_the_home_of_a_lost_replica() {
        let present = ReplicaDirectory::from(OF_KAFKA);
        for (all, id_count) in [
            ([present, ReplicaDirectory::lost(None)], 2),
            ([present, ReplicaDirectory::lost(Some(OF_KAFKA))], 4),
        ] {
            let stored = ReplicaDirectory::encode(&all);
            assert_eq!(stored.len(), id_count);
            assert_eq!(ReplicaDirectory::decode(&stored, 2).unwrap(), all);
            assert!(ReplicaDirectory::decode(&stored, 3).is_err());
        }
    }
}
