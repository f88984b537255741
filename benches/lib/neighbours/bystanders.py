"""A small producer and a small group. Each is a process of its own, and sends its requests on a fixed schedule."""

import itertools
import math
import multiprocessing
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Self

from lab import calls
from lab.calls import Call, Connection, Member
from lab.proof import check

#: The name of the bystanders' topic and group, and their client id.
NAME = "bystander"
RATE = 100
#: How long a bystander waits for a response, and how long it may take to catch up at the end, in seconds.
TIMEOUT = 15
Requests = Callable[[], Iterator[Call[None]]]


def producer() -> Iterator[Call[None]]:
    while True:
        yield calls.produce(NAME, [0], calls.keyed_batch([(b"key", bytes(100))]))


def group() -> Iterator[Call[None]]:
    """Heartbeats and commits alternate. The committed offset stays the same, so the group always has a lag."""
    member = Member(NAME, NAME, [NAME])
    while True:
        yield member.heartbeat()
        yield member.commit(NAME, [0])


@dataclass(frozen=True)
class Request:
    due: float
    seconds: float
    error: str | None


@dataclass(frozen=True)
class Experience:
    p99_ms: float
    max_ms: float
    errors: dict[str, int]


class Bystander:
    """Runs inside a `with` block. A request's time counts from when it was due, so a stall counts for every request that it delays."""

    def __init__(self, address: tuple[str, int], requests: Requests) -> None:
        self.address, self.requests = address, requests
        context = multiprocessing.get_context("fork")
        self.end = context.RawValue("d", math.inf)
        self.results, self.sender = context.Pipe(duplex=False)
        self.process = context.Process(target=self.run, daemon=True)
        self.connection: Connection | None = None

    def __enter__(self) -> Self:
        self.process.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.join()

    def run(self) -> None:
        began, done = time.monotonic(), []
        for number, call in zip(itertools.count(), self.requests()):
            due = began + number / RATE
            time.sleep(max(due - time.monotonic(), 0))
            if due > self.end.value:
                break
            error = "never sent" if time.monotonic() > self.end.value + TIMEOUT else self.attempt(call)
            done.append(Request(due, time.monotonic() - due, error))
        self.sender.send(done)

    def attempt(self, call: Call[None]) -> str | None:
        try:
            self.connection = self.connection or Connection(self.address, NAME, TIMEOUT)
            self.connection.ask(call)
        except calls.Refused as refusal:
            return str(refusal)
        except (OSError, EOFError) as error:
            self.connection = None
            return type(error).__name__
        return None

    def stop_at(self, end: float) -> None:
        self.end.value = end

    def experience(self, since: float) -> Experience:
        """Waits for the requests that were due before the end, and sums up those that were due since the given time."""
        check(self.results.poll(3 * TIMEOUT), f"the bystander {self.requests.__name__} did not report its requests")
        requests: list[Request] = [request for request in self.results.recv() if request.due >= since]
        times = sorted(request.seconds * 1000 for request in requests)
        return Experience(times[math.ceil(len(times) * 0.99) - 1], times[-1], dict(Counter(one.error for one in requests if one.error)))
