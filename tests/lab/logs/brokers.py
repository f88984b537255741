"""The cluster of one kind of log. No other kind shares it, so its counters show only that kind's readers."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from lab import calls
from lab.disks.client import Client, NotYet, Wrong
from lab.mirror.site import CONFIG as SITE_CONFIG
from lab.mirror.site import Site
from lab.monitoring import Lab
from lab.proof import Failed, check, wait_for
from lab.tiering.stores import Directory

T = TypeVar("T")
CONFIG = [*SITE_CONFIG, "log.cleaner.backoff.ms=200", "log.retention.check.interval.ms=200", "log.segment.delete.delay.ms=100",
          "remote.log.manager.task.interval.ms=250", "auto.leader.rebalance.enable=false"]


class Brokers(Site):
    def __init__(self, home: Path, config: Sequence[str] = (), count: int = 1, **options: Any) -> None:
        """The nodes do not run yet. The options are those of `Cluster`."""
        self.lab = Lab(home, [*CONFIG, *config], count=count, **options)
        super().__init__(self.lab.cluster)
        self.client = Client(self.nodes)

    def add_store(self) -> Directory:
        """Gives the nodes an object store from their next start on."""
        store = Directory(self.lab.home / "store")
        for node in self.nodes:
            node.config += store.node_settings()
        return store

    def start(self) -> "Brokers":
        self.client.close()
        self.lab.cluster.start()
        self.wait_until_whole()
        return self

    def stop(self) -> None:
        check(self.lab.cluster.stop() is not None, "the nodes did not stop")

    def restart(self) -> None:
        self.stop()
        self.start()

    def retry(self, what: str, request: Callable[[Client], T]) -> T:
        """Repeats a request after the errors that Kafka's clients retry."""
        def answers() -> list[T]:
            try:
                self.client.refresh()
                return [request(self.client)]
            except NotYet:
                return []
            except Wrong as problem:
                raise Failed(str(problem)) from None
        return wait_for(what, answers)[0]

    def at_coordinator(self, group: str, call: calls.Call[T]) -> T:
        with calls.Connection(self.nodes[0].address, group) as connection:
            address = connection.insist(calls.find_coordinator(group))
        with calls.Connection(address, group) as coordinator:
            return coordinator.insist(call)

    def counter(self, series: str) -> float:
        """The sum over all nodes."""
        return sum(self.lab.values(series))

    def limit_downloads(self, bytes_per_second: int) -> None:
        self.run("broker", "config", "set", f"remote.log.manager.fetch.max.bytes.per.second={bytes_per_second}")
