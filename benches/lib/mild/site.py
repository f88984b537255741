"""Three nodes in network namespaces of their own, and the roles that they have for one topic and one group."""

import itertools
import json
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab import view, wire
from lab.binaries import binary
from lab.cluster import Cluster
from lab.netns import Network
from lab.proof import Failed, check, workdir

from .. import TOOLS
from ..servers import eventually

NUMBERS = (1, 2, 3)
PORT = 9092
#: The lab gives the quorum the port above that of the clients.
QUORUM_PORT = PORT + 1
#: Both systems get these settings. The last two are the lab's defaults for Kafka, and only shorten the preparation of a cell.
CONFIG = ["default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3",
          "offsets.topic.num.partitions=4", "group.initial.rebalance.delay.ms=0"]
OFFSETS = "__consumer_offsets"
PARTITIONS = (0, 1)
CLOCK_LIBRARY = TOOLS / "clock.so"
#: The seconds that a cluster may take to start or to become whole.
PATIENCE = 300


@dataclass(frozen=True)
class Roles:
    """The numbers of the nodes. The first three differ. The leader leads both partitions of the topic."""

    controller: int
    leader: int
    follower: int
    coordinator: int
    topic: str
    group: str


class Site:
    def __init__(self, cluster: Cluster, network: Network) -> None:
        self.cluster, self.network = cluster, network
        self.topics = (f"t{number}" for number in itertools.count())

    @contextmanager
    def client(self, number: int) -> Iterator[Any]:
        """A connection to a node. Its failure is one that `eventually` retries."""
        try:
            with closing(wire.Client(self.cluster.node(number).address)) as client:
                yield client
        except (OSError, EOFError) as error:
            raise Failed(f"node {number} does not answer: {error!r}") from error

    def controller(self) -> int | None:
        """The leader of the quorum. Kafka's Metadata response would name a random broker instead."""
        try:
            status = wire.ottla(binary(), self.cluster.bootstrap, "quorum", "status", "--json", "--timeout", "3s")
        except (OSError, subprocess.TimeoutExpired):
            return None
        leader = json.loads(status)["leader"]
        return leader if leader in NUMBERS else None

    def coordinator(self, group: str) -> int | None:
        with self.client(1) as client:
            error, number = client.coordinator(group)
        return None if error else int(number)

    def leaders(self, topic: str) -> list[int]:
        """The leader of each partition, or nothing unless all nodes name the same leaders and show all replicas in sync."""
        views = [sorted(view.partitions(node, topic).items()) for node in self.cluster.nodes]
        is_in_sync = all(len(isr) == len(NUMBERS) for seen in views for _, (_, isr) in seen)
        first, *others = ([leader for _, (leader, _) in seen] for seen in views)
        is_agreed = all(other == first for other in others)
        return first if is_in_sync and is_agreed and set(first) <= set(NUMBERS) else []

    def is_whole(self, *topics: str) -> bool:
        return view.live(self.cluster) == set(NUMBERS) and all(self.leaders(topic) for topic in (OFFSETS, *topics))

    def wait_until_whole(self, *topics: str) -> None:
        eventually("a whole cluster", lambda: self.is_whole(*topics), pause=0.5, patience=PATIENCE)

    def spread_coordinators(self) -> bool:
        """Whether every node coordinates some groups. The election also leaves the automatic one nothing to do during the cell."""
        with self.client(1) as client:
            client.elect_preferred()
        return set(self.leaders(OFFSETS)) == set(NUMBERS)

    def assign_roles(self, coordinator_role: str) -> Roles:
        """Makes a topic that the controller does not lead, and finds a group whose coordinator is the node with the given role."""
        self.wait_until_whole()
        eventually("a coordinator on every node", self.spread_coordinators, pause=0.5, patience=PATIENCE)
        controller = eventually("a controller", self.controller)
        leader = controller % 3 + 1
        follower = leader % 3 + 1
        coordinator = {"leader": leader, "follower": follower}[coordinator_role]
        topic = next(self.topics)
        with self.client(controller) as client:
            error = client.create_topic(topic, [[leader, follower, controller] for _ in PARTITIONS])
        check(not error, f"the topic {topic} was refused: {wire.named(error)}")
        self.wait_until_whole(topic)
        groups = (f"{topic}-{number}" for number in itertools.count())
        group = eventually(f"a group on node {coordinator}", lambda: name if self.coordinator(name := next(groups)) == coordinator else None, pause=0.01)
        return Roles(controller, leader, follower, coordinator, topic, group)

    def moved(self, roles: Roles) -> list[str]:
        """The roles that are no longer where they were assigned."""
        stays = {"controller": self.controller() == roles.controller,
                 "leader": self.leaders(roles.topic) == [roles.leader for _ in PARTITIONS],
                 "coordinator": self.coordinator(roles.group) == roles.coordinator}
        return [role for role, has_stayed in stays.items() if not has_stayed]

    def shift_clock(self, number: int, seconds: int) -> None:
        node = self.cluster.node(number)
        path = node.env["CLOCK_SHIFT_FILE"]
        check(path in Path(f"/proc/{node.process.pid}/maps").read_text(), f"node {number} has not loaded {CLOCK_LIBRARY}; is it linked statically?")
        # The node has mapped the file, so it must not be truncated.
        with open(path, "r+b") as file:
            file.write(struct.pack("q", seconds))


@contextmanager
def running(system: str, logs: Path) -> Iterator[Site]:
    """A cluster of "ottla" or "kafka", whose nodes log into the directory `logs`."""
    with ExitStack() as stack:
        network = Network(NUMBERS)
        stack.callback(network.remove)
        work = stack.enter_context(workdir(keep_on_failure=False))

        def machine(number: int) -> dict[str, Any]:
            clock = work / f"clock-{number}"
            clock.write_bytes(struct.pack("q", 0))
            return {"host": network.address(number), "under": network.command(number),
                    "env": {"LD_PRELOAD": str(CLOCK_LIBRARY), "CLOCK_SHIFT_FILE": str(clock)}}

        cluster = Cluster(work, CONFIG, kind=system, each=machine, port=PORT)
        for node in cluster.nodes:
            node.log = logs / node.log.name
        cluster.start(PATIENCE)
        site = Site(cluster, network)
        eventually("three live brokers", lambda: view.live(cluster) == set(NUMBERS), patience=PATIENCE)
        # The first search for a coordinator creates the topic of offsets.
        eventually("a coordinator", lambda: site.coordinator("first"), pause=0.5)
        yield site
