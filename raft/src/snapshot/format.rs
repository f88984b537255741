//! Encodes and decodes snapshot files. docs/formats/raft-snapshot.md describes the layout.

use crate::archive::{self, SnapshotMetaRecord};
use crate::cursor::Cursor;

const MAGIC: u32 = u32::from_le_bytes(*b"OTRS");
pub(super) const VERSION: u8 = 1;
/// The header holds the magic number, the version, three zero bytes, the sizes of the metadata and
/// of the state, and the checksum.
const HEADER_SIZE: usize = 24;

/// A decoded snapshot that borrows its state from the file's bytes.
#[derive(Debug)]
pub(crate) struct SnapshotView<'a> {
    pub(crate) meta: SnapshotMetaRecord,
    pub(crate) state: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodeError {
    Newer(u8),
    Invalid(&'static str),
}

/// Encodes a snapshot file: the header, then `meta`, then `state`.
pub(crate) fn encode(meta: &SnapshotMetaRecord, state: &[u8]) -> Vec<u8> {
    let meta = archive::to_bytes(meta);
    let mut out = Vec::with_capacity(HEADER_SIZE + meta.len() + state.len());
    out.extend_from_slice(&MAGIC.to_le_bytes());
    out.extend_from_slice(&[VERSION, 0, 0, 0]);
    out.extend_from_slice(&u32::try_from(meta.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(&u64::try_from(state.len()).unwrap_or(u64::MAX).to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&out);
    hasher.update(&meta);
    hasher.update(state);
    out.extend_from_slice(&hasher.finalize().to_le_bytes());
    out.extend_from_slice(&meta);
    out.extend_from_slice(state);
    out
}

/// Validates and decodes the output of [`encode`], without copying the state.
pub(crate) fn decode(bytes: &[u8]) -> Result<SnapshotView<'_>, DecodeError> {
    use DecodeError::Invalid;

    let mut cursor = Cursor::new(bytes);
    let mut fields = || {
        let magic = cursor.read_u32()?;
        let [version, ..] = cursor.read_array::<4>()?;
        let meta_size = cursor.read_u32()?;
        let state_size = cursor.read_u64()?;
        Some((magic, version, meta_size, state_size, cursor.read_u32()?))
    };
    let fields = fields().ok_or(Invalid("the header is truncated"))?;
    let (magic, version, meta_size, state_size, checksum) = fields;
    if magic != MAGIC {
        return Err(Invalid("not a snapshot"));
    }
    let body = cursor.rest();
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes.get(..HEADER_SIZE - 4).unwrap_or_default());
    hasher.update(body);
    if hasher.finalize() != checksum {
        return Err(Invalid("the checksum does not match"));
    }
    if version != VERSION {
        return Err(DecodeError::Newer(version));
    }
    let meta_size = usize::try_from(meta_size)
        .map_err(|_| Invalid("the recorded sizes do not match the file"))?;
    let (meta, state) = body
        .split_at_checked(meta_size)
        .ok_or(Invalid("the recorded sizes do not match the file"))?;
    if u64::try_from(state.len()) != Ok(state_size) {
        return Err(Invalid("the recorded sizes do not match the file"));
    }
    let meta = archive::from_bytes(meta).ok_or(Invalid("the snapshot's metadata is damaged"))?;
    Ok(SnapshotView { meta, state })
}
