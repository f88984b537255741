"""The applications that write with one library. Each method that `running` starts runs in a thread of its own."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator

from lab.clients import Client
from lab.stock import draw
from lab.stock.draw import ACCOUNTS, ARCHIVE, BUSY, FORGOTTEN_AFTER_S, IDEMPOTENT, PARTITIONS, QUIET, ProducerSettings
from lab.stock.history import History, Producer, Record, Transaction
from lab.stock.remote import CallHangs, RemoteProducer

SENDS_PER_BURST = 4
#: Longer than any library lingers by default, so that each send of a burst can become a batch of its own.
BETWEEN_SENDS_S = 0.012
PENDING_MAX = 50
ARCHIVED_PER_PARTITION = 10
RETRY_PAUSE_S = 0.5
EVERY_PARTITION = list(itertools.product([BUSY, QUIET], range(PARTITIONS)))


class Applications:
    def __init__(self, driver: Client, history: History, faults_are_over: threading.Event, out_of_patience: threading.Event) -> None:
        self.driver = driver
        self.history = history
        self.faults_are_over = faults_are_over
        self.out_of_patience = out_of_patience
        self.numbers = itertools.count(1)

    def write_throughout(self, settings: ProducerSettings, rng: random.Random) -> None:
        """One producer meets all faults."""
        with self.opened(settings) as producer:
            write_orders(producer, rng, self.faults_are_over.is_set)

    def fill_archive(self) -> None:
        with self.opened(IDEMPOTENT) as producer:
            for _ in range(ARCHIVED_PER_PARTITION):
                while not are_acknowledged(producer, producer.send([(ARCHIVE, partition) for partition in range(PARTITIONS)])):
                    time.sleep(RETRY_PAUSE_S)

    def write_with_new_producers(self, rng: random.Random) -> None:
        while not self.faults_are_over.is_set():
            self.write_for(rng.uniform(0.5, 4), draw.producer_settings(rng), rng)

    def write_until_forgotten(self, rng: random.Random) -> None:
        """The quiet topic forgets a new producer, which then writes to it again."""
        self.write_for(FORGOTTEN_AFTER_S + 1, IDEMPOTENT, rng)

    def write_for(self, seconds: float, settings: ProducerSettings, rng: random.Random) -> None:
        with self.opened(settings) as producer:
            # The time counts from the first answers, which a fault can delay.
            send_burst(producer, rng, EVERY_PARTITION)
            producer.await_answers()
            until = time.monotonic() + seconds
            write_orders(producer, rng, lambda: time.monotonic() > until)

    def transfer_throughout(self, rng: random.Random) -> None:
        """Makes transactions until one that began after the faults has committed.

        A new producer takes over the transactional id now and then, and whenever a transaction could not be begun or ended.
        """
        settings = ProducerSettings("all", idempotent=True, transactional_id=f"transfers-{self.driver.name}")
        while True:
            with contextlib.suppress(CallHangs), self.opened(settings) as producer:
                for _ in range(rng.randint(10, 100)):
                    is_after_faults = self.faults_are_over.is_set()
                    if not transfer(producer, rng):
                        break
                    if is_after_faults and producer.history.transactions[-1].outcome == "committed":
                        return
            time.sleep(RETRY_PAUSE_S)

    @contextlib.contextmanager
    def opened(self, settings: ProducerSettings) -> Iterator[RemoteProducer]:
        """Some libraries refuse to start during a fault, so this tries until one producer has started."""
        settings = settings.within_limits_of(self.driver.name)
        while True:
            history = Producer(f"{self.driver.name}-{next(self.numbers)}", self.driver.name, settings, time.monotonic())
            self.history.producers.append(history)
            with contextlib.closing(RemoteProducer(self.driver, history, self.out_of_patience)) as producer:
                if producer.call("open"):
                    yield producer
                    return
            time.sleep(RETRY_PAUSE_S)


def write_orders(producer: RemoteProducer, rng: random.Random, is_done: Callable[[], bool]) -> None:
    """Sends bursts until `is_done`, and then until one burst to all partitions succeeds."""
    quiet_since = time.monotonic()
    while not is_done():
        if time.monotonic() - quiet_since > FORGOTTEN_AFTER_S:
            send_burst(producer, rng, EVERY_PARTITION)
            quiet_since = time.monotonic()
        else:
            send_burst(producer, rng, busy_partitions(rng))
        producer.await_answers(PENDING_MAX)
        time.sleep(rng.uniform(0.05, 0.5))
    while not are_acknowledged(producer, send_burst(producer, rng, EVERY_PARTITION)):
        time.sleep(RETRY_PAUSE_S)


def send_burst(producer: RemoteProducer, rng: random.Random, first_partitions: list[tuple[str, int]]) -> list[Record]:
    """Several sends, of which none waits for the one before."""
    records = producer.send(first_partitions)
    for _ in range(SENDS_PER_BURST - 1):
        time.sleep(BETWEEN_SENDS_S)
        records += producer.send(busy_partitions(rng))
    return records


def busy_partitions(rng: random.Random) -> list[tuple[str, int]]:
    return [(BUSY, partition) for partition in rng.sample(range(PARTITIONS), rng.randint(1, PARTITIONS))]


def are_acknowledged(producer: RemoteProducer, records: list[Record]) -> bool:
    producer.await_answers()
    return all(record.is_acknowledged for record in records)


def transfer(producer: RemoteProducer, rng: random.Random) -> bool:
    """One transaction, with two overlapping sends to each account. Returns whether the producer can make another."""
    if not producer.call("begin"):
        return False
    transaction = Transaction()
    producer.history.transactions.append(transaction)
    for topic in ACCOUNTS:
        account = (topic, rng.randrange(PARTITIONS))
        transaction.records += producer.send([account])
        time.sleep(BETWEEN_SENDS_S)
        transaction.records += producer.send([account])
        if not are_acknowledged(producer, transaction.records):
            return producer.call("abort")
        time.sleep(rng.uniform(0, 0.2))
    if rng.random() < 0.15:
        return producer.call("abort")
    transaction.outcome = "unknown"
    if not producer.call("commit"):
        return False
    transaction.outcome = "committed"
    return True
