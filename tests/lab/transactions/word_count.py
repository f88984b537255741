"""The word count of tests/clients/streams/WordCount.java: its input, its processes, and the check of its results."""

import itertools
import json
import random
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from lab import WORK
from lab.proof import check
from lab.transactions.instances import JVM, Instance
from lab.transactions.traffic import Input, Reachable, check_offsets, check_topic, read

APPLICATION, INPUT, OUTPUT = "word-count", "lines", "counts"
PARTITIONS = 4
VOCABULARY = [b"word%d" % rank for rank in range(1, 2001)]
WORDS_PER_LINE = 10


def as_text(count: int) -> bytes:
    return b"%d" % count


def lines(rng: random.Random) -> Iterator[Input]:
    """Words are as frequent as in a language: by the inverse of their rank."""
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(VOCABULARY) + 1)))
    for partition in itertools.cycle(range(PARTITIONS)):
        words = rng.choices(VOCABULARY, cum_weights=weights, k=WORDS_PER_LINE)
        yield Input(partition, None, b" ".join(words), words)


class Streams(Instance):
    def __init__(self, number: int, bootstrap: str, work: Path) -> None:
        super().__init__(work / f"streams-{number}.log")
        self.bootstrap, self.state = bootstrap, work / f"state-{number}"

    def command(self) -> list[str]:
        # RocksDB unpacks its library into the temporary directory, where a kill leaves it.
        return [*JVM, f"-Djava.io.tmpdir={self.state.parent}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-cp", f"{WORK}/streams/classes:{WORK}/streams/libs/*", "WordCount", self.bootstrap, INPUT, OUTPUT, APPLICATION,
                str(self.state)]

    def transactional_id(self) -> str | None:
        """That of its only thread, once it has stored its process id."""
        try:
            process = json.loads((self.state / APPLICATION / "kafka-streams-process-metadata").read_text())["processId"]
        except (FileNotFoundError, json.JSONDecodeError):
            return None
        return f"{APPLICATION}-{process}-1"

    def restored(self) -> int:
        """How many records it has read from the changelog in all its starts."""
        return sum(int(line.split()[1]) for line in self.lines("restored: "))


def check_counts(brokers: Reachable, expected: Counter[bytes]) -> int:
    """Checks the output, the committed offsets and the changelog. Returns the number of aborted counts."""
    aborted = check_topic(brokers, OUTPUT, as_text, expected)
    check_offsets(brokers, APPLICATION, INPUT)
    stored = {record.key(): int.from_bytes(record.value())
              for record in read(brokers, f"{APPLICATION}-counts-changelog", "read_committed", {})}
    check(stored == expected, "the store's changelog does not end with the counts of the text")
    return aborted
