"""A consumer of each library, in a group of its own, with read_committed and the library's default timeouts."""

import re
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import calls
from lab.clients import Client, Refused
from lab.logs.judge import Judge
from lab.logs.topic import Place, Topic, pairs
from lab.members import ASSIGNORS, Member
from lab.proof import PATIENCE, check

FETCHES = 'ottla_requests_total{api="FetchConsumer"}'
#: With default settings, eight waiting readers together send about ten fetches a second. One that spins sends hundreds.
FETCHES_PER_SECOND_MAX = 50
REST_SECONDS = 1.5
#: No topic has this many records. Without a limit, a reader that repeats records would fill the disk with its log.
RECORDS_MAX = 200


class Reader:
    def __init__(self, driver: Client, topic: Topic, directory: Path, rack: str | None) -> None:
        self.group = driver.name
        self.rack = rack
        self.topic = topic
        self.member = Member(driver.name, driver.another(), directory)
        self.judge = Judge(driver.name)
        self.judged = 0

    def join(self) -> None:
        # Some libraries report an error if their coordinator does not exist yet, or is still loading.
        self.topic.brokers.at_coordinator(self.group, calls.has_offset(self.group, "another-topic", 0))
        try:
            self.member.join(self.topic.brokers.bootstrap, self.group, self.topic.name, *ASSIGNORS[self.member.name][0],
                             session=None, committed=True, limit=RECORDS_MAX, rack=self.rack)
        except Refused as refusal:
            self.judge.note("error", str(refusal))

    def follow(self, expected_error: str | None) -> None:
        has_exited = self.member.client.process.poll() is not None
        self.member.follow()
        events = self.member.events[self.judged:]
        self.judged += len(events)
        if expected_error:
            events = [event for event in events if not re.search(expected_error, event.get("error", ""))]
        self.judge.take(events, self.topic.due, self.topic.hidden)
        if has_exited:
            self.judge.note("exited", self.member.stderr.read_text()[:200].partition("\n")[0])

    def missing(self) -> list[Place]:
        return sorted(self.topic.due.keys() - self.judge.received)


class Readers:
    """A reader that breaks a rule is killed, and the others go on."""

    def __init__(self, readers: Sequence[Reader], expected_error: str | None) -> None:
        """`expected_error` is a pattern for an error that the brokers return on purpose."""
        self.running = list(readers)
        self.topics = list(dict.fromkeys(reader.topic for reader in readers))
        self.brokers = self.topics[0].brokers
        self.expected_error = expected_error

    def join(self) -> None:
        with ThreadPoolExecutor(len(self.running)) as pool:
            list(pool.map(Reader.join, self.running))

    def follow(self) -> None:
        for reader in list(self.running):
            reader.follow(self.expected_error)
            if reader.judge.has_failed:
                reader.member.kill()
                self.running.remove(reader)

    def wait(self, rule: str, obstacle: Callable[[Reader], str | None]) -> None:
        """A reader breaks the rule if it still has an obstacle at the deadline."""
        deadline = time.monotonic() + PATIENCE
        self.follow()
        while behind := {reader: text for reader in self.running if (text := obstacle(reader))}:
            if time.monotonic() > deadline:
                for reader, text in behind.items():
                    reader.judge.note(rule, text)
            time.sleep(0.05)
            self.follow()

    def wait_for_partitions(self) -> None:
        self.wait("unassigned", lambda reader: None if reader.member.owned == set(reader.topic.partitions) else "it lacks partitions")

    def catch_up(self) -> None:
        def lack(reader: Reader) -> str | None:
            missing = reader.missing()
            return f"it lacks {len(missing)} of {len(reader.topic.due)} records, from {missing[0]} on" if missing else None
        self.wait("missing", lack)

    def fetch_rate(self) -> float:
        before, began = self.brokers.counter(FETCHES), time.monotonic()
        time.sleep(REST_SECONDS)
        return (self.brokers.counter(FETCHES) - before) / (time.monotonic() - began)

    def rest(self) -> None:
        """Checks that readers with nothing to read wait quietly. If they do not, it finds the culprits by running each one alone."""
        if self.fetch_rate() > FETCHES_PER_SECOND_MAX:
            for suspect in self.running:
                others = [reader.member for reader in self.running if reader is not suspect]
                for member in others:
                    member.freeze()
                if (rate := self.fetch_rate()) > FETCHES_PER_SECOND_MAX / len(self.running):
                    suspect.judge.note("spins", f"it sends {rate:.0f} fetches a second")
                for member in others:
                    member.thaw()
        self.follow()

    def finish(self) -> None:
        """The readers must get the records so far, wait quietly at the end, and then get a new record from each partition."""
        self.catch_up()
        self.rest()
        for topic in self.topics:
            for partition in topic.partitions:
                topic.write(pairs(["afterwards"]), partition)
        self.catch_up()
        check(not self.running or self.brokers.counter(FETCHES), f"the nodes do not count {FETCHES}")
