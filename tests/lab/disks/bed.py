"""Nodes with prepared data. The data is written once, and each round of a sweep starts from a copy of it."""

import itertools
import random
import shutil
import struct
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from multiprocessing.pool import ThreadPool
from pathlib import Path
from typing import TypeVar

from lab.binaries import binary, environment
from lab.cluster import Cluster
from lab.disks import files
from lab.disks.client import Client, NotYet, Partition, Wrong
from lab.disks.contents import TRANSACTIONAL, encode, stored
from lab.disks.logs import COMPACTED, LATEST, OFFSETS, PLAIN, TRANSACTIONS, Log
from lab.proof import PATIENCE, Failed, check, run

T = TypeVar("T")

SEGMENTS = 4
DAY_MS = 86_400_000
#: A segment ends when a record is a day later than its first one. Timestamps in the future keep markers from ending one too.
TOPIC_CONFIG = {"segment.ms": DAY_MS, "retention.ms": -1, "message.timestamp.after.max.ms": 100 * DAY_MS, "index.interval.bytes": 200}
COMPACTION = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.001}
#: The coordinator sets the timestamps of commits, so their segments end by the clock.
OFFSETS_SEGMENT_MS = 300
#: Each group commits offsets for the partitions of `plain` from 1 to this number. Partition 0 is left for a commit after the damage.
COMMITTED_PARTITIONS = 2 * SEGMENTS


def group_of(number: int, count: int) -> str:
    """The name of a group that belongs to a partition of `__consumer_offsets`. Kafka's rule uses Java's hash of the name."""
    def java_hash(name: str) -> int:
        return int(struct.unpack("i", struct.pack("I", sum(ord(c) * 31 ** n for n, c in enumerate(reversed(name))) % 2 ** 32))[0])
    # Names with a negative hash are avoided, so that it does not matter how the sign is dropped.
    return next(name for n in itertools.count() if (hashed := java_hash(name := f"g{n}")) >= 0 and hashed % count == number)


def remove_nodes(directory: Path) -> None:
    """Removes the nodes' data directories. On a disk that discards freed blocks, one thread would take milliseconds for each file."""
    with ThreadPool(16) as pool:
        pool.map(shutil.rmtree, [path for path in directory.glob("*/*") if path.is_dir()])
    shutil.rmtree(directory)


class Bed:
    """`replicas` has the replicas of each partition of each topic, with the preferred leader first."""

    def __init__(self, directory: Path, count: int, replicas: Mapping[str, Sequence[Sequence[int]]]) -> None:
        config = ["auto.create.topics.enable=false", "auto.leader.rebalance.enable=false", "log.cleaner.backoff.ms=200",
                  "log.segment.delete.delay.ms=0", "transaction.state.log.num.partitions=1", f"min.insync.replicas={min(count, 2)}",
                  f"offsets.topic.num.partitions={len(replicas[OFFSETS])}"]
        self.directory, self.replicas = directory, replicas
        self.cluster = Cluster(directory / "nodes", config, count, options=["--http", "off"])
        self.client = Client(self.cluster.nodes)
        self.intact = {partition: Log(partition) for topic in replicas for partition in self.partitions(topic)}
        self.sequences: dict[tuple[int, str], int] = {}
        self.timestamp = int(time.time() * 1000) + DAY_MS

    def partitions(self, topic: str) -> list[Partition]:
        return [Partition(topic, number) for number in range(len(self.replicas[topic]))]

    def retry(self, attempt: Callable[[], T]) -> T:
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                self.client.refresh()
                return attempt()
            except NotYet as reason:
                check(time.monotonic() < deadline, f"for {PATIENCE} s, {reason}")
                for node in self.cluster.nodes:
                    check(node.is_running, f"node {node.number} has exited with {node.process.returncode}: {node.tail(2)}")
                time.sleep(0.05)
            except Wrong as problem:
                raise Failed(str(problem)) from None

    def ottla(self, *words: object) -> subprocess.CompletedProcess[str]:
        command = [binary(), *map(str, words), "--bootstrap", self.cluster.bootstrap, "--timeout", f"{PATIENCE}s"]
        return subprocess.run(command, capture_output=True, text=True, env=environment(), timeout=3 * PATIENCE)

    def must(self, *words: object) -> str:
        done = self.ottla(*words)
        check(done.returncode == 0, f"ottla {' '.join(map(str, words))} exited with {done.returncode}: {done.stdout[-600:]}{done.stderr[-600:]}")
        return done.stdout

    def wait_until_healthy(self) -> None:
        self.must("cluster", "health", "--wait", "--brokers", len(self.cluster.nodes))

    def check_placement(self, partition: Partition) -> None:
        found = self.client.placements.get(partition)
        if not found or len(found.in_sync) < len(found.replicas):
            raise NotYet(f"not all replicas of {partition} are in sync: {found}")
        if found.leader != found.replicas[0]:
            self.client.elect_preferred()
            raise NotYet(f"{partition} does not have its preferred leader: {found}")

    def elect_preferred(self) -> None:
        """Waits until each partition has all replicas in sync and its preferred leader. Each pass asks another node."""
        def attempt() -> None:
            for partition in self.intact:
                self.check_placement(partition)
        for _ in self.cluster.nodes:
            self.retry(attempt)

    def start(self) -> None:
        self.client.close()
        self.cluster.start()
        self.elect_preferred()

    def stop(self) -> None:
        check(self.cluster.stop() == 0, f"the nodes did not stop cleanly:\n{self.cluster.tail(3)}")

    def prepare(self, chance: random.Random) -> None:
        """Writes the data and keeps a copy. A restart in the middle gives the logs a second leader epoch."""
        self.cluster.start()
        self.wait_until_healthy()
        configs: dict[str, Mapping[str, object]] = {
            PLAIN: TOPIC_CONFIG, TRANSACTIONS: TOPIC_CONFIG, COMPACTED: {**TOPIC_CONFIG, **COMPACTION},
            OFFSETS: {"segment.ms": OFFSETS_SEGMENT_MS, "index.interval.bytes": 100, **COMPACTION}}
        for topic, config in configs.items():
            self.retry(lambda: self.client.create(topic, self.replicas[topic], config))
        self.elect_preferred()
        producers = {name: self.retry(lambda: self.client.new_producer(name)) for name in (None, "one", "two")}
        for segment in range(SEGMENTS):
            if segment == SEGMENTS // 2:
                self.restart_for_a_snapshot()
            self.timestamp += 2 * DAY_MS
            self.write_transactions(segment, producers, chance)
            for batch in range(4):
                self.write(PLAIN, [f"{segment}.{batch}.{n}" for n in range(3)], producers[None], chance)
                self.write(COMPACTED, [f"often {batch}", f"once {segment}.{batch}", f"deleted {batch}"], producers[None], chance)
            self.commit(segment, chance)
        self.must("topic", "alter", OFFSETS, "--set", f"segment.ms={DAY_MS}")
        for log in self.intact.values():
            if not log.group:
                log.next_batch = encode([(b"after the damage", b"new")], self.timestamp + 100, producers[None],
                                        self.sequences[producers[None][0], log.partition.topic])
        self.retry(self.check_compacted)
        self.stop()
        for node in self.cluster.nodes:
            files.check_kinds_are_known(node.data)
        self.learn()
        run("cp", "-a", "--sparse=always", self.cluster.data, self.directory / "intact")

    def restart_for_a_snapshot(self) -> None:
        """Snapshots of the quorum are taken during one run only, so that the later metadata is in the quorum's log alone."""
        self.stop()
        for node in self.cluster.nodes:
            node.config.append("metadata.log.max.snapshot.interval.ms=100")
        self.start()

        def check_snapshots() -> None:
            if not all(files.QUORUM_SNAPSHOT.files(node.data) for node in self.cluster.nodes):
                raise NotYet("a node has no snapshot of the quorum")
        self.retry(check_snapshots)
        self.stop()
        for node in self.cluster.nodes:
            node.config.pop()
        self.start()

    def write(self, topic: str, keys: Sequence[str], producer: tuple[int, int], chance: random.Random,
              transaction: str | None = None) -> dict[Partition, range]:
        """Writes a batch with these keys to each partition of a topic, and returns the offsets."""
        sequence = self.sequences.get((producer[0], topic), 0)
        self.sequences[producer[0], topic] = sequence + len(keys)
        self.timestamp += 10
        batches = {partition: encode([(key.encode(), None if key.startswith("deleted") else chance.randbytes(60)) for key in keys],
                                     self.timestamp, producer, sequence, TRANSACTIONAL if transaction else 0)
                   for partition in self.partitions(topic)}
        bases = self.retry(lambda: self.client.produce(batches, transaction))
        for partition, base in bases.items():
            self.intact[partition].note(batches[partition], base)
            if not transaction:
                self.intact[partition].last_batch = batches[partition], base
        return {partition: range(base, base + len(keys)) for partition, base in bases.items()}

    def write_transactions(self, segment: int, producers: Mapping[str | None, tuple[int, int]], chance: random.Random) -> None:
        """Producer "one" aborts and then commits in each segment. The transactions of "two" span two segments, and the first aborts."""
        def write(name: str, is_commit: bool) -> None:
            self.retry(lambda: self.client.begin(name, producers[name], self.partitions(TRANSACTIONS)))
            for partition, offsets in self.write(TRANSACTIONS, [name] * 2, producers[name], chance, name).items():
                self.intact[partition].aborted.update(() if is_commit else offsets)

        def end(name: str, is_commit: bool) -> None:
            def check_markers() -> None:
                for partition in self.partitions(TRANSACTIONS):
                    if self.client.offset_at(partition, LATEST) <= self.intact[partition].end:
                        raise NotYet(f"{partition} has no marker")
            self.retry(lambda: self.client.end(name, producers[name], is_commit))
            self.retry(check_markers)
            for partition in self.partitions(TRANSACTIONS):
                self.intact[partition].end += 1

        write("one", False)
        write("two", segment >= 2)
        end("one", False)
        write("one", True)
        end("one", True)
        if segment % 2:
            end("two", segment >= 2)
        self.write(TRANSACTIONS, ["outside"], producers[None], chance)

    def commit(self, segment: int, chance: random.Random) -> None:
        """Each round of commits starts a segment, overwrites one earlier commit and adds new ones."""
        time.sleep(OFFSETS_SEGMENT_MS / 1000)
        for partition in self.partitions(OFFSETS):
            log = self.intact[partition]
            log.group = group_of(partition.number, len(self.replicas[OFFSETS]))
            for numbers in ((1, 2 * segment + 1), (2 * segment + 2,)):
                offsets = {number: chance.randrange(1, 1 << 40) for number in numbers}
                self.retry(lambda: self.client.commit(partition, log.group, PLAIN, offsets))
                log.commits |= offsets

    def check_compacted(self) -> None:
        """Once the cleaner has merged all sealed segments, it does not change a file while the sweep damages it."""
        for node, partition in itertools.product(self.cluster.nodes, self.partitions(COMPACTED) + self.partitions(OFFSETS)):
            if len(files.SEALED.files(node.data / str(partition))) != 1:
                raise NotYet(f"node {node.number} has not compacted {partition}")

    def learn(self) -> None:
        """Takes from the intact files what a client does not choose: leader epochs, markers, and the records of commits."""
        for log in self.intact.values():
            batches = stored(self.cluster.node(self.replicas[log.partition.topic][log.partition.number][0]).data / str(log.partition))
            log.bases = [batch.records[0].offset for batch in batches if batch.records]
            log.markers = {batch.offsets.start for batch in batches if batch.is_marker}
            next_marker: dict[int, int] = {}
            for batch in reversed(batches):
                if batch.is_marker:
                    next_marker[batch.producer] = batch.offsets.start
                elif batch.attributes & TRANSACTIONAL:
                    log.marker_of |= dict.fromkeys(batch.offsets, next_marker[batch.producer])
            for node in self.cluster.nodes:
                for batch in stored(node.data / str(log.partition)):
                    log.epochs |= {record.offset: batch.epoch for record in batch.records}
                    if log.group or batch.is_marker:
                        log.records |= {record.offset: record for record in batch.records}
                        log.end = max(log.end, batch.offsets.stop)
            if log.partition.topic in (COMPACTED, OFFSETS):
                log.superseded = set(log.records) - set({record.key: offset for offset, record in sorted(log.records.items())}.values())

    def restore(self) -> dict[Partition, Log]:
        """Puts the intact data back while no node runs, and returns what the partitions hold."""
        self.cluster.kill()
        remove_nodes(self.cluster.data)
        run("cp", "-a", self.directory / "intact", self.cluster.data)
        for node in self.cluster.nodes:
            node.log.unlink()
        return {partition: log.copy() for partition, log in self.intact.items()}

    def remove(self) -> None:
        self.cluster.kill()
        remove_nodes(self.cluster.data)
        remove_nodes(self.directory / "intact")
