"""What Acknowledged.java does, with librdkafka: acknowledged.py BROKERS TOPIC."""

import sys
import time
from functools import partial

from confluent_kafka import Producer


def report(sent: int, error: object, _message: object) -> None:
    if error is None:
        print(sent, time.monotonic_ns(), flush=True)


producer = Producer({"bootstrap.servers": sys.argv[1]})
while True:
    producer.produce(sys.argv[2], bytes(100), on_delivery=partial(report, time.monotonic_ns()))
    until = time.monotonic() + 0.01
    while (left := until - time.monotonic()) > 0.001:
        producer.poll(left)
