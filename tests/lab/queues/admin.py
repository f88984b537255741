"""Requests about share groups and their topics, packed by hand. They work against ottla and Apache Kafka."""

import struct

from lab import wire
from lab.proof import check

Address = tuple[str, int]
#: Kafka's codes for the owners of settings.
TOPIC, GROUP = 2, 32


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def configure(node: Address, name: str, settings: dict[str, object], kind: int = GROUP) -> None:
    """Sends IncrementalAlterConfigs in version 0."""
    entries = b"".join(string(key) + b"\0" + string(str(value)) for key, value in settings.items())
    answer = wire.ask(node, 44, 0, struct.pack(">ib", 1, kind) + string(name) + struct.pack(">i", len(settings)) + entries + b"\0")
    check(answer and struct.unpack_from(">iih", answer)[2] == 0, f"the settings of {name} were refused: {answer!r}")


def lags(node: Address, group: str) -> list[int]:
    """The lag in each partition of the group's only topic, from DescribeShareGroupOffsets in version 1. Only the coordinator has any."""
    answer = wire.ask(node, 90, 1, b"\0\2" + bytes([len(group) + 1]) + group.encode() + b"\0\0\0")
    if not answer:
        return []
    reader, found = wire.Reader(answer), []
    reader.take("bib"), wire.compact(reader)
    if wire.unsigned(reader) > 1:
        wire.compact(reader), reader.take("16s")
        for _ in range(wire.unsigned(reader) - 1):
            _, _, _, lag, error = reader.take("iqiqh")
            reader.take(f"{max(wire.unsigned(reader) - 1, 0)}sb")
            found.append(-1 if error else lag)
    return found


def leader_epochs(node: Address, topic: str) -> dict[int, int]:
    """The leader epochs of the partitions that this node leads, from Metadata in version 7."""
    answer = wire.ask(node, 3, 7, struct.pack(">i", 1) + string(topic) + b"\0")
    if not answer:
        return {}
    reader, ports, epochs = wire.Reader(answer), {}, {}
    for _ in range(reader.take("ii")[1]):
        number, _, port, _ = reader.take("i"), reader.text(), reader.take("i"), reader.text()
        ports[number] = port
    reader.text(), reader.take("iih"), reader.text()
    for _ in range(reader.take("bi")[1]):
        _, partition, leader, epoch = reader.take("hiii")
        for _ in ("replicas", "in sync", "offline"):
            reader.take(f"{4 * reader.take('i')}s")
        if ports.get(leader) == node[1]:
            epochs[partition] = epoch
    return epochs
