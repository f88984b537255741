"""The librdkafka producers of benches/distance. They have their own process, so that they never hold the relays' interpreter lock.

    producers.py rate BROKERS TOPIC PRODUCERS SECONDS MEGABYTES
    producers.py waits BROKERS TOPIC RECORDS_PER_SECOND REQUESTS_IN_FLIGHT
"""

import os
import select
import sys
import threading
import time
from functools import partial
from typing import Any

from confluent_kafka import Producer

VALUE_BYTES = 100_000
#: The unacknowledged records of all producers together. At 30 ms, this allows more than 3 GB/s.
OUTSTANDING = 1000


def exit_on_error(error: object, _: object = None) -> None:
    if error:
        print(f"a record was not acknowledged: {error}", file=sys.stderr, flush=True)
        os._exit(1)


def connect(brokers: str, topic: str, count: int, settings: dict[str, object]) -> list[Any]:
    """Returns producers that have each written one record."""
    producers = [Producer({"bootstrap.servers": brokers, "acks": "all", "socket.nagle.disable": True, "message.timeout.ms": 60_000, **settings})
                 for _ in range(count)]
    for producer in producers:
        producer.produce(topic, b"first", on_delivery=exit_on_error)
    for producer in producers:
        producer.flush()
    return producers


def rate(brokers: str, topic: str, count: float, seconds: float, megabytes: float) -> None:
    """Writes until either limit is reached, and prints the MB/s that were acknowledged after the first fifth of the run."""
    def acknowledge(error: object, _: object) -> None:
        exit_on_error(error)
        times.append(time.monotonic())

    producers = connect(brokers, topic, int(count), {"linger.ms": 5, "batch.size": 1_000_000})
    value, times, began = os.urandom(VALUE_BYTES), list[float](), time.monotonic()
    while (elapsed := time.monotonic() - began) < seconds and len(times) * VALUE_BYTES < megabytes * 1e6:
        for producer in producers:
            producer.poll(0)
            for _ in range(OUTSTANDING // len(producers) - len(producer)):
                producer.produce(topic, value, on_delivery=acknowledge)
        time.sleep(0.002)
    print(sum(at > began + 0.2 * elapsed for at in times) * VALUE_BYTES / 1e6 / (0.8 * elapsed))


def waits(brokers: str, topic: str, per_second: float, in_flight: float) -> None:
    """Prints `ready`, writes on schedule until its input is closed, and then prints the milliseconds that each acknowledgement took."""
    def acknowledge(sent: float, error: object, _: object) -> None:
        exit_on_error(error)
        taken.append((time.monotonic() - sent) * 1000)

    def poll() -> None:
        while True:
            producer.poll(1)

    [producer] = connect(brokers, topic, 1, {"linger.ms": 0, "max.in.flight": int(in_flight)})
    taken, due = list[float](), time.monotonic()
    threading.Thread(target=poll, daemon=True).start()
    print("ready", flush=True)
    while not select.select([sys.stdin], [], [], max(0, due - time.monotonic()))[0]:
        producer.produce(topic, bytes(100), on_delivery=partial(acknowledge, time.monotonic()))
        due += 1 / per_second
    while len(producer):
        time.sleep(0.01)
    print(*taken)


if __name__ == "__main__":
    (rate if sys.argv[1] == "rate" else waits)(sys.argv[2], sys.argv[3], *map(float, sys.argv[4:]))
    sys.stdout.flush()
    # A slow server would need seconds for the records that `rate` has left outstanding.
    os._exit(0)
