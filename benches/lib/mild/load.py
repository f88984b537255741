"""The clients of one cell, and the account of what they saw. Each producer has a partition of its own, and the group reads both."""

import itertools
import json
import subprocess
import time
from collections import Counter
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab import wire
from lab.install import PYTHON
from lab.proof import Failed, check

from .. import PROBES
from ..servers import eventually
from .site import PARTITIONS, Roles, Site

#: The partition of each producer, by its `acks`.
PRODUCERS = dict(zip(("1", "all"), PARTITIONS))
#: The seconds in which the group must catch up after the fault. They exceed librdkafka's session timeout of 45 s.
CATCH_UP = 60
#: The value of the record that closes each partition.
LAST = "last"


@dataclass
class Account:
    """Producers are named by their `acks`."""

    acknowledged: dict[str, int]
    lost: dict[str, int]
    #: The records in the log that the group never got.
    unread: int
    #: How often each error occurred.
    errors: dict[str, int]
    #: The longest stall of each producer and of the group, in seconds.
    stalls: dict[str, float]


class Probe:
    """A client in a process of its own, which prints events as JSON."""

    def __init__(self, printed: Path, program: str, *arguments: object) -> None:
        self.printed = printed
        with open(printed, "wb") as out, open(f"{printed}.log", "wb") as log:
            self.process = subprocess.Popen([PYTHON, PROBES / program, *map(str, arguments)], stdout=out, stderr=log, start_new_session=True)

    def events(self, kind: str) -> list[dict[str, Any]]:
        check(not self.process.poll(), f"a client exited with {self.process.returncode}; see {self.printed}.log")
        events = map(json.loads, self.printed.read_text().split("\n")[:-1])
        return [event for event in events if event["event"] == kind]


class Load:
    """Starts the clients, which print into the directory `logs`. They are killed when `stack` closes."""

    def __init__(self, site: Site, roles: Roles, logs: Path, stack: ExitStack) -> None:
        self.site, self.roles, self.logs, self.stack = site, roles, logs, stack
        logs.mkdir(exist_ok=True)
        self.producers = {acks: self.start(f"acks-{acks}", "numbered.py", partition, acks) for acks, partition in PRODUCERS.items()}
        self.members: list[Probe] = []
        self.add_member()

    def start(self, name: str, program: str, *arguments: object) -> Probe:
        probe = Probe(self.logs / name, program, self.site.cluster.bootstrap, self.roles.topic, *arguments)
        self.stack.enter_context(probe.process)
        self.stack.callback(probe.process.kill)
        return probe

    def add_member(self) -> None:
        self.members.append(self.start(f"member-{len(self.members) + 1}", "member.py", self.roles.group))

    def has_committed(self) -> bool:
        """Whether records of both producers have been read and committed."""
        return {partition for event in self.members[0].events("committed") for partition in event["partitions"]} == set(PARTITIONS)

    def read(self, partition: int) -> dict[str, float]:
        """When the group first got each value of a partition, in that order."""
        events = [event for member in self.members for event in member.events("read") if event["partition"] == partition]
        first: dict[str, float] = {}
        for event in sorted(events, key=lambda event: event["at"]):
            first.setdefault(event["value"], event["at"])
        return first

    def closed_log(self, partition: int) -> list[str]:
        """The values in a partition. A last record with acks=all takes the high watermark past all that were written with acks=1."""
        leaders = self.site.leaders(self.roles.topic)
        check(leaders, "the nodes do not agree on the leaders")
        with self.site.client(leaders[partition]) as client:
            error, _ = client.produce(self.roles.topic, partition, [LAST])
            check(not error, f"the last record was refused: {wire.named(error)}")
            values: list[str] = []
            offset = 0
            while LAST not in values:
                error, _, records = client.fetch(self.roles.topic, partition, offset)
                check(not error and records, f"the log cannot be read at offset {offset}: {wire.named(error)}")
                values += [value for _, value in records]
                offset = records[-1][0] + 1
        return values

    def finish(self, began: float) -> Account:
        """Stops the producers, lets the group catch up, and accounts for the time since `began`."""
        for producer in self.producers.values():
            producer.process.terminate()
        for producer in self.producers.values():
            producer.process.wait()
        logs = {partition: eventually("the whole log", lambda: self.closed_log(partition)) for partition in PARTITIONS}
        # A group that never catches up is a result: its records count as unread.
        with suppress(Failed):
            eventually("the group", lambda: all(LAST in self.read(partition) for partition in PARTITIONS), pause=0.25, patience=CATCH_UP)
        account = Account({}, {}, 0, self.errors(began), {})
        for acks, partition in PRODUCERS.items():
            events = self.producers[acks].events("acknowledged")
            account.acknowledged[acks] = len(events)
            account.lost[acks] = len({event["value"] for event in events} - set(logs[partition]))
            account.stalls[acks] = max(event["at"] - event["sent"] for event in events if event["at"] >= began)
        account.unread = sum(self.unread(partition, log) for partition, log in logs.items())
        account.stalls["group"] = max(self.longest_gap(partition, began) for partition in PARTITIONS)
        return account

    def errors(self, began: float) -> dict[str, int]:
        clients = [*self.producers.values(), *self.members]
        return dict(Counter(event["name"] for client in clients for event in client.events("error") if event["at"] >= began))

    def unread(self, partition: int, log: list[str]) -> int:
        """By default a new group starts at the end of the log, so the records before its first one do not count."""
        read = self.read(partition)
        due = itertools.dropwhile(lambda value: value not in read, log)
        return len(set(due) - set(read) - {LAST})

    def longest_gap(self, partition: int, began: float) -> float:
        """The longest time in which the group got no new record of a partition."""
        read = self.read(partition)
        times = [at for value, at in read.items() if value != LAST]
        if LAST not in read:
            times.append(time.monotonic())
        return max(later - earlier for earlier, later in itertools.pairwise(times) if later >= began)
