"""The mistakes of one team. Each is a row of the benchmark."""

import itertools
import os
import time
import urllib.request
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from lab import calls
from lab.calls import Connection, Member
from lab.proof import check
from lab.server import Server

from .. import TOOLS, machine
from . import bystanders

SLOW_READS = TOOLS / "slow_reads.so"
CLIENT_ID = "neighbour"


@dataclass(frozen=True)
class Outcome:
    is_good: bool
    text: str


class Mistake:
    #: What `count` counts, and its value at full size.
    unit: str
    full: int
    #: Settings, a command that runs the node, and its variables. They apply to both systems.
    config: Sequence[str] = ()
    under: Sequence[str] = ()
    env: dict[str, str] = {}

    def __init__(self, node: Server, http: str | None, count: int, connections: ExitStack) -> None:
        """`http` is the address of ottla's HTTP listener. Kafka has none."""
        self.node, self.http, self.count, self.connections = node, http, count, connections
        self.admin = self.connect()

    def prepare(self) -> None:
        """Runs before the measurement."""

    def make(self) -> Outcome:
        raise NotImplementedError

    def connect(self) -> Connection:
        return self.connections.enter_context(Connection(self.node.address, CLIENT_ID))

    def page(self, path: str, timeout: float) -> str | None:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.http}{path}", timeout=timeout) as response:
                return str(response.read().decode())
        except OSError:
            return None

    def leave_groups_behind(self, groups: int, topic: str, partitions: int) -> None:
        self.admin.ask(calls.create_topics([topic], partitions, 1))
        self.admin.insist(calls.produce(topic, range(partitions), calls.keyed_batch([(b"key", b"value")] * 3)))
        # Kafka works on one request of a connection at a time.
        connections = [self.connect() for _ in range(20)]
        commits = (calls.commit(f"job-{number}", topic, range(partitions)) for number in range(groups))
        while sent := list(zip(connections, commits)):
            for connection, commit in sent:
                connection.send(commit)
            for connection, commit in sent:
                try:
                    connection.receive(commit)
                except calls.Refused:
                    connection.insist(commit)


class LeakedConnections(Mistake):
    """At full size, the leak exceeds the node's limit of descriptors. The bystanders' log needs a new segment every second."""

    unit, full = "connections", 4400
    config = ["log.roll.ms=1000"]
    under = ["prlimit", "--nofile=4096"]

    def make(self) -> Outcome:
        served = 0
        timeouts = 0
        for _ in range(self.count):
            try:
                self.connections.enter_context(Connection(self.node.address, CLIENT_ID, timeout=1)).ask(calls.api_versions())
                served += 1
            except TimeoutError:
                timeouts += 1
            except (ConnectionError, EOFError):
                pass
            if timeouts == 5:
                break
        time.sleep(3)
        if not self.http:
            return Outcome(True, f"{served} served")
        is_live = self.page("/livez", timeout=3) is not None
        return Outcome(is_live, f"{served} served; /livez {'answers' if is_live else 'does not answer'}")


class DeletedTopic(Mistake):
    """The topic has 100 partitions, and each group has an offset in all of them."""

    unit, full = "offsets", 600_000
    PARTITIONS = 100

    def prepare(self) -> None:
        self.groups = self.count // self.PARTITIONS
        self.leave_groups_behind(self.groups, "doomed", self.PARTITIONS)
        check(self.admin.ask(calls.has_offset("job-0", "doomed", 0)), "the groups have no offsets before the deletion")

    def make(self) -> Outcome:
        began = time.monotonic()
        self.admin.ask(calls.delete_topic("doomed"))
        for number in range(0, self.groups, max(self.groups // 50, 1)):
            while self.admin.insist(calls.has_offset(f"job-{number}", "doomed", 0)):
                time.sleep(0.1)
        return Outcome(True, f"offsets gone after {time.monotonic() - began:.1f} s")


class WideGroup(Mistake):
    """All members join at once with the consumer protocol. They then send a heartbeat every second until the assignment is complete."""

    unit, full = "members", 300
    TOPICS = [f"warehouse.inventory.table-{number:04}" for number in range(1000)]

    def prepare(self) -> None:
        self.admin.ask(calls.create_topics(self.TOPICS, 1, 1))
        self.admin.insist(calls.commit("sink", self.TOPICS[-1], [0]))
        self.members = {Member("sink", f"task-{number}", self.TOPICS): self.connect() for number in range(self.count)}

    def make(self) -> Outcome:
        began = time.monotonic()
        refused = self.heartbeats()
        while not self.is_assigned():
            time.sleep(1)
            refused += self.heartbeats()
        joins = f"{refused} requests refused" if refused else "all joins succeeded"
        return Outcome(not refused, f"{joins}; assigned after {time.monotonic() - began:.1f} s")

    def heartbeats(self) -> int:
        """Sends one for each member, and returns how many were refused."""
        sent = [(connection, member.heartbeat()) for member, connection in self.members.items()]
        for connection, heartbeat in sent:
            connection.send(heartbeat)
        refused = 0
        for connection, heartbeat in sent:
            try:
                connection.receive(heartbeat)
            except calls.Refused:
                refused += 1
        return refused

    def is_assigned(self) -> bool:
        owned = [[topic for topic, partitions in member.assignment.items() if partitions] for member in self.members]
        has_one_epoch = len({member.epoch for member in self.members}) == 1
        return has_one_epoch and all(owned) and len(set(itertools.chain(*owned))) == len(self.TOPICS)


class ColdReader(Mistake):
    """One fetch reads small partitions that are not in the page cache, from a slow disk. All clients share one network thread."""

    unit, full = "partitions", 600
    config = ["num.network.threads=1"]
    env = {"LD_PRELOAD": str(SLOW_READS)}

    def prepare(self) -> None:
        self.admin.ask(calls.create_topics(["history"], self.count, 1))
        batch = calls.keyed_batch([(b"key", bytes(20_000))])
        self.bytes_each = 2 * len(batch)
        for _ in range(2):
            self.admin.insist(calls.produce("history", range(self.count), batch))
        for segment in self.node.data.glob("**/history-*/*.log"):
            with segment.open("rb") as file:
                os.fdatasync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def make(self) -> Outcome:
        before = self.bytes_from_disk()
        began = time.monotonic()
        unread = set(range(self.count))
        while unread:
            sizes = self.admin.ask(calls.fetch_from_start("history", sorted(unread)))
            unread -= {partition for partition, size in sizes.items() if size >= self.bytes_each}
        was_cold = self.bytes_from_disk() - before >= self.count * self.bytes_each / 2
        check(was_cold, "the records did not leave the page cache; set TMPDIR to a directory on a disk")
        return Outcome(True, f"read in {time.monotonic() - began:.1f} s")

    def bytes_from_disk(self) -> int:
        return int(machine.field(f"/proc/{self.node.process.pid}/io", "read_bytes"))


class AbandonedGroups(Mistake):
    """Each group has 12 offsets. A monitor lists the groups and scrapes /metrics five times, a second apart."""

    unit, full = "groups", 50_000
    SCRAPES = 5

    def prepare(self) -> None:
        self.leave_groups_behind(self.count, "clicks", 12)

    def make(self) -> Outcome:
        with_lag = 0
        for _ in range(self.SCRAPES):
            listed = self.admin.ask(calls.count_groups())
            check(listed > self.count, f"the node lists {listed} groups, although {self.count} were abandoned")
            if self.http:
                with_lag += f'\nottla_group_lag_records{{group="{bystanders.NAME}"}} ' in (self.page("/metrics", timeout=10) or "")
            time.sleep(1)
        if not self.http:
            return Outcome(True, "only listed")
        return Outcome(with_lag == self.SCRAPES, f"the live group's lag is in {with_lag} of {self.SCRAPES} scrapes")


MISTAKES: dict[str, type[Mistake]] = {
    "leaked-connections": LeakedConnections, "deleted-topic": DeletedTopic, "wide-group": WideGroup, "cold-reader": ColdReader,
    "abandoned-groups": AbandonedGroups}
