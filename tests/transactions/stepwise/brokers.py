"""A cluster of ottla or of Apache Kafka from the same settings, and the client processes that use it."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from common import PATIENCE_S, ROOT, wait_for
from secured import Listener, listening, new_port

from broker import WORK, Broker, binary
from clients import Client, Refused

from . import HERE


class Node(Broker):  # type: ignore[misc]
    """Has a second listener, which advertises the port of a proxy. Brokers reach each other at the first, `bootstrap`."""

    def __init__(self, cluster: "Brokers", number: int) -> None:
        super().__init__(cluster.directory / f"node-{number}", cluster.config)
        self.cluster, self.number, self.port = cluster, number, new_port()
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.proxied = Listener("PROXIED", "PLAINTEXT", advertised=new_port())

    def command(self) -> list[str]:
        listeners = [Listener("PLAINTEXT", "PLAINTEXT", port=self.port), self.proxied]
        voters = ",".join(f"{node.number}@127.0.0.1:{node.port + 1}" for node in self.cluster.nodes)
        if self.cluster.kind == "kafka":
            config = listening(listeners, Listener("CONTROLLER", "PLAINTEXT", port=self.port + 1))
            return [str(ROOT / "tests/interop/lib/kafka-broker"), str(self.port), str(self.data), f"node.id={self.number}",
                    f"controller.quorum.voters={voters}", f"transaction.state.log.replication.factor={min(3, len(self.cluster.nodes))}",
                    "transaction.abort.timed.out.transaction.cleanup.interval.ms=500", *config, *self.config]
        return [binary(), "node", "start", "--id", str(self.number), "--peers", voters, "--data", str(self.data), "--http", "off",
                *(f"--config={pair}" for pair in [*listening(listeners), *self.config])]

    def environment(self) -> dict[str, str]:
        return {**super().environment(), "KAFKA_CLUSTER_ID": "dHJhbnNhY3Rpb25zLTAwMQ"}


class Brokers:
    """Runs inside a `with` block, whose end also ends the clients."""

    def __init__(self, kind: str, directory: Path, count: int, config: Sequence[str] = ()) -> None:
        self.kind, self.directory = kind, directory / kind
        self.config = ["inter.broker.listener.name=PLAINTEXT", "auto.create.topics.enable=false", "offsets.topic.num.partitions=4",
                       "transaction.state.log.num.partitions=4", *config]
        self.nodes = [Node(self, number) for number in range(1, count + 1)]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.clients: list[Any] = []

    def __enter__(self) -> Self:
        self.directory.mkdir()
        subprocess.run(["javac", "-Xlint:all,-path", "-Werror", "-d", self.directory / "classes", "-cp", f"{WORK}/java/libs/*",
                        *HERE.glob("*.java")], check=True)
        try:
            for node in self.nodes:
                node.launch()
            for node in self.nodes:
                node.wait(2 * PATIENCE_S)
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
                             f"{self.directory}/classes:{WORK}/java/libs/*", "Stepwise"],
                    "librdkafka": [str(WORK / "venv/bin/python"), "-B", str(HERE / "confluent_stepwise.py")]}
        client = Client(library, commands[library], [], env={"PYTHONPATH": str(ROOT / "tests/interop/clients/python")})
        client.start(bootstrap, self.directory / "clients.log")
        self.clients.append(client)
        return client

    def look(self, op: str, name: str = "", **more: object) -> dict[str, Any]:
        """A request of Observer.java. It passes no proxy."""
        answer: dict[str, Any] = self.observer.ask(op, PATIENCE_S, name=name, **more)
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
            self.client.ask(op, PATIENCE_S, name=self.name, **more)
        except Refused as error:
            raise Refused(f"{op}: {error}") from None

    def send(self, topic: str, partition: int, value: str) -> None:
        self.call("send", topic=topic, partition=partition, value=value)
