"""A cluster on one side of a mirror, ottla or Apache Kafka.

Changes go through the `ottla` command. Offsets and batches are read with requests packed by hand, which share no code with the mirror.
"""

import json
import struct
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from lab import wire
from lab.binaries import binary, environment
from lab.cluster import Cluster
from lab.proof import PATIENCE, check, wait_for
from lab.server import Server
from lab.zookeeper import ZooKeeperKafka

T = TypeVar("T")
#: A topic and the index of one of its partitions.
Partition = tuple[str, int]
#: Settings for both kinds of broker. A request for metadata must not create a topic that the mirror is expected to create.
CONFIG = ["auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3",
          "transaction.state.log.num.partitions=3", "log.cleaner.backoff.ms=1000",
          "group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500"]
LATEST, EARLIEST = -1, -2


@dataclass(frozen=True)
class Batch:
    start: int
    #: The offset after its last record.
    end: int
    leader_epoch: int
    codec: int
    producer: int
    data: bytes


def split_batches(data: bytes) -> Iterator[Batch]:
    """The whole batches in a response or a segment."""
    at = 0
    while at + 61 <= len(data):
        start, size, epoch, attributes, last_delta, producer = struct.unpack_from(">qii5xhi16xq", data, at)
        if size <= 0 or at + 12 + size > len(data):
            return
        yield Batch(start, start + last_delta + 1, epoch, attributes & 7, producer, data[at:at + 12 + size])
        at += 12 + size


class Site:
    def __init__(self, servers: Cluster | Server) -> None:
        self.nodes: list[Any] = servers.nodes
        self.bootstrap = servers.bootstrap
        self.connection = {"bootstrap.servers": servers.bootstrap}
        #: Everything that commands have printed.
        self.transcript: list[str] = []

    def contact(self) -> str:
        """Where commands connect. Brokers with ZooKeeper do not forward changes to their controller."""
        if not isinstance(self.nodes[0], ZooKeeperKafka):
            return self.bootstrap
        return wait_for("a controller", lambda: next((str(node.bootstrap) for node in self.running() if wire.controller(node.address) == node.number), None))

    def attempt(self, *words: object, stdin: str = "", bootstrap: str = "") -> subprocess.CompletedProcess[str]:
        done = subprocess.run([binary(), *map(str, words), "--bootstrap", bootstrap or self.contact()], input=stdin, capture_output=True,
                              text=True, env=environment(), timeout=3 * PATIENCE)
        self.transcript += [done.stdout, done.stderr]
        return done

    def run(self, *words: object, stdin: str = "") -> str:
        done = self.attempt(*words, stdin=stdin)
        check(done.returncode == 0, f"ottla {' '.join(done.args[1:])} exited with {done.returncode}: {done.stderr}{done.stdout[:2000]}")
        return done.stdout

    def json(self, *words: object) -> Any:
        return json.loads(self.run(*words, "--json"))

    def refuses(self, *words: object, naming: str, stdin: str = "") -> None:
        """The command must fail with a message that contains `naming`."""
        done = self.attempt(*words, stdin=stdin)
        check(done.returncode == 1 and naming.lower() in done.stderr.lower(),
              f"ottla {' '.join(done.args[1:])} should fail and name {naming!r}, but exited with {done.returncode}: {done.stderr}{done.stdout[:2000]}")

    def status(self, mirror: str) -> Any:
        """The status of a mirror, healthy or not."""
        done = self.attempt("mirror", "status", mirror, "--json")
        check(done.stdout, f"the mirror {mirror} has no status: {done.stderr}")
        status = json.loads(done.stdout)["mirrors"][0]
        check(done.returncode == int(not status["healthy"]), f"the exit code is {done.returncode} for {status}")
        return status

    def wait_for_mirror(self, mirror: str) -> None:
        self.run("mirror", "status", mirror, "--wait", "--within", f"{PATIENCE}s")

    def wait_until_whole(self) -> None:
        """Waits until every node is a live broker and every replica is in sync."""
        def is_whole() -> bool:
            answers = [wire.metadata(node.address, None) for node in self.nodes]
            return (all(answer and wire.Reader(answer).take("i") == len(self.nodes) for answer in answers)
                    and not self.json("topic", "describe", "--under-replicated")["topics"])
        wait_for("all brokers are live and in sync", is_whole, pause=0.3)

    def create(self, topic: str, partitions: int, *settings: str) -> None:
        self.run("topic", "create", topic, "-p", partitions, "-r", len(self.nodes), *(f"--config={pair}" for pair in settings))
        wait_for(f"the topic {topic}", lambda: self.partitions(topic))

    def settings(self, topic: str) -> set[str]:
        return {f"{one['key']}={one['value']}" for one in self.json("topic", "describe", topic)["topics"][0]["configs"]}

    def partitions(self, topic: str) -> dict[int, int]:
        """The leader of each partition. The result is empty if there is no such topic."""
        answer = wait_for("metadata", lambda: next(filter(None, (wire.metadata(node.address, topic) for node in self.running())), None))
        return dict(sorted(wire.read_metadata(answer)[1].items()))

    def running(self) -> list[Any]:
        return [node for node in self.nodes if node.is_running]

    def ask(self, what: str, request: Callable[[wire.Client], tuple[int, T]]) -> T:
        """Sends a request to one node after another, until the leader or coordinator answers it without an error code."""
        def answers() -> list[T]:
            for node in self.running():
                with suppress(OSError, EOFError), closing(wire.Client(node.address, timeout=5)) as client:
                    error, answer = request(client)
                    if not error:
                        return [answer]
            return []
        return wait_for(f"{what} at {self.bootstrap}", answers, pause=0.2)[0]

    def offset(self, partition: Partition, time: int = LATEST, is_stable: bool = False) -> int:
        def list_offsets(client: wire.Client) -> tuple[int, int]:
            client.send(2, 2, struct.pack(">ib", -1, is_stable) + wire.on(*partition) + struct.pack(">q", time))
            reader = client.answer()
            reader.take("ii"), reader.text(), reader.take("ii")
            error, _, offset = reader.take("hqq")
            return error, offset
        return self.ask(f"an offset of {partition}", list_offsets)

    def ends(self, topics: Iterable[str], is_stable: bool = False) -> dict[Partition, int]:
        """The high watermarks, or the last stable offsets."""
        return {(topic, index): self.offset((topic, index), LATEST, is_stable) for topic in topics for index in self.partitions(topic)}

    def wait_for_ends(self, ends: dict[Partition, int]) -> None:
        for partition, end in ends.items():
            wait_for(f"{partition} reaches offset {end} at {self.bootstrap}", lambda: self.offset(partition) >= end, pause=0.2)

    def batches(self, partition: Partition) -> list[Batch]:
        """What consumers get from the log start to the high watermark."""
        def fetch(client: wire.Client) -> tuple[int, list[Batch]]:
            # Version 10 is the first that may return zstd. The request waits, because tiered records have to be downloaded first.
            client.send(1, 10, struct.pack(">iiiibii", -1, 1000, 1, 8 << 20, 0, 0, -1) + wire.on(*partition)
                        + struct.pack(">iqqii", -1, offset, -1, 8 << 20, 0))
            reader = client.answer()
            reader.take("ihii"), reader.text(), reader.take("ii")
            error, *_, aborted = reader.take("hqqqi")
            fetched = list(split_batches(reader.data[reader.at + 16 * max(aborted, 0) + 4:]))
            return error or not fetched, fetched
        found: list[Batch] = []
        offset, end = self.offset(partition, EARLIEST), self.offset(partition)
        while offset < end:
            found += self.ask(f"offset {offset} of {partition}", fetch)
            offset = found[-1].end
        return found

    def committed(self, group: str, topic: str) -> dict[int, int]:
        """A group's offset in each partition, or -1."""
        def offset_fetch(client: wire.Client) -> tuple[int, dict[int, int]]:
            # The search for a coordinator creates the topic of the offsets.
            client.coordinator(group)
            error, offsets = client.committed(group, topic, len(self.partitions(topic)))
            return error, offsets
        return self.ask(f"the offsets of {group}", offset_fetch)

    def positions(self, group: str) -> dict[Partition, int]:
        """The committed offsets of a consumer group, or the start offsets of a share group. An unknown group has none."""
        groups = json.loads(self.attempt("group", "describe", group, "--json").stdout or "{}").get("groups", [])
        return {(one["topic"], one["partition"]): one["committed_offset"] for found in groups for one in found["partitions"]
                if one["committed_offset"] is not None}
