"""Measures one mistake at one size on a new node."""

import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import NoReturn, Self

from lab import calls
from lab.ports import free_port
from lab.proof import Failed
from lab.server import Server

from .. import machine
from ..servers import Kafka, Ottla
from . import bystanders
from .bystanders import Bystander, Experience
from .mistakes import Mistake, Outcome

#: Time limits in seconds: for the preparation, for the mistake, and for the node to come to rest before and after the mistake.
PREPARATION_LIMIT, MISTAKE_LIMIT, REST_LIMIT = 120, 40, 10
#: The bystanders run alone for this long, which shows what they cost.
BASELINE_SECONDS = 2
#: A node is at rest if it uses at most this many cores more than the bystanders need.
REST_CORES = 0.1


@dataclass(frozen=True)
class Result:
    count: int
    producer: Experience
    group: Experience
    seconds: float
    #: The node's CPU time, and the part of it that the bystanders do not explain.
    cpu_seconds: float
    cost_seconds: float
    mib_before: float
    mib_peak: float
    outcome: Outcome
    #: The machine's load average at the end.
    load: float


class OutOfTime(Failed):
    pass


@contextmanager
def time_limit(seconds: int, what: str) -> Iterator[None]:
    def interrupt(*_: object) -> NoReturn:
        raise OutOfTime(f"{what} did not finish in {seconds} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.alarm(seconds)
    try:
        yield
    finally:
        signal.alarm(0)


class Usage:
    """Follows a node's CPU time and peak memory inside a `with` block, so that both are known even if the node exits."""

    def __init__(self, node: Server) -> None:
        self.pid: int = node.process.pid
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.follow)

    def __enter__(self) -> Self:
        with open(f"/proc/{self.pid}/clear_refs", "w") as peak:
            peak.write("5")
        self.cpu_before = machine.cpu_seconds(self.pid)
        self.cpu_seconds = 0.0
        self.mib_before = self.mib_peak = machine.mib(f"/proc/{self.pid}/status", "VmRSS")
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        self.thread.join()
        self.sample()

    def follow(self) -> None:
        while not self.stopped.wait(0.1):
            self.sample()

    def sample(self) -> None:
        # The status of a process that has exited has no lines about memory.
        with suppress(OSError, IndexError):
            self.mib_peak = max(self.mib_peak, machine.mib(f"/proc/{self.pid}/status", "VmHWM"))
            self.cpu_seconds = machine.cpu_seconds(self.pid) - self.cpu_before


def busy_cores(node: Server, seconds: float) -> float:
    before = machine.cpu_seconds(node.process.pid)
    time.sleep(seconds)
    return (machine.cpu_seconds(node.process.pid) - before) / seconds


def await_rest(node: Server, baseline_cores: float) -> None:
    deadline = time.monotonic() + REST_LIMIT
    while node.is_running and time.monotonic() < deadline:
        if busy_cores(node, 1) < baseline_cores + REST_CORES:
            return


def outcome_of(mistake: Mistake) -> Outcome:
    try:
        with time_limit(MISTAKE_LIMIT, "it"):
            return mistake.make()
    except (OutOfTime, *calls.FAILURES) as error:
        return Outcome(False, str(error) or "the node closed the connection")


def measure(system: str, kind: type[Mistake], count: int, least_seconds: float) -> Result:
    """The measurement lasts until the mistake is made and the node is at rest, and for `least_seconds` in any case."""
    http = f"127.0.0.1:{free_port()}" if system == Ottla.name else None
    # The lab gives Kafka fewer partitions for its offsets than its default.
    config = [*kind.config, f"http.listener={http}" if http else "offsets.topic.num.partitions=50"]
    with (Ottla if http else Kafka)(config=config, under=kind.under, env=kind.env) as broker, ExitStack() as stack:
        [node] = broker.members
        with time_limit(PREPARATION_LIMIT, "the preparation"):
            mistake = kind(node, http, count, stack)
            mistake.admin.insist(calls.create_topics([bystanders.NAME], 1, 1))
            mistake.admin.insist(calls.find_coordinator(bystanders.NAME))
            mistake.admin.insist(calls.commit(bystanders.NAME, bystanders.NAME, [0]))
            mistake.prepare()
        await_rest(node, 0)
        producer = stack.enter_context(Bystander(node.address, bystanders.producer))
        group = stack.enter_context(Bystander(node.address, bystanders.group))
        # A JVM compiles the bystanders' paths first.
        time.sleep(1 if http else 4)
        baseline_cores = busy_cores(node, BASELINE_SECONDS)
        began = time.monotonic()
        with Usage(node) as usage:
            outcome = outcome_of(mistake)
            await_rest(node, baseline_cores)
            time.sleep(max(began + least_seconds - time.monotonic(), 0))
        ended = time.monotonic()
        producer.stop_at(ended)
        group.stop_at(ended)
        if not node.is_running:
            outcome = Outcome(False, f"the node exited with {node.process.returncode}")
        cost = max(usage.cpu_seconds - baseline_cores * (ended - began), 0)
        return Result(count, producer.experience(began), group.experience(began), ended - began, usage.cpu_seconds, cost,
                      usage.mib_before, usage.mib_peak, outcome, os.getloadavg()[0])
