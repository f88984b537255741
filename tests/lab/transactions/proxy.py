"""Stands between clients and brokers, and delays one request: it reaches the broker later, unchanged, on the connection it was sent on."""

import contextlib
import socket
import threading
from dataclasses import dataclass, field

from lab.proof import PATIENCE, check

APIS = {"Produce": 0, "AddPartitionsToTxn": 24, "AddOffsetsToTxn": 25, "EndTxn": 26, "TxnOffsetCommit": 28}


@dataclass
class Held:
    """The next request of this API with this transactional id."""

    api: str
    transactional_id: str
    #: The client's side of the connection breaks, so that the client sends the request again. Otherwise it waits for the answer.
    disconnects: bool
    #: Until the release, what the client sends again is lost too.
    loses_retries: bool = False
    #: Both without their size.
    request: bytes = b""
    response: bytes = b""
    caught: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)
    answered: threading.Event = field(default_factory=threading.Event)

    @property
    def version(self) -> int:
        return int.from_bytes(self.request[2:4])

    def matches(self, request: bytes) -> bool:
        return int.from_bytes(request[:2]) == APIS[self.api] and self.transactional_id.encode() in request and not self.released.is_set()

    def wait(self) -> None:
        check(self.caught.wait(PATIENCE), f"the client sent no {self.api}")

    def release(self) -> None:
        """Returns when the broker has answered."""
        self.released.set()
        check(self.answered.wait(PATIENCE), f"the broker did not answer the late {self.api}")


class Proxy:
    def __init__(self, ports: dict[int, int]) -> None:
        """`ports` has the broker's port for each of the proxy's."""
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports)
        self.held: Held | None = None
        self.lock = threading.Lock()
        for port, target in ports.items():
            threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", port)), target), daemon=True).start()

    def accept(self, server: socket.socket, target: int) -> None:
        while True:
            threading.Thread(target=self.serve, args=(server.accept()[0], target), daemon=True).start()

    def serve(self, client: socket.socket, target: int) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", target)) as broker:
            for side in (client, broker):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            late: dict[bytes, Held] = {}
            answers = threading.Thread(target=self.answers, args=(client, broker, late), daemon=True)
            answers.start()
            with contextlib.suppress(OSError):
                self.requests(client, broker, late)
            broker.shutdown(socket.SHUT_RDWR)
            answers.join()

    def requests(self, client: socket.socket, broker: socket.socket, late: dict[bytes, Held]) -> None:
        """`late` gets the held request of this connection, by its correlation id."""
        while request := read_frame(client):
            with self.lock:
                held = self.held if self.held and self.held.matches(request) else None
                is_first = held is not None and not held.request
                if held and is_first:
                    held.request, late[request[4:8]] = request, held
            if held and is_first:
                if held.disconnects:
                    client.shutdown(socket.SHUT_RDWR)
                held.caught.set()
                held.released.wait()
                write_frame(broker, request)
                held.answered.wait(PATIENCE)
            elif held and held.loses_retries:
                return
            else:
                write_frame(broker, request)

    def answers(self, client: socket.socket, broker: socket.socket, late: dict[bytes, Held]) -> None:
        with contextlib.suppress(OSError):
            while response := read_frame(broker):
                if held := late.pop(response[:4], None):
                    held.response = response
                    held.answered.set()
                with contextlib.suppress(OSError):
                    write_frame(client, response)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)


def read_frame(source: socket.socket) -> bytes:
    """Empty at the end of the connection."""
    size = int.from_bytes(source.recv(4, socket.MSG_WAITALL))
    frame = source.recv(size, socket.MSG_WAITALL) if size else b""
    return frame if len(frame) == size else b""


def write_frame(target: socket.socket, frame: bytes) -> None:
    target.sendall(len(frame).to_bytes(4) + frame)
