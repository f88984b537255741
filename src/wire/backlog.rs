//! The call with which a node asks a partition's leader what a consumer group has not read yet
//! (docs/formats/backlog.md).

use super::Uuid;
use super::reader::Reader;
use super::writer::Writer;

const VERSION: i8 = 1;
/// The most positions in one call.
pub const POSITIONS_MAX: usize = 10_000;

/// A committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub topic: Uuid,
    pub partition: i32,
    pub offset: i64,
}

/// What consumers can read from a position on. `None` is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Offsets up to the high watermark.
    pub records: Option<u64>,
    /// The age of the first record, by the leader's clock.
    pub age_ms: Option<u64>,
}

pub fn encode_call(positions: &[Position]) -> Vec<u8> {
    encode(positions, |writer, position| {
        writer.uuid(position.topic);
        writer.i32(position.partition);
        writer.i64(position.offset);
    })
}

/// `None` if the body is no call of this version.
pub fn decode_call(body: &[u8]) -> Option<Vec<Position>> {
    decode(body, |reader| {
        Some(Position {
            topic: reader.uuid().ok()?,
            partition: reader.i32().ok()?,
            offset: reader.i64().ok()?,
        })
    })
}

pub fn encode_answer(backlogs: &[Backlog]) -> Vec<u8> {
    encode(backlogs, |writer, backlog| {
        writer.i64(backlog.records.map_or(-1, u64::cast_signed));
        writer.i64(backlog.age_ms.map_or(-1, u64::cast_signed));
    })
}

/// `None` if the body is no answer of this version.
pub fn decode_answer(body: &[u8]) -> Option<Vec<Backlog>> {
    decode(body, |reader| {
        Some(Backlog {
            records: reader.i64().ok()?.try_into().ok(),
            age_ms: reader.i64().ok()?.try_into().ok(),
        })
    })
}

fn encode<T>(entries: &[T], each: impl FnMut(&mut Writer, &T)) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i8(VERSION);
    writer.array(entries, each);
    // Only billions of entries fail.
    super::envelope::bytes(writer).unwrap_or_default()
}

fn decode<T>(body: &[u8], each: impl Fn(&mut Reader<'_>) -> Option<T>) -> Option<Vec<T>> {
    let mut reader = Reader::new(body);
    reader.i8().ok().filter(|version| *version == VERSION)?;
    let count = usize::try_from(reader.i32().ok()?)
        .ok()
        .filter(|count| *count <= POSITIONS_MAX)?;
    (0..count).map(|_| each(&mut reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: Position = Position {
        topic: Uuid::from_bytes([7; 16]),
        partition: 2,
        offset: 3,
    };

    #[test]
    fn the_bytes_are_those_of_the_format() {
        let call = [
            &[1, 0, 0, 0, 1][..],
            &[7; 16],
            &[0, 0, 0, 2],
            &[0, 0, 0, 0, 0, 0, 0, 3],
        ]
        .concat();
        assert_eq!(encode_call(&[POSITION]), call);
        assert_eq!(decode_call(&call), Some(vec![POSITION]));
        let backlog = Backlog {
            records: Some(5),
            age_ms: None,
        };
        let answer = [&[1, 0, 0, 0, 1][..], &[0, 0, 0, 0, 0, 0, 0, 5], &[0xff; 8]].concat();
        assert_eq!(encode_answer(&[backlog]), answer);
        assert_eq!(decode_answer(&answer), Some(vec![backlog]));
    }

    #[test]
    fn a_call_that_is_cut_off_too_long_or_of_another_version_is_refused() {
        let call = encode_call(&[POSITION]);
        assert!((0..call.len()).all(|len| decode_call(&call[..len]).is_none()));
        assert_eq!(
            decode_call(&encode_call(&vec![POSITION; POSITIONS_MAX + 1])),
            None
        );
        assert_eq!(decode_call(&[2, 0, 0, 0, 0]), None);
    }
}
