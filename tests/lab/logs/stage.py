"""What a kind of log is given: a directory for its clusters, and the readers that judge it."""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.clients import Client
from lab.logs.brokers import Brokers
from lab.logs.judge import Finding
from lab.logs.readers import Reader, Readers
from lab.logs.topic import Topic


class Stage:
    def __init__(self, home: Path, drivers: Sequence[Client]) -> None:
        self.home = home
        self.drivers = drivers
        self.readers: list[Reader] = []
        home.mkdir()

    @property
    def libraries(self) -> list[str]:
        return [driver.name for driver in self.drivers]

    def brokers(self, config: Sequence[str] = (), **options: Any) -> Brokers:
        """A new cluster, which does not run yet."""
        return Brokers(Path(tempfile.mkdtemp(prefix="cluster-", dir=self.home)), config, **options)

    @contextmanager
    def reading(self, topics: Topic | Mapping[str, Topic], expected_error: str | None = None, rack: str | None = None) -> Iterator[Readers]:
        """The libraries read one topic, or each its own, during the block. At its end, they must pass `Readers.finish`."""
        self.readers = [Reader(driver, topics if isinstance(topics, Topic) else topics[driver.name], self.home, rack)
                        for driver in self.drivers]
        readers = Readers(self.readers, expected_error)
        try:
            readers.join()
            yield readers
            readers.finish()
        finally:
            for reader in self.readers:
                reader.member.kill()

    def read(self, topics: Topic | Mapping[str, Topic]) -> None:
        with self.reading(topics):
            pass

    def findings(self) -> list[Finding]:
        return [finding for reader in self.readers for finding in reader.judge.findings.values()]
