"""What one limping or frozen node of three costs a producer. Each node leads one partition, and the sick one is not the controller."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median

from lab import view
from lab.install import PYTHON

from . import PROBES
from .servers import Broker, eventually

#: Seconds. The acknowledgements of the last MEASURED seconds of limping count. A freeze outlasts a broker's default session.
WARM_UP, LIMPING, MEASURED, FROZEN = 5, 45, 10, 14
BEFORE = "limping: acknowledgement before, ms"
BESIDE = "limping: acknowledgement beside the node, ms"
ADDED = "limping: added to an acknowledgement, ms"
STALL = "frozen: stall of the partitions that it follows, s"
REPLACED = "frozen: time to a new leader, s"
TARGETS = {ADDED: 25, STALL: 1.5, REPLACED: 11}


class Trial:
    def __init__(self, server: Broker) -> None:
        self.server, self.printed = server, server.home / "waits"
        controller = eventually("a controller", lambda: json.loads(server.admin("quorum", "status", "--json"))["leader"])
        self.witness, self.sick = server.members[controller - 1], server.members[controller % 3]
        server.admin("cluster", "health", "--wait", "--brokers", 3)
        self.topic = server.create(3, ["min.insync.replicas=2"])
        eventually("a partition on each node", lambda: set(self.leaders().values()) == {1, 2, 3})

    def leaders(self) -> dict[int, int]:
        return {partition: leader for partition, (leader, _) in view.partitions(self.witness, self.topic).items()}

    @contextmanager
    def producing(self, partitions: list[int]) -> Iterator[None]:
        self.partitions = partitions
        words = [str(word) for word in (PYTHON, PROBES / "waits.py", self.witness.bootstrap, self.topic, *partitions)]
        with open(self.printed, "wb") as out, open(f"{self.printed}.log", "wb") as log, subprocess.Popen(words, stdout=out, stderr=log) as producer:
            try:
                self.waits(0)
                time.sleep(WARM_UP)
                yield
            finally:
                producer.kill()

    def waits(self, seconds: float) -> list[list[float]]:
        """For each partition, how long the records that were sent in the last `seconds` wait for their acknowledgements."""
        def complete() -> list[list[float]] | None:
            rows = [list(map(float, line.split())) for line in self.printed.read_text().split("\n")[:-1]]
            return rows if {partition for partition, sent, _ in rows if sent > end} == set(self.partitions) else None
        end = time.monotonic()
        rows = eventually("acknowledgements from every partition", complete)
        return [[done - sent for partition, sent, done in rows if partition == one and end - seconds <= sent <= end] for one in self.partitions]


def limping(server: Broker) -> dict[str, float]:
    """The node runs for a tenth of every half second. The figures are the medians of the slowest partition."""
    trial = Trial(server)
    with trial.producing([0, 1, 2]):
        before = 1000 * max(median(waits) for waits in trial.waits(WARM_UP / 2))
        for _ in range(2 * LIMPING):
            trial.sick.process.send_signal(signal.SIGSTOP)
            time.sleep(0.45)
            trial.sick.process.send_signal(signal.SIGCONT)
            time.sleep(0.05)
        beside = 1000 * max(median(waits) for waits in trial.waits(MEASURED))
    return {BEFORE: before, BESIDE: beside, ADDED: max(0, beside - before)}


def frozen(server: Broker) -> dict[str, float]:
    """The node neither answers nor refuses anything, like a machine that has lost its power."""
    trial = Trial(server)
    led = next(partition for partition, leader in trial.leaders().items() if leader == trial.sick.number)
    with trial.producing([partition for partition in range(3) if partition != led]):
        trial.sick.process.send_signal(signal.SIGSTOP)
        began = time.monotonic()
        eventually("a new leader", lambda: trial.leaders().get(led, -1) not in (-1, trial.sick.number), pause=0.02)
        replaced = time.monotonic() - began
        time.sleep(max(0, FROZEN - replaced))
        # A record that was under way when the node froze counts too.
        stall = max(max(waits) for waits in trial.waits(time.monotonic() - began + 0.1))
    return {STALL: stall, REPLACED: replaced}
