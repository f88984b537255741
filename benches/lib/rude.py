"""A polite client that measures, and rude ones that are in its way: `python3 -m lib.rude NAME PORT SECONDS`.

Each is a process that connects to a broker on loopback, has a fixed number of connections, and ends after SECONDS."""

import base64
import json
import resource
import selectors
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable

from lab import wire
from lab.batch import batch, varint
from lab.proof import size
from lab.wire import frame

RATE = 200
TOPICS = size("TOPICS", small=1000, full=10_000)
MEMBERS = size("MEMBERS", small=300, full=3000)
#: Bytes of the topic that slow readers read.
FILLED = 16 << 20


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), timeout=120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def produce(topic: str, records: bytes, acks: int = -1) -> bytes:
    return frame(0, 7, struct.pack(">hhi", -1, acks, 30_000) + wire.on(topic, 0) + struct.pack(">i", len(records)) + records)


def prepare(port: int) -> None:
    """The topics of the polite client and of the rude ones."""
    client = wire.Client(("127.0.0.1", port), timeout=120)
    create(client, {"polite": {}, "bombs": {"cleanup.policy": "compact"}, "filled": {}})
    for first in range(0, TOPICS, 1000):
        create(client, {f"many-{number}": {} for number in range(first, min(first + 1000, TOPICS))})
    value = bytes(range(256)) * 3900
    for _ in range(FILLED // len(value)):
        client.socket.sendall(produce("filled", base64.b64decode(batch([value]))))
        client.answer()
    client.close()


def create(client: wire.Client, topics: dict[str, dict[str, str]]) -> None:
    body = struct.pack(">i", len(topics))
    for name, configs in topics.items():
        body += text(name) + struct.pack(">ihi", 1, 1, 0) + struct.pack(">i", len(configs))
        body += b"".join(text(key) + text(value) for key, value in configs.items())
    client.send(19, 4, body + struct.pack(">ib", 60_000, 0))
    client.answer()


def polite(port: int, seconds: int) -> None:
    """Prints the milliseconds from when each record was due to when it was read."""
    writer, reader, taken, over = connect(port), wire.Client(("127.0.0.1", port)), [], threading.Event()
    offset = end_of("polite", reader)

    def consume(offset: int) -> None:
        while not over.is_set():
            _, _, records = reader.fetch("polite", 0, offset, wait_ms=500)
            now = time.monotonic_ns()
            for at, value in records:
                taken.append((now - int(value)) / 1e6)
                offset = at + 1

    def take_answers() -> None:
        while writer.recv(1 << 16):
            pass

    consumer = threading.Thread(target=consume, args=(offset,))
    consumer.start()
    threading.Thread(target=take_answers, daemon=True).start()
    begin = time.monotonic_ns() + 100_000_000
    for number in range(RATE * seconds):
        due = begin + number * 1_000_000_000 // RATE
        time.sleep(max(0, due - time.monotonic_ns()) / 1e9)
        writer.sendall(produce("polite", base64.b64decode(batch([str(due).encode()]))))
    deadline = time.monotonic() + 60
    while len(taken) < RATE * seconds and time.monotonic() < deadline:
        time.sleep(0.05)
    over.set()
    consumer.join()
    if len(taken) < RATE * seconds:
        raise SystemExit(f"only {len(taken)} of {RATE * seconds} records came")
    print(json.dumps(taken))


def end_of(topic: str, client: wire.Client) -> int:
    return int(client.fetch(topic, 0, 0)[1])


def zeros(count: int) -> bytes:
    """One record with a key and so many zeros, as a zstd frame of runs: 4 bytes for each 128 KiB."""
    head = bytes(3) + varint(1) + b"k" + varint(count)
    head = varint(len(head) + count + 1) + head

    def block(kind: int, length: int, data: bytes, last: int = 0) -> bytes:
        return struct.pack("<I", last | kind << 1 | length << 3)[:3] + data

    out, left = b"\x28\xb5\x2f\xfd\x00\x38" + block(0, len(head), head), count + 1
    while left:
        run = min(left, 1 << 17)
        left -= run
        out += block(1, run, b"\0", int(left == 0))
    return out


def huge_batches(port: int) -> None:
    """Four clients send batches of 64 KB that decompress to 2 GiB."""
    records = base64.b64decode(batch([b""], attributes=4, time=int(time.time() * 1000), body=zeros((1 << 31) - (1 << 18))))
    keep_busy([connect(port) for _ in range(4)], produce("bombs", records))


def pipelined_metadata(port: int) -> None:
    """One client keeps 100 requests for the metadata of all topics in flight."""
    request = frame(3, 4, struct.pack(">ib", -1, 0))
    keep_busy([connect(port)], request, 100)


def keep_busy(connections: list[socket.socket], request: bytes, depth: int = 1) -> None:
    """Keeps so many requests in flight on each connection, and looks at no answer."""
    with selectors.DefaultSelector() as waiting:
        for connection in connections:
            waiting.register(connection, selectors.EVENT_READ, (connection, Answers()))
            connection.sendall(request * depth)
        while True:
            for key, _ in waiting.select():
                connection, answers = key.data
                connection.sendall(request * len(answers.take(connection)))


class Answers:
    """Cuts one connection's answers as they come."""

    def __init__(self, is_kept: bool = False) -> None:
        self.head, self.left, self.is_kept, self.kept = b"", 0, is_kept, b""

    def take(self, connection: socket.socket) -> list[bytes]:
        """The answers that are whole now; empty ones unless they are kept."""
        count = connection.recv_into(ROOM)
        if count == 0:
            raise SystemExit("the broker closed the connection")
        data, done = memoryview(ROOM)[:count], []
        while data:
            if not self.left:
                missing = 4 - len(self.head)
                self.head += bytes(data[:missing])
                data = data[missing:]
                if len(self.head) == 4:
                    self.left, self.head = struct.unpack(">i", self.head)[0], b""
                continue
            step = min(self.left, len(data))
            self.left -= step
            if self.is_kept:
                self.kept += bytes(data[:step])
            data = data[step:]
            if not self.left:
                done.append(self.kept)
                self.kept = b""
        return done


ROOM = bytearray(1 << 20)


class Member:
    """Joins the group, takes what it is assigned, and joins again."""

    def __init__(self, port: int) -> None:
        self.connection, self.answers = connect(port), Answers(is_kept=True)
        self.id, self.asks_for_sync = "", False

    def join(self) -> None:
        protocols = struct.pack(">i", 1) + text("range") + struct.pack(">i", 100) + bytes(100)
        body = text("crowd") + struct.pack(">ii", 30_000, 60_000) + text(self.id) + text("consumer") + protocols
        self.asks_for_sync = False
        self.connection.sendall(frame(11, 3, body))

    def sync(self, reader: wire.Reader) -> None:
        generation, _, _leader, self.id = reader.take("i"), reader.text(), reader.text(), reader.text()
        assignments = b""
        count = reader.take("i")
        for _ in range(count):
            member = reader.text()
            reader.at += 4 + struct.unpack_from(">i", reader.data, reader.at)[0]
            assignments += text(member) + struct.pack(">i", 100) + bytes(100)
        body = text("crowd") + struct.pack(">i", generation) + text(self.id)
        self.asks_for_sync = True
        self.connection.sendall(frame(14, 1, body + struct.pack(">i", count) + assignments))

    def hear(self) -> None:
        for answer in self.answers.take(self.connection):
            reader = wire.Reader(answer)
            _, _, code = reader.take("i"), reader.take("i"), reader.take("h")
            if self.asks_for_sync or code:
                self.id = "" if code == UNKNOWN_MEMBER else self.id
                self.join()
            else:
                self.sync(reader)


UNKNOWN_MEMBER = 25


def joining_members(port: int) -> None:
    """3 000 members join one group, and again as soon as they are in."""
    client = wire.Client(("127.0.0.1", port))
    while client.coordinator("crowd")[0]:
        time.sleep(0.1)
    with selectors.DefaultSelector() as waiting:
        for _ in range(MEMBERS):
            member = Member(port)
            waiting.register(member.connection, selectors.EVENT_READ, member)
            member.join()
        while True:
            for key, _ in waiting.select():
                key.data.hear()


def slow_readers(port: int) -> None:
    """Fifty clients have 50 long answers each in flight and read some bytes a second."""
    fetch = frame(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + wire.on("filled", 0) + struct.pack(">qi", 0, 1 << 20))
    metadata = frame(3, 4, struct.pack(">ib", -1, 0))
    connections = [connect(port) for _ in range(50)]
    for number, connection in enumerate(connections):
        connection.sendall((fetch if number % 2 else metadata) * 50)
    while True:
        for connection in connections:
            connection.recv(4096)
        time.sleep(1)


def half_frames(port: int) -> None:
    """300 clients announce a request of 1 MiB, send half of it, and then a byte a second."""
    begin = produce("filled", bytes(1 << 20))[:1 << 19]
    connections = [connect(port) for _ in range(300)]
    for connection in connections:
        connection.sendall(begin)
    while True:
        for connection in connections:
            connection.sendall(b"\0")
        time.sleep(1)


LOADS: dict[str, Callable[[int], None]] = {
    "huge-batches": huge_batches,
    "metadata": pipelined_metadata,
    "joining-members": joining_members,
    "slow-readers": slow_readers,
    "half-frames": half_frames,
}


def main() -> None:
    name, port, seconds = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    if name == "polite":
        return polite(port, seconds)
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    # However it goes, it ends.
    signal.alarm(seconds)
    LOADS[name](port)


if __name__ == "__main__":
    main()
