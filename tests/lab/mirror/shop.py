"""The applications of the proofs about switches: producers, a consumer group and a queue's worker, all on librdkafka.

Each runs in a process of its own, so that it can be killed together with its cluster, and prints its events as lines of JSON.
"""

import itertools
import json
import os
import random
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer

from lab import ROOT
from lab.mirror.load import retried
from lab.proof import LAUNCHED, PATIENCE, Failed, check, kill_group, wait_for

PARTITIONS = 2
GROUP, QUEUE = "billing", "workers"
#: The topics that each group reads.
READS = {GROUP: ["archive", "payments"], QUEUE: ["jobs"]}
#: The topics that each producer writes to. The tellers use transactions.
WRITES = {"clerk": ["archive", "events", "profiles"], "teller-1": ["payments", "balances", "jobs"], "teller-2": ["payments", "jobs"]}
#: The kind of an event, followed by its details. `lab.mirror.accounts.Accounts.book` interprets them.
Event = list[Any]
#: The settings with which librdkafka reaches a cluster: `bootstrap.servers`, and those of a login.
Connection = dict[str, str]


def tag_of(message: Message) -> str:
    """The unique name of a record. It is a header because tombstones have no value."""
    return str(dict(message.headers())["tag"].decode())


class Writer:
    """Reports each record before it is sent, and again when it is acknowledged. `name` must be unique, and seeds the contents."""

    def __init__(self, connection: Connection, name: str, report: Callable[[Event], None], transactional_id: str = "") -> None:
        transactional = {"transactional.id": transactional_id} if transactional_id else {}
        self.producer = Producer({**connection, "enable.idempotence": True, "log_level": 0,
                                  "reconnect.backoff.max.ms": 500, **transactional})
        self.tags = (f"{name}/{number}" for number in itertools.count())
        self.report, self.chance, self.transaction = report, random.Random(name), ""
        if transactional_id:
            retried(self.producer.init_transactions)

    def begin(self) -> None:
        self.transaction = next(self.tags)
        self.producer.begin_transaction()

    def send(self, topics: Iterable[str], partitions: int = PARTITIONS) -> None:
        for topic, partition in itertools.product(topics, range(partitions)):
            # Rare keys keep their values through several switches.
            for key in (f"frequent-{self.chance.randrange(4)}", f"rare-{self.chance.randrange(200)}"):
                tag, value = next(self.tags), None if self.chance.random() < 0.1 else self.chance.randbytes(50).hex()
                self.report(["sent", tag, topic, partition, key, value, self.transaction])
                self.producer.produce(topic, value, key, partition, headers={"tag": tag}, on_delivery=partial(self.delivered, tag))
        check(self.producer.flush(PATIENCE) == 0, f"the records for {topics} were not acknowledged")

    def delivered(self, tag: str, error: KafkaError | None, message: Message) -> None:
        check(not error, f"{message.topic()} refused a record: {error}")
        self.report(["stored", tag, message.offset()])

    def commit(self) -> None:
        self.report(["committing", self.transaction])
        retried(self.producer.commit_transaction)
        self.report(["committed", self.transaction])


def emit(event: Event) -> None:
    print(json.dumps(event), flush=True)


def produce(role: str, connection: Connection, name: str, stop: threading.Event) -> None:
    writer = Writer(connection, name, emit, "" if role == "clerk" else role)
    try:
        write_rounds(role, writer, stop)
    except (Failed, KafkaException):
        # A switch waits for open transactions, so an application that fails aborts its own.
        if writer.transaction:
            with suppress(Failed, KafkaException):
                writer.producer.abort_transaction(PATIENCE)
        raise


def write_rounds(role: str, writer: Writer, stop: threading.Event) -> None:
    while not stop.wait(0.3):
        if role == "clerk":
            writer.send(WRITES[role])
        else:
            writer.begin()
            writer.send(WRITES[role])
            # A kill should often find an open transaction.
            stop.wait(0.2)
            if writer.chance.random() < 0.25:
                retried(writer.producer.abort_transaction)
            else:
                writer.commit()
        emit(["round"])


def consume(connection: Connection, stop: threading.Event) -> None:
    consumer = Consumer({**connection, "group.id": GROUP, "auto.offset.reset": "earliest", "isolation.level": "read_committed",
                         "auto.commit.interval.ms": 300, "enable.auto.offset.store": False, "log_level": 0,
                         "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000})
    consumer.subscribe(READS[GROUP])
    while not stop.is_set():
        for message in consumer.consume(500, 0.2):
            check(not message.error(), f"the consumer failed: {message.error()}")
            emit(["received", GROUP, tag_of(message)])
            consumer.store_offsets(message)
            emit(["round"])
    consumer.close()


def work(connection: Connection, stop: threading.Event) -> None:
    with ShareConsumer({**connection, "group.id": QUEUE, "share.acknowledgement.mode": "explicit"}) as worker:
        worker.subscribe(READS[QUEUE])
        while not stop.is_set():
            for message in worker.poll(0.2):
                check(not message.error(), f"the worker failed: {message.error()}")
                emit(["received", QUEUE, tag_of(message)])
                worker.acknowledge(message, AcknowledgeType.ACCEPT)
                emit(["round"])
            worker.commit_sync(10)


class Application:
    """The process of one role, which is a key of `READS` or `WRITES`."""

    def __init__(self, directory: Path, role: str, connection: Connection, name: str, report: Callable[[Event], None]) -> None:
        self.name, self.report, self.rounds, self.position = name, report, 0, 0
        self.events, self.log = directory / f"{name}.events", directory / f"{name}.log"
        with self.events.open("wb") as events, self.log.open("wb") as log:
            self.process = subprocess.Popen([sys.executable, "-m", __name__, role, json.dumps(connection), name], stdout=events, stderr=log,
                                            env={**os.environ, "PYTHONPATH": str(ROOT / "tests")}, start_new_session=True)
        LAUNCHED[self.process] = directory

    def follow(self) -> int:
        """Passes new events on, and returns the number of rounds so far."""
        self.pass_on()
        check(self.process.poll() in (None, 0, -signal.SIGKILL), f"{self.name} failed: {self.log.read_text()[-1000:]}")
        return self.rounds

    def pass_on(self) -> None:
        for line in self.events.read_bytes()[self.position:].split(b"\n")[:-1]:
            self.position += len(line) + 1
            if (event := json.loads(line)) == ["round"]:
                self.rounds += 1
            else:
                self.report(event)

    def stop(self) -> None:
        self.process.terminate()
        wait_for(f"{self.name} exits", lambda: self.process.poll() is not None)
        self.follow()

    def kill(self) -> None:
        kill_group(self.process)
        self.follow()

    def abandon(self) -> str:
        """Kills a process that was allowed to fail, and returns its log."""
        kill_group(self.process)
        self.pass_on()
        return self.log.read_text()


def main() -> None:
    role, connection, name = sys.argv[1:]
    stop = threading.Event()
    # The handler interrupts the main thread, which may hold the event's lock.
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=stop.set).start())
    if role in WRITES:
        produce(role, json.loads(connection), name, stop)
    else:
        (consume if role == GROUP else work)(json.loads(connection), stop)


if __name__ == "__main__":
    main()
