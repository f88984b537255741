"""Writes 50 numbered records a second to one partition until SIGTERM: numbered.py BROKERS TOPIC PARTITION ACKS.

It prints a line of JSON for each record that is acknowledged and for each error."""

import signal
import sys
import threading
import time
from functools import partial

from confluent_kafka import KafkaError, Producer
from events import tell

RATE, FLUSH_SECONDS = 50, 60


def report(value: str, sent: float, error: KafkaError | None, _message: object) -> None:
    if error is None:
        tell("acknowledged", value=value, sent=sent)
    else:
        tell("error", name=f"delivery: {error.name()}")


brokers, topic, partition, acks = sys.argv[1:]
is_over = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: is_over.set())
producer = Producer({"bootstrap.servers": brokers, "acks": acks})
began, count = time.monotonic(), 0
while not is_over.is_set():
    producer.produce(topic, str(count), partition=int(partition), on_delivery=partial(report, str(count), time.monotonic()))
    count += 1
    while (left := began + count / RATE - time.monotonic()) > 0.001:
        producer.poll(left)
for _ in range(producer.flush(FLUSH_SECONDS)):
    tell("error", name="delivery: no result")
