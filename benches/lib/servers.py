"""The servers that are compared, each as one or three processes on loopback, with their data in a temporary directory."""

import itertools
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any, Self, TypeVar

import lab.kafka
import lab.node
import lab.server
from lab.binaries import binary
from lab.cluster import Cluster
from lab.ports import is_listening
from lab.proof import Failed, workdir

from . import TOOLS, machine, run
from .programs import setup, tool

T = TypeVar("T")


def eventually(what: str, attempt: Callable[[], T | None], pause: float = 0.1, patience: float = 120) -> T:
    """The first true result of `attempt`, which may fail until then."""
    deadline, reason = time.monotonic() + patience, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except Failed as error:
            reason = f": {error}"
        time.sleep(pause)
    raise Failed(f"waited {patience} s for {what}{reason}")


class Server:
    """Runs inside a `with` block. `config` is more settings, and `options` are passed to each node of the lab."""

    name: str
    kind: Callable[..., lab.server.Server]

    def __init__(self, nodes: int = 1, config: Sequence[str] = (), **options: Any) -> None:
        self.nodes, self.config, self.options = nodes, config, options
        self.topics = (f"t{number}" for number in itertools.count())
        #: Returns the further options of the node with a number.
        self.each: Callable[[int], dict[str, Any]] = lambda _: {}

    @property
    def addresses(self) -> str:
        """What clients are given."""
        return ",".join(member.bootstrap for member in self.members)

    @property
    def port(self) -> int:
        return self.members[0].port

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.home = stack.enter_context(workdir(keep_on_failure=False))
            self.members: list[lab.server.Server] = (
                Cluster(self.home, self.config, self.nodes, self.kind, self.each, **self.options).nodes if self.nodes > 1
                else [self.kind(self.home / "node", self.config, **self.options, **self.each(1))])
            self.start()
            self.cleanup = stack.pop_all()
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        with self.cleanup:
            for log in self.home.glob("*.log") if error else ():
                lines = log.read_text(errors="replace").splitlines()
                warnings = [line for line in lines[:-8] if " WARN " in line or " ERROR " in line]
                print(f"{self.name} {log.name}:", *warnings[:20], *lines[-8:], sep="\n")

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        """Makes a topic with a replica on every node, and returns its name."""
        return next(self.topics)

    def start(self) -> float:
        """Starts the nodes that do not run; the seconds until all answer."""
        down = [member for member in self.members if not member.is_running]
        for member in down:
            member.launch()
        return max(member.wait(120, pause=0.002) for member in down)

    def stop(self) -> None:
        for member in self.members:
            member.stop(300)

    def pids(self) -> list[int]:
        return [member.process.pid for member in self.members if member.is_running]

    def cpu_seconds(self) -> float:
        return sum(map(machine.cpu_seconds, self.pids()))

    def cores(self, seconds: float) -> float:
        """How many cores the nodes keep busy during the next seconds."""
        before, began = self.cpu_seconds(), time.monotonic()
        time.sleep(seconds)
        return (self.cpu_seconds() - before) / (time.monotonic() - began)

    def memory(self, kind: str = "VmRSS") -> float:
        """MiB of all nodes, by a field of /proc/PID/status. The page cache is not in it."""
        return sum(machine.mib(f"/proc/{pid}/status", kind) for pid in self.pids())


class Foreign(lab.server.Server):
    """A process that does not answer ApiVersions. It counts as started once it accepts a connection."""

    @property
    def peers(self) -> list[lab.server.Server]:
        """All nodes of its cluster. A single node has none."""
        return self.cluster.nodes if self.cluster else []

    def prepare(self) -> None:
        self.data.mkdir(exist_ok=True)

    def answers(self) -> bool:
        return is_listening(*self.address)


class BareNode(Foreign):
    kind = "bare"

    def command(self) -> list[str]:
        followers = self.peers[1:] if self.number == 1 else []
        return [tool("bare"), self.bootstrap, str(self.data), *(follower.bootstrap for follower in followers)]


class NatsNode(Foreign):
    kind = "nats"

    def command(self) -> list[str]:
        setup("nats")
        routes = [f"nats://{peer.host}:{peer.port + 1}" for peer in self.peers]
        cluster = ["--cluster_name", "bench", "--cluster", routes[self.number - 1], "--routes", ",".join(routes)] if routes else []
        return [str(TOOLS / "nats-server"), "-js", "-sd", str(self.data), "-a", self.host, "-p", str(self.port), "-n", f"n{self.number}", *cluster]


class Bare(Server):
    """The first node leads every partition."""

    name, kind = "bare", BareNode

    @property
    def addresses(self) -> str:
        return self.members[0].bootstrap


class Broker(Server):
    """A server that stock Kafka clients can use."""

    #: The setting of a topic that makes its acknowledgements wait for the disk.
    durable: str

    def admin(self, *words: object) -> str:
        return run(self.options.get("binary") or binary(), *words, "-b", self.addresses)

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        def attempt() -> str:
            topic = next(self.topics)
            self.admin("topic", "create", topic, "-p", partitions, "-r", self.nodes, *(f"--config={pair}" for pair in config))
            return topic
        return eventually("a topic", attempt)


class Ottla(Broker):
    name, kind = "ottla", lab.node.Node
    durable = "flush.on.ack=true"

    def __init__(self, nodes: int = 1, config: Sequence[str] = (), has_default_durability: bool = False, **options: Any) -> None:
        """The other servers acknowledge from the page cache, so a single node does too, unless it is to keep its default."""
        cached = ["flush.on.ack=false"] if nodes == 1 and not has_default_durability else []
        super().__init__(nodes, [*cached, *config], **options)


class Kafka(Broker):
    name, kind = "kafka", lab.kafka.Kafka
    durable = "flush.messages=1"

    def __init__(self, nodes: int = 1, config: Sequence[str] = (), jvm: Sequence[str] = lab.kafka.STOCK_JVM, **options: Any) -> None:
        # A compiler thread that exited would leave its time in the total.
        super().__init__(nodes, config, jvm=[*jvm, "-XX:-UseDynamicNumberOfCompilerThreads"], **options)

    def cpu_seconds(self) -> float:
        """Without the JVM's compiler, which has nothing left to do in a broker that has run for days."""
        return super().cpu_seconds() - sum(machine.thread_seconds(pid, "CompilerThre") for pid in self.pids())


class Nats(Server):
    name, kind = "nats", NatsNode

    def admin(self, *words: object) -> str:
        return run(TOOLS / "nats", "--no-context", "-s", self.addresses, *words)

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        topic = next(self.topics)
        words = ["stream", "add", topic, "--subjects", topic, "--storage", "file", "--replicas", self.nodes, "--defaults"]
        eventually("a stream", lambda: self.admin(*words))
        return topic
