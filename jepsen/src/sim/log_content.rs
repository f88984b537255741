//! Reads the contents of a log, batch by batch.

use ottla_storage::batch::{BatchHeader, BatchView};
use ottla_storage::{LeaderEpoch, LogView, Offset, ReadLimits};

/// One batch of a log. All fields must be compared, because the CRC covers the records but not the
/// offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Batch {
    pub(super) base: u64,
    pub(super) last: u64,
    pub(super) epoch: i32,
    pub(super) crc: u32,
}

pub(super) fn raw(offset: Offset) -> u64 {
    offset.get().unsigned_abs()
}

pub(super) fn offset(raw: u64) -> Offset {
    i64::try_from(raw)
        .ok()
        .and_then(Offset::from_wire)
        .unwrap_or(Offset::MAX)
}

/// The checksum of a batch, or 0 if the bytes are not a batch.
pub(super) fn crc_of(batch: &[u8]) -> u32 {
    let first = parse(batch)
        .ok()
        .and_then(|batches| batches.first().copied());
    first.map_or(0, |batch| batch.crc)
}

/// The batches from `from` (or the log's start) up to `upper_bound`.
pub(super) fn batches(log: &LogView, from: u64, upper_bound: u64) -> Result<Vec<Batch>, String> {
    let mut found = Vec::new();
    read(log, from, upper_bound, |_, batches| found.extend(batches))?;
    Ok(found)
}

/// All bytes of a log.
pub(super) fn bytes(log: &LogView) -> Result<Vec<u8>, String> {
    let mut all = Vec::new();
    read(log, 0, u64::MAX, |bytes, _| all.extend(bytes))?;
    Ok(all)
}

/// Reads a log in pieces. `take` gets each piece's bytes and the batches in them.
fn read(
    log: &LogView,
    from: u64,
    upper_bound: u64,
    mut take: impl FnMut(Vec<u8>, Vec<Batch>),
) -> Result<(), String> {
    let mut at = from.max(raw(log.log_start()));
    let end = upper_bound.min(raw(log.log_end()));
    while at < end {
        let limits = ReadLimits {
            bytes_max: u64::from(u32::MAX),
            upper_bound: offset(end),
            is_one_batch_due: true,
        };
        let range = log
            .read(offset(at), limits)
            .map_err(|error| error.to_string())?;
        let bytes = range.read_to_vec().map_err(|error| error.to_string())?;
        let read = parse(&bytes)?;
        let Some(last) = read.last() else {
            // The bound lies within a batch, so that batch is not completely visible.
            break;
        };
        at = last.last + 1;
        take(bytes, read);
    }
    Ok(())
}

/// The batches that a consumer got when it read from `from`. They must be whole and intact, and
/// leave out no offset.
pub(super) fn parse_served(mut bytes: &[u8], mut from: u64) -> Result<Vec<Batch>, String> {
    let found = parse(bytes)?;
    for batch in &found {
        let view = BatchView::parse(bytes).map_err(|error| error.to_string())?;
        if !view.is_crc_valid() {
            return Err(format!("a consumer got {batch:?}, whose CRC is wrong"));
        }
        if !(batch.base..=batch.last).contains(&from) {
            return Err(format!("a consumer at offset {from} got {batch:?}"));
        }
        from = batch.last + 1;
        bytes = bytes.get(view.header().size()..).unwrap_or_default();
    }
    if bytes.is_empty() {
        Ok(found)
    } else {
        Err(format!(
            "a consumer got {} bytes that are no batch",
            bytes.len()
        ))
    }
}

/// The batches in these bytes; the last one may be cut off.
pub(super) fn parse(mut bytes: &[u8]) -> Result<Vec<Batch>, String> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let header = match BatchHeader::decode(bytes) {
            Ok(header) => header,
            Err(error) if found.is_empty() => return Err(error.to_string()),
            Err(_) => break,
        };
        if header.size() > bytes.len() {
            break;
        }
        found.push(Batch {
            base: raw(header.base_offset()),
            last: raw(header.last_offset()),
            epoch: LeaderEpoch::to_wire(header.leader_epoch()),
            crc: header.crc(),
        });
        bytes = bytes.get(header.size()..).unwrap_or_default();
    }
    Ok(found)
}
