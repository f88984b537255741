"""Two instances of streams/WordCount.java under faults: tests/show/transactions-2.

The application writes a word's new count for each word that it reads. So with read_committed the counts of each word must be
1, 2, 3 and so on up to its number in the text, and the changelog of the store must end with that number.
"""

import itertools
import json
import random
import shutil
from collections.abc import Iterator
from pathlib import Path

from brokers import GROUP, PATIENCE_S, TRANSACTION, WORK, Brokers, Failed, check
from instances import JVM, Instance, catch
from traffic import Feed, Follower, Input, check_offsets, check_topic, read
from trial import Fault, Trial, arguments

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


class WordCount(Trial):
    def __init__(self, brokers: Brokers, work: Path) -> None:
        super().__init__(brokers)
        self.streams = [Streams(number, brokers.bootstrap, work) for number in (1, 2)]
        self.instances += self.streams

    def ended(self, instance: Instance) -> None:
        raise Failed(f"Kafka Streams has given up: {instance.tail()}")

    def caught(self) -> Streams:
        return self.streams[catch(self.streams, self.brokers, OUTPUT)]

    def restored(self) -> int:
        return sum(int(line.split()[1]) for instance in self.streams for line in instance.lines("restored: "))

    def instances_restarted(self) -> None:
        """Both close in order, and go on with the stores on their disks."""
        self.caught().resume()
        for instance in self.streams:
            before = len(instance.lines("closed: NOT_RUNNING"))
            self.wait_for("the instance has started", lambda: len(instance.lines("instance started")) == instance.starts)
            instance.process.terminate()
            instance.process.wait(PATIENCE_S)
            check(len(instance.lines("closed: NOT_RUNNING")) > before, f"it has not closed in order: {instance.tail()}")
            instance.start()
            self.counts["instances_restarted"] += 1

    def instances_killed(self) -> None:
        """Its store holds counts that are never committed."""
        instance = self.caught()
        instance.kill()
        instance.start()
        self.counts["instances_killed"] += 1

    def instances_killed_with_their_disk(self) -> None:
        """Its successor has another transactional id: the open transaction must time out."""
        instance = self.caught()
        instance.kill()
        shutil.rmtree(instance.state)
        instance.start()
        self.counts["instances_killed_with_their_disk"] += 1

    def group_coordinators_killed(self) -> None:
        self.kill_coordinator(GROUP, APPLICATION, [self.caught()])
        self.counts["group_coordinators_killed"] += 1

    def transaction_coordinators_killed(self) -> None:
        instance = self.caught()
        self.kill_coordinator(TRANSACTION, str(instance.transactional_id()), [instance])
        self.counts["transaction_coordinators_killed"] += 1

    def faults(self) -> list[Fault]:
        return [self.instances_restarted, self.instances_killed, self.instances_killed_with_their_disk,
                self.group_coordinators_killed, self.transaction_coordinators_killed]


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--lines", type=int, required=True, help=f"of {WORDS_PER_LINE} words each")
    options = parser.parse_args()

    with Brokers(options.work / "data") as brokers:
        brokers.create(INPUT, PARTITIONS)
        brokers.create(OUTPUT, PARTITIONS)
        count = WordCount(brokers, options.work)
        faults = count.plan(options)
        count.follower = Follower(brokers, OUTPUT, as_text)
        count.feed = Feed(brokers, INPUT, lines(random.Random(options.seed)), options.lines, len(faults))
        count.run(faults)

        expected = count.feed.expected
        check(expected.total() == options.lines * WORDS_PER_LINE, f"{expected.total()} words were fed")
        aborted = check_topic(brokers, OUTPUT, as_text, expected)
        check_offsets(brokers, APPLICATION, INPUT)
        stored = {record.key(): int.from_bytes(record.value())
                  for record in read(brokers, f"{APPLICATION}-counts-changelog", "read_committed", {})}
        check(stored == expected, "the store's changelog does not end with the counts of the text")
        print(f"{expected.total()} words, {len(expected)} different ones: each count is right; {aborted} counts were aborted, "
              f"and {count.restored()} restored from the changelog")
        check(aborted > 0, "no count was aborted")
        check(count.restored() > 0, "no store was restored")
        count.report()


if __name__ == "__main__":
    main()
