"""What goes into an application, and the check of what comes out: the values of each key are its first, second, third, and so on."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Protocol

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition

from lab.proof import Failed, check
from lab.transactions.brokers import PATIENCE_S

#: About how long a fault and the recovery from it take. The longer one lasts, the slower the feed becomes: it must not run dry.
FAULT_S = 4
TICK_S = 0.02


class Reachable(Protocol):
    """What this module needs of a cluster."""

    bootstrap: str

    def partitions(self, topic: str) -> Iterable[int]: ...


@dataclass
class Input:
    partition: int
    key: bytes | None
    value: bytes
    #: The keys of the records that the application is to make of it.
    outputs: list[bytes]


class Background:
    """A thread that runs until `stop`."""

    def __init__(self) -> None:
        self.is_over = False
        self.failure: BaseException | None = None
        self.thread = threading.Thread(target=self.guarded, daemon=True)
        self.thread.start()

    def run(self) -> None:
        raise NotImplementedError

    def guarded(self) -> None:
        try:
            self.run()
        except BaseException as error:
            self.failure = error

    def raise_failure(self) -> None:
        if self.failure:
            raise self.failure

    def stop(self) -> None:
        self.is_over = True
        self.thread.join()


class Feed(Background):
    """Writes `count` inputs, at a pace that makes them last through all faults."""

    def __init__(self, brokers: Reachable, topic: str, inputs: Iterator[Input], count: int, faults: int) -> None:
        self.producer = Producer({"bootstrap.servers": brokers.bootstrap, "enable.idempotence": True, "log_level": 0,
                                  "queue.buffering.max.messages": count})
        self.topic, self.inputs, self.left = topic, inputs, count
        #: The faults that have yet to end, and when the last has. At 0 it writes the rest.
        self.faults, self.since = faults, time.monotonic()
        #: How many records of each key the output must come to have.
        self.expected: Counter[bytes] = Counter()
        super().__init__()

    def run(self) -> None:
        due = 0.0
        while self.left and not self.is_over:
            seconds_left = self.faults * (FAULT_S + time.monotonic() - self.since)
            due += self.left * TICK_S / seconds_left if seconds_left else 1000
            for one in islice(self.inputs, min(int(due), self.left)):
                self.producer.produce(self.topic, one.value, one.key, one.partition, on_delivery=self.delivered)
                self.expected.update(one.outputs)
                self.left -= 1
            due %= 1
            self.producer.poll(0)
            time.sleep(TICK_S)
        check(self.is_over or self.producer.flush(PATIENCE_S) == 0, f"{self.topic} does not take its records")

    def fault_ended(self) -> None:
        self.faults, self.since = self.faults - 1, time.monotonic()

    def delivered(self, error: KafkaError | None, _: Message) -> None:
        if error:
            self.failure = Failed(f"{self.topic} refused a record: {error}")


class Sequences:
    """Takes the records of a topic, and fails at the first that is not the next of its key."""

    def __init__(self, value: Callable[[int], bytes]) -> None:
        #: The n-th value of a key, from 1.
        self.value = value
        self.counts: Counter[bytes] = Counter()

    def take(self, record: Message) -> None:
        key = record.key()
        due = self.value(self.counts[key] + 1)
        if record.value() != due:
            raise Failed(f"{record.topic()}-{record.partition()} at offset {record.offset()}: "
                         f"key {key!r} has {record.value()!r} where {due!r} is next")
        self.counts[key] += 1


def reader(brokers: Reachable, topic: str, isolation: str, group: str = "unused") -> Consumer:
    """A consumer of all partitions from their start, which neither joins its group nor commits."""
    consumer = Consumer({"bootstrap.servers": brokers.bootstrap, "group.id": group, "enable.auto.commit": False, "log_level": 0,
                         "isolation.level": isolation, "auto.offset.reset": "error", "enable.partition.eof": True,
                         "fetch.wait.max.ms": 100, "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in brokers.partitions(topic)])
    return consumer


def is_end(message: Message) -> bool:
    """Whether it is no record, but says that all of a partition is read."""
    if not (error := message.error()):
        return False
    check(error.code() == KafkaError._PARTITION_EOF, f"reading {message.topic()}: {error}")
    return True


class Follower(Background):
    """Reads the output with read_committed while the faults go on."""

    def __init__(self, brokers: Reachable, topic: str, value: Callable[[int], bytes]) -> None:
        self.consumer, self.seen = reader(brokers, topic, "read_committed"), Sequences(value)
        super().__init__()

    def run(self) -> None:
        try:
            while not self.is_over:
                for message in self.consumer.consume(5000, 0.05):
                    if not is_end(message):
                        self.seen.take(message)
        finally:
            self.consumer.close()

    def has(self, expected: dict[bytes, int]) -> bool:
        return all(self.seen.counts[key] >= count for key, count in expected.items())


def read(brokers: Reachable, topic: str, isolation: str, ends: dict[int, int]) -> Iterator[Message]:
    """All records of a topic that nobody writes to. A partition is read until it ends no earlier than in `ends`, which is updated."""
    consumer, left = reader(brokers, topic, isolation), set(brokers.partitions(topic))
    try:
        deadline = time.monotonic() + PATIENCE_S
        while left:
            check(time.monotonic() < deadline, f"{isolation} does not reach the end of {topic}, partitions {sorted(left)}")
            for message in consumer.consume(5000, 0.02):
                if not is_end(message):
                    yield message
                elif message.offset() >= ends.get(message.partition(), 0):
                    ends[message.partition()] = message.offset()
                    left.discard(message.partition())
    finally:
        consumer.close()


def check_topic(brokers: Reachable, topic: str, value: Callable[[int], bytes], expected: Counter[bytes]) -> int:
    """The committed records are the expected ones, and no transaction stays open. Returns the number of aborted records."""
    ends: dict[int, int] = {}
    written = sum(1 for _ in read(brokers, topic, "read_uncommitted", ends))
    committed = Sequences(value)
    for record in read(brokers, topic, "read_committed", ends):
        committed.take(record)
    check(committed.counts == expected,
          f"{topic} lacks {(expected - committed.counts).total()} records, and has {(committed.counts - expected).total()} too many")
    return written - expected.total()


def check_offsets(brokers: Reachable, group: str, topic: str) -> None:
    """The group has committed all of the topic: a member that began now would do nothing again."""
    following = {record.partition(): record.offset() + 1 for record in read(brokers, topic, "read_committed", {})}
    consumer = reader(brokers, topic, "read_committed", group)
    try:
        for position in consumer.committed([TopicPartition(topic, partition) for partition in following], PATIENCE_S):
            check(position.offset >= following[position.partition],
                  f"group {group} is at {position.offset} of {following[position.partition]} in {topic}-{position.partition}")
    finally:
        consumer.close()
