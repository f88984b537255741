"""A client that makes one attempt for each request, so that a sweep sees every answer of the nodes."""

import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from lab import wire
from lab.disks.contents import Batch, split
from lab.server import Server

#: The error codes after which Kafka's clients try again.
RETRIABLE = {3, 5, 6, 7, 9, 14, 15, 16, 19, 20, 41, 51, 56, 74, 75, 78}
TIMEOUT_MS = 10_000


class NotYet(Exception):
    """The answer may still become right, so the caller tries again."""


class Wrong(Exception):
    """A node gave an answer that it must never give."""


class Partition(NamedTuple):
    topic: str
    number: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.number}"


class Placement(NamedTuple):
    leader: int
    replicas: list[int]
    in_sync: list[int]


@dataclass
class Fetched:
    high_watermark: int
    #: The producer id and the first offset of each aborted transaction.
    aborted: list[tuple[int, int]]
    batches: list[Batch]


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def numbers(values: Sequence[int]) -> bytes:
    return struct.pack(f">i{len(values)}i", len(values), *values)


def succeed(code: int, request: str) -> None:
    if code:
        raise (NotYet if code in RETRIABLE else Wrong)(f"{request} is answered with {wire.named(code)}")


class Client:
    """Sends each request to the leader or coordinator that the last `refresh` found."""

    def __init__(self, nodes: Sequence[Server]) -> None:
        self.nodes = {node.number: node for node in nodes}
        self.connections: dict[int, Any] = {}
        self.placements: dict[Partition, Placement] = {}
        self.refreshes = self.last_election = 0

    def close(self) -> None:
        while self.connections:
            self.connections.popitem()[1].close()

    def ask(self, node: int, key: int, version: int, body: bytes) -> Any:
        """Returns a `wire.Reader` of the response."""
        if node not in self.nodes:
            raise NotYet("there is no leader")
        try:
            if node not in self.connections:
                self.connections[node] = wire.Client(self.nodes[node].address, timeout=2 * TIMEOUT_MS / 1000)
            self.connections[node].send(key, version, body)
            return self.connections[node].answer()
        except (OSError, EOFError) as error:
            self.close()
            raise NotYet(f"node {node} does not answer request {key}: {error!r}") from None

    def any_node(self) -> int:
        return list(self.nodes)[self.refreshes % len(self.nodes)]

    def leader(self, partition: Partition) -> int:
        return self.placements[partition].leader if partition in self.placements else -1

    def refresh(self) -> None:
        """Asks the next node for the metadata of all topics."""
        self.refreshes += 1
        reader = self.ask(self.any_node(), 3, 1, struct.pack(">i", -1))
        for _ in range(reader.take("i")):
            reader.take("i"), reader.text(), reader.take("i"), reader.text()
        reader.take("i")
        self.placements = {}
        for _ in range(reader.take("i")):
            _, topic, _ = reader.take("h"), reader.text(), reader.take("b")
            for _ in range(reader.take("i")):
                _, number, leader = reader.take("hii")
                self.placements[Partition(topic, number)] = Placement(leader, reader.numbers(), reader.numbers())

    def create(self, topic: str, replicas: Sequence[Sequence[int]], config: Mapping[str, object]) -> None:
        assignments = array([struct.pack(">i", number) + numbers(nodes) for number, nodes in enumerate(replicas)])
        settings = array([text(key) + text(str(value)) for key, value in config.items()])
        body = array([text(topic) + struct.pack(">ih", -1, -1) + assignments + settings]) + struct.pack(">ib", TIMEOUT_MS, 0)
        reader = self.ask(self.any_node(), 19, 2, body)
        reader.take("ii"), reader.text()
        succeed(reader.take("h"), f"CreateTopics of {topic}")

    def elect_preferred(self) -> None:
        """Asks for the preferred leaders of all partitions, at most once between two refreshes."""
        if self.last_election != self.refreshes:
            self.last_election = self.refreshes
            self.ask(self.any_node(), 43, 1, struct.pack(">bii", 0, -1, TIMEOUT_MS))

    def produce(self, batches: Mapping[Partition, bytes], transaction: str | None = None) -> dict[Partition, int]:
        """Writes one batch to each of some partitions of one topic, with `acks=all`, and returns their base offsets."""
        offsets, topic = {}, next(iter(batches)).topic
        for node in {self.leader(partition) for partition in batches}:
            led = [struct.pack(">ii", one.number, len(data)) + data for one, data in batches.items() if self.leader(one) == node]
            head = (text(transaction) if transaction else struct.pack(">h", -1)) + struct.pack(">hi", -1, TIMEOUT_MS)
            reader = self.ask(node, 0, 3, head + array([text(topic) + array(led)]))
            reader.take("i"), reader.text()
            for _ in range(reader.take("i")):
                number, code, offset, _ = reader.take("ihqq")
                succeed(code, f"Produce to {topic}-{number}")
                offsets[Partition(topic, number)] = offset
        return offsets

    def fetch(self, partition: Partition, offset: int, is_committed: bool, bytes_max: int) -> Fetched:
        body = struct.pack(">iiiib", -1, 0, 1, bytes_max, is_committed) + wire.on(*partition) + struct.pack(">qi", offset, bytes_max)
        reader = self.ask(self.leader(partition), 1, 4, body)
        reader.take("ii"), reader.text(), reader.take("i")
        _, code, high_watermark, _ = reader.take("ihqq")
        succeed(code, f"Fetch at offset {offset}")
        aborted = [reader.take("qq") for _ in range(reader.take("i"))]
        size = max(reader.take("i"), 0)
        return Fetched(high_watermark, aborted, [batch for _, batch in split(reader.data[reader.at:reader.at + size])])

    def offset_at(self, partition: Partition, timestamp: int) -> int:
        reader = self.ask(self.leader(partition), 2, 5, struct.pack(">ib", -1, 0) + wire.on(*partition) + struct.pack(">iq", -1, timestamp))
        reader.take("ii"), reader.text(), reader.take("i")
        _, code, _, offset = reader.take("ihqq")
        succeed(code, f"ListOffsets for timestamp {timestamp}")
        return int(offset)

    def end_of_epoch(self, partition: Partition, epoch: int) -> int:
        reader = self.ask(self.leader(partition), 23, 2, wire.on(*partition) + struct.pack(">ii", -1, epoch))
        reader.take("ii"), reader.text(), reader.take("i")
        code, _, _, offset = reader.take("hiiq")
        succeed(code, f"OffsetForLeaderEpoch for epoch {epoch}")
        return int(offset)

    def commit(self, coordinator: Partition, group: str, topic: str, offsets: Mapping[int, int]) -> None:
        entries = array([struct.pack(">iq", *pair) + text("") for pair in offsets.items()])
        body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">q", -1) + array([text(topic) + entries])
        reader = self.ask(self.leader(coordinator), 8, 2, body)
        reader.take("i"), reader.text()
        for _ in range(reader.take("i")):
            succeed(reader.take("ih")[1], "OffsetCommit")

    def committed(self, coordinator: Partition, group: str) -> dict[int, int]:
        """The offsets that a group has committed, by partition number. The groups of a sweep commit for one topic only."""
        reader = self.ask(self.leader(coordinator), 9, 3, text(group) + struct.pack(">i", -1))
        reader.take("i")
        offsets = {}
        for _ in range(reader.take("i")):
            reader.text()
            for _ in range(reader.take("i")):
                number, offset = reader.take("iq")
                reader.text()
                succeed(reader.take("h"), "OffsetFetch")
                offsets[number] = offset
        succeed(reader.take("h"), "OffsetFetch")
        return offsets

    def transaction_coordinator(self, transaction: str) -> int:
        reader = self.ask(self.any_node(), 10, 1, text(transaction) + b"\1")
        succeed(reader.take("ih")[1], "FindCoordinator")
        reader.text()
        return int(reader.take("i"))

    def new_producer(self, transaction: str | None) -> tuple[int, int]:
        """A producer id and its epoch."""
        node = self.transaction_coordinator(transaction) if transaction else self.any_node()
        reader = self.ask(node, 22, 0, (text(transaction) if transaction else struct.pack(">h", -1)) + struct.pack(">i", 900_000))
        _, code, producer, epoch = reader.take("ihqh")
        succeed(code, "InitProducerId")
        return producer, epoch

    def begin(self, transaction: str, producer: tuple[int, int], partitions: Sequence[Partition]) -> None:
        added = array([text(partitions[0].topic) + numbers([partition.number for partition in partitions])])
        reader = self.ask(self.transaction_coordinator(transaction), 24, 0, text(transaction) + struct.pack(">qh", *producer) + added)
        reader.take("ii"), reader.text()
        for _ in range(reader.take("i")):
            succeed(reader.take("ih")[1], "AddPartitionsToTxn")

    def end(self, transaction: str, producer: tuple[int, int], is_commit: bool) -> None:
        reader = self.ask(self.transaction_coordinator(transaction), 26, 0, text(transaction) + struct.pack(">qhb", *producer, is_commit))
        succeed(reader.take("ih")[1], "EndTxn")
