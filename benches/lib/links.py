"""Network links on loopback: a relay that adds a round trip, and a limit on the bandwidth."""

import ctypes
import fcntl
import os
import select
import socket
import threading
import time
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from socketserver import BaseRequestHandler, ThreadingTCPServer

from lab.install import need
from lab.ports import free_port
from lab.proof import check

from . import run

#: One direction of a connection stops reading when it has filled this many pipes of this size.
PIPES, PIPE_BYTES = 128, 1 << 20
CLONE_NEWNET = 0x4000_0000


class Distance(ThreadingTCPServer):
    """A port that leads to `target`, and delays every byte by half of the round trip in each direction.

    TCP itself does not see the delay, so neither its slow start nor small socket buffers limit the rate as they would on a real link.
    """

    daemon_threads, request_queue_size = True, 128

    def __init__(self, target: tuple[str, int], round_trip_ms: float = 0) -> None:
        self.target, self.round_trip_ms, self.port = target, round_trip_ms, free_port()
        #: While this is clear, the relay reads nothing from the target. Requests still reach the target.
        self.reads_responses = threading.Event()
        self.reads_responses.set()
        super().__init__((target[0], self.port), Connection)
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.reads_responses.set()
        self.shutdown()
        self.server_close()


class Connection(BaseRequestHandler):
    server: Distance

    def handle(self) -> None:
        with suppress(ConnectionError), socket.create_connection(self.server.target) as target:
            directions = Direction(self.server, self.request, target), Direction(self.server, target, self.request, self.server.reads_responses)
            threads = [threading.Thread(target=work, daemon=True) for one in directions for work in (one.receive, one.deliver)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()


class Direction:
    """The bytes wait in a chain of pipes. They are moved with splice(2), which leaves the CPU time to the servers."""

    def __init__(self, relay: Distance, source: socket.socket, sink: socket.socket, gate: threading.Event | None = None) -> None:
        self.relay, self.source, self.sink, self.gate = relay, source, sink, gate
        #: Each entry is a time, a pipe, and the number of bytes that are due then. A count of 0 ends the pipe, and None ends the stream.
        self.waiting: SimpleQueue[tuple[float, int, int] | None] = SimpleQueue()
        self.room = threading.Semaphore(PIPES)
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive(self) -> None:
        is_open = True
        while is_open:
            self.room.acquire()
            outlet, inlet = large_pipe()
            is_open = self.fill(outlet, inlet)
            os.close(inlet)
            self.waiting.put((0, outlet, 0))
        self.waiting.put(None)

    def fill(self, outlet: int, inlet: int) -> bool:
        """Returns true when the pipe is full, and false when the connection has ended."""
        # A splice that waited for the socket would lock the pipe, and hold up the bytes that are already in it.
        readable = select.poll()
        readable.register(self.source, select.POLLIN)
        while True:
            readable.poll()
            if self.gate:
                self.gate.wait()
            try:
                count = os.splice(self.source.fileno(), inlet, PIPE_BYTES, flags=os.SPLICE_F_NONBLOCK)
            except OSError as error:
                return isinstance(error, BlockingIOError)
            if not count:
                return False
            self.waiting.put((time.monotonic() + self.relay.round_trip_ms / 2000, outlet, count))

    def deliver(self) -> None:
        while entry := self.waiting.get():
            due, outlet, left = entry
            if not left:
                os.close(outlet)
                self.room.release()
            elif (early := due - time.monotonic()) > 0:
                time.sleep(early)
            # If the sink has closed, the opposite direction notices that and ends the connection.
            with suppress(ConnectionError):
                while left:
                    left -= os.splice(outlet, self.sink.fileno(), left)
        with suppress(OSError):
            self.sink.shutdown(socket.SHUT_RDWR)


def large_pipe() -> tuple[int, int]:
    outlet, inlet = os.pipe()
    try:
        fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    except PermissionError:
        warnings.warn("the relay cannot get large pipes and may limit the rate; run as root or raise fs.pipe-user-pages-soft")
    return outlet, inlet


class PrivateLoopback:
    """The loopback device inside `private_loopback`."""

    def limit(self, port: int, megabytes_per_second: int, queue_ms: int) -> None:
        """Sends all packets from a port through one token bucket with one FIFO queue, which drops packets when it is full."""
        for command in ("qdisc add dev lo root handle 1: htb",
                        f"class add dev lo parent 1: classid 1:1 htb rate {8 * megabytes_per_second}mbit burst 64k cburst 64k quantum 65536",
                        f"qdisc add dev lo parent 1:1 bfifo limit {1000 * megabytes_per_second * queue_ms}",
                        f"filter add dev lo parent 1: protocol ip u32 match ip sport {port} 0xffff flowid 1:1"):
            run("tc", *command.split())


@contextmanager
def private_loopback() -> Iterator[PrivateLoopback]:
    """Runs the block, and the threads and processes that it starts, in a new network namespace with Ethernet's MTU. It needs root."""
    need("tc", "iproute2")
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as original:
        check(libc.unshare(CLONE_NEWNET) == 0, f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            run("ip", "link", "set", "lo", "up", "mtu", 1500)
            yield PrivateLoopback()
        finally:
            check(libc.setns(original.fileno(), CLONE_NEWNET) == 0, "cannot return to the original network namespace")
