"""Plain parallel transfers to the lab's SeaweedFS, and a relay that adds latency to each of its responses."""

import fcntl
import os
import socket
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

from lab.ports import free_port
from lab.proof import check
from lab.tiering.stores import SeaweedFS

#: ottla's default number of concurrent uploads, and of concurrent downloads.
CONNECTIONS = 10
PIPE_BYTES = 1 << 20


def transfer(store: SeaweedFS, port: int, prefix: str, body: bytes, count: int, methods: Sequence[str]) -> float:
    """Applies the methods to each of `count` objects, and returns the MB/s. No byte is hashed, compared or copied outside the kernel."""
    numbers = iter(range(count))

    def work(buffer: bytearray) -> None:
        with closing(store.connect(port)) as connection:
            for number in numbers:
                for method in methods:
                    response = store.request(connection, method, f"{prefix}/{number}", body if method == "PUT" else b"")
                    length = response.readinto(buffer) + len(response.read())
                    check(response.status == 200 and (method == "PUT" or length == len(body)), f"{method} returned {response.status} and {length} bytes")
    buffers, began = [bytearray(body) for _ in range(CONNECTIONS)], time.monotonic()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(work, buffers))
    return count * len(body) / 1e6 / (time.monotonic() - began)


class Distance(ThreadingTCPServer):
    """Holds back the first byte of each response. It moves the bytes with splice(2), which costs little CPU time."""

    daemon_threads, request_queue_size = True, 128

    def __init__(self, store: SeaweedFS, seconds: float) -> None:
        self.store, self.seconds, self.port = store, seconds, free_port()
        super().__init__((store.host, self.port), Link)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Link(BaseRequestHandler):
    server: Distance
    is_asked = False

    def handle(self) -> None:
        with socket.create_connection(self.server.store.address) as store:
            responses = threading.Thread(target=self.pump, args=(store, self.request), daemon=True)
            responses.start()
            self.pump(self.request, store)
            responses.join()

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        outlet, inlet = os.pipe()
        fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(ConnectionError):
            while left := os.splice(source.fileno(), inlet, PIPE_BYTES):
                if source is self.request:
                    self.is_asked = True
                elif self.is_asked:
                    self.is_asked = False
                    time.sleep(self.server.seconds)
                while left:
                    left -= os.splice(outlet, sink.fileno(), left)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        os.close(outlet)
        os.close(inlet)
