"""Applications of every kind at one cluster. They retry and abort, but never replace a producer or a consumer."""

import contextlib
import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import confluent_kafka

from lab.clients import Client, stock_drivers
from lab.members import ASSIGNORS, Member
from lab.mirror.site import Site
from lab.mirror.steps import wait_for_none
from lab.proof import kill_group
from lab.queues.workers import COMMANDS, Worker
from lab.stock.draw import BUSY, IDEMPOTENT, WITHOUT_PRODUCER_IDS, ProducerSettings
from lab.stock.history import History, Producer
from lab.stock.library_faults import never_sends_again
from lab.stock.producing import RETRY_PAUSE_S, busy_partitions, transfer
from lab.stock.remote import CallHangs, OutOfPatience, RemoteProducer
from lab.transactions import word_count

JOBS = "jobs"
#: Each library's worker has a queue of its own, so that it gets every job.
QUEUES = {library: f"workers-{library}" for library in COMMANDS}
PACE_S = 0.2
#: A producer may first wait out its delivery timeout of two minutes.
RESUME_WITHIN_S = 180


class PatientProducer(RemoteProducer):
    """Never gives up on a call."""

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        while True:
            with contextlib.suppress(CallHangs):
                return super().wait_until(is_so)


class Fleet:
    def __init__(self, site: Site, work: Path, history: History) -> None:
        """Starts the readers."""
        work.mkdir()
        self.site = site
        self.work = work
        self.history = history
        self.rng = random.Random(history.plan.seed)
        self.is_over = threading.Event()
        # One thread feeds the jobs, and each library has up to two producers.
        self.pool = ThreadPoolExecutor(1 + 2 * len(history.plan.libraries))
        self.jobs: list[Future[None]] = []
        self.drivers = [driver for driver in stock_drivers() if driver.name in history.plan.libraries]
        self.producers: list[Producer] = []
        self.streams = word_count.Streams(1, site.bootstrap, work)
        self.streams.start()
        self.workers = [Worker(library, 1, work, site.bootstrap, queue, JOBS) for library, queue in QUEUES.items()]
        self.members = [self.join(driver, protocol, assignor) for driver in self.drivers
                        for protocol, assignor in dict(ASSIGNORS[driver.name]).items()]

    def join(self, driver: Client, protocol: str, assignor: str) -> Member:
        member = Member(f"{driver.name}-{protocol}", driver.another(), self.work)
        member.join(self.site.bootstrap, member.name, BUSY, protocol, assignor, session=None)
        return member

    def start_writers(self) -> None:
        self.jobs.append(self.pool.submit(self.feed))
        for driver in self.drivers:
            driver.start(self.site.bootstrap, self.work / f"{driver.name}.log")
            self.start_producer(driver, "orders", IDEMPOTENT.within_limits_of(driver.name))
            if driver.name not in WITHOUT_PRODUCER_IDS:
                settings = ProducerSettings("all", idempotent=True, transactional_id=f"transfers-{driver.name}")
                self.start_producer(driver, "transfers", settings)

    def start_producer(self, driver: Client, role: str, settings: ProducerSettings) -> None:
        history = Producer(f"{self.work.name}-{driver.name}-{role}", driver.name, settings, time.monotonic())
        self.producers.append(history)
        self.history.producers.append(history)
        self.jobs.append(self.pool.submit(self.produce, PatientProducer(driver, history, self.is_over)))

    def produce(self, producer: RemoteProducer) -> None:
        while not producer.call("open"):
            time.sleep(RETRY_PAUSE_S)
        while not self.is_over.wait(PACE_S):
            if producer.history.settings.transactional_id is None:
                producer.send(busy_partitions(self.rng))
                producer.await_answers()
            elif not transfer(producer, self.rng):
                producer.call("abort")

    def feed(self) -> None:
        """Writes jobs, and lines for the word count."""
        producer = confluent_kafka.Producer({**self.site.connection, "log_level": 0})
        for number, line in zip(itertools.count(), word_count.lines(self.rng)):
            if self.is_over.wait(PACE_S):
                break
            producer.produce(JOBS, f"{number},ACCEPT:10,ACCEPT:10")
            producer.produce(word_count.INPUT, line.value, partition=line.partition)
            producer.poll(0)
        producer.purge()

    def progress(self) -> dict[str, int]:
        """A number for each application, which grows with its completed work."""
        done = {"Kafka Streams": sum(self.site.committed(word_count.APPLICATION, word_count.INPUT).values())}
        for member in self.members:
            done[member.name] = sum(self.site.committed(member.name, BUSY).values())
        for worker in self.workers:
            done[f"worker {worker.name}"] = sum(loan.confirmed is not None for loan in worker.loans())
        for producer in itertools.filterfalse(never_sends_again, self.producers):
            if producer.settings.transactional_id is None:
                done[producer.name] = sum(record.is_acknowledged for record in producer.records)
            else:
                done[producer.name] = sum(one.outcome == "committed" for one in producer.transactions)
        return done

    def wait_for_progress(self) -> None:
        """Waits twice, because the first step may have begun earlier."""
        for _ in range(2):
            before = self.progress()
            wait_for_none("these applications go on", lambda: [name for name, done in self.progress().items() if done <= before[name]],
                          RESUME_WITHIN_S)

    def errors(self) -> Counter[str]:
        """What the producers have been told."""
        return Counter(f"{one.name}: {error.partition(': ')[2][:150]}" for one in self.producers for error in one.errors)

    def received(self) -> dict[str, set[tuple[int, int]]]:
        """The partitions and offsets that each group and each queue has received."""
        found = {QUEUES[worker.client]: {loan.record for loan in worker.loans()} for worker in self.workers}
        for member in self.members:
            member.follow()
            found[member.name] = {(event["p"], event["o"]) for event in member.events if event["e"] == "record"}
        return found

    def close(self) -> None:
        self.is_over.set()
        self.pool.shutdown()
        self.streams.kill()
        for member in self.members:
            member.kill()
        for worker in self.workers:
            kill_group(worker.process)
        for driver in self.drivers:
            if driver.process:
                driver.kill()
        for job in self.jobs:
            with contextlib.suppress(OutOfPatience):
                job.result()
