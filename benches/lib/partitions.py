"""A client for thousands of partitions, written against the protocol so that it decides what each request contains."""

import base64
import itertools
import struct
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from lab import wire
from lab.batch import batch
from lab.proof import Failed, check

from .servers import Broker, eventually

PRODUCE, LIST_OFFSETS, METADATA, ELECT_LEADERS = 0, 2, 3, 43
#: How long a node may hold a request. A produce request that timed out and was repeated could write its record twice.
HELD_MS = 120_000
LATEST = -1


class State(NamedTuple):
    leader: int
    replicas: Sequence[int]
    in_sync: Sequence[int]


class Acknowledgement(NamedTuple):
    """Milliseconds since the record was sent, and since it was scheduled to be sent."""

    since_sent: float
    since_due: float


def one_topic(name: str, partitions: Sequence[bytes]) -> bytes:
    """The list of topics in a request, with one topic."""
    return struct.pack(">ih", 1, len(name)) + name.encode() + struct.pack(">i", len(partitions)) + b"".join(partitions)


def entries(answer: wire.Reader, form: str) -> Iterator[tuple[int, ...]]:
    """The partitions in an answer about one topic, where each has a fixed size."""
    answer.take("i"), answer.text()
    size = answer.take("i") * struct.calcsize(form)
    return struct.iter_unpack(form, answer.data[answer.at:answer.at + size])


def read_states(answer: wire.Reader) -> list[State]:
    """The partitions in an answer to version 4 of Metadata about one topic."""
    for _ in range(answer.take("ii")[1]):
        answer.take("i"), answer.text(), answer.take("i"), answer.text()
    answer.text()
    error = answer.take("iih")[2]
    answer.text()
    count, found = answer.take("bi")[1], {}
    check(count, f"the metadata has no partitions: {wire.named(error)}")
    # Hardly any time may go into reading this, because failovers are timed with it.
    data, at = answer.data, answer.at
    for _ in range(count):
        index, leader, replicas = struct.unpack_from(">iii", data, at + 2)
        *members, in_sync = struct.unpack_from(f">{replicas + 1}i", data, at + 14)
        at += 18 + 4 * replicas
        found[index] = State(leader, members, struct.unpack_from(f">{in_sync}i", data, at))
        at += 4 * in_sync
    return [found[index] for index in range(count)]


class Partitions:
    """The topics that it has created on one server, and the end offset that each partition must have."""

    def __init__(self, server: Broker, patience: float = 120, value_bytes: int = 100) -> None:
        #: `patience` is how many seconds it waits for one topic.
        self.server, self.patience = server, patience
        self.ends: dict[str, list[int]] = {}
        self.leaders: dict[str, list[int]] = {}
        self.connections: dict[int, wire.Client] = {}
        self.record = base64.b64decode(batch([bytes(value_bytes)], time=int(time.time() * 1000)))

    def __len__(self) -> int:
        return sum(map(len, self.ends.values()))

    def create(self, count: int, config: Sequence[str] = ()) -> str:
        """Creates a topic, and waits until all its replicas are in sync."""
        topic = self.server.create(count, config)
        self.ends[topic] = [0] * count
        self.wait_in_sync([topic])
        return topic

    def written(self, count: int, config: Sequence[str] = ()) -> str:
        """Creates a topic with a record in each partition."""
        topic = self.create(count, config)
        self.write(topic, range(count))
        self.wait_in_sync([topic])
        return topic

    def disconnect(self) -> None:
        while self.connections:
            self.connections.popitem()[1].close()

    def call(self, key: int, version: int, bodies: dict[int, bytes]) -> list[wire.Reader]:
        """Sends a request to each of some nodes, given by their numbers, and returns the answers."""
        try:
            for number, body in bodies.items():
                if number not in self.connections:
                    self.connections[number] = wire.Client(self.server.members[number - 1].address, timeout=HELD_MS / 1000 + 10)
                self.connections[number].send(key, version, body)
            return [self.connections[number].answer() for number in bodies]
        except (OSError, EOFError) as error:
            self.disconnect()
            raise Failed(f"a request to the nodes {list(bodies)} has no answer: {error!r}") from error

    def ask_any(self, key: int, version: int, body: bytes) -> wire.Reader:
        """Asks the node that has run for the longest time, because one that has just started may have old metadata."""
        oldest = min((member for member in self.server.members if member.is_running), key=lambda member: member.began)
        return self.call(key, version, {oldest.number: body})[0]

    def states(self, topic: str) -> list[State]:
        answer = self.ask_any(METADATA, 4, struct.pack(">ih", 1, len(topic)) + topic.encode() + b"\0")
        states = read_states(answer)
        check(len(states) == len(self.ends[topic]), f"the metadata of {topic} has {len(states)} partitions")
        self.leaders[topic] = [state.leader for state in states]
        return states

    def wait_until(self, what: str, holds: Callable[[State], bool], topics: Iterable[str] = ()) -> None:
        """Waits until each partition has been seen in a state. Without `topics`, it looks at all of them."""
        for topic in topics or self.ends:
            eventually(what, lambda: all(map(holds, self.states(topic))), pause=0.01, patience=self.patience)

    def wait_in_sync(self, topics: Iterable[str] = ()) -> None:
        self.wait_until("all replicas to be in sync", lambda state: state.leader > 0 and len(state.in_sync) == self.server.nodes, topics)

    def elect_preferred(self) -> None:
        """Returns each partition to its first replica."""
        def is_balanced(topic: str) -> bool:
            astray = [struct.pack(">i", index) for index, state in enumerate(self.states(topic)) if state.leader != state.replicas[0]]
            if astray:
                self.ask_any(ELECT_LEADERS, 0, one_topic(topic, astray) + struct.pack(">i", HELD_MS))
            return not astray
        for topic in self.ends:
            eventually("the preferred leaders", lambda: is_balanced(topic), patience=self.patience)

    def at_leaders(self, topic: str, indexes: Iterable[int], key: int, version: int, request: Callable[[list[int]], bytes],
                   form: str) -> dict[int, tuple[int, ...]]:
        """Asks the leaders until every partition has an answer without an error, and returns the fields that follow its error code."""
        pending, answered = set(indexes), {}

        def attempt() -> bool:
            if topic not in self.leaders:
                self.states(topic)
            # The leaders are remembered only if they turn out to be right.
            leaders, led, errors = self.leaders.pop(topic), defaultdict(list), set()
            for index in sorted(pending):
                led[leaders[index]].append(index)
            check(min(led) > 0, f"a partition of {topic} has no leader")
            for answer in self.call(key, version, {number: request(some) for number, some in led.items()}):
                for index, error, *fields in entries(answer, form):
                    if error:
                        errors.add(wire.named(error))
                    else:
                        pending.remove(index)
                        answered[index] = tuple(fields)
            check(not pending, f"{len(pending)} partitions of {topic} answer {', '.join(errors)}")
            self.leaders[topic] = leaders
            return True

        eventually("the leaders", attempt, patience=self.patience)
        return answered

    def write(self, topic: str, indexes: Iterable[int]) -> None:
        """Writes one record to each of these partitions, with acks=all."""
        def request(some: list[int]) -> bytes:
            batches = [struct.pack(">ii", index, len(self.record)) + self.record for index in some]
            return struct.pack(">hhi", -1, -1, HELD_MS) + one_topic(topic, batches)
        for index, (offset, _) in self.at_leaders(topic, indexes, PRODUCE, 3, request, ">ihqq").items():
            self.ends[topic][index] = offset + 1

    def wrong_ends(self) -> list[str]:
        """Describes each partition whose end offset is not the one behind its last acknowledged record."""
        wrong = []
        for topic, ends in self.ends.items():
            def request(some: list[int]) -> bytes:
                return struct.pack(">i", -1) + one_topic(topic, [struct.pack(">iq", index, LATEST) for index in some])
            found = self.at_leaders(topic, range(len(ends)), LIST_OFFSETS, 1, request, ">ihqq")
            wrong += [f"{topic}-{index} ends at {end}, not at {ends[index]}" for index, (_, end) in found.items() if end != ends[index]]
        return wrong

    def trickle(self, active: Sequence[tuple[str, int]], rate: float, seconds: float,
                then: Callable[[], object] = lambda: None) -> list[Acknowledgement]:
        """Writes one record at a time to the partitions in turn, and calls `then` after each. A slow server gets fewer records."""
        began, taken = time.monotonic(), list[Acknowledgement]()
        for topic, index in itertools.cycle(active):
            due = began + len(taken) / rate
            time.sleep(max(0, due - time.monotonic()))
            sent = time.monotonic()
            if taken and sent >= began + seconds:
                break
            self.write(topic, [index])
            now = time.monotonic()
            taken.append(Acknowledgement((now - sent) * 1000, (now - due) * 1000))
            then()
        return taken
