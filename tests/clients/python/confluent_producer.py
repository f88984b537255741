"""librdkafka's producer with its default timeouts and retries, for remote_producer.py."""

import sys
import threading
from typing import Any

from confluent_kafka import KafkaException, Producer

from remote_producer import Report


class ConfluentProducer:
    def __init__(self, bootstrap: str, acks: str, idempotent: bool, transactional_id: str | None) -> None:
        self.config = {"bootstrap.servers": bootstrap, "acks": acks, "enable.idempotence": idempotent}
        if transactional_id is not None:
            self.config["transactional.id"] = transactional_id
        self.closed = threading.Event()

    def open(self) -> None:
        self.producer = Producer(self.config)
        threading.Thread(target=self.serve_reports, daemon=True).start()
        if "transactional.id" in self.config:
            self.producer.init_transactions()

    def serve_reports(self) -> None:
        while not self.closed.is_set():
            try:
                self.producer.poll(0.2)
            except KafkaException as fatal:
                # The reports of the failed records follow.
                print(fatal, file=sys.stderr)

    def send(self, topic: str, partition: int, value: str, report: Report) -> None:
        def delivered(error: Any, message: Any) -> None:
            if error:
                report(error=str(error))
            else:
                report(offset=message.offset())

        self.producer.produce(topic, value, partition=partition, on_delivery=delivered)

    def begin(self) -> None:
        self.producer.begin_transaction()

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def close(self) -> None:
        self.closed.set()
