"""A writer or a reader with a login of its own, in the background. tests/lab/flows.py says what it does and logs."""

import json
import os
import threading
import time
from collections.abc import Iterator
from typing import Any


class Flow:
    """What both Python clients share; each adds `write` and `read`."""

    def __init__(self, request: dict[str, Any]) -> None:
        self.request, self.login = request, request["login"]
        self.lock = threading.Lock()
        self.log = open(request["log"], "w", buffering=1)
        threading.Thread(target=self.run, daemon=True).start()

    def write(self) -> None:
        raise NotImplementedError

    def read(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        try:
            self.write() if self.request["role"] == "writer" else self.read()
        except Exception as error:
            self.say("error", text=f"{type(error).__name__}: {error}")
        self.say("end")
        with self.lock:
            self.log.close()

    def say(self, event: str, **fields: object) -> None:
        with self.lock:
            if not self.log.closed:
                self.log.write(json.dumps({"event": event, "at": time.time(), **fields}) + "\n")

    def goes_on(self) -> bool:
        return not os.path.exists(self.request["stop"])

    def bursts(self) -> Iterator[list[tuple[int, bytes]]]:
        """Partitions and values. To ask for the next burst says that the last one is acknowledged."""
        request, count = self.request, 0
        while self.goes_on():
            began = time.monotonic()
            yield [(number % request["partitions"], f"{request['tag']} {number}".ljust(request["size"]).encode())
                   for number in range(count, count + request["burst"])]
            count += request["burst"]
            self.say("acknowledged", count=count, took=time.monotonic() - began)
            time.sleep(request["pause_ms"] / 1000)

    def took(self, partition: int, offset: int, value: bytes) -> None:
        self.say("read", partition=partition, offset=offset, value=value.decode().strip())
