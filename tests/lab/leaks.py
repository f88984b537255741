"""A client that leaks state until the nodes refuse it, and an application that must work beside it. It needs confluent-kafka."""

import itertools
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer

from lab import calls
from lab.mirror.site import Site
from lab.node import Node
from lab.proof import PATIENCE, check, wait_for

LEAKER = "leaky"
LEAK_TOPIC = "events"
LEAK_PARTITIONS = 60
TOPIC = "orders"
PARTITIONS = 3
PIPELINED = 100
POLICY_VIOLATION = 44
GROUP_MAX_SIZE_REACHED = 81
#: A node measures its memory each second, and may then admit more.
REFUSED_FOR_S = 3
numbers = itertools.count()

#: Makes requests that each create new state. The list has the partitions that the node leads.
Leak = Callable[[calls.Connection, list[int]], list[calls.Call[Any]]]


def new_producers(connection: calls.Connection, led: list[int]) -> list[calls.Call[Any]]:
    producers = [connection.insist(calls.Producer.init()) for _ in range(PIPELINED)]
    return [calls.produce(LEAK_TOPIC, led, calls.keyed_batch([(b"", b"")], one.id, one.epoch, 0)) for one in producers]


def new_groups(_connection: calls.Connection, _led: list[int]) -> list[calls.Call[Any]]:
    """The node coordinates only some of them."""
    return [calls.commit(f"job-{next(numbers)}", LEAK_TOPIC, range(12)) for _ in range(PIPELINED)]


def new_transactional_ids(_connection: calls.Connection, _led: list[int]) -> list[calls.Call[Any]]:
    """The ids are long, so that they fill a large node in reasonable time."""
    return [calls.Producer.init(f"sink-{next(numbers):0500}") for _ in range(PIPELINED)]


def new_members(_connection: calls.Connection, _led: list[int]) -> list[calls.Call[Any]]:
    """Consumers that are never closed, ten in each group."""
    some = itertools.islice(numbers, PIPELINED)
    return [calls.Member(f"readers-{number // 10}", f"member-{number}", [LEAK_TOPIC]).heartbeat() for number in some]


LEAKS: dict[str, Leak] = {"producers": new_producers, "groups": new_groups, "transactions": new_transactional_ids, "members": new_members}


def leak_at(node: Node, leak: Leak, leaders: dict[int, int]) -> Counter[int]:
    """Counts the answers by their error code."""
    answers: Counter[int] = Counter()
    with calls.Connection(node.address, LEAKER) as connection:
        requests = leak(connection, [partition for partition, leader in leaders.items() if leader == node.number])
        for request in requests:
            connection.send(request)
        for request in requests:
            try:
                connection.receive(request)
                answers[0] += 1
            except calls.Refused as refusal:
                answers[refusal.code] += 1
    return answers


def leak_until_refused(site: Site, leak: Leak, limit_mib: int) -> int:
    """Returns the number of requests that were admitted."""
    admitted = 0
    last_admission = time.monotonic()
    while True:
        leaders = site.partitions(LEAK_TOPIC)
        answers = [leak_at(node, leak, leaders) for node in site.running() if node.number in leaders.values()]
        check_memory(site, limit_mib)
        if successes := sum(one[0] for one in answers):
            admitted += successes
            last_admission = time.monotonic()
        waited = time.monotonic() - last_admission
        if waited > REFUSED_FOR_S and all(one[POLICY_VIOLATION] or one[GROUP_MAX_SIZE_REACHED] for one in answers):
            return admitted
        check(waited < PATIENCE, f"the leak is neither admitted nor refused: {answers}")


def check_memory(site: Site, limit_mib: int) -> list[int]:
    peaks = [int(node.peak_mib()) for node in site.running()]
    check(max(peaks) < limit_mib, f"the nodes have taken {peaks} MiB")
    return peaks


class Application:
    def __init__(self, site: Site, name: str) -> None:
        config = {**site.connection, "client.id": name, "log_level": 0}
        self.name = name
        self.producer = Producer({**config, "enable.idempotence": True})
        self.consumer = Consumer({**config, "group.id": name, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        self.consumer.subscribe([TOPIC])

    def work(self) -> None:
        """Writes to each partition, reads those records, and commits."""
        unread = {b"%d" % next(numbers) for _ in range(PARTITIONS)}
        for partition, value in enumerate(unread):
            self.producer.produce(TOPIC, value, partition=partition)

        def has_read_all() -> bool:
            for message in self.consumer.consume(100, 0.1):
                check(not message.error(), f"the consumer of {self.name} got {message.error()}")
                unread.discard(message.value())
            return not unread

        wait_for(f"{self.name} reads its records", has_read_all)
        wait_for(f"{self.name} commits", self.commit)

    def commit(self) -> bool:
        try:
            self.consumer.commit(asynchronous=False)
        except KafkaException as error:
            check(error.args[0].code() != POLICY_VIOLATION, f"the commit of {self.name} was refused")
            return False
        return True
