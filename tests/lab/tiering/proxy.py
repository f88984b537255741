"""An HTTP proxy in front of the lab's SeaweedFS that makes the store slow, unreliable and dishonest."""

import itertools
import random
import threading
import time
from collections import Counter
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

from lab.ports import free_port
from lab.tiering.stores import BUCKET, SeaweedFS

DELAYED, DROPPED, UNANSWERED, STALLED, REFUSED, CUT, FLIPPED, LATE, DISCARDED = FAULTS = (
    "delayed", "request dropped", "response dropped", "never answered", "503", "body cut", "bit flipped", "landed late", "200 but not stored")
UPLOAD, READ_BACK, DOWNLOAD, SWEEP = "upload", "read-back", "download", "list or delete"
#: The faults of each kind of request. An upload that is cut or flipped is stored in that state, and is reported as a success.
PLAN = {UPLOAD: FAULTS, READ_BACK: FAULTS[:-2], DOWNLOAD: FAULTS[:-2], SWEEP: FAULTS[:-2]}


class FaultyProxy(ThreadingHTTPServer):
    """Serves inside a `with` block. `deadline` is the nodes' request timeout in seconds."""

    request_queue_size = 128

    def __init__(self, store: SeaweedFS, deadline: float, seed: int) -> None:
        super().__init__((store.host, free_port()), Exchange)
        self.store, self.deadline, self.chance = store, deadline, random.Random(seed)
        #: The share of the requests that get a fault, and whether all of them are refused.
        self.share, self.is_down = 0.0, False
        #: The faults that were carried out, by kind of request.
        self.counts: Counter[tuple[str, str]] = Counter()
        self.turns = {kind: itertools.cycle(faults) for kind, faults in PLAN.items()}
        #: The keys that have not been read since their upload.
        self.unread: set[str] = set()
        #: The key of every GET request for an object.
        self.fetched: list[str] = []
        #: Uploads whose senders have given up, and that have not reached the store yet.
        self.held: list[tuple[str, bytes]] = []
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def choose(self, method: str, key: str) -> tuple[str, str | None]:
        """The kind of a request, and its fault."""
        with self.lock:
            if method == "PUT":
                kind = UPLOAD
                self.unread.add(key)
            elif method == "GET" and key:
                kind = READ_BACK if key in self.unread else DOWNLOAD
                self.unread.discard(key)
                self.fetched.append(key)
            else:
                kind = SWEEP
            if self.is_down:
                return kind, REFUSED
            return kind, next(self.turns[kind]) if self.chance.random() < self.share else None

    def count(self, kind: str, fault: str) -> None:
        with self.lock:
            self.counts[kind, fault] += 1

    def missing(self) -> list[tuple[str, str]]:
        return [(kind, fault) for kind, faults in PLAN.items() for fault in faults if not self.counts[kind, fault]]

    def land(self, keep: int = 0) -> None:
        """Lets the held uploads reach the store, except the oldest `keep`."""
        while len(self.held) > keep:
            self.store.put(*self.held.pop())
            self.count(UPLOAD, LATE)

    def damaged(self, body: bytes, fault: str) -> bytes:
        if not body:
            return body
        at = self.chance.randrange(len(body))
        return body[:at] if fault == CUT else body[:at] + bytes([body[at] ^ 1 << self.chance.randrange(8)]) + body[at + 1:]


class Exchange(BaseHTTPRequestHandler):
    server: FaultyProxy
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def handle(self) -> None:
        # Nodes are killed in the middle of their requests.
        with suppress(ConnectionError):
            super().handle()

    def serve(self) -> None:
        length = int(self.headers.get("content-length", 0))
        body, key = self.rfile.read(length), unquote(urlsplit(self.path).path).removeprefix(f"/{BUCKET}").lstrip("/")
        # The connection stays open only after a whole response.
        self.close_connection = True
        if len(body) == length:
            kind, fault = self.server.choose(self.command, key)
            if fault is None:
                self.respond(*self.forward(body))
            elif self.inject(fault, key, body):
                self.server.count(kind, fault)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def inject(self, fault: str, key: str, body: bytes) -> bool:
        """Returns whether the fault has taken effect."""
        proxy = self.server
        if fault == DELAYED:
            time.sleep(proxy.chance.uniform(0.1, 0.7) * proxy.deadline)
            self.respond(*self.forward(body))
        elif fault == UNANSWERED:
            self.forward(body)
        elif fault == STALLED:
            return self.times_out()
        elif fault == LATE:
            if self.times_out():
                proxy.held.append((key, body))
            return False
        elif fault == REFUSED:
            self.respond(503, {}, b"<Error><Code>SlowDown</Code></Error>")
        elif fault in (CUT, FLIPPED, DISCARDED) and self.command == "PUT":
            if fault != DISCARDED:
                proxy.store.put(key, proxy.damaged(body, fault))
            self.respond(200, {"etag": '"0"'}, b"")
            return bool(body)
        elif fault in (CUT, FLIPPED):
            status, headers, answer = self.forward(body)
            # Half of the cut responses state the shorter length, so that HTTP does not reveal the cut.
            if proxy.chance.random() < 0.5:
                headers.pop("content-length", None)
            self.respond(status, headers, proxy.damaged(answer, fault))
            return status < 300 and bool(answer)
        return True

    def times_out(self) -> bool:
        """Waits until the node closes the connection. If it does so early, it was killed or has cancelled the request."""
        began = time.monotonic()
        self.rfile.read(1)
        return time.monotonic() - began > 0.8 * self.server.deadline

    def forward(self, body: bytes) -> tuple[int, dict[str, str], bytes]:
        with closing(self.server.store.connect()) as connection:
            connection.request(self.command, self.path, body or None, dict(self.headers))
            response = connection.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
            return response.status, headers, response.read()

    def respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.close_connection = int(headers.setdefault("content-length", str(len(body)))) != len(body)
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
