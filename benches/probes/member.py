"""A member of a consumer group that commits twice a second and waits for the result: member.py BROKERS TOPIC GROUP.

It prints a line of JSON for each assignment, record, commit and error."""

import sys
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException
from events import tell

COMMIT_SECONDS = 0.5


def report_commit(error: Any, partitions: list[Any]) -> None:
    failure = error or next((partition.error for partition in partitions if partition.error), None)
    if failure is None:
        tell("committed", partitions=[partition.partition for partition in partitions if partition.offset >= 0])
    # This code only says that there was nothing new to commit.
    elif failure.code() != KafkaError._NO_OFFSET:
        tell("error", name=f"commit: {failure.name()}")


brokers, topic, group = sys.argv[1:]
# The callback gets the results of the automatic commits, which stay on as by default.
consumer = Consumer({"bootstrap.servers": brokers, "group.id": group, "on_commit": report_commit})
consumer.subscribe([topic], on_assign=lambda *_: tell("assigned"))
committed = time.monotonic()
while True:
    message = consumer.poll(COMMIT_SECONDS)
    if message is None:
        continue
    if message.error():
        tell("error", name=f"poll: {message.error().name()}")
        continue
    tell("read", partition=message.partition(), value=message.value().decode())
    if time.monotonic() - committed < COMMIT_SECONDS:
        continue
    try:
        report_commit(None, consumer.commit(asynchronous=False))
    except KafkaException as refusal:
        report_commit(refusal.args[0], [])
    committed = time.monotonic()
