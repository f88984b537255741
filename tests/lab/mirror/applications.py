"""Producers and consumer groups of Java, librdkafka and franz-go, which are stopped at one cluster and started at another."""

import base64
from contextlib import ExitStack
from pathlib import Path

from lab.flows import Driver, Login, Reader, Writer
from lab.members import Member
from lab.mirror.load import PARTITIONS, Records
from lab.mirror.site import Site
from lab.proof import check, wait_for

TOPIC = "orders"
CLIENTS = ("Java", "librdkafka", "franz-go")
BURST = 12


class Applications:
    """The clients at one cluster. `stack` kills their processes.

    The classic groups commit automatically, with leader epochs. They and the producers log in at `address`. The groups of the
    consumer protocol use the plaintext listener.
    """

    def __init__(self, stack: ExitStack, directory: Path, site: Site, address: str, login: Login, has_consumer_protocol: bool) -> None:
        directory.mkdir()
        self.writers: list[Writer] = []
        self.readers: dict[str, Reader] = {}
        self.members: dict[str, Member] = {}
        for client in CLIENTS:
            driver = Driver(client, site.bootstrap, directory)
            stack.callback(driver.kill)
            self.writers.append(Writer(driver, address, login, TOPIC, PARTITIONS, burst=BURST, pause_ms=500))
            self.readers[f"{client}-classic"] = Reader(driver, address, login, TOPIC, f"{client}-classic")
            if has_consumer_protocol:
                group = f"{client}-consumer"
                self.members[group] = member = Member(group, driver.client.another(), directory)
                stack.callback(member.kill)
                member.join(site.bootstrap, group, TOPIC, "consumer", "uniform")
        self.groups = [*self.readers, *self.members]

    def consumed(self, group: str, partition: int) -> list[tuple[int, bytes]]:
        """Offsets and values in the order in which the group's member got them."""
        if reader := self.readers.get(group):
            reader.check()
            return [(one["offset"], one["value"].encode()) for one in reader.events("read") if one["partition"] == partition]
        member = self.members[group]
        member.follow()
        return [(one["o"], base64.b64decode(one["v"])) for one in member.events if one["e"] == "record" and one["p"] == partition]

    def advance(self) -> None:
        """Waits until each producer has written records that it had not sent before this call."""
        for writer, goal in [(writer, writer.count + 2 * BURST) for writer in self.writers]:
            writer.wait("new records", lambda: writer.count >= goal)

    def wait_for_consumers(self, site: Site) -> None:
        """Waits until every group has read what the topic holds now."""
        for (_, partition), end in site.ends([TOPIC]).items():
            for group in self.groups:
                wait_for(f"{group} reads offset {end - 1} of partition {partition}",
                         lambda: any(offset >= end - 1 for offset, _ in self.consumed(group, partition)), pause=0.2)

    def stop_consumers(self) -> None:
        for reader in self.readers.values():
            reader.finish()
        for member in self.members.values():
            member.leave()

    def stop_producers(self) -> None:
        for writer in self.writers:
            writer.finish()

    def acknowledged(self) -> list[bytes]:
        return [f"{writer.tag} {number}".encode() for writer in self.writers for number in range(writer.count)]


def check_resumed(group: str, before: Applications, committed: dict[int, int], after: Applications, log: Records) -> None:
    """The group had read everything below its committed offsets at the source, and then read exactly the rest, once and in order."""
    for partition, position in committed.items():
        whole = [(offset, value) for (index, offset), (_, value) in sorted(log.items()) if index == partition]
        check(position > 0 and set(whole[:position]) <= set(before.consumed(group, partition)),
              f"partition {partition}: the records below offset {position} are not those that the group read at the source")
        rest = after.consumed(group, partition)
        check(rest == whole[position:], f"partition {partition}: it read {len(rest)} records from {rest[:1]} on, instead of {position} to {len(whole)}")
