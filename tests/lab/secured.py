"""One broker with an authorizer and secured listeners: ottla, or Apache Kafka, from the same settings."""

from collections.abc import Sequence
from pathlib import Path

from lab.kafka import SMALL_JVM, Kafka
from lab.listeners import AUTHORIZER, Listener
from lab.node import Node


def secured(kind: str, data: Path, listeners: Sequence[Listener], config: Sequence[str] = ()) -> Node | Kafka:
    """`bootstrap` is one more listener, without authentication: whoever comes there is a super user, as `admin` is."""
    config = [AUTHORIZER, "super.users=User:ANONYMOUS;User:admin", "inter.broker.listener.name=PLAINTEXT",
              "group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false", *config]
    if kind != "kafka":
        return Node(data, config, listeners=listeners, options=["--http", "off"])
    # Apache Kafka reads keys only from addresses that a property of its JVM names.
    urls = {str(url) for one in listeners if (url := one.settings.get("sasl.oauthbearer.jwks.endpoint.url"))}
    allowed = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={','.join(urls)}"] if urls else []
    return Kafka(data, ["num.network.threads=1", *config], listeners=listeners, jvm=[*SMALL_JVM, *allowed])
