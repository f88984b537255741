"""Creates the topics of a run, and looks at them from outside the applications. It needs confluent-kafka."""

import contextlib
import itertools
import random
import time
from collections.abc import Iterator

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from lab import calls, wire
from lab.proof import PATIENCE, wait_for
from lab.stock.draw import ACCOUNTS, ARCHIVE, BUSY, PARTITIONS, TOPICS, Plan
from lab.stock.history import History, Stored

ALL_PARTITIONS = list(itertools.product(TOPICS, range(PARTITIONS)))
NODES = [1, 2, 3]
#: Longer than the default timeout of a transaction plus the interval at which coordinators check it.
READ_WITHIN_S = 80


def addresses(bootstrap: str) -> list[tuple[str, int]]:
    pairs = (address.split(":") for address in bootstrap.split(","))
    return [(host, int(port)) for host, port in pairs]


def create(bootstrap: str, plan: Plan) -> None:
    """Each leader has a partition of every topic, so that one request can name several."""
    first_leaders = NODES
    if plan.scenario == "follower-restart":
        # The harness restarts a follower of its own topic, which must be a follower of these too.
        first_leaders = [wait_for("a leader of w1", lambda: wire.leader_at(addresses(bootstrap)[0], "w1", 0))] * PARTITIONS
    replicas = [NODES[leader - 1:] + NODES[:leader - 1] for leader in first_leaders]
    wanted = []
    for topic in TOPICS:
        config = {"min.insync.replicas": "2"}
        if topic in plan.durable_topics:
            config["flush.on.ack"] = "true"
        wanted.append(NewTopic(topic, PARTITIONS, replica_assignment=replicas, config=config))
    if ARCHIVE in plan.topics():
        wanted.append(NewTopic(ARCHIVE, PARTITIONS, replica_assignment=[[node] for node in NODES], config={"flush.on.ack": "true"}))
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for created in admin.create_topics(wanted).values():
        created.result()


def exempt_from_flushes(bootstrap: str, topic: str) -> None:
    setting = ConfigEntry("flush.on.ack", "false", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[setting])
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.incremental_alter_configs([resource])[resource].result()


def archive_leaders(bootstrap: str) -> list[int | None]:
    return [wire.leader_at(addresses(bootstrap)[0], ARCHIVE, partition) for partition in range(PARTITIONS)]


def move(bootstrap: str, archive: list[int | None], rng: random.Random) -> None:
    """Gives each partition of the archive another node than in `archive`, and the other partitions two or three nodes."""
    # The node may lose its power meanwhile.
    with contextlib.suppress(*calls.FAILURES), calls.Connection(rng.choice(addresses(bootstrap)), "mover", timeout=2) as connection:
        connection.ask(calls.reassign([ARCHIVE], [[rng.choice([node for node in NODES if node != leader])] for leader in archive]))
        connection.ask(calls.reassign(TOPICS, [rng.sample(NODES, rng.choice([2, 3])) for _ in range(PARTITIONS)]))


def leaders(bootstrap: str) -> list[int | None]:
    return [wire.leader_at(addresses(bootstrap)[0], topic, partition) for topic, partition in ALL_PARTITIONS]


def coordinator(node: tuple[str, int], group: str) -> tuple[str, int]:
    with calls.Connection(node, "observer", timeout=2) as connection:
        return connection.ask(calls.find_coordinator(group))


def committed_offsets(bootstrap: str, group: str) -> dict[int, int] | None:
    """Returns None unless all nodes name the same coordinator. As in Kafka, one that has been replaced may answer with old offsets."""
    try:
        named = {coordinator(node, group) for node in addresses(bootstrap)}
        if len(named) > 1:
            return None
        with contextlib.closing(wire.Client(named.pop(), timeout=2)) as client:
            error, offsets = client.committed(group, BUSY, PARTITIONS)
    except calls.FAILURES:
        return None
    return None if error else dict(offsets)


@contextlib.contextmanager
def reader(bootstrap: str, isolation: str) -> Iterator[Consumer]:
    config = {"bootstrap.servers": bootstrap, "group.id": "final-read", "enable.auto.commit": False, "enable.partition.eof": True,
              "isolation.level": isolation, "check.crcs": True}
    with contextlib.closing(Consumer(config)) as consumer:
        yield consumer


def high_watermarks(consumer: Consumer, partitions: list[tuple[str, int]]) -> dict[tuple[str, int], int] | None:
    """Returns None if a leader has just changed, as when the preferred leaders return after the faults."""
    try:
        return {key: consumer.get_watermark_offsets(TopicPartition(*key), PATIENCE)[1] for key in partitions}
    except KafkaException as error:
        if error.args[0].code() != KafkaError.NOT_LEADER_FOR_PARTITION:
            raise
        return None


def read_into(history: History, bootstrap: str, topics: list[str] = TOPICS) -> None:
    """Notes in `history` what the logs hold: the committed records, and those of aborted transactions."""
    history.stored, history.unreadable = read(bootstrap, topics, "read_committed")
    written, _ = read(bootstrap, ACCOUNTS, "read_uncommitted")
    committed = set(history.stored)
    history.aborted = [one for one in written if one not in committed]


def read(bootstrap: str, topics: list[str], isolation: str) -> tuple[list[Stored], list[tuple[str, int]]]:
    """Returns the records, and the partitions whose high watermark the reader did not reach."""
    partitions = list(itertools.product(topics, range(PARTITIONS)))
    with reader(bootstrap, "read_uncommitted") as consumer:
        ends = wait_for("the leaders give their high watermarks", lambda: high_watermarks(consumer, partitions))
    stored = []
    unread = set(partitions)
    until = time.monotonic() + READ_WITHIN_S
    with reader(bootstrap, isolation) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in partitions])
        while unread and time.monotonic() < until:
            message = consumer.poll(1)
            if message is None:
                continue
            key = (message.topic(), message.partition())
            if not message.error():
                stored.append(Stored(*key, message.offset(), message.value().decode()))
            elif message.error().code() == KafkaError._PARTITION_EOF and message.offset() >= ends[key]:
                unread.discard(key)
    return stored, sorted(unread)
