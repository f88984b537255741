"""Plans the rounds of a sweep, runs them on several beds at once, and counts the results.

A round starts the nodes once. It either damages one file in each of many logs, or one of the files that belong to the whole node.
"""

import itertools
import os
import random
import re
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from multiprocessing.pool import ThreadPool
from pathlib import Path

from lab import write_ahead
from lab.disks import files
from lab.disks.bed import COMMITTED_PARTITIONS, Bed
from lab.disks.client import NotYet, Partition, Wrong
from lab.disks.contents import encode
from lab.disks.files import DAMAGES, Damage, Kind
from lab.disks.logs import PLAIN, TOPICS, TRANSACTIONS, Log
from lab.proof import IS_FULL, PATIENCE, Failed, check, passed, print_table, say, size, workdir
from lab.server import Server

LEADER, FOLLOWER = "leader", "follower"
#: The node is damaged while it runs, while it alone is stopped, while the whole cluster is stopped, or after it has crashed.
RUNNING, STOPPED, ALL_STOPPED, CRASHED = "running", "stopped", "all stopped", "crashed"
#: A node serves bytes unchecked for ten seconds after it has written or verified them.
TRUST_SECONDS = 10
SEED = int(os.environ.get("SEED") or 1)


@dataclass(frozen=True)
class Plan:
    """One round. Without `kinds`, it damages the logs. Otherwise `role` is the node's role in the quorum."""

    state: str
    kinds: tuple[Kind, ...] = ()
    how: str = ""
    role: str = FOLLOWER

    @property
    def name(self) -> str:
        what = "logs" if not self.kinds else self.kinds[0].name if len(self.kinds) == 1 else "dispensable files"
        role = self.role if self.kinds and self.kinds[0] in files.QUORUM_KINDS else ""
        return "-".join(filter(None, [what, self.how, role, self.state])).replace(" ", "-")


def log_faults(roles: Sequence[str]) -> dict[Partition, tuple[Kind, str, str]]:
    """The kind of file, the damage and the node's role for each partition. The small size tries each of these in one topic only."""
    chance, faults, counts = random.Random(SEED), {}, Counter[str]()
    for kind in files.LOG_KINDS:
        topics = [TRANSACTIONS] if kind.needs_aborts else chance.sample(TOPICS, len(TOPICS))
        for turn, (how, role) in enumerate(itertools.product(kind.damages, roles)):
            for topic in topics if IS_FULL or kind in (files.SEALED, files.ACTIVE) else [topics[turn % len(topics)]]:
                faults[Partition(topic, counts[topic])] = kind, how, role
                counts[topic] += 1
    return faults


def node_plans(roles: Sequence[str]) -> list[Plan]:
    """The small size has one round for each kind of file, and the seed chooses which."""
    chance, plans = random.Random(SEED), []
    for kinds in [*((kind,) for kind in files.NODE_KINDS if kind not in files.DISPENSABLE_KINDS), tuple(files.DISPENSABLE_KINDS)]:
        states = [STOPPED] if kinds[0] is files.MARKER else [STOPPED, RUNNING]
        kind_roles = roles if kinds[0] in files.QUORUM_KINDS else roles[-1:]
        every = [Plan(state, kinds, how, role) for state in states for how in kinds[0].damages for role in kind_roles]
        plans += every if IS_FULL else [chance.choice(every)]
    for kind in files.WRITE_AHEAD_KINDS:
        # Only a start after a crash reads these files, so the small size always takes that state.
        crashed, running = ([Plan(state, (kind,), how, roles[-1]) for how in kind.damages] for state in (CRASHED, RUNNING))
        plans += crashed + running if IS_FULL else [chance.choice(crashed)]
    return plans


class Round:
    """The state of one round, and the steps that the sweeps on one node and on three nodes share."""

    def __init__(self, bed: Bed, plan: Plan, faults: dict[Partition, tuple[Kind, str, str]], victim: int) -> None:
        self.bed, self.plan, self.faults = bed, plan, faults
        self.chance = random.Random(f"{SEED} {plan.name}")
        self.victim: Server = bed.cluster.node(victim)
        #: The logs that are still checked. A log is dropped at its first problem.
        self.logs = bed.restore()
        self.damages: list[Damage] = []
        self.damage_of: dict[Partition, Damage] = {}
        self.problems: list[str] = []
        #: Counts of events for the last line of the proof.
        self.met = Counter[str]()

    def damage(self) -> None:
        if set(self.plan.kinds) & set(files.WRITE_AHEAD_KINDS):
            self.damage_write_ahead_log()
        else:
            self.damage_files()

    def damage_write_ahead_log(self) -> None:
        """Gives the running node's write-ahead log a few entries for each partition of one topic, and then damages it."""
        def steps(log: Log) -> list[Callable[[], None]]:
            batch = encode([(b"durable", self.chance.randbytes(60))], self.bed.timestamp + 50)
            return [lambda: log.append(self.bed.client, batch)] if log.partition.topic == PLAIN else []

        self.bed.must("topic", "alter", PLAIN, "--set", "flush.on.ack=true")
        write_ahead.fill(self.victim.data, lambda: self.each("writing durably", steps), 3 * len(self.bed.partitions(PLAIN)))
        if self.plan.state == CRASHED:
            self.victim.kill()
            self.bed.client.close()
        entries = write_ahead.entries(self.victim.data)
        self.damage_files()
        check(entries and self.damages, "the node had no write-ahead log with entries to damage")
        self.met["write-ahead entries"] += len(entries)
        if self.plan.state == CRASHED:
            self.drop_unsynced(entries)

    def drop_unsynced(self, entries: set[write_ahead.Entry]) -> None:
        """Cuts the entries' batches off their segments, as a power failure can. A single node cannot name the records of a log's
        last entry if it loses both copies, so it keeps the segments whose entries are damaged."""
        damaged = entries - write_ahead.entries(self.victim.data)
        kept = {entry.partition for entry in damaged} if len(self.bed.cluster.nodes) == 1 else set()
        for entry in sorted(entries, reverse=True):
            if entry.partition not in kept:
                os.truncate(self.victim.data / f"{PLAIN}-{entry.partition}" / f"{entry.segment:020}.log", entry.position)

    def damage_files(self) -> None:
        for kind in self.plan.kinds:
            if self.plan.how in kind.damages and (done := files.damage(self.victim.data, kind, self.plan.how, self.chance)):
                self.damages.append(done)
        for partition, (kind, how, _) in self.faults.items():
            if done := files.damage(self.victim.data / str(partition), kind, how, self.chance):
                self.damages.append(done)
                self.damage_of[partition] = done

    def fail(self, log: Log, problem: str) -> None:
        fault = f" ({self.faults[log.partition][2]}; {self.damage_of[log.partition]})" if log.partition in self.damage_of else ""
        self.problems.append(f"{log.partition}{fault}: {problem}")
        del self.logs[log.partition]

    def each(self, stage: str, steps: Callable[[Log], Iterable[Callable[[], None]]], retries: bool = True) -> None:
        """Takes every log through its steps. A step that gets a retriable error is repeated, or else left out if `retries` is false."""
        pending = {partition: list(steps(log))[::-1] for partition, log in self.logs.items()}
        deadline = time.monotonic() + PATIENCE
        while pending:
            self.bed.retry(lambda: None)
            is_late = time.monotonic() > deadline
            for partition, left in list(pending.items()):
                try:
                    while left:
                        left[-1]()
                        left.pop()
                        deadline = time.monotonic() + PATIENCE
                except NotYet as reason:
                    self.met["retries"] += 1
                    if not retries:
                        left.pop()
                    if not is_late:
                        continue
                    self.fail(self.logs[partition], f"{stage}: stuck for {PATIENCE} s: {reason}")
                except Wrong as problem:
                    self.fail(self.logs[partition], f"{stage}: {problem}")
                del pending[partition]
            time.sleep(0.1 if pending and retries else 0)

    def elect_preferred(self, stage: str) -> None:
        """Waits until each log has all replicas in sync and its preferred leader. Each pass asks another node."""
        for _ in self.bed.cluster.nodes:
            self.each(stage, lambda log: [lambda: self.bed.check_placement(log.partition)])

    def check_answers(self, stage: str, retries: bool = True) -> None:
        self.each(stage, lambda log: log.questions(self.bed.client, self.chance), retries)

    def check_writes(self) -> None:
        """A producer whose last batch is lost cannot go on with its sequence numbers, so such a log is not written to."""
        def steps(log: Log) -> list[Callable[[], None]]:
            return [] if log.last_batch[1] in log.lost else [lambda: log.repeat_last_write(client), lambda: log.write(client)]
        client = self.bed.client
        self.each("writing", steps)

    def check_files(self, stage: str) -> None:
        self.each(stage, lambda log: [lambda: log.check_files(self.victim.data)])

    def warm_up(self) -> None:
        """Makes the leaders open and verify their logs, and waits until they may no longer rely on that."""
        if self.faults:
            self.each("before the damage", lambda log: [lambda: log.read(self.bed.client, range(log.end), True)])
            time.sleep(TRUST_SECONDS + 1)

    def scrub(self) -> None:
        done = self.bed.ottla("log", "verify", "--wait")
        check(done.returncode in (0, 1), f"ottla log verify exited with {done.returncode}: {done.stdout[-600:]}{done.stderr[-600:]}")

    def stop_victim(self) -> None:
        check(self.victim.stop(PATIENCE) == 0, f"node {self.victim.number} did not stop cleanly: {self.victim.tail(3)}")
        check(not write_ahead.files(self.victim.data), f"node {self.victim.number} has a write-ahead log after a clean stop")
        self.bed.client.close()


class Sweep:
    """Reads the variables ROUNDS and JOBS, which the proofs describe."""

    def __init__(self, count: int, play: Callable[[Round], None]) -> None:
        self.count, self.play = count, play
        self.roles = [LEADER, FOLLOWER][:count]
        self.victim = SEED % count + 1
        self.rounds: list[Round] = []

    def replicas(self, first: int) -> list[int]:
        return [(first - 1 + step) % self.count + 1 for step in range(self.count)]

    def run_bed(self, directory: Path, plans: list[Plan], faults: dict[Partition, tuple[Kind, str, str]]) -> None:
        replicas: dict[str, list[list[int]]] = {topic: [] for topic in TOPICS}
        for partition, (_, _, role) in faults.items():
            replicas[partition.topic].append(self.replicas(self.victim + (0 if role == LEADER else 1 + partition.number // 2 % 2)))
        for topic, lists in replicas.items():
            lists += [self.replicas(number + 1) for number in range(len(lists), COMMITTED_PARTITIONS + 1 if topic == PLAIN else 3)]
        bed = Bed(directory, self.count, replicas)
        bed.prepare(random.Random(SEED))
        for plan in plans:
            began, played = time.monotonic(), Round(bed, plan, faults, self.victim)
            try:
                self.play(played)
            except Failed as problem:
                played.problems.append(str(problem))
            bed.cluster.kill()
            played.problems += [f"node {node.number} has panicked" for node in bed.cluster.nodes
                                if node.log.exists() and b"panicked" in node.log.read_bytes()]
            self.rounds.append(played)
            lines = [f"{plan.name:52} {'WRONG' if played.problems else 'right'} {time.monotonic() - began:4.0f} s"]
            if played.problems:
                shutil.copytree(bed.cluster.data, directory.parent / plan.name, ignore=shutil.ignore_patterns(".ballast", "spare.log"))
                lines += [f"    damaged on node {played.victim.number}: {done}" for done in played.damages if plan.kinds]
            say("\n".join(lines + [f"    {problem}" for problem in played.problems]))
        bed.remove()

    def run(self, states: Sequence[str]) -> None:
        selection, jobs = os.environ.get("ROUNDS", ""), size("JOBS", small=1, full=2)
        of_logs = [plan for plan in map(Plan, states) if re.search(selection, plan.name)]
        of_nodes = [plan for plan in node_plans(self.roles) if re.search(selection, plan.name)]
        check(of_logs or of_nodes, f"no name of a round matches {selection!r}")
        beds = [(of_logs, log_faults(self.roles)), *((of_nodes[job::jobs], {}) for job in range(jobs))]
        with workdir() as work:
            # The threads of this pool do not keep a proof alive that is being terminated.
            with ThreadPool(len(beds)) as pool:
                pool.starmap(self.run_bed, [(work / f"bed-{number}", *bed) for number, bed in enumerate(beds) if bed[0]], chunksize=1)
            counts = Counter((done.kind, done.how) for played in self.rounds for done in played.damages)
            kinds = files.LOG_KINDS + files.NODE_KINDS + files.WRITE_AHEAD_KINDS
            print_table([["kind of file", *DAMAGES], *([kind.name, *(str(counts[kind, how] or "-") for how in DAMAGES)] for kind in kinds)])
            problems = sum(len(played.problems) for played in self.rounds)
            check(not problems, f"{problems} problems with {counts.total()} faults; SEED={SEED}")
            wanted = [(kind, how) for kind in (kinds if IS_FULL else files.LOG_KINDS) for how in kind.damages]
            missed = [f"{kind.name} ({how})" for kind, how in wanted if not counts[kind, how]]
            check(selection or not missed, f"the sweep found no file to damage for: {', '.join(missed)}")
        met = sum((played.met for played in self.rounds), Counter[str]())
        passed(", ".join([f"{counts.total()} faults in {len(self.rounds)} rounds", *(f"{count} {what}" for what, count in sorted(met.items()))]))
