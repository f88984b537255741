"""Transactional producers of librdkafka that make one call for each request, as those of Stepwise.java do."""

import sys
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from driver import serve

PATIENCE_S = 60


class Stepwise:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.producers: dict[str, Any] = {}

    def init(self, name: str, transaction_timeout_ms: int, delivery_timeout_ms: int) -> None:
        self.producers[name] = Producer({
            "bootstrap.servers": self.bootstrap, "transactional.id": name, "linger.ms": 0, "reconnect.backoff.max.ms": 200,
            # A producer that has bootstrapped again after broken connections can hang when it is closed.
            "metadata.recovery.strategy": "none",
            "transaction.timeout.ms": transaction_timeout_ms, "delivery.timeout.ms": min(delivery_timeout_ms, transaction_timeout_ms)})
        self.producers[name].init_transactions(PATIENCE_S)

    def begin(self, name: str) -> None:
        self.producers[name].begin_transaction()

    def send(self, name: str, topic: str, partition: int, value: str) -> None:
        producer = self.producers[name]
        reports: list[Any] = []
        # By itself librdkafka asks for the leaders of a new topic up to a second later.
        producer.list_topics(topic, PATIENCE_S)
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: reports.append(error))
        while not reports:
            producer.poll(0.01)
        if reports[0]:
            raise KafkaException(reports[0])

    def send_offset(self, name: str, topic: str, partition: int, offset: int) -> None:
        with closing(self.consumer(name)) as consumer:
            offsets = [TopicPartition(topic, partition, offset)]
            self.producers[name].send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), PATIENCE_S)

    def commit(self, name: str) -> None:
        self.producers[name].commit_transaction(PATIENCE_S)

    def abort(self, name: str) -> None:
        self.producers[name].abort_transaction(PATIENCE_S)

    def close(self, name: str) -> None:
        del self.producers[name]

    def read(self, name: str, topic: str, partition: int) -> dict[str, list[str]]:
        """What read_committed shows, from the beginning to the last stable offset."""
        values = []
        with closing(self.consumer(name)) as consumer:
            consumer.assign([TopicPartition(topic, partition, 0)])
            while not (error := (message := consumer.poll()).error()):
                values.append(message.value().decode())
        if error.code() != KafkaError._PARTITION_EOF:
            raise KafkaException(error)
        return {"values": values}

    def consumer(self, group: str) -> Any:
        return Consumer({"bootstrap.servers": self.bootstrap, "group.id": group, "enable.auto.commit": False,
                         "isolation.level": "read_committed", "enable.partition.eof": True, "fetch.wait.max.ms": 10})


if __name__ == "__main__":
    serve(Stepwise(sys.argv[1]))
