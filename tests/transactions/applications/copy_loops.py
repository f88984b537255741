"""The copy loops of docs/examples/transactions in a row, two members each, under faults: tests/show/transactions-1.

    source -> Java -> after-java -> librdkafka -> after-python -> franz-go -> sink

The records of a source partition have one key and are numbered. The loops partition by key, so members share the partitions
of their output, and their transactions interleave. Each fault meets a member of each stage in an open transaction.
"""

import itertools
import signal
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from brokers import GROUP, TRANSACTION, WORK, Brokers, check, wait_for
from instances import JVM, Instance, catch
from traffic import Feed, Follower, Input, check_offsets, check_topic
from trial import Fault, Trial, arguments

EXAMPLES = Path(__file__).resolve().parents[3] / "docs/examples/transactions"
SOURCE_PARTITIONS, PARTITIONS = 24, 4
#: As the examples set them.
SESSION_TIMEOUT_S, TRANSACTION_TIMEOUT_S = 6, 15


@dataclass
class Stage:
    #: Of its group, and what it appends to each value.
    name: str
    program: list[str]
    input: str
    output: str


STAGES = [
    Stage("java", [*JVM, "-cp", f"{WORK}/copy-loops:{WORK}/java/libs/*", "CopyLoop"], "source", "after-java"),
    Stage("python", [sys.executable, str(EXAMPLES / "copy_loop.py")], "after-java", "after-python"),
    Stage("go", [f"{WORK}/copy-loops/copy_loop"], "after-python", "sink"),
]


def value_after(stages: int) -> Callable[[int], bytes]:
    suffix = "".join(f" {stage.name}" for stage in STAGES[:stages]).encode()
    return lambda number: b"%050d%s" % (number, suffix)


def inputs() -> Iterator[Input]:
    keys = [b"partition-%d" % partition for partition in range(SOURCE_PARTITIONS)]
    for value in map(value_after(0), itertools.count(1)):
        for partition, key in enumerate(keys):
            yield Input(partition, key, value, [key])


class Member(Instance):
    def __init__(self, stage: Stage, number: int, bootstrap: str, work: Path) -> None:
        super().__init__(work / f"{stage.name}-{number}.log")
        self.stage, self.bootstrap = stage, bootstrap
        self.ids = (f"{stage.name}-{number}-{life}" for life in itertools.count(1))
        self.id = next(self.ids)

    def command(self) -> list[str]:
        return [*self.stage.program, self.bootstrap, self.stage.input, self.stage.output, self.stage.name, self.id]

    def transactional_id(self) -> str:
        return self.id


class CopyLoops(Trial):
    def __init__(self, brokers: Brokers, work: Path) -> None:
        super().__init__(brokers)
        self.members = {stage.name: [Member(stage, number, brokers.bootstrap, work) for number in (1, 2)] for stage in STAGES}
        self.instances += itertools.chain(*self.members.values())
        self.restarts = 0

    def ended(self, instance: Instance) -> None:
        """A fatal error is excused by a fault that has outlasted the transaction timeout, and by a dead coordinator: franz-go gives
        up when it cannot connect to commit its offsets."""
        has_timed_out = time.monotonic() - self.began > TRANSACTION_TIMEOUT_S
        met_dead_broker = self.brokers.killed and "unable to commit transaction offsets: unable to dial" in instance.tail().splitlines()[-1]
        check(has_timed_out or met_dead_broker, f"a member has exited without cause: {instance.tail()}")
        print(f"started again after a fatal error: {instance.tail()}")
        self.restarts += 1
        instance.start()

    def caught(self) -> list[Member]:
        """A paused member of each stage. The last stage is first: behind an open transaction nothing flows."""
        return [self.members[stage.name][catch(self.members[stage.name], self.brokers, stage.output)] for stage in reversed(STAGES)]

    def aborts(self, stage: Stage) -> int:
        return sum(len(member.lines("aborted: ")) for member in self.members[stage.name])

    def members_killed(self) -> None:
        """Each starts again with its transactional id, which aborts the open transaction."""
        for member in self.caught():
            member.kill()
            member.start()
            self.counts["members_killed"] += 1

    def members_killed_for_good(self) -> None:
        """Their successors have other ids: the open transactions must time out."""
        for member in self.caught():
            member.kill()
            member.id = next(member.ids)
            member.start()
            self.counts["members_killed_for_good"] += 1

    def members_paused(self) -> None:
        """They wake when others have their partitions."""
        members = self.caught()
        time.sleep(SESSION_TIMEOUT_S + 2)
        for member in members:
            member.resume()
            self.counts["members_paused"] += 1

    def members_fenced(self) -> None:
        """They wake when their successors have their ids, and must exit."""
        members = self.caught()
        zombies = [member.process for member in members]
        try:
            epochs = {member: wait_for(f"the epoch of {member.id}", lambda: self.brokers.transaction(member.id))["producerEpoch"]
                      for member in members}
            for member in members:
                member.start()
            for member, zombie in zip(members, zombies):
                self.wait_for(f"a new epoch of {member.id}",
                              lambda: (now := self.brokers.transaction(member.id)) and now["producerEpoch"] != epochs[member])
                zombie.send_signal(signal.SIGCONT)
            for member, zombie in zip(members, zombies):
                self.wait_for(f"the fenced {member.id} exits with an error", zombie.poll)
                self.counts["members_fenced"] += 1
        finally:
            for zombie in zombies:
                zombie.kill()
                zombie.wait()

    def writes_refused(self) -> None:
        """For a moment an output refuses records as too large: members must abort, rewind and go on with the partitions they have."""
        for stage in STAGES:
            before = self.aborts(stage)
            # Enough for a marker, too little for a record.
            self.brokers.configure(stage.output, "max.message.bytes", "100")
            self.wait_for(f"an abort by {stage.name}", lambda: self.aborts(stage) > before)
            self.brokers.configure(stage.output, "max.message.bytes", None)
            self.counts["writes_refused"] += 1

    def group_coordinators_moved(self) -> None:
        members = self.caught()
        self.brokers.move_coordinators(GROUP, [member.stage.name for member in members])
        for member in members:
            member.resume()
            self.counts["group_coordinators_moved"] += 1

    def transaction_coordinators_moved(self) -> None:
        members = self.caught()
        self.brokers.move_coordinators(TRANSACTION, [member.id for member in members])
        for member in members:
            member.resume()
            self.counts["transaction_coordinators_moved"] += 1

    def group_coordinators_killed(self) -> None:
        members = self.caught()
        self.kill_coordinator(GROUP, members[self.counts["group_coordinators_killed"] % len(members)].stage.name, members)
        self.counts["group_coordinators_killed"] += 1

    def transaction_coordinators_killed(self) -> None:
        members = self.caught()
        self.kill_coordinator(TRANSACTION, members[self.counts["transaction_coordinators_killed"] % len(members)].id, members)
        self.counts["transaction_coordinators_killed"] += 1

    def faults(self) -> list[Fault]:
        return [self.members_killed, self.members_killed_for_good, self.members_paused, self.members_fenced, self.writes_refused,
                self.group_coordinators_moved, self.transaction_coordinators_moved,
                self.group_coordinators_killed, self.transaction_coordinators_killed]


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--records", type=int, required=True)
    options = parser.parse_args()

    with Brokers(options.work / "data") as brokers:
        brokers.create("source", SOURCE_PARTITIONS)
        for stage in STAGES:
            brokers.create(stage.output, PARTITIONS)
        loops = CopyLoops(brokers, options.work)
        faults = loops.plan(options)
        loops.follower = Follower(brokers, "sink", value_after(len(STAGES)))
        loops.feed = Feed(brokers, "source", inputs(), options.records, len(faults))
        loops.run(faults)

        expected = loops.feed.expected
        check(expected.total() == options.records, f"{expected.total()} records were fed")
        check(check_topic(brokers, "source", value_after(0), expected) == 0, "the source has aborted records")
        aborted: dict[str, int] = {}
        for done, stage in enumerate(STAGES, 1):
            aborted[stage.name] = check_topic(brokers, stage.output, value_after(done), expected)
            check_offsets(brokers, stage.name, stage.input)
            print(f"{stage.output}: {options.records} records, each once and in order, and {aborted[stage.name]} aborted ones; "
                  f"{stage.name} aborted and rewound {loops.aborts(stage)} times")
        loops.report()
        print(f"members that were started again after a fatal error: {loops.restarts}")
        check(all(aborted.values()), "a stage has no aborted records, so its readers had none to skip")


if __name__ == "__main__":
    main()
