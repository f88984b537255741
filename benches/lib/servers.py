"""The servers that are compared, each as one or three processes on loopback, with their data in a temporary directory."""

import itertools
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Self, TypeVar

from broker import api_versions, free_port
from systems import JVM

from . import BUILT, ROOT, TOOLS, Failed, machine, run

T = TypeVar("T")


def eventually(what: str, attempt: Callable[[], T | None], pause: float = 0.1) -> T:
    """The first true result of `attempt`, which may fail until then."""
    deadline, reason = time.monotonic() + 120, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except Failed as error:
            reason = f": {error}"
        time.sleep(pause)
    raise Failed(f"waited two minutes for {what}{reason}")


class Server:
    """Runs inside a `with` block. Node i listens on `ports[i]`, and for its peers on the port above."""

    name: str

    def __init__(self, nodes: int = 1, config: Sequence[str] = (), under: Sequence[str] = ()) -> None:
        #: `config` is more settings, `under` a program that runs each node.
        self.nodes, self.config, self.under = nodes, config, under
        self.ports: list[int] = []
        while len(self.ports) < nodes:
            port = free_port()
            if all(abs(port - taken) > 1 for taken in self.ports):
                self.ports.append(port)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.topics = (f"t{number}" for number in itertools.count())

    @property
    def addresses(self) -> str:
        """What clients are given."""
        return ",".join(f"127.0.0.1:{port}" for port in self.ports)

    def __enter__(self) -> Self:
        self.home = Path(tempfile.mkdtemp(prefix=f"bench-{self.name}-"))
        try:
            self.start()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        for node in list(self.processes):
            self.kill(node)
        if error:
            for log in self.home.glob("*.log"):
                lines = log.read_text(errors="replace").splitlines()
                warnings = [line for line in lines[:-8] if " WARN " in line or " ERROR " in line]
                print(f"{self.name} {log.name}:", *warnings[:20], *lines[-8:], sep="\n")
        shutil.rmtree(self.home)

    def command(self, node: int, data: Path) -> list[object]:
        raise NotImplementedError

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        """Makes a topic with a replica on every node, and returns its name."""
        return next(self.topics)

    def answers(self, port: int) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def start(self) -> float:
        """Starts the nodes that do not run; the seconds until all answer."""
        began = time.monotonic()
        environment = {name: value for name, value in os.environ.items() if not name.startswith("OTTLA_")}
        for node in set(range(self.nodes)) - set(self.processes):
            data = self.home / str(node)
            data.mkdir(exist_ok=True)
            with open(self.home / f"{node}.log", "ab") as log:
                words = [*self.under, *map(str, self.command(node, data))]
                self.processes[node] = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        eventually(f"{self.name} to answer", self.is_up, pause=0.002)
        return time.monotonic() - began

    def is_up(self) -> bool:
        if any(process.poll() is not None for process in self.processes.values()):
            raise SystemExit(f"{self.name} has ended")
        return all(map(self.answers, self.ports))

    def stop(self) -> None:
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait(300)
        self.processes.clear()

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    def cpu_seconds(self) -> float:
        return sum(map(machine.cpu_seconds, self.pids()))

    def memory(self, kind: str = "VmRSS") -> float:
        """MiB of all nodes, by a field of /proc/PID/status. The page cache is not in it."""
        return sum(machine.mib(f"/proc/{pid}/status", kind) for pid in self.pids())


class Bare(Server):
    """The first node leads every partition."""

    name = "bare"

    @property
    def addresses(self) -> str:
        return f"127.0.0.1:{self.ports[0]}"

    def command(self, node: int, data: Path) -> list[object]:
        addresses = [f"127.0.0.1:{port}" for port in self.ports]
        return [BUILT / "bare", addresses[node], data, *([] if node else addresses[1:])]


class Broker(Server):
    """A server that stock Kafka clients can use."""

    def answers(self, port: int) -> bool:
        return api_versions(port) is not None

    def voters(self) -> str:
        return ",".join(f"{number}@127.0.0.1:{port + 1}" for number, port in enumerate(self.ports, 1))

    def admin(self, *words: object) -> str:
        return run(os.environ.get("OTTLA_BIN", BUILT / "ottla"), *words, "-b", self.addresses)

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        def attempt() -> str:
            topic = next(self.topics)
            self.admin("topic", "create", topic, "-p", partitions, "-r", self.nodes, *(f"--config={pair}" for pair in config))
            return topic
        return eventually("a topic", attempt)


class Ottla(Broker):
    name = "ottla"

    def command(self, node: int, data: Path) -> list[object]:
        peers = ["--id", node + 1, "--peers", self.voters()] if self.nodes > 1 else []
        has_listeners = any(pair.startswith("listeners=") for pair in self.config)
        listen = [] if has_listeners else ["--listen", f"127.0.0.1:{self.ports[node]}"]
        return [os.environ.get("OTTLA_BIN", BUILT / "ottla"), "node", "start", *listen, "--data", data,
                *peers, *(f"--config={pair}" for pair in self.config)]


class Kafka(Broker):
    name = "kafka"

    def command(self, node: int, data: Path) -> list[object]:
        return ["env", f"KAFKA_JVM={JVM}", "KAFKA_CLUSTER_ID=b3R0bGEtYmVuY2htYXJrcw", ROOT / "tests/interop/lib/kafka-broker",
                self.ports[node], data, f"node.id={node + 1}", f"controller.quorum.voters={self.voters()}", *self.config]


class Nats(Server):
    name = "nats"

    def command(self, node: int, data: Path) -> list[object]:
        routes = [f"nats://127.0.0.1:{port + 1}" for port in self.ports]
        cluster = ["--cluster_name", "bench", "--cluster", routes[node], "--routes", ",".join(routes)] if self.nodes > 1 else []
        return [TOOLS / "nats-server", "-js", "-sd", data, "-a", "127.0.0.1", "-p", self.ports[node], "-n", f"n{node}", *cluster]

    def admin(self, *words: object) -> str:
        return run(TOOLS / "nats", "--no-context", "-s", self.addresses, *words)

    def create(self, partitions: int = 1, config: Sequence[str] = ()) -> str:
        topic = next(self.topics)
        words = ["stream", "add", topic, "--subjects", topic, "--storage", "file", "--replicas", self.nodes, "--defaults"]
        eventually("a stream", lambda: self.admin(*words))
        return topic
