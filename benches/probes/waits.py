"""Writes 50 records a second with acks=all, to the given partitions in turn: waits.py BROKERS TOPIC PARTITION...

For each acknowledged record it prints the partition, and the monotonic seconds at which the record was sent and acknowledged."""

import itertools
import sys
import time
from functools import partial

from confluent_kafka import Producer


def report(partition: int, sent: float, error: object, _message: object) -> None:
    if error is not None:
        sys.exit(f"a record for partition {partition} failed: {error}")
    print(partition, sent, time.monotonic(), flush=True)


producer = Producer({"bootstrap.servers": sys.argv[1], "acks": "all", "linger.ms": 0, "socket.nagle.disable": True})
for index in itertools.cycle(map(int, sys.argv[3:])):
    now = time.monotonic()
    producer.produce(sys.argv[2], bytes(100), partition=index, on_delivery=partial(report, index, now))
    while (left := now + 0.02 - time.monotonic()) > 0.001:
        producer.poll(left)
