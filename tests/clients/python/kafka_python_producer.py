"""kafka-python's producer with its default timeouts and retries, for remote_producer.py."""

import logging
from typing import Any

from kafka import KafkaProducer

from remote_producer import Report


class KafkaPythonProducer:
    def __init__(self, bootstrap: str, acks: str, idempotent: bool, transactional_id: str | None) -> None:
        self.config = {"bootstrap_servers": bootstrap, "acks": acks if acks == "all" else int(acks), "enable_idempotence": idempotent,
                       "transactional_id": transactional_id}
        self.producer: Any = None

    def open(self) -> None:
        # Otherwise kafka-python discards its log.
        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        self.producer = KafkaProducer(**self.config)
        if self.config["transactional_id"] is not None:
            self.producer.init_transactions()

    def send(self, topic: str, partition: int, value: str, report: Report) -> None:
        future = self.producer.send(topic, value.encode(), partition=partition)
        future.add_callback(lambda stored: report(offset=stored.offset))
        future.add_errback(lambda error: report(error=repr(error)))

    def begin(self) -> None:
        self.producer.begin_transaction()

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def close(self) -> None:
        if self.producer is not None:
            self.producer.close(timeout=0)
