"""A member of a share group on librdkafka. tests/lab/queues/workers.py describes its arguments, jobs and output."""

import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer


def say(*words: object) -> None:
    print(time.monotonic_ns(), *words, flush=True)


def work(consumer: ShareConsumer) -> None:
    steps = []
    for record in consumer.poll(0.2):
        if record.error():
            sys.exit(str(record.error()))
        job, count = record.value().decode(), record.delivery_count()
        say("lent", record.partition(), record.offset(), count, job)
        steps.append((record, *job.split(",")[min(count, 2)].split(":")))
    if not steps:
        say("idle")
        return
    time.sleep(max(int(milliseconds) for _, _, milliseconds in steps) / 1000)
    say("acknowledging")
    for record, verdict, _ in steps:
        consumer.acknowledge(record, AcknowledgeType[verdict])
    for partition, error in consumer.commit_sync(10).items():
        say(f"error {error}" if error else f"confirmed {partition.partition}")


bootstrap, group, topic = sys.argv[1:]
with ShareConsumer({"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"}) as member:
    member.subscribe([topic])
    while True:
        work(member)
