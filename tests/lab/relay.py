"""Stands between clients and a listener, and notes how each connection went: no client says whether it authenticated again."""

import contextlib
import os
import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SASL_HANDSHAKE = 17


@dataclass
class Connection:
    #: The client's process, if it is one of those that are watched.
    pid: int | None
    opened: float
    last_answer: float = 0
    #: These two are seen only without TLS.
    handshakes: int = 0
    has_bad_token: bool = False


class Relay:
    """Passes the broker's answers on one by one (under TLS: its records), with `pause_s` behind each, and its close a little later."""

    def __init__(self, target: int, port: int, is_plain: bool, pause_s: float = 0) -> None:
        self.target, self.port, self.is_plain, self.pause_s = target, port, is_plain, pause_s
        self.watched: set[int] = set()
        self.connections: list[Connection] = []
        threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", port)),), daemon=True).start()

    def watch(self, pid: int) -> Callable[[], list[Connection]]:
        """What gives the connections that this process opens from now on."""
        self.watched.add(pid)
        first = len(self.connections)
        return lambda: [one for one in self.connections[first:] if one.pid == pid]

    def accept(self, server: socket.socket) -> None:
        while True:
            threading.Thread(target=self.serve, args=(server.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.target)) as broker:
            for side in (client, broker):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection = Connection(self.owner(client.getpeername()[1]), time.time())
            self.connections.append(connection)
            requests = threading.Thread(target=self.requests, args=(client, broker, connection), daemon=True)
            requests.start()
            self.answers(client, broker, connection)
            time.sleep(0.1)
            client.shutdown(socket.SHUT_RDWR)
            requests.join()

    def answers(self, client: socket.socket, broker: socket.socket, connection: Connection) -> None:
        with contextlib.suppress(OSError), broker.makefile("rb") as stream:
            while head := stream.read(4 if self.is_plain else 5):
                body = stream.read(int.from_bytes(head if self.is_plain else head[3:]))
                connection.last_answer = time.time()
                connection.has_bad_token |= b'"invalid_token"' in body
                client.sendall(head + body)
                time.sleep(self.pause_s)

    def requests(self, client: socket.socket, broker: socket.socket, connection: Connection) -> None:
        frames = b""
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 16):
                broker.sendall(data)
                frames += data if self.is_plain else b""
                while len(frames) >= (end := 4 + int.from_bytes(frames[:4])):
                    connection.handshakes += int.from_bytes(frames[4:6]) == SASL_HANDSHAKE
                    frames = frames[end:]
        with contextlib.suppress(OSError):
            broker.shutdown(socket.SHUT_WR)

    def owner(self, port: int) -> int | None:
        """The watched process that has connected from this port. Java's sockets are of IPv6, whatever the address."""
        rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
        sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}") and row[2].endswith(f":{self.port:04X}")}
        for pid in list(self.watched):
            for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
                with contextlib.suppress(OSError):
                    if os.readlink(descriptor) in sockets:
                        return pid
        return None
