"""Builds large requests of any API from its schema, and counts what they contain as docs/shared-clusters.md describes."""

import struct
from dataclasses import dataclass
from typing import Any

from lab import wire
from lab.wire_schema import Api, Field

#: The levels of arrays that count as entries, for the APIs in which not all do.
ENTRY_DEPTH = {"CreateTopics": 1, "CreatePartitions": 1, "DescribeConfigs": 1, "AlterConfigs": 1, "IncrementalAlterConfigs": 1,
               "AlterClientQuotas": 1, "ConsumerGroupHeartbeat": 1, "AlterPartitionReassignments": 2, "ShareFetch": 2, "ShareAcknowledge": 2}
NUMBERS = {"bool": "?", "i8": "b", "i16": "h", "u16": "H", "i32": "i", "i64": "q", "f64": "d"}
#: In a string and in an i32, these stand for the element's position in its array.
TEXT_MARK, NUMBER_MARK = b"@@@@@@@", 0x7EADBEEF
#: The value of a string that is null.
NULL = object()


@dataclass
class Many:
    """An array that repeats one element."""

    count: int
    element: Any


def unsigned(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + unsigned(value >> 7)


class Request:
    """`values` has the values of some fields by name, with a dict for each struct. Other fields take their value from `usual`, or else
    from the schema."""

    def __init__(self, api: Api, version: int, values: dict[str, Any], usual: dict[str, Any], client_id: bytes = b"large") -> None:
        self.api, self.version, self.usual = api, version, usual
        self.is_flexible = version >= api.first_flexible
        self.entries = self.counted_bytes = 0
        self.longest_name = self.depth = 0
        self.times = 1
        header = wire.header(api.key, version, client_id=client_id) + (b"\0" if self.is_flexible else b"")
        self.frame = header + self.encode_struct(api.fields, values)

    def fits(self, memory: int, partitions: int) -> bool:
        entries_max, bytes_max = limits(self.api, memory, partitions)
        size = self.counted_bytes if self.api.name == "Produce" else max(self.counted_bytes, len(self.frame))
        return self.entries <= entries_max and size <= bytes_max

    def length(self, count: int, classic: str) -> bytes:
        return unsigned(count + 1) if self.is_flexible else struct.pack(classic, count)

    def encode_struct(self, fields: list[Field], values: dict[str, Any]) -> bytes:
        present = [one for one in fields if self.version in one.versions]
        body = b"".join(self.encode_field(one, values.get(one.name)) for one in present if one.tag is None)
        tags = {one.tag: self.encode_field(one, values[one.name]) for one in present if one.tag is not None and one.name in values}
        tagged = b"".join(unsigned(tag) + unsigned(len(value)) + value for tag, value in sorted(tags.items()))
        return body + (unsigned(len(tags)) + tagged if self.is_flexible else b"")

    def encode_field(self, field: Field, value: Any) -> bytes:
        if not field.is_array:
            return self.encode_value(field, value)
        many = value or Many(0, None)
        if self.depth < ENTRY_DEPTH.get(self.api.name, 9):
            self.entries += self.times * many.count * (1 + self.longest_name // 512)
        else:
            self.counted_bytes += self.times * many.count * 32
        outer = self.times, self.depth, self.longest_name
        self.times, self.depth = self.times * many.count, self.depth + 1
        element = self.encode_value(field, many.element)
        self.times, self.depth, self.longest_name = outer
        number_mark = struct.pack(">i", NUMBER_MARK)
        if TEXT_MARK not in element and number_mark not in element:
            return self.length(many.count, ">i") + element * many.count
        numbered = (element.replace(TEXT_MARK, b"%07d" % n).replace(number_mark, struct.pack(">i", n)) for n in range(many.count))
        return self.length(many.count, ">i") + b"".join(numbered)

    def encode_value(self, field: Field, value: Any) -> bytes:
        if field.fields:
            return b"\xff" if field.default == "null" and not field.is_array else self.encode_struct(field.fields, value or {})
        if value is None:
            value = self.usual.get(field.name)
        if field.kind in NUMBERS:
            default = 0 if field.default is None or field.is_array else field.default == "true" or int(field.default)
            return struct.pack(">" + NUMBERS[field.kind], default if value is None else value)
        if field.kind == "uuid":
            return bytes(value or 16)
        if field.kind != "string":
            return self.length(len(value or b""), ">i") + (value or b"")
        if value is NULL or (value is None and field.default == "null" and not field.is_array):
            return self.length(-1, ">h")
        text: bytes = value or b""
        decoded_size = len(text.decode(errors="replace").encode())
        self.counted_bytes += self.times * decoded_size
        self.longest_name = max(self.longest_name, decoded_size)
        return self.length(len(text), ">h") + text


def limits(api: Api, memory: int, partitions: int) -> tuple[int, int]:
    """The most entries and bytes of a request."""
    entries = memory // (24 << 10 if api.name == "CreateTopics" else 4 << 10)
    size = memory // (8 if api.name in ("SyncGroup", "OffsetCommit", "TxnOffsetCommit") else 32)
    return entries + 2 * partitions, size + 512 * partitions
