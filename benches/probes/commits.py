"""Commits offsets and then transactions, one at a time: commits.py BROKERS TOPIC SECONDS

A transaction has one record. The program prints the median milliseconds of each kind as JSON."""

import json
import sys
import time
from collections.abc import Callable
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition

BROKERS, TOPIC = sys.argv[1:3]
SECONDS = float(sys.argv[3])
#: A transaction's markers are written after its answer. Without a pause, the next one would measure the client's back-off.
PAUSE_SECONDS = 0.02


def median_ms(work: Callable[[], object]) -> float:
    work()
    times = []
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        time.sleep(PAUSE_SECONDS)
        began = time.monotonic()
        work()
        times.append(time.monotonic() - began)
    return median(times) * 1000


def commit_offset() -> None:
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 0)], asynchronous=False)


def commit_transaction() -> None:
    producer.begin_transaction()
    producer.produce(TOPIC, bytes(100), partition=0)
    producer.commit_transaction(30)


consumer = Consumer({"bootstrap.servers": BROKERS, "group.id": TOPIC, "log_level": 0})
producer = Producer({"bootstrap.servers": BROKERS, "transactional.id": TOPIC, "linger.ms": 0, "log_level": 0})
producer.init_transactions(30)
print(json.dumps({"offset commit": median_ms(commit_offset), "transaction": median_ms(commit_transaction)}))
