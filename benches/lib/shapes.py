"""The rows of the comparison in which the cost of a record depends on what surrounds it: idle partitions, readers and syncs."""

import json
import os
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cached_property, partial
from statistics import median

from lab.proof import IS_FULL

from . import clients, machine, readers
from .clients import ready_topic
from .partitions import Partitions
from .rows import CPU, RATE, Rows
from .servers import Broker, Kafka

CPU_RECORD, SWITCHES, ACK, AT_REST, P99 = "CPU ms/record", "context switches/record", "median ack ms", "cores at rest", "p99 ms"
IDLE, READERS = 3000 if IS_FULL else 300, 200

ALONE = "shape: one record"
FLUSHED = f"{ALONE}, flush on ack"
BESIDE_IDLE = f"{ALONE}, {IDLE} idle partitions"
ONE_READER = f"{ALONE}, 1 reader"
MANY_READERS = f"{ALONE}, {READERS} readers"
SESSION = f"{ALONE}, a session of {IDLE} idle partitions"
LIBRDKAFKA = f"{ALONE}, librdkafka reads {IDLE} idle partitions"
#: The rows without and with a sync before each acknowledgement, by the number of partitions.
DURABLE = {1: ("shape: page cache, 1 partition", "shape: flush on ack, 1 partition"),
           100: ("shape: page cache, 100 partitions", "shape: flush on ack, 100 partitions")}
#: The rows by the number of nodes.
ROWS = {1: [ALONE, ONE_READER, MANY_READERS, SESSION, LIBRDKAFKA], 3: [ALONE, FLUSHED, *DURABLE[1], *DURABLE[100], BESIDE_IDLE]}

Reading = Callable[[Partitions, str], AbstractContextManager[readers.Receive]]


@dataclass
class Shapes(Rows):
    """It needs a server of its own, because the partitions that other rows leave behind would be idle ones."""

    server: Broker

    def is_wanted(self) -> bool:
        return any(map(self.wants, ROWS[self.server.nodes]))

    def run(self) -> None:
        if isinstance(self.server, Kafka):
            # The JVM compiles the paths of small and of large requests.
            topic = ready_topic(self.server)
            clients.replay(self.server, topic, size=100, records=1, seconds=15 * self.scale)
            self.bench(topic, "--records", int(200_000 * self.scale))
        # The idle partitions are created last.
        if self.server.nodes == 1:
            self.one_record(ALONE, 100)
            self.one_record(ONE_READER, 100, readers.fetchers)
            self.one_record(MANY_READERS, 20, partial(readers.fetchers, count=READERS))
            self.one_record(SESSION, 100, readers.fetchers, reads_idle=True)
            self.one_record(LIBRDKAFKA, 100, readers.librdkafka, reads_idle=True)
        else:
            self.one_record(ALONE, 200)
            self.one_record(FLUSHED, 200)
            for partitions, (cached, flushed) in DURABLE.items():
                self.stream(cached, partitions)
                self.stream(flushed, partitions, self.server.durable)
            if self.wants(BESIDE_IDLE):
                self.partitions.written(IDLE)
                self.one_record(BESIDE_IDLE, 200)
        self.partitions.disconnect()

    @cached_property
    def partitions(self) -> Partitions:
        return Partitions(self.server)

    @cached_property
    def narrow(self) -> str:
        return self.partitions.written(1)

    @cached_property
    def wide(self) -> str:
        return self.partitions.written(1 + IDLE)

    @cached_property
    def durable(self) -> str:
        return self.partitions.written(1, [self.server.durable])

    def one_record(self, row: str, rate: int, reading: Reading = lambda *_: nullcontext(lambda: None), reads_idle: bool = False) -> None:
        """The next record is sent only when the last one is acknowledged and every reader has it."""
        if not self.wants(row):
            return
        server = self.server
        topic = self.durable if row == FLUSHED else self.wide if reads_idle else self.narrow
        with reading(self.partitions, topic) as receive:
            trickle = partial(self.partitions.trickle, [(topic, 0)], then=receive)
            trickle(2000, (5 if isinstance(server, Kafka) else 1) * self.scale)
            if server.nodes > 1:
                os.sync()
                time.sleep(2 * self.scale)
                self.note(row, AT_REST, server.cores(3 * self.scale))
            cpu, switches = server.cpu_seconds(), machine.timeslices(server.pids())
            taken = trickle(rate, 5 * self.scale)
            self.note(row, CPU_RECORD, (server.cpu_seconds() - cpu) * 1000 / len(taken))
            self.note(row, SWITCHES, (machine.timeslices(server.pids()) - switches).total() / len(taken))
            self.note(row, ACK, median(one.since_sent for one in taken))

    def stream(self, row: str, partitions: int, *config: str) -> None:
        """Measures the rate at full speed, and the latency at a rate that every server keeps up with."""
        if not self.wants(row):
            return
        topic = ready_topic(self.server, partitions, config)
        os.sync()
        paced = self.bench(topic, "--rate", 5000, "--records", int(15_000 * self.scale))
        machine.touch_memory(int(1.5e9 * self.scale))
        before = self.server.cpu_seconds()
        full = self.bench(topic, "--records", int(400_000 * self.scale), "--duration", "5s")
        self.note(row, RATE, full["records_per_second"])
        self.note(row, CPU, (self.server.cpu_seconds() - before) / (full["bytes"] / 1e9))
        self.note(row, P99, paced["p99"])

    def bench(self, topic: str, *options: object) -> dict[str, float]:
        """The figures of `ottla bench produce`, with the percentiles of its latency among them."""
        figures = json.loads(self.server.admin("bench", "produce", topic, "--json", *options))
        return {**figures.pop("latency_ms"), **figures}
