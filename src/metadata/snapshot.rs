//! The whole image as bytes: what a snapshot of the quorum holds. Pure.
//!
//! - Equal images give equal bytes, and the bytes give back an equal image (M1): the digest stands
//!   in the snapshot and is compared.
//! - The frame is that of entries, with a magic of its own; the content is the counters and the
//!   facts that make the image out of nothing.

use rkyv::rancor;
use rkyv::{Archive, Deserialize, Serialize};

use crate::image::Rejection;
use crate::record::{DecodeError, EncodeError, Record, check_level, frame, unframe, v1};
use crate::{BrokerEpoch, ImageVersion, MetadataImage};

/// For "ottla image".
const MAGIC: [u8; 4] = *b"OTIM";

/// `R` are the facts of a format version.
#[derive(Archive, Serialize, Deserialize)]
struct Snapshot<R> {
    version: u64,
    rejected: u64,
    next_broker_epoch: i64,
    next_producer_id: i64,
    digest: u64,
    records: Vec<R>,
}

/// Why a snapshot could not be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The bytes are not a snapshot that this build reads.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The facts contradict each other.
    #[error("cannot load the metadata snapshot: {0}")]
    Facts(Rejection),
    /// A counter is negative.
    #[error("the metadata snapshot has an illegal counter")]
    Counter,
    /// The image is not the one that was saved.
    #[error(
        "the metadata snapshot is corrupt: it records the digest {saved:016x}, but its content has {loaded:016x}"
    )]
    Digest {
        /// What stands in the snapshot.
        saved: u64,
        /// What the loaded image has.
        loaded: u64,
    },
}

/// The bytes of an image, in the format version that belongs to its feature level.
///
/// # Errors
/// The image is beyond any legal size.
pub fn encode(image: &MetadataImage) -> Result<Vec<u8>, EncodeError> {
    let (level, records) = (image.feature_level(), image.to_records());
    check_level(&records, level)?;
    let payload = if level < 2 {
        rkyv::to_bytes::<rancor::Error>(&of(image, v1::older(records)?))
    } else {
        rkyv::to_bytes::<rancor::Error>(&of(image, records))
    };
    frame(MAGIC, level, &payload.map_err(|_| EncodeError::TooLarge)?)
}

fn of<R>(image: &MetadataImage, records: Vec<R>) -> Snapshot<R> {
    Snapshot {
        version: image.version().0,
        rejected: image.rejected(),
        next_broker_epoch: image.next_broker_epoch().get(),
        next_producer_id: image.next_producer_id(),
        digest: image.digest(),
        records,
    }
}

/// The image of some bytes.
///
/// # Errors
/// A newer version wrote them, or they are not what was written.
pub fn decode(bytes: &[u8]) -> Result<MetadataImage, LoadError> {
    let (version, payload) = unframe(MAGIC, bytes)?;
    let snapshot = match version {
        1 => rkyv::from_bytes::<Snapshot<v1::Record>, rancor::Error>(payload).map(Snapshot::newer),
        _ => rkyv::from_bytes::<Snapshot<Record>, rancor::Error>(payload),
    };
    let snapshot = snapshot.map_err(|_| DecodeError::Corrupt { reason: "archive" })?;
    let mut image = MetadataImage::default();
    image
        .apply_records(&snapshot.records)
        .map_err(LoadError::Facts)?;
    let next_epoch = BrokerEpoch::from_wire(snapshot.next_broker_epoch);
    let image = image.with_counters(
        ImageVersion(snapshot.version),
        snapshot.rejected,
        next_epoch.ok_or(LoadError::Counter)?,
        snapshot.next_producer_id,
    );
    let loaded = image.digest();
    if loaded == snapshot.digest {
        Ok(image)
    } else {
        Err(LoadError::Digest {
            saved: snapshot.digest,
            loaded,
        })
    }
}

impl Snapshot<v1::Record> {
    fn newer(self) -> Snapshot<Record> {
        Snapshot {
            version: self.version,
            rejected: self.rejected,
            next_broker_epoch: self.next_broker_epoch,
            next_producer_id: self.next_producer_id,
            digest: self.digest,
            records: v1::newer(self.records),
        }
    }
}
