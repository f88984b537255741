"""Three nodes with HTTP listeners, for the proofs of monitoring and of the console."""

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab import wire
from lab.binaries import binary
from lab.cluster import Cluster
from lab.node import Node
from lab.ports import free_port
from lab.proof import wait_for, workdir

os.environ["no_proxy"] = "127.0.0.1"


def get(address: str, path: str) -> tuple[int, str]:
    """Status and body; status 0 if nothing answers."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()
    except OSError as error:
        return 0, str(error)


class Lab:
    def __init__(self, home: Path, config: Sequence[str], **options: Any) -> None:
        """The options are those of `Cluster`."""
        self.home, self.cluster = home, Cluster(home, config, **options)
        self.http = [f"{node.host}:{free_port()}" for node in self.cluster.nodes]
        for node, address in zip(self.cluster.nodes, self.http):
            node.config.append(f"http.listener={address}")

    def start(self) -> None:
        self.cluster.start()
        wait_for("all nodes ready", self.is_ready)

    def is_ready(self) -> bool:
        return all(get(address, "/readyz")[0] == 200 for address in self.http)

    def ottla(self, line: str, stdin: str = "") -> str:
        return str(wire.ottla(binary(), self.cluster.bootstrap, *line.split(), input=stdin))

    @contextmanager
    def running(self, line: str) -> Iterator[subprocess.Popen[bytes]]:
        with background(binary(), *line.split(), "-b", self.cluster.bootstrap) as process:
            yield process

    def leader(self, topic: str, partition: int = 0) -> Any:
        return self.cluster.node(wait_for("a leader", lambda: self.cluster.leader_of(topic, partition)))

    def client(self, topic: str, partition: int = 0) -> Any:
        return wire.Client(("127.0.0.1", self.leader(topic, partition).port))

    def values(self, series: str, page: str = "/metrics") -> list[float]:
        """Of the nodes that have this series, which is written as on the page."""
        lines = (line for address in self.http for line in get(address, page)[1].splitlines())
        return [float(line.split()[-1]) for line in lines if line.startswith(f"{series} ")]

    @contextmanager
    def traffic(self) -> Iterator[None]:
        """A producer, a group that reads, and a request that fails."""
        self.ottla("topic create orders -p 6")
        with self.running("bench produce orders --rate 200 --duration 1h"), self.running("consume orders -g readers --from-beginning"):
            wait_for("a commit", lambda: self.values('ottla_group_lag_records{group="readers"}'))
            self.client("orders").fetch("orders", 0, 1 << 40)
            yield

    @contextmanager
    def mirror(self, name: str, *topics: str) -> Iterator[Node]:
        """Yields the source of a mirror that has copied one record of each topic."""
        with Node(self.home / name) as source:
            for topic in topics:
                at_source(source, f"topic create {topic} -p 1")
                at_source(source, f"produce {topic}", "first")
            self.ottla(f"mirror create {name} --source {source.bootstrap} --sync-interval 1s")
            self.ottla(f"mirror status {name} --wait --within 1m")
            yield source
            self.ottla(f"mirror delete {name} --delete-topics --yes")

    def with_store(self) -> "Lab":
        """Gives the nodes, which must not run yet, a directory as their object store."""
        for node in self.cluster.nodes:
            node.config += [f"remote.storage.url=file://{self.home}/bucket", "remote.log.manager.task.interval.ms=500"]
        return self

    def tiered_topic(self, name: str) -> int:
        """Creates a topic whose three records are only in the store, and returns their size."""
        self.ottla(f"topic create {name} -p 1 -c remote.storage.enable=true -c local.retention.ms=1")
        self.ottla(f"produce {name}", "cold\n" * 3)

        def described() -> Any:
            return json.loads(self.ottla(f"topic describe {name} --json"))["topics"][0]

        wait_for("the upload", lambda: described()["partitions"][0]["local_start_offset"] == 3)
        return int(described()["remote_bytes"])

    @contextmanager
    def store_outage(self) -> Iterator[None]:
        """Hides the cluster's mark, so that the brokers take the store for a volume that is not mounted."""
        [mark] = self.home.glob("bucket/*/owner")
        hidden = mark.rename(self.home / "owner")
        yield
        hidden.rename(mark)


def at_source(source: Node, line: str, stdin: str = "") -> None:
    wire.ottla(binary(), source.bootstrap, *line.split(), input=stdin)


@contextmanager
def three_nodes(*config: str) -> Iterator[Lab]:
    """They are not started yet."""
    with workdir(keep_on_failure=False) as home:
        lab = Lab(home, config)
        try:
            yield lab
        except BaseException:
            print(lab.cluster.tail(8), file=sys.stderr)
            raise


@contextmanager
def background(*words: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()
