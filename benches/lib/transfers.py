"""Plain parallel transfers to the lab's SeaweedFS."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from lab.proof import check
from lab.tiering.stores import SeaweedFS

#: ottla's default number of concurrent uploads, and of concurrent downloads.
CONNECTIONS = 10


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
