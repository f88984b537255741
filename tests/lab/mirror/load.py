"""Load with every codec, tombstones, and committed and aborted transactions. It remembers what was acknowledged."""

import itertools
import random
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from lab.clients import CODECS
from lab.mirror.site import Site
from lab.proof import PATIENCE, check, wait_for
from lab.transactions.traffic import Background

#: The key and value of a topic's records, by partition and offset.
Records = dict[tuple[int, int], tuple[bytes | None, bytes | None]]

COMPACT = ["cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0.01"]
#: The topics with their settings.
TOPICS = {"events": ["retention.ms=864000000"], "profiles": COMPACT, "payments": [], "balances": COMPACT}
COMPACTED, TRANSACTIONAL = ("profiles", "balances"), ("payments", "balances")
PARTITIONS = 3
NUMBERS = itertools.count()


@dataclass
class Ledger:
    """What producers were told, by topic."""

    committed: dict[str, Records] = field(default_factory=lambda: defaultdict(dict))
    aborted: dict[str, Records] = field(default_factory=lambda: defaultdict(dict))


def create_topics(site: Site) -> None:
    for topic, settings in TOPICS.items():
        site.create(topic, PARTITIONS, *settings)


def retried(call: Callable[[float], object]) -> None:
    """Makes a call of the transactional API, and repeats it after errors that allow that."""
    def succeeds() -> bool:
        try:
            call(PATIENCE)
        except KafkaException as error:
            check(error.args[0].retriable(), f"{call.__name__}: {error}")
            return False
        return True
    wait_for(call.__name__, succeeds)


class Sender:
    """An idempotent or transactional producer of librdkafka."""

    def __init__(self, site: Site, ledger: Ledger, codec: str = "none", transactional_id: str = "", padding: int = 0) -> None:
        transactional = {"transactional.id": transactional_id, "transaction.timeout.ms": 300_000} if transactional_id else {}
        self.producer = Producer({"bootstrap.servers": site.bootstrap, "enable.idempotence": True, "compression.codec": codec,
                                  "log_level": 0, "reconnect.backoff.max.ms": 500, **transactional})
        self.ledger, self.is_transactional = ledger, bool(transactional_id)
        #: The number of random bytes at the end of each value.
        self.padding = padding
        self.known: set[str] = set()
        self.reports: list[tuple[KafkaError | None, Message]] = []
        if transactional_id:
            retried(self.producer.init_transactions)

    def send(self, *topics: str, partitions: int = PARTITIONS) -> None:
        """Writes some records to each partition. A transactional producer leaves their transaction open."""
        if self.is_transactional and not self.reports:
            self.producer.begin_transaction()
        for topic, partition, _ in itertools.product(topics, range(partitions), range(8)):
            number = next(NUMBERS)
            # A few keys are never written again, so compaction leaves single records between its gaps.
            key = f"once-{number}" if number % 29 == 0 else f"key-{random.randrange(12)}"
            value = None if number % 11 == 0 else f"value {number} ".encode() * 12 + random.randbytes(self.padding)
            self.producer.produce(topic, value, key, partition, headers={"number": str(number)}, on_delivery=self.delivered)
        # Otherwise librdkafka looks for a new topic at its next scan, up to a second later.
        for topic in set(topics) - self.known:
            self.producer.list_topics(topic, PATIENCE)
            self.known.add(topic)
        check(self.producer.flush(PATIENCE) == 0, f"the records for {topics} were not acknowledged")
        for error, message in self.reports:
            check(not error, f"{message.topic()} refused a record: {error}")
        if not self.is_transactional:
            self.book(self.ledger.committed)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        self.reports.append((error, message))

    def commit(self) -> None:
        retried(self.producer.commit_transaction)
        self.book(self.ledger.committed)

    def abort(self) -> None:
        retried(self.producer.abort_transaction)
        self.book(self.ledger.aborted)

    def book(self, topics: dict[str, Records]) -> None:
        for _, message in self.reports:
            topics[message.topic()][message.partition(), message.offset()] = message.key(), message.value()
        self.reports.clear()


class Repeated(Background):
    """Calls `write` with the number of the round until it is stopped."""

    def __init__(self, write: Callable[[int], None], pause: float = 0.25) -> None:
        self.write, self.pause, self.rounds = write, pause, 0
        super().__init__()

    def run(self) -> None:
        while not self.is_over:
            self.write(self.rounds)
            self.rounds += 1
            time.sleep(self.pause)


def write_plain(senders: list[Sender], number: int) -> None:
    senders[number % len(senders)].send("events", "profiles")


def write_transaction(sender: Sender, number: int) -> None:
    sender.send(*TRANSACTIONAL)
    if number % 3 == 1:
        sender.abort()
    else:
        sender.commit()


class Writers:
    """Threads that advance and stop together."""

    def __init__(self, threads: list[Repeated]) -> None:
        self.threads = threads

    def advance(self, rounds: int = len(CODECS)) -> None:
        """Waits for further rounds, by default enough to use every codec, to commit and to abort."""
        for thread, goal in [(thread, thread.rounds + rounds) for thread in self.threads]:
            wait_for("the load goes on", lambda: thread.failure or thread.rounds >= goal)
            thread.raise_failure()

    def halt(self) -> None:
        """Begins no further round."""
        for thread in self.threads:
            thread.is_over = True

    def stop(self) -> None:
        self.halt()
        for thread in self.threads:
            thread.stop()
            thread.raise_failure()


class Load(Writers):
    """Writes to all of `TOPICS`. Two transactional producers interleave, and have the same ids in every cluster."""

    def __init__(self, site: Site, ledger: Ledger) -> None:
        with ThreadPoolExecutor() as pool:
            tellers = pool.map(lambda codec: Sender(site, ledger, codec, f"teller-{codec}"), ("none", "zstd"))
            senders = list(pool.map(lambda codec: Sender(site, ledger, codec), CODECS))
        super().__init__([Repeated(partial(write_plain, senders)), *(Repeated(partial(write_transaction, teller)) for teller in tellers)])
