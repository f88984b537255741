"""A topic that is written batch by batch, and knows which records a consumer with read_committed must get."""

import random
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from lab import segments
from lab.disks.client import Partition
from lab.disks.contents import TRANSACTIONAL, Batch, encode, stored
from lab.logs.brokers import Brokers
from lab.mirror.site import EARLIEST
from lab.proof import wait_for

#: A partition's number and an offset.
Place = tuple[int, int]
#: A key and a value. The value of a tombstone is None.
Pair = tuple[bytes, bytes | None]
SEGMENT_BYTES = 1 << 20
#: Ten records with values of this size fill a segment of `SEGMENT_BYTES`.
TENTH = 100_000


def pairs(keys: Iterable[object], size: int = 20) -> list[Pair]:
    return [(str(key).encode(), random.randbytes(size // 2).hex().encode()) for key in keys]


class Topic:
    def __init__(self, brokers: Brokers, config: Mapping[str, object] | None = None, replicas: Sequence[Sequence[int]] = ((1,),),
                 name: str = "orders") -> None:
        """`replicas` has the nodes of each partition."""
        self.brokers, self.name = brokers, name
        self.partitions = range(len(replicas))
        self.due: dict[Place, Pair] = {}
        #: The places of aborted records and of markers.
        self.hidden: set[Place] = set()
        brokers.retry(f"the topic {name}", lambda client: client.create(name, replicas, config or {}))

    def append(self, partition: int, batch: bytes, transaction: str | None = None) -> int:
        target = Partition(self.name, partition)
        return self.brokers.retry(f"a write to {target}", lambda client: client.produce({target: batch}, transaction))[target]

    def write(self, records: Sequence[Pair], partition: int = 0, is_idempotent: bool = False) -> None:
        """Writes one batch. An idempotent batch is the only one of a new producer."""
        producer = self.brokers.retry("a producer id", lambda client: client.new_producer(None)) if is_idempotent else (-1, -1)
        batch = encode(records, int(time.time() * 1000), producer, 0 if is_idempotent else -1)
        self.expect(records, partition, self.append(partition, batch))

    def write_singly(self, records: Iterable[Pair], partition: int = 0) -> None:
        for record in records:
            self.write([record], partition)

    def produce(self, records: Sequence[Pair]) -> None:
        """Writes to partition 0 with `ottla produce`."""
        self.expect(records, 0, self.end())
        lines = b"".join(b"%b:%b\n" % (key, value or b"") for key, value in records)
        self.brokers.run("produce", self.name, "--partition", 0, "--key-separator", ":", stdin=lines.decode())

    def expect(self, records: Iterable[Pair], partition: int, first_offset: int) -> None:
        self.due |= {(partition, offset): record for offset, record in enumerate(records, first_offset)}

    def transact(self, batches: Iterable[Sequence[Pair]], commits: bool, partition: int = 0) -> None:
        name, retry = f"writer-{partition}", self.brokers.retry
        producer = retry("a transactional producer", lambda client: client.new_producer(name))
        retry("a transaction", lambda client: client.begin(name, producer, [Partition(self.name, partition)]))
        first, count = self.end(partition), 0
        for records in batches:
            offset = self.append(partition, encode(records, int(time.time() * 1000), producer, count, TRANSACTIONAL), name)
            self.expect(records if commits else [], partition, offset)
            count += len(records)
        retry("the end of a transaction", lambda client: client.end(name, producer, commits))
        wait_for("the marker", lambda: self.brokers.offset((self.name, partition), is_stable=True) > first + count)
        self.hidden |= {(partition, offset) for offset in range(first, first + count + 1)} - self.due.keys()

    def start(self, partition: int = 0) -> int:
        return self.brokers.offset((self.name, partition), EARLIEST)

    def end(self, partition: int = 0) -> int:
        return self.brokers.offset((self.name, partition))

    def forget(self, offsets: Iterable[int], partition: int = 0) -> dict[Place, Pair]:
        """Returns the records at these offsets, which are no longer due."""
        return {(partition, offset): self.due.pop((partition, offset)) for offset in offsets if (partition, offset) in self.due}

    def alter(self, *settings: str) -> None:
        """Sets each `key=value`, and resets each bare key."""
        self.brokers.run("topic", "alter", self.name, *(f"--{'set' if '=' in one else 'delete'}={one}" for one in settings))

    def leader(self) -> int:
        """The node that leads partition 0."""
        return wait_for("a leader", lambda: self.brokers.lab.cluster.leader_of(self.name, 0))

    def directory(self) -> Path:
        """Where the leader keeps partition 0."""
        return Path(segments.partition_dir(self.brokers.nodes[self.leader() - 1].data, self.name, 0))

    def batches(self) -> list[Batch]:
        """The batches in that directory, which must not be compressed."""
        while True:
            try:
                return stored(self.directory())
            except FileNotFoundError:
                # The cleaner has replaced a segment.
                continue

    def empty_offsets(self) -> list[int]:
        """The first offset of each of those batches that has no records."""
        return [batch.offsets.start for batch in self.batches() if not batch.records]
