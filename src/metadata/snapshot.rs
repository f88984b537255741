//! Encodes and decodes a whole image for the quorum's snapshots. Pure: it uses no I/O and no clock.
//!
//! A snapshot has the same header as an entry, with a different magic. It contains the image's
//! counters, and the records that rebuild the image from an empty one.
//!
//! Equal images encode to equal bytes, and decoding returns an equal image (invariant M1). As a
//! check, the decoder compares the rebuilt image's digest with the digest in the snapshot.

use rkyv::rancor;
use rkyv::{Archive, Deserialize, Serialize};

use crate::image::Rejection;
use crate::record::{
    DecodeError, EncodeError, Record, check_format_supports_records, decode_frame, encode_frame, v1,
};
use crate::{BrokerEpoch, ImageVersion, MetadataImage};

/// The first four bytes of a snapshot. The letters stand for "ottla image".
const MAGIC: [u8; 4] = *b"OTIM";

/// The payload of a snapshot. `R` is the record type of its format version.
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
    /// One of the snapshot's records cannot be applied.
    #[error("cannot load the metadata snapshot: {0}")]
    Facts(Rejection),
    /// The snapshot's next broker epoch is negative.
    #[error("the metadata snapshot has an illegal counter")]
    Counter,
    /// The loaded image's digest differs from the stored digest.
    #[error(
        "the metadata snapshot is corrupt: it records the digest {saved:016x}, but its content has {loaded:016x}"
    )]
    Digest {
        /// The digest stored in the snapshot.
        saved: u64,
        /// The digest of the loaded image.
        loaded: u64,
    },
}

/// Encodes an image in the format version of its feature level.
///
/// # Errors
/// Fails if the image is too large, or contains a record that the format version cannot represent.
pub fn encode(image: &MetadataImage) -> Result<Vec<u8>, EncodeError> {
    let level = image.feature_level();
    let records = image.to_records();
    check_format_supports_records(&records, level)?;
    let payload = if level < 2 {
        rkyv::to_bytes::<rancor::Error>(&snapshot_of(image, v1::to_v1(records)?))
    } else {
        rkyv::to_bytes::<rancor::Error>(&snapshot_of(image, records))
    };
    encode_frame(MAGIC, level, &payload.map_err(|_| EncodeError::TooLarge)?)
}

fn snapshot_of<R>(image: &MetadataImage, records: Vec<R>) -> Snapshot<R> {
    Snapshot {
        version: image.version().0,
        rejected: image.rejected(),
        next_broker_epoch: image.next_broker_epoch().get(),
        next_producer_id: image.next_producer_id(),
        digest: image.digest(),
        records,
    }
}

/// Decodes a snapshot into an image.
///
/// # Errors
/// Fails if a newer release wrote the snapshot, or if it is corrupt.
pub fn decode(bytes: &[u8]) -> Result<MetadataImage, LoadError> {
    let (version, payload) = decode_frame(MAGIC, bytes)?;
    let snapshot = match version {
        1 => rkyv::from_bytes::<Snapshot<v1::Record>, rancor::Error>(payload)
            .map(Snapshot::into_newest_format),
        _ => rkyv::from_bytes::<Snapshot<Record>, rancor::Error>(payload),
    };
    let snapshot = snapshot.map_err(|_| DecodeError::Corrupt { reason: "archive" })?;
    let mut image = MetadataImage::default();
    image
        .apply_records(&snapshot.records)
        .map_err(LoadError::Facts)?;
    let next_epoch = BrokerEpoch::from_wire(snapshot.next_broker_epoch);
    let image = image.with_counters_from_snapshot(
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
    fn into_newest_format(self) -> Snapshot<Record> {
        Snapshot {
            version: self.version,
            rejected: self.rejected,
            next_broker_epoch: self.next_broker_epoch,
            next_producer_id: self.next_producer_id,
            digest: self.digest,
            records: v1::from_v1(self.records),
        }
    }
}
