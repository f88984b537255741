"""Flows (flow.py) by kafka-python."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from flow import Flow
from kafka import KafkaConsumer, KafkaProducer
from kafka.net.sasl.oauth import AbstractTokenProvider

NAMES = {"protocol": "security_protocol", "authority": "ssl_cafile", "identity": "ssl_certfile", "mechanism": "sasl_mechanism",
         "user": "sasl_plain_username", "password": "sasl_plain_password"}



class GivenToken(AbstractTokenProvider):  # type: ignore[misc]
    def __init__(self, token: str) -> None:
        self.given = token

    def token(self) -> str:
        return self.given


class Notices(logging.Handler):
    """Why a connection failed is only logged. All flows of the process share the logger."""

    def __init__(self, flow: Flow) -> None:
        super().__init__(logging.WARNING)
        self.flow = flow

    def emit(self, record: logging.LogRecord) -> None:
        self.flow.say("notice", text=record.getMessage())


class KafkaPythonFlow(Flow):
    @contextmanager
    def opened(self, kind: Any, **more: object) -> Iterator[Any]:
        config = {NAMES[name]: value for name, value in self.login.items() if name in NAMES}
        if token := self.login.get("token"):
            config["sasl_oauth_token_provider"] = GivenToken(token)
        logger, notices = logging.getLogger("kafka"), Notices(self)
        logger.addHandler(notices)
        try:
            client = kind(bootstrap_servers=self.request["bootstrap"], bootstrap_timeout_ms=self.request["patience_ms"], **config, **more)
            try:
                yield client
            finally:
                client.close(**({"timeout": 0} if kind is KafkaProducer else {}))
        finally:
            logger.removeHandler(notices)

    def write(self) -> None:
        with self.opened(KafkaProducer, enable_idempotence=True, max_block_ms=self.request["patience_ms"]) as producer:
            for burst in self.bursts():
                for sent in [producer.send(self.request["topic"], value, partition=partition) for partition, value in burst]:
                    sent.get(self.request["patience_ms"] / 1000)

    def read(self) -> None:
        with self.opened(KafkaConsumer, group_id=self.request["group"], auto_offset_reset="earliest", fetch_max_wait_ms=100) as consumer:
            consumer.subscribe([self.request["topic"]])
            while self.goes_on():
                for records in consumer.poll(1000).values():
                    for record in records:
                        self.took(record.partition, record.offset, record.value)
