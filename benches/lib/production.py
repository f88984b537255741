"""The headline rows of the comparison: traffic as production has it, with TLS, many producers of small records, and groups."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from math import isqrt
from typing import NamedTuple

from lab import WORK
from lab.proof import check

from . import TOOLS, clients, machine
from .clients import Work
from .fairness import percentile, warm_up
from .programs import setup
from .rows import CPU, RATE, Rows
from .secured import LOGIN, PLAIN, TLS, Secured, secured
from .servers import Broker, Kafka

CPU_RECORD = "CPU µs/record"
PEAK = "MiB at most"
P99_MS_MAX = 50

SERVICES = "production: services"
DURABLE = f"{SERVICES}, flush on ack"
LOGINS = f"{SERVICES}, logins and ACLs"
JAVA = f"{LOGINS}, Java"
HIGHEST_RATE = f"production: highest rate with p99 below {P99_MS_MAX} ms"
PRODUCE = "production: bulk produce"
CONSUME = "production: bulk consume"
LATER = f"{CONSUME} later"
LATER_PLAIN = f"{LATER}, no TLS"
MEMORY = "production: memory"
SMALL_ROWS = [SERVICES, LOGINS, HIGHEST_RATE, JAVA, DURABLE, MEMORY]
BULK_ROWS = [PRODUCE, CONSUME, LATER, LATER_PLAIN]

PRODUCERS = 16
GROUPS = 2
PARTITIONS = 48
#: Records a second, by the number of nodes.
RATES = {1: 1000, 3: 200}
BULK_RECORD_BYTES = 1000
#: The age of the records that are consumed later. It is not scaled, because ottla does not verify young records.
AGE_S = 40


class Round(NamedTuple):
    cpu_microseconds: float
    #: Milliseconds, in the order of arrival.
    latencies: list[float]


#: Sends records at a rate for some seconds, and waits until the groups have them.
Load = Callable[[int, float], Round]


@dataclass
class Production(Rows):
    """It starts its server itself, with further listeners."""

    server: Broker
    has_served_small_records: bool = False

    def wants_bulk(self) -> bool:
        return self.server.nodes == 1 and any(map(self.wants, BULK_ROWS))

    def run(self) -> None:
        if not self.wants_bulk() and not any(map(self.wants, SMALL_ROWS)):
            return
        setup("librdkafka-tls")
        with secured(self.server) as site:
            site.add_user()
            self.small_records(site)
            if self.wants_bulk():
                self.bulk(site)
            self.note(MEMORY, PEAK, self.server.memory("VmHWM"))

    def small_records(self, site: Secured) -> None:
        if self.wants(SERVICES) or self.wants(MEMORY):
            with self.clients([TOOLS / "services", site.addresses(TLS)], site.librdkafka_settings(TLS)) as load:
                self.fixed_rate(SERVICES, load)
        if self.wants(LOGINS) or self.wants(HIGHEST_RATE):
            with self.clients([TOOLS / "services", site.addresses(LOGIN)], site.librdkafka_settings(LOGIN)) as load:
                self.fixed_rate(LOGINS, load)
                if self.wants(HIGHEST_RATE):
                    self.note(HIGHEST_RATE, RATE, self.highest_rate(load))
        if self.wants(JAVA):
            setup("java-probes")
            java = ["java", "-Xmx1G", "-cp", f"{TOOLS}:{WORK}/java/libs/*", "Services", site.addresses(LOGIN)]
            with self.clients(java, site.java_login()) as load:
                self.fixed_rate(JAVA, load)
        # This row is the last, because a durable topic makes the commits of all groups wait for the disk.
        if self.wants(DURABLE):
            with self.clients([TOOLS / "services", site.addresses(TLS)], site.librdkafka_settings(TLS), [self.server.durable]) as load:
                self.fixed_rate(DURABLE, load)

    @contextmanager
    def clients(self, probe: Sequence[object], settings: Sequence[str], config: Sequence[str] = ()) -> Iterator[Load]:
        """Connects producers and groups to a new topic."""
        def load(rate: int, seconds: float) -> Round:
            assert process.stdin and process.stdout
            count = max(1, int(rate * seconds * self.scale))
            before = self.server.cpu_seconds()
            print(rate, count, file=process.stdin, flush=True)
            printed = process.stdout.readline()
            cpu = self.server.cpu_seconds() - before
            latencies = [int(word) / 1000 for word in printed.split()]
            check(len(latencies) == count * GROUPS, f"the groups read {len(latencies)} records instead of {count * GROUPS}")
            return Round(cpu * 1e6 / count, latencies)

        command = [str(word) for word in (*probe, self.server.create(PARTITIONS, config), PRODUCERS, GROUPS, *settings)]
        with (open(self.server.home / "clients.log", "w") as log,
              subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as process):
            try:
                # In this round the clients connect, and the partitions get their files.
                load(200, 3 / self.scale)
                yield load
            finally:
                process.kill()

    def fixed_rate(self, row: str, load: Load) -> None:
        rate = RATES[self.server.nodes]
        is_kafka = isinstance(self.server, Kafka)
        # A Java client needs its time too, whichever server it uses.
        if is_kafka or row == JAVA:
            is_cold = is_kafka and not self.has_served_small_records
            warm_up(lambda: load(rate, 10).cpu_microseconds, rounds_min=12 if is_cold else 4)
        self.has_served_small_records = True
        os.sync()
        measured = load(rate, 20)
        self.note(row, CPU_RECORD, measured.cpu_microseconds)
        self.note_latencies(row, measured.latencies)

    def highest_rate(self, load: Load) -> int:
        """Doubles the rate until it is too high, and then narrows it down to a fifth. Returns 0 if even the lowest rate is too high."""
        def holds(rate: int) -> bool:
            # The second attempt keeps one pause of the machine from ending the search.
            return any(percentile(load(rate, 4).latencies, 99) < P99_MS_MAX for _ in range(2))

        good = 0
        bad = RATES[self.server.nodes] // 2
        while holds(bad):
            good = bad
            bad *= 2
        while good and bad > 1.2 * good:
            between = isqrt(good * bad)
            if holds(between):
                good = between
            else:
                bad = between
        return good

    def bulk(self, site: Secured) -> None:
        def client(protocol: str) -> list[object]:
            settings = (f"-X{pair}" for pair in site.librdkafka_settings(protocol))
            return [TOOLS / "rdkafka_performance_tls", "-b", site.addresses(protocol), *settings]

        def produce(topic: str, count: int) -> Work:
            return clients.produce(self.server, topic, BULK_RECORD_BYTES, count, client(TLS))

        def consume(topic: str, count: int, protocol: str) -> Work:
            return clients.consume(self.server, topic, count, client(protocol))

        def warming_round(count: int) -> float:
            topic = self.server.create()
            before = self.server.cpu_seconds()
            produce(topic, count)
            consume(topic, count, TLS)
            consume(topic, count, PLAIN)
            return self.server.cpu_seconds() - before

        count = int(1_000_000 * self.scale)
        if isinstance(self.server, Kafka):
            warm_up(partial(warming_round, count // 4), rounds_min=4)
        topic = self.server.create()
        produce(topic, 1)
        machine.evict(self.server.home)
        machine.touch_memory(2 * count * BULK_RECORD_BYTES)
        self.transfer(PRODUCE, partial(produce, topic, count))
        old_at = time.monotonic() + AGE_S
        self.transfer(CONSUME, partial(consume, topic, count, TLS))
        if self.wants(LATER) or self.wants(LATER_PLAIN):
            os.sync()
            time.sleep(max(0, old_at - time.monotonic()))
            self.transfer(LATER, partial(consume, topic, count, TLS))
            self.transfer(LATER_PLAIN, partial(consume, topic, count, PLAIN))

    def transfer(self, row: str, load: Callable[[], Work]) -> None:
        before = self.server.cpu_seconds()
        work = load()
        self.note(row, CPU, (self.server.cpu_seconds() - before) / (work.records * BULK_RECORD_BYTES / 1e9))
        self.note(row, RATE, work.records / work.seconds)
