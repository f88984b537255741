"""Three brokers, ottla or Apache Kafka (`BROKER=kafka`), and what the copy loops and the word count ask of them and do to them."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Self, TypeVar

from answers.world import World
from lab import KIND, proof
from lab.cluster import Cluster
from lab.proof import check

#: For whatever must happen, on a busy machine.
PATIENCE_S = 90
#: The kinds of coordinators, as FindCoordinator numbers them, and their topics.
GROUP, TRANSACTION = 0, 1
TOPICS = {GROUP: "__consumer_offsets", TRANSACTION: "__transaction_state"}
#: Segments are small, so that transactions span them and the cleaner works on the coordinators' logs.
CONFIG = ["default.replication.factor=3", "min.insync.replicas=2", "auto.create.topics.enable=false",
          "auto.leader.rebalance.enable=false", "group.initial.rebalance.delay.ms=0", "log.segment.bytes=1048576",
          "offsets.topic.num.partitions=3", "offsets.topic.segment.bytes=1048576",
          "transaction.state.log.num.partitions=3", "transaction.state.log.segment.bytes=1048576"]
KAFKA_CONFIG = ["offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
                "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000"]

Json = dict[str, Any]
T = TypeVar("T")


def wait_for(what: str, found: Callable[[], T | None]) -> T:
    return proof.wait_for(what, found, PATIENCE_S, pause=0.03)


class Brokers:
    """They run inside a `with` block, and are named by their ids."""

    def __init__(self, data: Path) -> None:
        self.cluster = Cluster(data, [*(KAFKA_CONFIG if KIND == "kafka" else []), *CONFIG], kind=KIND)
        self.bootstrap = self.cluster.bootstrap
        self.connections = {node.number: World(node) for node in self.cluster.nodes}
        self.killed: set[int] = set()

    def __enter__(self) -> Self:
        try:
            self.cluster.start(PATIENCE_S)
            # Each is asked: the first request of a connection takes seconds, too long for when an instance is paused.
            for broker in self.connections:
                wait_for(f"broker {broker} knows the others", lambda: (response := self.ask(broker, 3, 12, {"topics": None}))
                         and len(response["brokers"]) == len(self.connections))
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        self.cluster.kill()
        for connection in self.connections.values():
            connection.close()
        if error:
            print(self.cluster.tail(8))

    def ask(self, broker: int, api: int, version: int, request: Json) -> Json | None:
        """The response, or None if the broker gave none."""
        node = self.cluster.node(broker)
        check(broker in self.killed or node.process.poll() is None, f"broker {broker} has ended by itself")
        response: Json | None = self.connections[broker].ask(api, version, request).get("response")
        return response

    def ask_any(self, api: int, version: int, request: Json) -> Json:
        def first_response() -> Json | None:
            responses = (self.ask(broker, api, version, request) for broker in self.connections if broker not in self.killed)
            return next(filter(None, responses), None)
        return wait_for(f"a response of API {api}", first_response)

    def metadata(self) -> Json:
        return self.ask_any(3, 12, {"topics": None})

    def partitions(self, topic: str) -> dict[int, Json]:
        return {partition["partitionIndex"]: partition for one in self.metadata()["topics"] if one["name"] == topic
                for partition in one["partitions"]}

    def is_in_sync(self) -> bool:
        return all(len(partition["isrNodes"]) == len(self.connections)
                   for topic in self.metadata()["topics"] for partition in topic["partitions"])

    def create(self, topic: str, partitions: int) -> None:
        request = {"timeoutMs": 4000, "topics": [{"name": topic, "numPartitions": partitions, "replicationFactor": 3}]}
        # 36: an earlier try has made it.
        wait_for(f"topic {topic}", lambda: self.ask_any(19, 7, request)["topics"][0]["errorCode"] in (0, 36))
        wait_for(f"the partitions of {topic}", lambda: self.partitions(topic))

    def configure(self, topic: str, key: str, value: str | None) -> None:
        """Sets a setting of a topic, or with None deletes it."""
        change = {"name": key, "configOperation": int(value is None), "value": value}
        response = self.ask_any(44, 1, {"resources": [{"resourceType": 2, "resourceName": topic, "configs": [change]}]})
        check(response["responses"][0]["errorCode"] == 0, f"{key} of {topic}: {response}")

    def coordinator(self, kind: int, key: str, other_than: int | None = None) -> int:
        def found() -> int | None:
            response = self.ask_any(10, 3, {"key": key, "keyType": kind})
            return response["nodeId"] if response["errorCode"] == 0 and response["nodeId"] != other_than else None
        return wait_for(f"{'another' if other_than else 'a'} coordinator of {key}", found)

    def move_coordinators(self, kind: int, keys: list[str]) -> None:
        """Hands each partition of the coordinators' topic to another replica, while all brokers run."""
        before = {key: self.coordinator(kind, key) for key in keys}
        topic, orders = TOPICS[kind], {}
        for index, partition in self.partitions(topic).items():
            at = partition["replicaNodes"].index(partition["leaderId"]) + 1
            orders[index] = partition["replicaNodes"][at:] + partition["replicaNodes"][:at]
        moves = [{"partitionIndex": index, "replicas": replicas} for index, replicas in orders.items()]
        self.ask_any(45, 0, {"timeoutMs": 4000, "topics": [{"name": topic, "partitions": moves}]})

        def is_elected() -> bool:
            self.ask_any(43, 2, {"timeoutMs": 4000, "topicPartitions": [{"topic": topic, "partitions": list(orders)}]})
            return all(partition["leaderId"] == orders[index][0] for index, partition in self.partitions(topic).items())
        wait_for(f"new leaders of {topic}", is_elected)
        for key in keys:
            self.coordinator(kind, key, other_than=before[key])

    def kill_coordinator(self, kind: int, key: str) -> None:
        """kill -9 of the broker that coordinates this group or transactional id."""
        broker = self.coordinator(kind, key)
        self.killed.add(broker)
        self.cluster.node(broker).kill()

    def start_killed(self) -> None:
        self.cluster.start(PATIENCE_S)
        self.killed.clear()

    def transaction(self, transactional_id: str) -> Json | None:
        """As its coordinator describes it, if it does."""
        response = self.ask(self.coordinator(TRANSACTION, transactional_id), 65, 0, {"transactionalIds": [transactional_id]})
        described: Json | None = response["transactionStates"][0] if response else None
        return described if described and described["errorCode"] == 0 else None

    def has_open_records(self, transactional_id: str, topic: str) -> bool:
        """Whether its transaction is undecided, and the topic holds records of it."""
        transaction = self.transaction(transactional_id)
        if not transaction or transaction["transactionState"] != "Ongoing":
            return False
        added = [index for one in transaction["topics"] if one["topic"] == topic for index in one["partitions"]]
        for index, partition in self.partitions(topic).items():
            request = {"topics": [{"name": topic, "partitionIndexes": [index]}]}
            if index in added and partition["leaderId"] > 0 and (response := self.ask(partition["leaderId"], 61, 0, request)):
                if any(producer["producerId"] == transaction["producerId"] and producer["currentTxnStartOffset"] >= 0
                       for producer in response["topics"][0]["partitions"][0]["activeProducers"]):
                    return True
        return False
