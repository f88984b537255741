"""Stock clients that write or read with a login of their own: the operation `flow` of the drivers in tests/clients.

A flow runs in the background of its driver until its `stop` file exists or it fails.

- A *writer* is idempotent and waits for all replicas. It sends `burst` records, waits until they are acknowledged, pauses, and so on.
  Record n has the value `TAG n`, padded to `size`, and goes to partition n modulo `partitions`.
- A *reader* is the only member of its group, which is a new one unless it is named. Without committed offsets it starts at the beginning.

Its `log` has a line of JSON for each `event`, with the time `at` which it happened:

    acknowledged    count (of all records so far), took (seconds of this burst)
    read            partition, offset, value (without padding)
    notice          text: what the client only logs, or tells a callback, while it tries again
    error           text: what the client hands to the application as a failure
    end

A `login` has `protocol` and, as that needs them: `authority` and `identity` (PEM files), `mechanism`, `user`, `password`, `token`.
"""

import itertools
import json
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.clients import drivers
from lab.proof import PATIENCE, Failed, check, wait_for

Login = dict[str, str]
Event = dict[str, Any]

#: What a client is called here, and in `lab.clients`. The librdkafka of confluent-kafka is built with TLS; that of the Rust driver is not.
CLIENTS = {"librdkafka": "confluent-py", "Java": "java", "franz-go": "franz-go", "Sarama": "sarama", "kafka-python": "kafka-python",
           "kafkajs": "kafkajs"}
NUMBERS = itertools.count()


class Driver:
    """The process of one client. `plain` is a listener without authentication, which some drivers connect to as they start."""

    def __init__(self, name: str, plain: str, directory: Path) -> None:
        self.name, self.plain, self.directory = name, plain, directory
        self.client = next(client for client in drivers() if client.name == CLIENTS[name])
        self.start()

    def start(self) -> None:
        self.client.start(self.plain, self.directory / f"{self.name}.log")

    def kill(self) -> None:
        self.client.kill()

    def ask(self, op: str, **request: object) -> Any:
        return self.client.ask(op, timeout=PATIENCE, **request)


class Flow:
    def __init__(self, driver: Driver, role: str, bootstrap: str, login: Login, topic: str, group: str = "", **more: object) -> None:
        self.driver, self.topic, self.tag = driver, topic, f"flow-{next(NUMBERS)}"
        self.name = f"{driver.name}'s {role} of {topic}"
        self.log = driver.directory / f"{self.tag}.jsonl"
        self.log.touch()
        self.position = 0
        self.seen: dict[str, list[Event]] = defaultdict(list)
        driver.ask("flow", role=role, bootstrap=bootstrap, login=login, topic=topic, tag=self.tag, group=group or f"{topic}.{self.tag}",
                   log=str(self.log), stop=str(self.log.with_suffix(".stop")), patience_ms=PATIENCE * 1000, **more)

    def events(self, kind: str) -> list[Event]:
        with self.log.open("rb") as log:
            log.seek(self.position)
            lines = log.read().split(b"\n")[:-1]
        for line in lines:
            self.position += len(line) + 1
            event = json.loads(line)
            self.seen[event["event"]].append(event)
        return self.seen[kind]

    def complaints(self) -> list[str]:
        """Errors first, each text once."""
        return list(dict.fromkeys(event["text"] for kind in ("error", "notice") for event in self.events(kind)))

    def check(self) -> None:
        check(not self.events("error"), f"{self.name} failed: {self.complaints()[:4]}")

    def wait(self, what: str, is_so: Callable[[], object]) -> None:
        try:
            wait_for(f"{self.name}: {what}", lambda: self.events("error") or is_so())
        except Failed as error:
            raise Failed(f"{error}; {self.complaints()[:4]}") from None
        self.check()

    def halt(self) -> None:
        self.log.with_suffix(".stop").touch()

    def finish(self) -> None:
        """Stops it. It must have had no error."""
        self.halt()
        self.wait("its end", lambda: self.events("end"))


class Writer(Flow):
    def __init__(self, driver: Driver, bootstrap: str, login: Login, topic: str, partitions: int = 1, burst: int = 3, size: int = 0,
                 pause_ms: int = 100) -> None:
        super().__init__(driver, "writer", bootstrap, login, topic, partitions=partitions, burst=burst, size=size, pause_ms=pause_ms)
        self.partitions = partitions

    @property
    def count(self) -> int:
        acknowledged = self.events("acknowledged")
        return int(acknowledged[-1]["count"]) if acknowledged else 0

    def advance(self) -> None:
        """Waits for an acknowledgement that comes from now on."""
        before = self.count
        self.wait("an acknowledgement", lambda: self.count > before)


class Reader(Flow):
    def __init__(self, driver: Driver, bootstrap: str, login: Login, topic: str, group: str = "") -> None:
        super().__init__(driver, "reader", bootstrap, login, topic, group)

    def numbers(self, writer: Writer) -> dict[tuple[int, int], int]:
        """The writer's records by partition and offset, in the order in which they were first read."""
        found: dict[tuple[int, int], int] = {}
        for event in self.events("read"):
            tag, _, number = event["value"].partition(" ")
            if tag == writer.tag:
                place = event["partition"], event["offset"]
                check(found.setdefault(place, int(number)) == int(number), f"{self.name} read two different records at {place}")
        return found

    def catch_up(self, writer: Writer) -> None:
        """Waits until it has read each record of a writer that has finished: once, in its partition, in order."""
        self.wait(f"{writer.count} records", lambda: len(set(self.numbers(writer).values())) >= writer.count)
        found = self.numbers(writer)
        for partition in range(writer.partitions):
            numbers = [number for (where, _), number in found.items() if where == partition]
            due = list(range(partition, writer.count, writer.partitions))
            wrong = next(((got, wanted) for got, wanted in itertools.zip_longest(numbers, due) if got != wanted), None)
            check(not wrong, f"{self.name}, partition {partition}: (read, due) is {wrong}")


def round_trip(driver: Driver, bootstrap: str, login: Login, topic: str, seconds: float = 0) -> None:
    """A writer and a reader work together for so long, with no error, and nothing is lost."""
    writer, reader = Writer(driver, bootstrap, login, topic), Reader(driver, bootstrap, login, topic)
    try:
        writer.advance()
        reader.wait("a record", lambda: reader.numbers(writer))
        time.sleep(seconds)
        writer.advance()
        writer.finish()
        reader.catch_up(writer)
        reader.finish()
    finally:
        writer.halt()
        reader.halt()
