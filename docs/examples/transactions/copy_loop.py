"""Copies the records of one topic to another, each exactly once, with confluent-kafka (librdkafka):

    python3 copy_loop.py BOOTSTRAP INPUT OUTPUT GROUP TRANSACTIONAL_ID

Give each running copy a transactional id of its own. After a fatal error it exits: start it again with the same id.
"""

import sys

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition


def main(bootstrap: str, source: str, output: str, group: str, transactional_id: str) -> None:
    consumer = Consumer({
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "isolation.level": "read_committed",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        # How long the partitions of a dead copy wait for another.
        "session.timeout.ms": 6_000,
        "heartbeat.interval.ms": 1_000,
    })
    producer = Producer({
        "bootstrap.servers": bootstrap,
        "transactional.id": transactional_id,
        # How long the open transaction of a dead copy holds up the readers of the output.
        "transaction.timeout.ms": 15_000,
    })
    # Fences an earlier copy with this id, and ends its open transaction.
    producer.init_transactions()

    records: list[Message] = []
    # A rebalance revokes all partitions. Their next owners read again what was not committed.
    consumer.subscribe([source], on_revoke=lambda *_: records.clear())
    while True:
        record = consumer.poll(0 if records else 1)
        if record is not None and record.error():
            print(f"reading: {record.error()}", file=sys.stderr)
        elif record is not None:
            records.append(record)
        if records and (record is None or len(records) == 500):
            copy(records, consumer, producer, output)
            records.clear()


def copy(records: list[Message], consumer: Consumer, producer: Producer, output: str) -> None:
    """One transaction: the new records and the offsets of the old ones are committed together, or not at all."""
    first: dict[int, TopicPartition] = {}
    following: dict[int, TopicPartition] = {}
    for record in records:
        topic, partition, offset = record.topic(), record.partition(), record.offset()
        first.setdefault(partition, TopicPartition(topic, partition, offset))
        following[partition] = TopicPartition(topic, partition, offset + 1)

    producer.begin_transaction()
    try:
        for record in records:
            producer.produce(output, key=record.key(), value=transform(record.value()))
        # With the group's metadata, the broker refuses the offsets of a member that has lost its partitions.
        producer.send_offsets_to_transaction(list(following.values()), consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException as exception:
        error = exception.args[0]
        if error.fatal() or error.retriable():
            # This producer is fenced, or does not know whether it has committed. The next start finds out.
            raise
        # Raises if the error was fatal after all.
        producer.abort_transaction()
        print(f"aborted: {error}", file=sys.stderr)
        for position in first.values():
            consumer.seek(position)


def transform(value: bytes | None) -> bytes | None:
    return None if value is None else value + b" python"


if __name__ == "__main__":
    main(*sys.argv[1:])
