"""A producer inside a driver's process: the operation `producer` of the drivers in tests/clients.

The driver connects to `port`, and reads one JSON call per line until the socket closes:

    {"call": "open"}                      also "begin", "commit" and "abort"; each blocks as the library's own call does
    {"call": "send", "records": [...]}    each record has a topic, a partition and a value; this does not wait for the broker

It answers each blocking call and each record with {"of": NAME OR VALUE}, plus an "error" or the record's "offset".
"""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import asdict
from typing import Any

from lab.clients import Client
from lab.proof import PATIENCE
from lab.stock.history import Producer, Record
from lab.stock.library_faults import call_timeout_s


class OutOfPatience(Exception):
    """The faults ended long ago, and the application has not finished."""


class CallHangs(Exception):
    """A known fault of the library may have dropped the request, so the application has to replace the producer."""


class RemoteProducer:
    """Makes the calls of one thread, and notes their results in `history`."""

    def __init__(self, driver: Client, history: Producer, out_of_patience: threading.Event) -> None:
        self.history = history
        self.out_of_patience = out_of_patience
        self.answered = threading.Condition()
        self.pending: dict[str, Record] = {}
        self.successes: dict[str, bool] = {}
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(PATIENCE)
            driver.ask("producer", timeout=PATIENCE, port=server.getsockname()[1], **asdict(history.settings))
            self.socket = server.accept()[0]
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=self.listen, daemon=True).start()

    def call(self, name: str) -> bool:
        """Returns whether the call succeeded."""
        self.write(call=name)
        self.wait_until(lambda: name in self.successes)
        return self.successes.pop(name)

    def send(self, partitions: Iterable[tuple[str, int]]) -> list[Record]:
        """Sends one record to each partition, in one call if the library has such a call."""
        now = time.monotonic()
        numbered = enumerate(partitions, len(self.history.records))
        records = [Record(topic, partition, f"{self.history.name}/{number}", now) for number, (topic, partition) in numbered]
        self.history.records += records
        with self.answered:
            self.pending.update({record.value: record for record in records})
        self.write(call="send", records=[{"topic": one.topic, "partition": one.partition, "value": one.value} for one in records])
        return records

    def await_answers(self, pending_max: int = 0) -> None:
        self.wait_until(lambda: len(self.pending) <= pending_max)

    def close(self) -> None:
        # The driver may have exited.
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_WR)

    def write(self, **call: object) -> None:
        self.socket.sendall(json.dumps(call).encode() + b"\n")

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        until = time.monotonic() + call_timeout_s(self.history)
        with self.answered:
            while not self.out_of_patience.is_set():
                if self.answered.wait_for(is_so, timeout=1):
                    return
                if time.monotonic() > until:
                    self.history.errors.append("application: gave up on a call")
                    raise CallHangs
        self.history.is_stuck = True
        raise OutOfPatience

    def listen(self) -> None:
        with self.socket, self.socket.makefile() as lines:
            for line in lines:
                with self.answered:
                    self.note(json.loads(line))
                    self.answered.notify()

    def note(self, result: dict[str, Any]) -> None:
        subject = result["of"]
        if "error" in result:
            self.history.errors.append(f"{subject}: {result['error']}")
        record = self.pending.pop(subject, None)
        if record is None:
            self.successes[subject] = "error" not in result
            return
        if "error" in result:
            record.error = result["error"]
        elif result["offset"] is not None and result["offset"] >= 0:
            record.offset = result["offset"]
        record.answered_at = time.monotonic()
