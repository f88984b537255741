"""Runs the applications of a plan while the harness reports its steps, and collects the history."""

import contextlib
import random
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

from lab.clients import stock_drivers
from lab.proof import PATIENCE, Failed, wait_for
from lab.stock import topics
from lab.stock.consuming import Consumers
from lab.stock.draw import ARCHIVE, BUSY, IDEMPOTENT, LEADER_ONLY, MOVES, WITHOUT_PRODUCER_IDS, Plan
from lab.stock.history import History, Step
from lab.stock.producing import Applications
from lab.stock.remote import OutOfPatience

#: By default a library waits up to 60 s for a response, and a coordinator up to 45 s for a member. Both can follow the last fault.
RESUME_WITHIN_S = 120
THREADS_MAX = 32


class Run:
    def __init__(self, plan: Plan, bootstrap: str, directory: Path) -> None:
        self.plan = plan
        self.bootstrap = bootstrap
        self.directory = directory
        self.history = History(plan)
        self.rng = random.Random(plan.seed)
        self.faults_are_over = threading.Event()
        self.out_of_patience = threading.Event()
        self.pool = ThreadPoolExecutor(THREADS_MAX)
        self.jobs: list[Future[None]] = []
        self.writers: list[Applications] = []
        self.groups: list[Consumers] = []
        self.archive_leaders: list[int | None] = []

    def start(self) -> None:
        """Returns when every library has written, and its group has read."""
        topics.create(self.bootstrap, self.plan)
        for driver in stock_drivers():
            if driver.name in self.plan.libraries:
                driver.start(self.bootstrap, self.directory / f"{driver.name}.log")
                driver.ask("hello", timeout=PATIENCE)
                self.writers.append(Applications(driver, self.history, self.faults_are_over, self.out_of_patience))
        for writer in self.writers:
            if self.plan.has_transactions and writer.driver.name not in WITHOUT_PRODUCER_IDS:
                self.start_application(writer.transfer_throughout)
            if self.plan.has_orders:
                self.start_application(partial(writer.write_throughout, IDEMPOTENT))
                if self.plan.scenario not in ("power-loss", MOVES):
                    self.start_application(partial(writer.write_throughout, LEADER_ONLY))
                group = Consumers(writer.driver, self.bootstrap, self.directory, self.fork_rng())
                group.add_member()
                self.groups.append(group)
        wait_for("every application works", self.does_all_work, pause=0.2)
        if self.plan.scenario == MOVES:
            for writer in self.writers:
                writer.fill_archive()
            topics.exempt_from_flushes(self.bootstrap, ARCHIVE)
        for topic in self.plan.exempt_topics:
            topics.exempt_from_flushes(self.bootstrap, topic)
        for group in self.groups:
            self.jobs.append(self.pool.submit(group.replace_members, self.faults_are_over))
            self.jobs.append(self.pool.submit(group.observe_offsets, self.faults_are_over))
        if self.plan.has_orders:
            for writer in self.writers:
                # While a fault holds up one of these, the other can still start producers.
                self.start_application(writer.write_with_new_producers)
                self.start_application(writer.write_with_new_producers)

    def does_all_work(self) -> bool:
        working = {(producer.library, producer.settings) for producer in self.history.producers
                   if any(record.is_acknowledged for record in producer.records)}
        return len(working) == len(self.jobs) and all(group.processed() for group in self.groups)

    def follow(self, lines: Iterable[str]) -> None:
        """Notes the harness's steps until the faults are over."""
        for line in lines:
            name, _, value = line.strip().partition(" ")
            self.history.steps.append(Step(time.monotonic(), name, value))
            if name == "move" and self.plan.scenario == MOVES:
                self.start_application(self.move_topics)
            if name == "finish":
                return
        raise Failed("the harness has exited during the faults")

    def move_topics(self, rng: random.Random) -> None:
        self.count_finished_moves()
        topics.move(self.bootstrap, self.archive_leaders, rng)

    def count_finished_moves(self) -> None:
        leaders = topics.archive_leaders(self.bootstrap)
        pairs = zip(self.archive_leaders, leaders)
        self.history.finished_moves += sum(old is not None and new not in (old, None) for old, new in pairs)
        self.archive_leaders = leaders

    def finish(self) -> History:
        self.faults_are_over.set()
        if self.plan.has_orders and self.plan.forgets_producers:
            self.write_in_the_calm()
        wait(self.jobs, RESUME_WITHIN_S)
        self.out_of_patience.set()
        for job in self.jobs:
            with contextlib.suppress(OutOfPatience):
                job.result()
        for writer in self.writers:
            writer.driver.kill()
        if self.plan.scenario == MOVES:
            self.count_finished_moves()
        topics.read_into(self.history, self.bootstrap, self.plan.topics())
        due = {(one.partition, one.offset) for one in self.history.stored if one.topic == BUSY}
        # The judge names the records that a group has not processed.
        with contextlib.suppress(Failed):
            wait_for("the groups catch up", lambda: all(due <= group.processed() for group in self.groups), RESUME_WITHIN_S, pause=0.5)
        self.history.groups = [group.finish() for group in self.groups]
        return self.history

    def write_in_the_calm(self) -> None:
        """A new producer of each library is forgotten on the healthy cluster. No fault can explain what happens to it."""
        leaders = topics.leaders(self.bootstrap)
        began = time.monotonic()
        wait([self.start_application(writer.write_until_forgotten) for writer in self.writers], PATIENCE)
        if topics.leaders(self.bootstrap) == leaders:
            self.history.calm_since = began

    def close(self) -> None:
        """Lets all threads end. The harness kills the drivers, which are in this program's process group."""
        self.faults_are_over.set()
        self.out_of_patience.set()

    def start_application(self, application: Callable[[random.Random], None]) -> Future[None]:
        job = self.pool.submit(application, self.fork_rng())
        self.jobs.append(job)
        return job

    def fork_rng(self) -> random.Random:
        return random.Random(self.rng.random())
