"""A cluster as its nodes describe it in Metadata responses. This is much faster than starting the `ottla` command."""

from lab import wire
from lab.cluster import Cluster
from lab.proof import wait_for
from lab.server import Server

#: The leader and the in-sync replicas of each partition. A partition without a leader has the leader -1.
Partitions = dict[int, tuple[int, list[int]]]


def read_brokers(reader: wire.Reader) -> set[int]:
    brokers = set()
    for _ in range(reader.take("i")):
        brokers.add(reader.take("i"))
        reader.text(), reader.take("i"), reader.text()
    return brokers


def read_partitions(data: bytes) -> Partitions:
    reader = wire.Reader(data)
    read_brokers(reader)
    reader.take("i")
    found = {}
    for _ in range(reader.take("i")):
        reader.take("h"), reader.text(), reader.take("b")
        for _ in range(reader.take("i")):
            reader.take("h")
            partition, leader = reader.take("ii")
            reader.numbers()
            found[partition] = (leader, reader.numbers())
    return found


def partitions(node: Server, topic: str) -> Partitions:
    """The partitions of a topic according to one node. The result is empty if the node does not answer."""
    data = wire.metadata(node.address, topic)
    return read_partitions(data) if data else {}


def led(cluster: Cluster, topic: str) -> Partitions:
    """The partitions that have a leader, according to the first node that answers."""
    for node in cluster.nodes:
        if data := wire.metadata(node.address, topic):
            return {partition: state for partition, state in read_partitions(data).items() if state[0] > 0}
    return {}


def live(cluster: Cluster) -> set[int]:
    """The brokers that every node shows as live."""
    answers = [wire.metadata(node.address, None) for node in cluster.nodes]
    if not all(answers) or any(wire.controller(node.address) is None for node in cluster.nodes):
        return set()
    return set.intersection(*(read_brokers(wire.Reader(answer)) for answer in answers))


def wait_until_live(cluster: Cluster) -> None:
    wait_for("every broker is live", lambda: len(live(cluster)) == len(cluster.nodes))
