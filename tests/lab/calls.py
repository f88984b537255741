"""Requests as values that know how to read their response, for load that needs thousands of groups, members or producers from one process."""

import base64
import socket
import struct
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Generic, Self, TypeVar

from lab import wire
from lab.batch import batch, varint
from lab.proof import PATIENCE

T = TypeVar("T")
#: The partitions of each topic id.
Assignment = dict[bytes, list[int]]
NULL, NO_TAGS = b"\0", b"\0"
TIMEOUT_MS = 30_000
UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH = 25, 110
TRANSACTIONAL = 0x10


class Refused(Exception):
    """A response has an error code."""

    def __init__(self, code: int) -> None:
        super().__init__(wire.named(code))
        self.code = code


#: The ways in which a call can fail.
FAILURES = (Refused, OSError, EOFError)


@dataclass(frozen=True)
class Call(Generic[T]):
    key: int
    version: int
    body: bytes
    #: Reads the response, and raises `Refused` if it has an error.
    read: Callable[[wire.Reader], T]
    is_flexible: bool = False


class Connection:
    def __init__(self, address: tuple[str, int], client_id: str, timeout: float = PATIENCE) -> None:
        self.client_id = client_id.encode()
        self.socket = socket.create_connection(address, timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, call: Call[T]) -> None:
        tags = NO_TAGS if call.is_flexible else b""
        self.socket.sendall(wire.frame(call.key, call.version, tags + call.body, client_id=self.client_id))

    def receive(self, call: Call[T]) -> T:
        """Reads the next response, which must be that of `call`."""
        header = 5 if call.is_flexible else 4
        return call.read(wire.Reader(wire.response(self.socket)[header:]))

    def ask(self, call: Call[T]) -> T:
        self.send(call)
        return self.receive(call)

    def insist(self, call: Call[T]) -> T:
        """Repeats a call until it succeeds, for example while its coordinator is loading."""
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return self.ask(call)
            except Refused:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def close(self) -> None:
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def pack(form: str, *values: int) -> bytes:
    return struct.pack(f">{form}", *values)


def string(text: str | None) -> bytes:
    return pack("h", -1) if text is None else pack("h", len(text)) + text.encode()


def sized(data: bytes) -> bytes:
    return pack("i", len(data)) + data


def array(items: Iterable[bytes]) -> bytes:
    parts = list(items)
    return pack("i", len(parts)) + b"".join(parts)


def compact_length(length: int) -> bytes:
    rest, encoded = length + 1, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def compact_string(text: str) -> bytes:
    return compact_length(len(text)) + text.encode()


def compact_array(items: Iterable[bytes]) -> bytes:
    parts = list(items)
    return compact_length(len(parts)) + b"".join(parts)


def take_bytes(reader: wire.Reader, length: int) -> bytes:
    return bytes(reader.take(f"{max(length, 0)}s"))


def take_compact(reader: wire.Reader) -> bytes:
    return take_bytes(reader, wire.unsigned(reader) - 1)


def succeed(code: int) -> None:
    if code:
        raise Refused(code)


def error_after_throttle(reader: wire.Reader) -> None:
    succeed(reader.take("ih")[1])


def error_at_end(reader: wire.Reader) -> None:
    """For a response about one resource, whose error code is the last field."""
    succeed(int.from_bytes(reader.data[-2:], signed=True))


def keyed_batch(records: Sequence[tuple[bytes, bytes | None]], producer: int = -1, epoch: int = -1, sequence: int = -1,
                attributes: int = 0) -> bytes:
    """A batch of keys and values with the current time. A value of None is a tombstone."""
    def field(data: bytes | None) -> bytes:
        return bytes(varint(-1) if data is None else varint(len(data)) + data)

    body = b"".join(field(b"\0\0" + varint(delta) + field(key) + field(value) + b"\0") for delta, (key, value) in enumerate(records))
    return base64.b64decode(batch(records, int(time.time() * 1000), producer, epoch, sequence, attributes, body=body))


def api_versions() -> Call[None]:
    return Call(18, 0, b"", lambda reader: succeed(reader.take("h")))


def create_topics(names: Sequence[str], partitions: int, replicas: int, config: Mapping[str, str] | None = None) -> Call[None]:
    def read(reader: wire.Reader) -> None:
        for _ in range(reader.take("ii")[1]):
            reader.text()
            succeed(reader.take("h"))
            reader.text()

    shape = pack("ihi", partitions, replicas, 0) + array(string(key) + string(value) for key, value in (config or {}).items())
    return Call(19, 4, array(string(name) + shape for name in names) + pack("i?", TIMEOUT_MS, False), read)


def reassign(topics: Iterable[str], replicas: Sequence[Sequence[int]]) -> Call[None]:
    """`replicas` has a list for each partition. Only an error of the whole request is raised."""
    partitions = compact_array(pack("i", index) + compact_array(pack("i", node) for node in nodes) + NO_TAGS for index, nodes in enumerate(replicas))
    body = pack("i", TIMEOUT_MS) + compact_array(compact_string(topic) + partitions + NO_TAGS for topic in topics) + NO_TAGS
    return Call(45, 0, body, error_after_throttle, is_flexible=True)


def delete_topic(name: str) -> Call[None]:
    return Call(20, 3, array([string(name)]) + pack("i", TIMEOUT_MS), error_at_end)


def produce(topic: str, partitions: Iterable[int], records: bytes, transactional_id: str | None = None) -> Call[None]:
    """Writes the same batch to each of the partitions, with acks=all."""
    def read(reader: wire.Reader) -> None:
        reader.take("i"), reader.text()
        for _ in range(reader.take("i")):
            succeed(reader.take("ihqqq")[1])

    data = array(pack("i", partition) + sized(records) for partition in partitions)
    return Call(0, 7, string(transactional_id) + pack("hi", -1, TIMEOUT_MS) + array([string(topic) + data]), read)


def fetch_from_start(topic: str, partitions: Iterable[int], opens_session: bool = False) -> Call[dict[int, int]]:
    """Fetches from offset 0. The result is the number of bytes of each partition."""
    def read(reader: wire.Reader) -> dict[int, int]:
        error_after_throttle(reader)
        reader.take("ii"), reader.text()
        sizes = {}
        for _ in range(reader.take("i")):
            partition, error, *_, aborted = reader.take("ihqqqi")
            succeed(error)
            take_bytes(reader, 16 * aborted)
            sizes[partition] = len(take_bytes(reader, reader.take("i")))
        return sizes

    wanted = array(pack("iqqi", partition, 0, -1, 1 << 20) for partition in partitions)
    limits = pack("iiiibii", -1, 500, 1, 50 << 20, 0, 0, 0 if opens_session else -1)
    return Call(1, 7, limits + array([string(topic) + wanted]) + array([]), read)


def find_coordinator(key: str, is_transactional: bool = False) -> Call[tuple[str, int]]:
    def read(reader: wire.Reader) -> tuple[str, int]:
        error_after_throttle(reader)
        reader.text(), reader.take("i")
        return reader.text(), reader.take("i")

    return Call(10, 2, string(key) + pack("b", is_transactional), read)


def commit(group: str, topic: str, partitions: Iterable[int], member: str = "", epoch: int = -1) -> Call[None]:
    """Commits the offset 1 for each of the partitions."""
    def read(reader: wire.Reader) -> None:
        reader.take("ib"), take_compact(reader)
        for _ in range(wire.unsigned(reader) - 1):
            succeed(reader.take("ihb")[1])

    offsets = compact_array(pack("iqi", partition, 1, -1) + NULL + NO_TAGS for partition in partitions)
    committer = compact_string(group) + pack("i", epoch) + compact_string(member) + NULL
    return Call(8, 9, committer + compact_array([compact_string(topic) + offsets + NO_TAGS]) + NO_TAGS, read, is_flexible=True)


def has_offset(group: str, topic: str, partition: int) -> Call[bool]:
    def read(reader: wire.Reader) -> bool:
        error_at_end(reader)
        reader.take("ii"), reader.text()
        return bool(reader.take("iiq")[2] >= 0)

    return Call(9, 3, string(group) + wire.on(topic, partition), read)


def count_groups() -> Call[int]:
    """Lists the groups of one coordinator."""
    def read(reader: wire.Reader) -> int:
        error_after_throttle(reader)
        return int(reader.take("i"))

    return Call(16, 2, b"", read)


def delete_group(group: str) -> Call[None]:
    return Call(42, 1, array([string(group)]), error_at_end)


def join_classic(group: str, topic: str, session_ms: int) -> Call[tuple[str, int]]:
    """The result is the member id and the generation. This version needs no second request to get a member id."""
    def read(reader: wire.Reader) -> tuple[str, int]:
        error_after_throttle(reader)
        generation = reader.take("i")
        reader.text(), reader.text()
        return reader.text(), generation

    subscription = pack("h", 0) + array([string(topic)]) + pack("i", -1)
    protocols = string("consumer") + array([string("range") + sized(subscription)])
    return Call(11, 3, string(group) + pack("ii", session_ms, session_ms) + string("") + protocols, read)


def sync_classic(group: str, member: str, generation: int, topic: str) -> Call[None]:
    """The only member assigns partition 0 to itself."""
    assignment = pack("h", 0) + wire.on(topic, 0) + pack("i", -1)
    return Call(14, 2, string(group) + pack("i", generation) + string(member) + array([string(member) + sized(assignment)]), error_after_throttle)


def leave_classic(group: str, member: str) -> Call[None]:
    return Call(13, 2, string(group) + string(member), error_after_throttle)


class Member:
    """A member of a group with the consumer protocol, or of a share group. It accepts each assignment with its next heartbeat."""

    def __init__(self, group: str, name: str, topics: Sequence[str], is_share: bool = False) -> None:
        self.group, self.name, self.is_share = group, name, is_share
        self.subscription = compact_array(map(compact_string, topics))
        self.epoch = 0
        self.assignment: Assignment = {}

    def heartbeat(self) -> Call[None]:
        """Joins the group if the member is not in it."""
        return self.heartbeat_with(self.epoch)

    def leave(self) -> Call[None]:
        return self.heartbeat_with(-1)

    def heartbeat_with(self, epoch: int) -> Call[None]:
        identity = compact_string(self.group) + compact_string(self.name) + pack("i", epoch)
        subscription = self.subscription if epoch == 0 else NULL
        if self.is_share:
            return Call(76, 1, identity + NULL + subscription + NO_TAGS, self.read, is_flexible=True)
        owned = compact_array(topic + compact_array(pack("i", partition) for partition in partitions) + NO_TAGS
                              for topic, partitions in self.assignment.items())
        rebalance_timeout = pack("i", 300_000 if epoch == 0 else -1)
        return Call(68, 1, identity + NULL + NULL + rebalance_timeout + subscription + NULL + NULL + owned + NO_TAGS, self.read, is_flexible=True)

    def read(self, reader: wire.Reader) -> None:
        error = reader.take("ih")[1]
        if error in (UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH):
            self.epoch = 0
            self.assignment = {}
        succeed(error)
        take_compact(reader), take_compact(reader)
        self.epoch, _, has_assignment = reader.take("iib")
        if has_assignment < 0:
            return
        self.assignment = {}
        for _ in range(wire.unsigned(reader) - 1):
            topic = take_bytes(reader, 16)
            self.assignment[topic] = [reader.take("i") for _ in range(wire.unsigned(reader) - 1)]
            reader.take("b")

    def commit(self, topic: str, partitions: Iterable[int]) -> Call[None]:
        return commit(self.group, topic, partitions, self.name, self.epoch)

    def share_fetch(self, topic: bytes, partition: int, session_epoch: int) -> Call[bool]:
        """The result says whether the member has acquired records."""
        def read(reader: wire.Reader) -> bool:
            error_after_throttle(reader)
            take_compact(reader), reader.take("i")
            if wire.unsigned(reader) <= 1:
                return False
            succeed(reader.take("16sbih")[3])
            take_compact(reader), reader.take("h"), take_compact(reader), reader.take("iib")
            return bool(take_compact(reader))

        wanted = compact_array([topic + compact_array([pack("i", partition) + compact_array([]) + NO_TAGS]) + NO_TAGS])
        limits = pack("iiiiii", session_epoch, 50, 1, 1 << 20, 100, 100)
        body = compact_string(self.group) + compact_string(self.name) + limits + wanted + compact_array([]) + NO_TAGS
        return Call(78, 1, body, read, is_flexible=True)


@dataclass(frozen=True)
class Producer:
    """An idempotent producer, or a transactional one if it has a transactional id."""

    transactional_id: str | None
    id: int
    epoch: int

    @staticmethod
    def init(transactional_id: str | None = None, timeout_ms: int = TIMEOUT_MS) -> Call["Producer"]:
        def read(reader: wire.Reader) -> Producer:
            error_after_throttle(reader)
            return Producer(transactional_id, *reader.take("qh"))

        return Call(22, 1, string(transactional_id) + pack("i", timeout_ms), read)

    def first_batch(self, topic: str, partition: int, records: Sequence[tuple[bytes, bytes | None]]) -> Call[None]:
        attributes = TRANSACTIONAL if self.transactional_id else 0
        return produce(topic, [partition], keyed_batch(records, self.id, self.epoch, 0, attributes), self.transactional_id)

    def identity(self) -> bytes:
        return string(self.transactional_id) + pack("qh", self.id, self.epoch)

    def add_partition(self, topic: str, partition: int) -> Call[None]:
        return Call(24, 1, self.identity() + wire.on(topic, partition), error_at_end)

    def add_group(self, group: str) -> Call[None]:
        return Call(25, 1, self.identity() + string(group), error_after_throttle)

    def commit_offset(self, group: str, topic: str, partition: int) -> Call[None]:
        committer = string(self.transactional_id) + string(group) + pack("qh", self.id, self.epoch)
        return Call(28, 1, committer + wire.on(topic, partition) + pack("q", 1) + string(None), error_at_end)

    def end(self, commits: bool) -> Call[None]:
        return Call(26, 1, self.identity() + pack("?", commits), error_after_throttle)
