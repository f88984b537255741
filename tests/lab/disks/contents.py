"""Encodes and decodes record batches, independently of the code under test."""

import functools
import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from lab import wire
from lab.batch import crc32c, varint

HEADER_BYTES = 61
#: A batch's CRC does not cover the bytes before this position: the base offset, the length, the leader epoch and the magic byte.
UNCOVERED_BYTES = 17
TRANSACTIONAL, CONTROL = 0x10, 0x20


@dataclass(frozen=True)
class Record:
    offset: int
    timestamp: int
    key: bytes
    value: bytes | None


@dataclass(frozen=True)
class Batch:
    offsets: range
    epoch: int
    attributes: int
    producer: int
    #: Whether the magic byte and the CRC are right. If they are not, `records` is empty.
    is_valid: bool
    records: tuple[Record, ...]

    @property
    def is_marker(self) -> bool:
        return bool(self.attributes & CONTROL)


def encode(pairs: Sequence[tuple[bytes, bytes | None]], timestamp: int, producer: tuple[int, int] = (-1, -1), sequence: int = -1,
           attributes: int = 0) -> bytes:
    """One batch of keys and values. Each record is one millisecond later than the one before it."""
    body = b""
    for delta, (key, value) in enumerate(pairs):
        fields = b"\0" + varint(delta) * 2 + varint(len(key)) + key + varint(-1 if value is None else len(value)) + (value or b"") + b"\0"
        body += varint(len(fields)) + fields
    last = len(pairs) - 1
    covered = struct.pack(">hiqqqhii", attributes, last, timestamp, timestamp + last, *producer, sequence, len(pairs)) + body
    return struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, crc32c(covered)) + covered


@functools.cache
def decode(data: bytes) -> Batch:
    base, _, epoch, magic, crc, attributes, last, first_timestamp, _, producer, _, _, count = struct.unpack_from(">qiibIhiqqqhii", data)
    is_valid = magic == 2 and crc == crc32c(data[UNCOVERED_BYTES + 4:])
    records, at = [], HEADER_BYTES
    for _ in range(count if is_valid else 0):
        length, start = wire.varint(data, at)
        time_delta, at = wire.varint(data, start + 1)
        delta, at = wire.varint(data, at)
        key_length, key_at = wire.varint(data, at)
        value_length, at = wire.varint(data, key_at + max(key_length, 0))
        value = None if value_length < 0 else data[at:at + value_length]
        records.append(Record(base + delta, first_timestamp + time_delta, data[key_at:key_at + max(key_length, 0)], value))
        at = start + length
    return Batch(range(base, base + last + 1), epoch, attributes, producer, is_valid, tuple(records))


def split(data: bytes) -> Iterator[tuple[range, Batch]]:
    """The positions and the contents of the batches, up to the first one whose length does not fit."""
    at = 0
    while at + HEADER_BYTES <= len(data):
        end = at + 12 + struct.unpack_from(">i", data, at + 8)[0]
        if not at + HEADER_BYTES <= end <= len(data):
            return
        yield range(at, end), decode(data[at:end])
        at = end


def stored(directory: Path) -> list[Batch]:
    """The batches in the segments of one log."""
    return [batch for path in sorted(directory.glob("*.log")) for _, batch in split(path.read_bytes())]
