"""Flows (flow.py) by librdkafka."""

import time
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer
from flow import Flow

NAMES = {"protocol": "security.protocol", "authority": "ssl.ca.location", "mechanism": "sasl.mechanism", "user": "sasl.username",
         "password": "sasl.password"}


class ConfluentFlow(Flow):
    def config(self) -> dict[str, Any]:
        config = {NAMES[name]: value for name, value in self.login.items() if name in NAMES}
        if identity := self.login.get("identity"):
            config |= {"ssl.certificate.location": identity, "ssl.key.location": identity}
        if token := self.login.get("token"):
            # As good for an hour: it is for the broker to judge.
            config["oauth_cb"] = lambda _: (token, time.time() + 3600)
        return {**config, "bootstrap.servers": self.request["bootstrap"],
                "error_cb": lambda error: self.say("error" if error.fatal() else "notice", text=str(error))}

    def write(self) -> None:
        producer = Producer({**self.config(), "enable.idempotence": True, "linger.ms": 1, "message.timeout.ms": self.request["patience_ms"]})
        outcomes: list[object] = []
        for burst in self.bursts():
            outcomes.clear()
            for partition, value in burst:
                producer.produce(self.request["topic"], value, partition=partition, on_delivery=lambda error, _: outcomes.append(error))
            while producer.flush(0.1):
                pass
            if failed := next(filter(None, outcomes), None):
                raise KafkaException(failed)

    def read(self) -> None:
        # By default librdkafka stops fetching for a second whenever its queue is full.
        consumer = Consumer({**self.config(), "group.id": self.request["group"], "auto.offset.reset": "earliest",
                             "fetch.wait.max.ms": 100, "fetch.queue.backoff.ms": 10})
        try:
            consumer.subscribe([self.request["topic"]])
            while self.goes_on():
                for message in consumer.consume(500, 0.05):
                    if message.error():
                        raise KafkaException(message.error())
                    self.took(message.partition(), message.offset(), message.value())
        finally:
            consumer.close()
