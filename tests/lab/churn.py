"""Short-lived topics, groups, producers, transactions and connections. Each has a new name and a new client id, and most leave state behind."""

import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TypeVar

from lab import calls, wire
from lab.calls import Call, Connection, Member, Producer
from lab.cluster import Cluster

T = TypeVar("T")
#: The topics that last. The first is subject to retention, and the second to compaction.
EVENTS, TABLE = "events", "table"
PARTITIONS = 3
#: The timeout of sessions and transactions. The cluster must allow it.
TIMEOUT_MS = 3000
#: How long a client repeats a refused request, in seconds.
RETRIES_FOR = 10
VALUE = bytes(200)


class Route:
    """The way to a leader or a coordinator, which moves whenever a node is restarted."""

    def __init__(self, connect: Callable[[], Connection]) -> None:
        self.connect = connect
        self.connection = connect()

    def ask(self, call: Call[T]) -> T:
        """Repeats a refused call at the node that is responsible then."""
        deadline = time.monotonic() + RETRIES_FOR
        while True:
            try:
                return self.connection.ask(call)
            except calls.Refused:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.1)
            self.connection.close()
            self.connection = self.connect()


class Life:
    """One short-lived client. Its number selects among the variants of its behaviour."""

    def __init__(self, cluster: Cluster, number: int, connections: ExitStack) -> None:
        self.cluster, self.number, self.connections = cluster, number, connections
        self.name = uuid.uuid4().hex
        self.partition = number % PARTITIONS
        #: Every fourth client disappears without leaving its group or ending its transaction.
        self.crashes = number % 4 == 3
        self.first_address = cluster.nodes[number % len(cluster.nodes)].address
        self.bootstrap = Route(lambda: self.connect(self.first_address))

    def connect(self, address: tuple[str, int]) -> Connection:
        return self.connections.enter_context(Connection(address, self.name, RETRIES_FOR))

    def coordinator(self, is_transactional: bool = False) -> Route:
        return Route(lambda: self.connect(self.bootstrap.ask(calls.find_coordinator(self.name, is_transactional))))

    def leader(self, topic: str) -> Route:
        def connect() -> Connection:
            number = eventually(lambda: wire.leader_at(self.first_address, topic, self.partition))
            return self.connect(self.cluster.node(number).address)
        return Route(connect)

    def write(self, topic: str, records: list[tuple[bytes, bytes | None]]) -> None:
        self.leader(topic).ask(calls.produce(topic, [self.partition], calls.keyed_batch(records)))


def eventually(found: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + RETRIES_FOR
    while not (result := found()):
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.05)
    return result


def await_assignment(coordinator: Route, member: Member) -> calls.Assignment:
    def assignment() -> calls.Assignment:
        coordinator.ask(member.heartbeat())
        return member.assignment
    return eventually(assignment)


def topic(life: Life) -> None:
    """A topic with a setting of its own is written, read and deleted. A group keeps an offset in it."""
    life.bootstrap.ask(calls.create_topics([life.name], PARTITIONS, len(life.cluster.nodes), {"retention.ms": "3600000"}))
    life.write(life.name, [(b"key", VALUE)])
    life.leader(life.name).ask(calls.fetch_from_start(life.name, [life.partition], opens_session=True))
    life.coordinator().ask(calls.commit(life.name, life.name, [life.partition]))
    life.bootstrap.ask(calls.delete_topic(life.name))


def classic_group(life: Life) -> None:
    coordinator = life.coordinator()
    member, generation = coordinator.ask(calls.join_classic(life.name, EVENTS, TIMEOUT_MS))
    coordinator.ask(calls.sync_classic(life.name, member, generation, EVENTS))
    coordinator.ask(calls.commit(life.name, EVENTS, range(PARTITIONS), member, generation))
    if not life.crashes:
        coordinator.ask(calls.leave_classic(life.name, member))


def consumer_group(life: Life) -> None:
    coordinator = life.coordinator()
    member = Member(life.name, life.name, [EVENTS])
    await_assignment(coordinator, member)
    coordinator.ask(member.commit(EVENTS, range(PARTITIONS)))
    if not life.crashes:
        coordinator.ask(member.leave())


def share_group(life: Life) -> None:
    """The member acquires records and never acknowledges them. A share group does not expire, so the client deletes it."""
    coordinator = life.coordinator()
    member = Member(life.name, life.name, [EVENTS], is_share=True)
    [topic_id] = await_assignment(coordinator, member)
    leader = life.leader(EVENTS)
    leader.ask(member.share_fetch(topic_id, life.partition, 0))
    life.write(EVENTS, [(b"job", VALUE)])
    session_epochs = iter(range(1, 1 << 31))
    eventually(lambda: leader.connection.ask(member.share_fetch(topic_id, life.partition, next(session_epochs))))
    coordinator.ask(member.leave())
    coordinator.ask(calls.delete_group(life.name))


def idempotent_producer(life: Life) -> None:
    """Writes an event, and a key that it deletes again."""
    producer = life.bootstrap.ask(Producer.init())
    key = life.name.encode()
    life.leader(EVENTS).ask(producer.first_batch(EVENTS, life.partition, [(key, VALUE)]))
    life.leader(TABLE).ask(producer.first_batch(TABLE, life.partition, [(key, VALUE), (key, None)]))


def transaction(life: Life) -> None:
    """Writes to both topics and commits an offset. The transaction commits, aborts or times out."""
    coordinator = life.coordinator(is_transactional=True)
    producer = coordinator.ask(Producer.init(life.name, TIMEOUT_MS))
    for name in (EVENTS, TABLE):
        coordinator.ask(producer.add_partition(name, life.partition))
        life.leader(name).ask(producer.first_batch(name, life.partition, [(b"total", VALUE)]))
    coordinator.ask(producer.add_group(life.name))
    life.coordinator().ask(producer.commit_offset(life.name, EVENTS, life.partition))
    if not life.crashes:
        coordinator.ask(producer.end(commits=life.number % 4 != 0))


def connection(life: Life) -> None:
    """A client that crashes does not wait for its response."""
    life.bootstrap.connection.send(calls.api_versions())
    if not life.crashes:
        life.bootstrap.connection.receive(calls.api_versions())


#: How many lives of each kind start in a second.
RATES: dict[Callable[[Life], None], float] = {
    topic: 3, classic_group: 2, consumer_group: 2, share_group: 1, idempotent_producer: 5, transaction: 2, connection: 20}


class Churn:
    """Runs each kind of life in a thread of its own, inside a `with` block."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        #: The lives that reached their end, by kind, and the others by kind and error.
        self.completed: Counter[str] = Counter()
        self.failed: Counter[str] = Counter()
        self.stopped = threading.Event()
        self.running = threading.Event()
        #: A thread holds its lock during each life.
        self.locks = {kind: threading.Lock() for kind in RATES}
        self.threads = [threading.Thread(target=self.repeat, args=(kind,), daemon=True) for kind in RATES]

    def __enter__(self) -> "Churn":
        with Connection(self.cluster.nodes[0].address, "admin") as admin:
            admin.insist(calls.create_topics([EVENTS], PARTITIONS, len(self.cluster.nodes)))
            admin.insist(calls.create_topics([TABLE], PARTITIONS, len(self.cluster.nodes), {"cleanup.policy": "compact"}))
        self.running.set()
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        self.running.set()
        for thread in self.threads:
            thread.join()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Waits for the current lives to end. No client is connected during the block."""
        self.running.clear()
        with ExitStack() as held:
            for lock in self.locks.values():
                held.enter_context(lock)
            yield
        self.running.set()

    def repeat(self, kind: Callable[[Life], None]) -> None:
        number = 0
        while self.running.wait() and not self.stopped.is_set():
            began = time.monotonic()
            with self.locks[kind]:
                self.live(kind, number)
            number += 1
            self.stopped.wait(began + 1 / RATES[kind] - time.monotonic())

    def live(self, kind: Callable[[Life], None], number: int) -> None:
        try:
            with ExitStack() as connections:
                kind(Life(self.cluster, number, connections))
        except calls.FAILURES as error:
            self.failed[f"{kind.__name__}: {error!r}"] += 1
        else:
            self.completed[kind.__name__] += 1
