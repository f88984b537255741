"""Reads the write-ahead log of a data directory, independently of the code under test. docs/formats/write-ahead-log.md has the format."""

import re
import struct
import zlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from lab.proof import wait_for

#: The bytes of an entry up to the end of its length, and up to its batches.
PREFIX_BYTES, HEADER_BYTES = 16, 64


class Entry(NamedTuple):
    topic_id: bytes
    partition: int
    #: The base offset of the segment, and the position in it at which the entry's batches belong.
    segment: int
    position: int


def files(data: Path) -> list[Path]:
    """The files and their markers."""
    return sorted(data.glob("write-ahead-*"))


def total_bytes(data: Path) -> int:
    total = 0
    for path in files(data):
        # A running node can remove a file at any moment.
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def entries(data: Path) -> set[Entry]:
    """The intact entries of all files."""
    found = set()
    for path in files(data):
        with suppress(FileNotFoundError):
            content, tag = path.read_bytes(), bytes.fromhex(path.stem.rpartition("-")[2])
            for at in (match.start() for match in re.finditer(re.escape(tag), content)):
                if at + HEADER_BYTES <= len(content):
                    crc, length, *fields = struct.unpack_from(">8xII16sIqI", content, at)
                    if length and crc == zlib.crc32(content[at + 12:at + PREFIX_BYTES + length]):
                        found.add(Entry(*fields))
    return found


def fill(data: Path, write: Callable[[], object], count: int = 1) -> None:
    """Repeats a small durable write until there are `count` entries. The first few writes to a log sync its segment instead."""
    def attempt() -> bool:
        write()
        return len(entries(data)) >= count
    wait_for(f"{count} entries in the write-ahead log of {data}", attempt, pause=0.01)
