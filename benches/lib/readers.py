"""Consumers that wait at the end of their partitions. `receive` returns when they have the record that was just written to partition 0."""

import os
import select
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager

from lab import wire
from lab.install import install
from lab.proof import PATIENCE, check

from .partitions import Partitions, one_topic

FETCH = 1
#: The default of the Java client and of librdkafka.
WAIT_MS = 500

Receive = Callable[[], None]


class Fetcher:
    """Reads all partitions of a topic from one node, and always has a fetch outstanding. With a session it behaves like the Java client."""

    def __init__(self, partitions: Partitions, topic: str, has_session: bool) -> None:
        self.topic, self.has_session, self.offsets = topic, has_session, list(partitions.ends[topic])
        self.session, self.epoch = 0, 0 if has_session else -1
        self.asked = [self.entry(index) for index in range(len(self.offsets))]
        self.client = wire.Client(partitions.server.members[0].address)
        self.send(self.asked, wait_ms=0)
        self.advance()

    def close(self) -> None:
        self.client.close()

    def entry(self, index: int) -> bytes:
        return struct.pack(">iiqqi", index, -1, self.offsets[index], -1, 1 << 20)

    def send(self, entries: list[bytes], wait_ms: int = WAIT_MS) -> None:
        head = struct.pack(">iiiibii", -1, wait_ms, 1, 50 << 20, 0, self.session, self.epoch)
        topics = one_topic(self.topic, entries) if entries else struct.pack(">i", 0)
        # Version 11 ends with the topics to forget and the rack.
        self.client.send(FETCH, 11, head + topics + struct.pack(">ih", 0, 0))

    def advance(self) -> bool:
        """Reads an answer and sends the next fetch. Returns whether the answer had records."""
        answer, moved = self.client.answer(), []
        _, error, self.session, topics = answer.take("ihii")
        check(not error, f"a fetch failed: {wire.named(error)}")
        check(bool(self.session) == self.has_session, "the node did not grant a fetch session")
        for _ in range(topics):
            answer.text()
            for _ in range(answer.take("i")):
                index, error, end, _, _, aborted, _, size = answer.take("ihqqqiii")
                check(not error and aborted <= 0, f"a fetch of {self.topic}-{index} failed: {wire.named(error)}")
                if size > 0:
                    answer.at += size
                    self.offsets[index] = end
                    self.asked[index] = self.entry(index)
                    moved.append(self.asked[index])
        self.epoch += self.has_session
        self.send(moved if self.has_session else self.asked)
        return bool(moved)


@contextmanager
def fetchers(partitions: Partitions, topic: str, count: int = 1, has_session: bool = True) -> Iterator[Receive]:
    def receive() -> None:
        for fetcher in all_of_them:
            check(any(fetcher.advance() for _ in range(PATIENCE * 1000 // WAIT_MS)), f"a reader did not get a record in {PATIENCE} s")

    with ExitStack() as stack:
        all_of_them = [stack.enter_context(closing(Fetcher(partitions, topic, has_session))) for _ in range(count)]
        yield receive


@contextmanager
def librdkafka(partitions: Partitions, topic: str) -> Iterator[Receive]:
    """Runs kcat, which has no session and names every partition in each fetch."""
    def receive(count: int = 1) -> None:
        assert kcat.stdout
        while count > 0:
            check(select.select([kcat.stdout], [], [], PATIENCE)[0], f"kcat did not get a record in {PATIENCE} s")
            printed = os.read(kcat.stdout.fileno(), count)
            check(printed, "kcat has exited")
            count -= len(printed)

    install("kcat")
    words = ["kcat", "-C", "-q", "-u", "-b", partitions.server.addresses, "-t", topic, "-o", "0", "-f", "."]
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as kcat:
        try:
            # When it has printed a dot for each old record, it is known to read every partition.
            receive(sum(partitions.ends[topic]))
            yield receive
        finally:
            kcat.kill()
