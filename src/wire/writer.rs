//! Writes protocol types.
//!
//! Messages are written without a result at each field: the first fault (a string that is too
//! long, a null in a version that has none) is kept, and `finish` returns it instead of bytes.
//! What is written is a sequence of pieces, so that records can be sent from where they are.

use bytes::{Bytes, BytesMut};

use crate::{
    Uuid,
    error_code::ErrorCode,
    records::{ExternalRange, Records},
};

/// Why a message cannot be put into bytes: a fault of the program that built it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("a string of {length} bytes exceeds the protocol's limit of 32767")]
    StringTooLong { length: usize },
    #[error("an array or byte field of length {length} exceeds the protocol's limit of 2147483647")]
    TooLong { length: usize },
    #[error("a field is null, but this version requires a value")]
    NullNotAllowed,
    #[error("a message of {length} bytes exceeds the protocol's limit of 2147483647")]
    FrameTooLong { length: u64 },
}

/// One stretch of what is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    Bytes(Bytes),
    External(ExternalRange),
}

/// A message in the pieces that make it up, in the order of sending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segments {
    pub pieces: Vec<Piece>,
    /// Bytes of all pieces, the external ones included.
    pub len: u64,
}

impl Segments {
    /// The message as one buffer, or `None` if a part of it is external.
    pub fn into_bytes(self) -> Option<Bytes> {
        let mut pieces = self.pieces.into_iter().map(|piece| match piece {
            Piece::Bytes(bytes) => Some(bytes),
            Piece::External(_) => None,
        });
        let Some(first) = pieces.next() else {
            return Some(Bytes::new());
        };
        let first = first?;
        let Some(second) = pieces.next() else {
            return Some(first);
        };
        let mut all = BytesMut::from(first);
        all.extend_from_slice(&second?);
        for piece in pieces {
            all.extend_from_slice(&piece?);
        }
        Some(all.freeze())
    }
}

/// Collects a message. The message says which kind of version it writes, as for `Reader`.
#[derive(Debug, Default)]
pub struct Writer {
    buffer: Vec<u8>,
    /// The pieces that are not copied, each with the position in `buffer` at which it belongs.
    uncopied: Vec<(usize, Piece)>,
    uncopied_len: u64,
    /// The first four bytes are kept free for the size of the rest.
    is_frame: bool,
    is_flexible: bool,
    error_codes: Vec<(ErrorCode, u64)>,
    /// The least that a field `throttle_time_ms` says.
    throttle_ms: Option<i32>,
    error: Option<EncodeError>,
}

/// The initial capacity of a frame. Most frames fit, and glibc serves this size from its fastest
/// cache.
const FRAME_CAPACITY: usize = 1024;

/// Records at least this long are sent from their shared buffer; shorter ones are copied, as a
/// piece costs more than the copy.
const SHARED_BYTES_MIN: usize = 1024;

impl Writer {
    pub fn new() -> Self {
        Self::default()
    }

    /// A writer whose message is preceded by its size in four bytes.
    pub(super) fn frame() -> Self {
        let mut writer = Self {
            buffer: Vec::with_capacity(FRAME_CAPACITY),
            is_frame: true,
            ..Self::default()
        };
        writer.i32(0);
        writer
    }

    /// Called by each message before its first field.
    pub fn set_flexible(&mut self, is_flexible: bool) {
        self.is_flexible = is_flexible;
    }

    /// Bytes written so far, the external ones included.
    pub fn written(&self) -> u64 {
        let here = u64::try_from(self.buffer.len()).unwrap_or(u64::MAX);
        self.uncopied_len.saturating_add(here)
    }

    /// The message.
    ///
    /// # Errors
    /// The first fault met on the way. Trying again gives the same.
    pub fn finish(mut self) -> Result<Segments, EncodeError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        if self.is_frame {
            self.put_size()?;
        }
        let len = self.written();
        let buffer_len = self.buffer.len();
        let mut rest = Bytes::from(self.buffer);
        let mut pieces = Vec::with_capacity(2 * self.uncopied.len() + 1);
        for (position, piece) in self.uncopied {
            let taken = buffer_len - rest.len();
            if position > taken {
                pieces.push(Piece::Bytes(rest.split_to(position - taken)));
            }
            pieces.push(piece);
        }
        if !rest.is_empty() {
            pieces.push(Piece::Bytes(rest));
        }
        Ok(Segments { pieces, len })
    }

    fn put_size(&mut self) -> Result<(), EncodeError> {
        let length = self.written().saturating_sub(4);
        let size = i32::try_from(length).map_err(|_| EncodeError::FrameTooLong { length })?;
        if let Some(slot) = self.buffer.first_chunk_mut() {
            *slot = size.to_be_bytes();
        }
        Ok(())
    }

    pub fn bool(&mut self, value: bool) {
        self.buffer.push(u8::from(value));
    }

    pub fn i8(&mut self, value: i8) {
        self.buffer.push(value.cast_unsigned());
    }

    pub fn i16(&mut self, value: i16) {
        self.buffer.extend(value.to_be_bytes());
    }

    pub fn u16(&mut self, value: u16) {
        self.buffer.extend(value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.buffer.extend(value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.buffer.extend(value.to_be_bytes());
    }

    pub(crate) fn f64(&mut self, value: f64) {
        self.buffer.extend(value.to_be_bytes());
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.buffer.extend_from_slice(value.as_bytes());
    }

    pub fn error_code(&mut self, value: ErrorCode) {
        if value.is_error() {
            match self.error_codes.iter_mut().find(|(code, _)| *code == value) {
                Some((_, count)) => *count += 1,
                None => self.error_codes.push((value, 1)),
            }
        }
        self.i16(value.code());
    }

    /// Has the response tell its client to wait at least this long, if its version has a field for
    /// that.
    pub fn set_throttle(&mut self, throttle_ms: i32) {
        self.throttle_ms = Some(throttle_ms);
    }

    /// The field `throttle_time_ms`.
    pub fn throttle_time(&mut self, value: i32) {
        self.i32(self.throttle_ms.map_or(value, |least| least.max(value)));
    }

    /// The errors that the message has, and how often each.
    pub fn error_codes(&self) -> &[(ErrorCode, u64)] {
        &self.error_codes
    }

    /// An unsigned varint: seven bits a byte, the lowest first.
    pub fn varint(&mut self, mut value: u32) {
        loop {
            let [low, ..] = value.to_le_bytes();
            value >>= 7;
            if value == 0 {
                return self.buffer.push(low);
            }
            self.buffer.push(low | 0x80);
        }
    }

    pub fn string(&mut self, value: &str) {
        self.nullable_string(false, Some(value));
    }

    /// A string that may be absent only if `null` allows it.
    pub(crate) fn nullable_string(&mut self, null: bool, value: Option<&str>) {
        self.str(self.is_flexible, null, value);
    }

    /// An error message. It may quote a long name, so it is cut to fit: the request may have
    /// changed something by now.
    pub(crate) fn error_message(&mut self, null: bool, value: Option<&str>) {
        let cut = value.map(|text| {
            text.split_at(text.floor_char_boundary(crate::reader::STRING_BYTES_MAX))
                .0
        });
        self.nullable_string(null, cut);
    }

    /// A string whose length takes two bytes in every version.
    pub fn classic_nullable_str(&mut self, value: Option<&str>) {
        self.str(false, true, value);
    }

    fn str(&mut self, is_compact: bool, null: bool, value: Option<&str>) {
        let length = match value {
            Some(text) => i16::try_from(text.len())
                .unwrap_or_else(|_| self.fail(EncodeError::StringTooLong { length: text.len() })),
            None if null => -1,
            None => self.fail(EncodeError::NullNotAllowed),
        };
        if is_compact {
            self.varint(u32::try_from(i32::from(length) + 1).unwrap_or_default());
        } else {
            self.i16(length);
        }
        self.buffer
            .extend_from_slice(value.unwrap_or_default().as_bytes());
    }

    /// Bytes as they are, without a length.
    pub fn raw(&mut self, value: &[u8]) {
        self.buffer.extend_from_slice(value);
    }

    /// A part of the message that was written before; it is not copied.
    pub fn written_before(&mut self, part: &Bytes) {
        self.push_piece(Piece::Bytes(part.clone()));
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.nullable_bytes(false, Some(value));
    }

    /// Bytes that may be absent only if `null` allows it.
    pub(crate) fn nullable_bytes(&mut self, null: bool, value: Option<&[u8]>) {
        self.length(null, value.map(<[u8]>::len));
        if let Some(bytes @ [_, ..]) = value {
            self.raw(bytes);
        }
    }

    /// Records that may be absent only if `null` allows it.
    pub fn records(&mut self, null: bool, value: Option<&Records<'_>>) {
        match value {
            None => self.length(null, None),
            Some(Records::Slice(bytes)) => self.nullable_bytes(null, Some(bytes)),
            Some(Records::Shared(bytes)) if bytes.len() < SHARED_BYTES_MIN => {
                self.nullable_bytes(null, Some(bytes));
            }
            Some(Records::Shared(bytes)) => {
                self.length(null, Some(bytes.len()));
                self.push_piece(Piece::Bytes(bytes.clone()));
            }
            Some(Records::External(range)) => {
                self.length(null, Some(usize::try_from(range.len).unwrap_or(usize::MAX)));
                if range.len > 0 {
                    self.push_piece(Piece::External(*range));
                }
            }
        }
    }

    pub fn array<T>(&mut self, elements: &[T], each: impl FnMut(&mut Self, &T)) {
        self.nullable_array(false, Some(elements), each);
    }

    /// An array that may be absent only if `null` allows it.
    pub(crate) fn nullable_array<T>(
        &mut self,
        null: bool,
        elements: Option<&[T]>,
        mut each: impl FnMut(&mut Self, &T),
    ) {
        self.length(null, elements.map(<[T]>::len));
        for element in elements.unwrap_or_default() {
            each(self, element);
        }
    }

    /// A struct behind a byte that says whether it is there.
    pub(crate) fn nullable_struct<T>(
        &mut self,
        value: Option<&T>,
        write: impl FnOnce(&mut Self, &T),
    ) {
        self.i8(if value.is_some() { 1 } else { -1 });
        if let Some(value) = value {
            write(self, value);
        }
    }

    /// The same in a tagged field: the byte is a varint, 0 for null.
    pub(crate) fn tagged_nullable_struct<T>(
        &mut self,
        value: Option<&T>,
        write: impl FnOnce(&mut Self, &T),
    ) {
        self.varint(u32::from(value.is_some()));
        if let Some(value) = value {
            write(self, value);
        }
    }

    /// The end of a struct without tagged fields. Nothing in classic versions.
    pub fn no_tags(&mut self) {
        if self.is_flexible {
            self.varint(0);
        }
    }

    /// How many of the tagged fields follow. Nothing in classic versions.
    pub(crate) fn tag_count(&mut self, present: &[bool]) {
        if self.is_flexible {
            self.varint(
                present
                    .iter()
                    .map(|is_present| u32::from(*is_present))
                    .sum(),
            );
        }
    }

    /// One tagged field; fields are written by ascending tag.
    pub fn tag(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        self.varint(tag);
        // The size is known only after the value, so it is written last and then moved to the
        // front. Tagged values hold no records.
        let start = self.buffer.len();
        write(self);
        let size = self.buffer.len() - start;
        self.varint(u32::try_from(size).unwrap_or(u32::MAX));
        self.buffer.split_at_mut(start).1.rotate_left(size);
    }

    /// The length of bytes and arrays; -1, or 0 where compact, is null.
    fn length(&mut self, null: bool, length: Option<usize>) {
        let length = match length {
            Some(length) => i32::try_from(length)
                .unwrap_or_else(|_| i32::from(self.fail(EncodeError::TooLong { length }))),
            None if null => -1,
            None => i32::from(self.fail(EncodeError::NullNotAllowed)),
        };
        if self.is_flexible {
            self.varint(length.cast_unsigned().wrapping_add(1));
        } else {
            self.i32(length);
        }
    }

    /// Keeps the first fault and gives a length that keeps the writing going.
    fn fail(&mut self, error: EncodeError) -> i16 {
        self.error.get_or_insert(error);
        0
    }

    fn push_piece(&mut self, piece: Piece) {
        self.uncopied_len += match &piece {
            Piece::Bytes(bytes) => bytes.len() as u64,
            Piece::External(range) => u64::from(range.len),
        };
        self.uncopied.push((self.buffer.len(), piece));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::ApiKey,
        frame::encode_response,
        messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData},
        reader::Reader,
    };

    fn fetched(records: Vec<Option<Records<'_>>>) -> FetchResponse<'_> {
        let partition = |records| PartitionData {
            records,
            ..PartitionData::default()
        };
        let partitions = records.into_iter().map(partition).collect();
        let topic = FetchableTopicResponse {
            partitions,
            ..FetchableTopicResponse::default()
        };
        FetchResponse {
            responses: vec![topic],
            ..FetchResponse::default()
        }
    }

    fn frame(response: &FetchResponse<'_>, version: i16) -> Segments {
        encode_response(ApiKey::Fetch, version, 7, |w| response.encode(w, version)).unwrap()
    }

    #[test]
    fn external_records_leave_a_gap_of_their_length() {
        let contents = vec![b'x'; 5000];
        for version in 4..=18 {
            let range = |token| ExternalRange { token, len: 5000 };
            let external = [
                Some(Records::External(range(1))),
                None,
                Some(Records::External(range(2))),
            ];
            let segments = frame(&fetched(external.to_vec()), version);
            // Flexible versions end with tags, after the last records.
            let pieces = if version >= 12 { 5 } else { 4 };
            assert_eq!(segments.pieces.len(), pieces);

            let mut sent = Vec::new();
            for piece in &segments.pieces {
                match piece {
                    Piece::Bytes(bytes) => sent.extend_from_slice(bytes),
                    Piece::External(_) => sent.extend_from_slice(&contents),
                }
            }
            assert_eq!(sent.len(), usize::try_from(segments.len).unwrap());
            let in_memory = Some(Records::Slice(&contents));
            let expected = frame(&fetched(vec![in_memory.clone(), None, in_memory]), version);
            assert_eq!(sent, expected.into_bytes().unwrap());
        }
    }

    #[test]
    fn shared_records_are_sent_from_their_buffer_unless_they_are_short() {
        for (length, pieces) in [(SHARED_BYTES_MIN - 1, 1), (SHARED_BYTES_MIN, 3)] {
            let shared = Bytes::from(vec![b'x'; length]);
            let segments = frame(&fetched(vec![Some(Records::Shared(shared.clone()))]), 12);
            assert_eq!(segments.pieces.len(), pieces);
            let expected = frame(&fetched(vec![Some(Records::Slice(&shared))]), 12);
            assert_eq!(segments.into_bytes(), expected.into_bytes());
        }
    }

    #[test]
    fn empty_external_records_are_no_piece() {
        let empty = Records::External(ExternalRange { token: 1, len: 0 });
        assert_eq!(frame(&fetched(vec![Some(empty)]), 12).pieces.len(), 1);
    }

    #[test]
    fn the_first_fault_is_returned_instead_of_bytes() {
        let mut writer = Writer::new();
        writer.string(&"x".repeat(32_768));
        writer.nullable_bytes(false, None);
        let fault = EncodeError::StringTooLong { length: 32_768 };
        assert_eq!(writer.finish(), Err(fault));

        let mut null = Writer::new();
        null.nullable_array(false, None, |w, e: &i32| w.i32(*e));
        assert_eq!(null.finish(), Err(EncodeError::NullNotAllowed));
    }

    #[test]
    fn varints_read_back() {
        for value in [0, 1, 127, 128, 16_383, 16_384, u32::MAX - 1, u32::MAX] {
            let mut writer = Writer::new();
            writer.varint(value);
            let bytes = writer.finish().unwrap().into_bytes().unwrap();
            assert_eq!(Reader::new(&bytes).varint(), Ok(value));
        }
    }

    /// A tagged value of 128 bytes and more moves by two bytes to make room for its size.
    #[test]
    fn long_tagged_values_follow_their_size() {
        let mut writer = Writer::new();
        writer.tag(3, |w| (0..200_u8).for_each(|_| w.bool(true)));
        let bytes = writer.finish().unwrap().into_bytes().unwrap();
        assert_eq!(bytes[..4], [3, 0xc8, 1, 1]);
        assert_eq!(bytes.len(), 203);
    }
}
