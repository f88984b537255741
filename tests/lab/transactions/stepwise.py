"""A cluster of ottla or of Apache Kafka from the same settings, and the client processes that use it."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from lab import CLIENTS, WORK
from lab.clients import Client, Refused
from lab.cluster import Cluster
from lab.install import PYTHON, install
from lab.listeners import Listener
from lab.ports import free_port
from lab.proof import PATIENCE, wait_for


class Brokers:
    """Runs inside a `with` block, whose end also ends the clients.

    Each node has a second listener, which advertises the port of a proxy. Brokers reach each other at the first, `bootstrap`.
    """

    def __init__(self, kind: str, directory: Path, count: int, config: Sequence[str] = ()) -> None:
        self.kind, self.directory = kind, directory / kind
        config = ["inter.broker.listener.name=PLAINTEXT", "auto.create.topics.enable=false", "offsets.topic.num.partitions=4",
                  "transaction.state.log.num.partitions=4", *config]
        options: dict[str, Any] = {"options": ["--http", "off"]} if kind == "ottla" else {}
        if kind == "kafka":
            config = [f"transaction.state.log.replication.factor={min(3, count)}",
                      "transaction.abort.timed.out.transaction.cleanup.interval.ms=500", *config]
        install("stepwise")
        self.cluster = Cluster(self.directory, config, count, kind,
                               lambda _: {"listeners": [Listener("PROXIED", "PLAINTEXT", advertised=free_port())]}, **options)
        self.nodes, self.bootstrap = self.cluster.nodes, self.cluster.bootstrap
        self.clients: list[Any] = []

    def __enter__(self) -> Self:
        try:
            self.cluster.start(2 * PATIENCE)
            self.observer = self.client("java", self.bootstrap)
            wait_for("all brokers", lambda: self.look("brokers")["count"] == len(self.nodes))
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        for client in self.clients:
            client.process.kill()
            client.process.wait()
        for node in self.nodes:
            node.kill()
            if error:
                print(f"{self.kind}, node {node.number}:\n{node.tail()}")

    def client(self, library: str, bootstrap: str) -> Any:
        """A new process with the producers of "java" or "librdkafka"."""
        commands = {"java": ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp",
                             f"{WORK}/stepwise:{WORK}/java/libs/*", "Stepwise"],
                    "librdkafka": [str(PYTHON), str(CLIENTS / "python/confluent_stepwise.py")]}
        client = Client(library, commands[library], [])
        client.start(bootstrap, self.directory / "clients.log")
        self.clients.append(client)
        return client

    def look(self, op: str, name: str = "", **more: object) -> dict[str, Any]:
        """A request of Observer.java. It passes no proxy."""
        answer: dict[str, Any] = self.observer.ask(op, PATIENCE, name=name, **more)
        del answer["ok"]
        return answer

    def create(self, topic: str, leaders: Sequence[int], config: dict[str, object] | None = None) -> None:
        """A partition for each leader, with a replica on every node. Leaders are counted round: one past the last node is the first."""
        count = len(self.nodes)
        self.look("create", topic, replicas=[[(leader - 1 + step) % count + 1 for step in range(count)] for leader in leaders], config=config or {})
        wait_for(f"the leaders of {topic}", lambda: self.is_served(topic))

    def is_served(self, topic: str) -> bool:
        try:
            self.look("ends", topic)
        except Refused as error:
            if "UnknownTopicOrPartition" not in str(error):
                raise
            return False
        return True

    def settled(self, name: str) -> dict[str, Any]:
        """The transaction of this id, once no markers are under way."""
        return wait_for(f"the markers of {name}", lambda: None if "Prepare" in (found := self.look("transaction", name))["state"] else found)


class Producer:
    """A transactional producer in a client's process. Each call returns when the client's call has, or raises `Refused`."""

    def __init__(self, client: Any, name: str, transaction_timeout_ms: int = 600_000, delivery_timeout_ms: int = 50_000) -> None:
        self.client, self.name = client, name
        self.call("init", transaction_timeout_ms=transaction_timeout_ms, delivery_timeout_ms=delivery_timeout_ms)

    def call(self, op: str, **more: object) -> None:
        try:
            self.client.ask(op, PATIENCE, name=self.name, **more)
        except Refused as error:
            raise Refused(f"{op}: {error}") from None

    def send(self, topic: str, partition: int, value: str) -> None:
        self.call("send", topic=topic, partition=partition, value=value)
