"""The consumer group of one library. Its members read the busy topic, and are replaced one by one during the faults."""

import contextlib
import random
import threading
import time
from pathlib import Path

from lab.clients import Client, Refused
from lab.members import Member
from lab.stock import draw
from lab.stock.draw import BUSY
from lab.stock.history import Group
from lab.stock.topics import committed_offsets

MEMBERS = 2


class Consumers:
    def __init__(self, library: Client, bootstrap: str, directory: Path, rng: random.Random) -> None:
        self.library = library
        self.bootstrap = bootstrap
        self.directory = directory
        self.rng = rng
        self.name = f"readers-{library.name}"
        protocol, self.assignor = draw.protocol_and_assignor(rng, library.name)
        self.history = Group(library.name, protocol)
        self.started: list[Member] = []
        self.active: list[Member] = []

    def add_member(self) -> None:
        member = Member(f"{self.name}-{len(self.started) + 1}", self.library.another(), self.directory)
        self.started.append(member)
        try:
            member.join(self.bootstrap, self.name, BUSY, self.history.protocol, self.assignor, session=None)
        except Refused:
            # Some libraries refuse to start during a fault.
            member.kill()
        else:
            self.active.append(member)

    def replace_members(self, faults_are_over: threading.Event) -> None:
        while not faults_are_over.wait(self.rng.uniform(3, 9)):
            if len(self.active) == MEMBERS:
                # The first member stays, so it has to resume after every fault.
                self.remove(self.active.pop())
            self.add_member()

    def remove(self, member: Member) -> None:
        self.note_failure(member)
        # A library may wait for an unreachable coordinator for longer than a service manager would.
        with contextlib.suppress(Refused):
            member.leave()
        member.kill()

    def note_failure(self, member: Member) -> None:
        member.follow()
        if member.count("left") or member.client.process.poll() is not None:
            self.history.failures.append(f"{member.name} stopped by itself; its last error is {member.last('error')}")

    def observe_offsets(self, faults_are_over: threading.Event) -> None:
        while not faults_are_over.wait(0.3):
            asked = time.monotonic_ns()
            offsets = committed_offsets(self.bootstrap, self.name)
            if offsets is not None:
                self.history.observed.append((asked, time.monotonic_ns(), offsets))

    def processed(self) -> set[tuple[int, int]]:
        """Partitions and offsets."""
        for member in self.started:
            member.follow()
        return {(event["p"], event["o"]) for member in self.started for event in member.events if event["e"] == "record"}

    def finish(self) -> Group:
        for member in self.active:
            self.note_failure(member)
            member.kill()
        self.history.members = [member.history() for member in self.started]
        return self.history
