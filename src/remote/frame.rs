//! The frame of manifests, pages and backups. It lets a reader check an object that it has found in
//! a listing. Pure.

use bytes::Bytes;

use crate::name::Name;
use crate::{Error, Result};

const MAGIC: &[u8] = b"OTRM";
const VERSION: u16 = 1;

pub(crate) fn wrap(payload: Result<rkyv::util::AlignedVec, rkyv::rancor::Error>) -> Result<Bytes> {
    let payload =
        payload.map_err(|error| Error::Local(format!("an object cannot be encoded: {error}")))?;
    let bytes = [MAGIC, &VERSION.to_le_bytes(), &payload].concat();
    // The checksum comes first. At the end, it would make the CRC of every whole frame the same,
    // and references could not tell frames apart.
    Ok([&crc32fast::hash(&bytes).to_le_bytes()[..], &bytes]
        .concat()
        .into())
}

pub(crate) fn unwrap<'b>(name: &Name, bytes: &'b [u8]) -> Result<&'b [u8]> {
    let checked = bytes
        .split_first_chunk()
        .filter(|(checksum, rest)| crc32fast::hash(rest).to_le_bytes() == **checksum);
    match checked.and_then(|(_, rest)| rest.strip_prefix(MAGIC)?.split_first_chunk()) {
        Some((version, payload)) if u16::from_le_bytes(*version) == VERSION => Ok(payload),
        Some(_) => Err(Error::Newer(name.to_string())),
        None => Err(Error::Damaged(name.to_string())),
    }
}
