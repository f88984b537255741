"""Serves the calls of a producer from a socket (tests/lab/stock/remote.py). The Python drivers share this."""

import contextlib
import functools
import json
import socket
import threading
from collections.abc import Callable
from typing import Protocol

#: Takes the result of a send as the keyword argument `offset` or `error`.
Report = Callable[..., None]


class Producer(Protocol):
    def open(self) -> None: ...
    def send(self, topic: str, partition: int, value: str, report: Report) -> None: ...
    def begin(self) -> None: ...
    def commit(self) -> None: ...
    def abort(self) -> None: ...
    def close(self) -> None: ...


def start(port: int, producer: Producer) -> None:
    threading.Thread(target=Server(port, producer).serve, daemon=True).start()


class Server:
    def __init__(self, port: int, producer: Producer) -> None:
        self.producer = producer
        self.lock = threading.Lock()
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def serve(self) -> None:
        with contextlib.closing(self.producer), self.socket, self.socket.makefile() as calls:
            for line in calls:
                call = json.loads(line)
                if call["call"] == "send":
                    for record in call["records"]:
                        self.send(**record)
                else:
                    self.call(call["call"])

    def send(self, topic: str, partition: int, value: str) -> None:
        try:
            self.producer.send(topic, partition, value, functools.partial(self.report, value))
        except Exception as error:
            self.report(value, error=repr(error))

    def call(self, name: str) -> None:
        try:
            getattr(self.producer, name)()
        except Exception as error:
            self.report(name, error=repr(error))
        else:
            self.report(name)

    def report(self, subject: str, **result: object) -> None:
        # A library may report a record after the application has closed the socket.
        with self.lock, contextlib.suppress(OSError):
            self.socket.sendall(json.dumps({"of": subject, **result}).encode() + b"\n")
